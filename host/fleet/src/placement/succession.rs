//! Starts and follows the succession by which a placed flow gets other nodes or links.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Result, RunId, Text, Workflow};
use kailash_edge::orchestration::{ClusterView, FlowSpec, ViewChange};
use kailash_runtime::FlowRuntime;
use tokio::time::timeout;

use super::{
    PartStatus, PlacedFlow,
    client::ClusterClient,
    conflict,
    deploy::find_flow,
    protocol::{PartActivity, StreamRequest},
    status::reports_of,
};

/// How long a member may take to show that its release knows successions.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// The interval at which the new parts are asked for failures.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Refuses a succession of `flow` that could not complete, before any of its parts stops.
pub(super) async fn check_can_begin(cluster: &ClusterClient, flow: &PlacedFlow) -> Result<()> {
    for part in flow.parts.iter().filter(|part| part.epoch > 0) {
        let obstacle = if part.status == PartStatus::Unreachable {
            "its host does not answer"
        } else if part.moving_to.is_some() {
            "a migration moves it"
        } else {
            continue;
        };
        let message = format!("the state of `{}` cannot be read now, because {obstacle}", part.name);
        let error = Error::new(ErrorKind::Unavailable, "flow.away", message);
        return Err(error.with_hint("deploy again when `kailash flow status` shows it running"));
    }

    let view = cluster.view();
    let hosts: Vec<&Text> = view.hosts.keys().filter(|host| view.is_available(host)).collect();
    let request = StreamRequest::KnowsSuccessions;
    let replies =
        join_all(hosts.iter().map(|host| cluster.peers.call::<()>(host, &request, RELEASE_TIMEOUT))).await;
    for (host, reply) in hosts.iter().zip(replies) {
        // A member that is down leaves the flow alone when it returns, if its release cannot read the record.
        if reply.is_err_and(|error| error.kind() != ErrorKind::Unavailable) {
            let message =
                format!("the release on `{host}` cannot change the nodes or links of a placed flow");
            return Err(conflict("flow.changed", message).with_hint("upgrade that host first"));
        }
    }
    Ok(())
}

/// Returns, for each part of `workflow` that continues a part of the `present` deployment, the name of that part.
pub(super) fn origins_of(present: &FlowSpec, workflow: &Workflow) -> BTreeMap<Text, Text> {
    let part_of = |node: &str| present.parts.iter().find(|(_, part)| part.nodes.iter().any(|id| id == node));
    let groups = FlowRuntime::cycle_groups(workflow);

    let mut origins = BTreeMap::new();
    for (index, node) in workflow.nodes().iter().enumerate() {
        let former_id = node.options.flow.as_ref().and_then(|options| options.former_id.as_deref());
        let origin = part_of(&node.id).or_else(|| part_of(former_id?));
        // A part has the name of its first node.
        if let Some((origin, _)) = origin.filter(|_| groups[index] == index) {
            origins.insert(node.id.clone(), origin.clone());
        }
    }
    origins
}

/// Waits until the deployment `heir` has replaced that of the flow `name`. Withdraws it if one of its parts cannot inherit.
///
/// # Errors
/// Code `flow.unfit` if the present deployment remains.
pub(super) async fn wait_for_heir(cluster: &ClusterClient, name: &Text, heir: RunId) -> Result<()> {
    let is_waiting = |view: &ClusterView| {
        view.successions.get(name).is_some_and(|succession| succession.heir.value.id == heir)
    };
    let mut failure = None;

    cluster.fresh_view().await?;
    while timeout(POLL_INTERVAL, cluster.wait_for_view(|view| (!is_waiting(view)).then_some(())))
        .await
        .is_err()
    {
        for report in reports_of(cluster, name, heir).await {
            if let PartActivity::Failed(reported) = report.activity {
                failure = Some(Error::from(reported));
            }
        }

        if failure.as_ref().is_some_and(|error| error.kind() != ErrorKind::Unavailable) {
            let withdraw = |view: &ClusterView| {
                let present = find_flow(view, name)?;
                let value = Some(FlowSpec::clone(&present.value));
                let change = ViewChange::Flow { name: name.clone(), expected: Some(present.revision), value };
                Ok(((), is_waiting(view).then_some(change)))
            };
            cluster.update(withdraw).await?;
        }
    }

    if find_flow(&cluster.view(), name)?.value.id == heir {
        return Ok(());
    }
    let Some(failure) = failure else {
        let message = "the change did not complete within two minutes, or another command has replaced it";
        return Err(conflict("flow.unfit", message).with_hint(format!("see `kailash flow status {name}`")));
    };
    let error =
        conflict("flow.unfit", format!("the new version cannot start, so the previous one stays: {failure}"));
    Err(failure.hint().into_iter().fold(error, Error::with_hint))
}
