//! Stops, restarts and removes placed flows, and waits until their parts have followed a change of the record.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Result, RunId, Text};
use kailash_edge::orchestration::{ClusterView, FlowSpec, ViewChange};
use kailash_host_runs::flows::FlowStatus;
use kailash_runtime::task;
use tokio::time::{Instant, sleep, timeout};

use super::{
    PartState, PartStatus, PlacedFlow, Placement, client::ClusterClient, deploy::find_flow,
    status::placed_flow, succession::check_not_renaming,
};

/// How long a stop or a restart waits for the parts to follow. It takes effect either way.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The same for a deployment, which restarts the parts one at a time.
const DEPLOY_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a stop waits for parts that have just started.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval at which a change checks the parts.
const SETTLE_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Placement {
    /// Stops a placed flow until it is restarted or deployed again. Its state and its standbys remain.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.unknown`; kind `Unavailable` without a majority.
    pub async fn stop(&self, name: &str) -> Result<PlacedFlow> {
        let cluster = self.0.cluster()?;
        cluster.fresh_view().await?;
        // A consumer waits only for producers that are recorded as running. The items of others would stay in their links.
        timeout(START_TIMEOUT, starts_recorded(cluster, name)).await.unwrap_or(Ok(()))?;
        self.modify(name, |flow| flow.is_stopped = true).await
    }

    /// Starts a placed flow that was stopped, or restarts the parts of a running one, one at a time.
    ///
    /// # Errors
    /// As [`Placement::stop`].
    pub async fn restart(&self, name: &str) -> Result<PlacedFlow> {
        let has_ended = self.flow(name).await?.flow.standing == FlowStatus::Ended;
        let id = RunId::generate();
        self.modify(name, |flow| {
            flow.version += u32::from(!flow.is_stopped);
            flow.is_stopped = false;
            if has_ended {
                flow.id = id;
                flow.forget_inheritance();
            }
        })
        .await
    }

    /// Deletes a placed flow, with its state, the items in its links and its dead letters.
    ///
    /// # Errors
    /// As [`Placement::stop`].
    pub async fn remove(&self, name: &str) -> Result<()> {
        let this = self.clone();
        let name = Text::from(name);
        // To its end, even if the caller is cancelled.
        let removal = task::spawn(async move { this.stop_and_delete(&name).await });
        removal.await.unwrap_or_else(|error| Err(Error::internal(format!("cannot remove a flow: {error}"))))
    }

    async fn stop_and_delete(&self, name: &str) -> Result<()> {
        self.stop(name).await?;
        let decide = |view: &ClusterView| {
            check_not_renaming(view, name)?;
            let expected = view.flows.get(name).map(|flow| flow.revision);
            Ok(((), Some(ViewChange::Flow { name: name.into(), expected, value: None })))
        };
        let cluster = self.0.cluster()?;
        cluster.update(decide).await?;
        cluster.fresh_view().await.map(drop)
    }

    async fn modify(&self, name: &str, modify: impl Fn(&mut FlowSpec) + Sync) -> Result<PlacedFlow> {
        let cluster = self.0.cluster()?;
        cluster.fresh_view().await?;
        let decide = |view: &ClusterView| {
            let current = find_flow(view, name)?;
            let mut next = FlowSpec::clone(&current.value);
            modify(&mut next);
            Ok(((), change(view, name, next)?))
        };
        cluster.update(decide).await?;
        Ok(settled(cluster, name, SETTLE_TIMEOUT).await?.0)
    }
}

/// Returns the write that makes `next` the flow `name`, without a succession, unless it is that already.
pub(super) fn change(view: &ClusterView, name: &str, next: FlowSpec) -> Result<Option<ViewChange>> {
    check_not_renaming(view, name)?;

    let current = view.flows.get(name);
    let is_new = current.is_none_or(|current| *current.value != next) || view.successions.contains_key(name);
    Ok(is_new.then(|| view.write_flow(&name.into(), next, None)))
}

/// Waits until each part of a flow that starts or runs has written that to its assignment.
async fn starts_recorded(cluster: &ClusterClient, name: &str) -> Result<()> {
    let is_unrecorded = |part: &PartState| {
        matches!(part.status, PartStatus::Starting | PartStatus::Running) && part.version.is_none()
    };
    while placed_flow(cluster, name).await?.parts.iter().any(is_unrecorded) {
        sleep(SETTLE_POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until the parts of a flow that was deployed run its version or have failed, and returns its state.
///
/// # Errors
/// Kind `Unavailable`, code `flow.away`, if a part does neither in time.
pub(super) async fn started(cluster: &ClusterClient, name: &str) -> Result<PlacedFlow> {
    let (state, late_part) = settled(cluster, name, DEPLOY_TIMEOUT).await?;
    let Some(part) = late_part else { return Ok(state) };

    let message = format!("the flow is deployed, but `{part}` does not run this version yet");
    let error = Error::new(ErrorKind::Unavailable, "flow.away", message);
    Err(error.with_hint(format!("the cluster keeps trying; see `kailash flow status {name}`")))
}

/// Waits until the parts of a flow do what its record says or have failed. Returns its state, and a part that has done
/// neither within `limit`.
async fn settled(cluster: &ClusterClient, name: &str, limit: Duration) -> Result<(PlacedFlow, Option<Text>)> {
    let deadline = Instant::now() + limit;
    cluster.fresh_view().await?;
    loop {
        let view = cluster.view();
        let state = placed_flow(cluster, name).await?;
        let flow = &find_flow(&view, name)?.value;
        let has_followed = |part: &PartState| match part.status {
            PartStatus::Running => !flow.is_stopped && part.version == Some(flow.version),
            PartStatus::Stopped => flow.is_stopped,
            PartStatus::Starting => false,
            _ => true,
        };

        let late_part = state.parts.iter().find(|part| !has_followed(part)).map(|part| part.name.clone());
        let late_part = late_part.filter(|_| state.flow.standing != FlowStatus::Failed);
        if late_part.is_none() || Instant::now() > deadline {
            return Ok((state, late_part));
        }
        sleep(SETTLE_POLL_INTERVAL).await;
    }
}
