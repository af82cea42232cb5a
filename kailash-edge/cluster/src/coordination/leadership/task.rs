//! Runs a task for as long as this member leads a group.

use std::{future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Duration};

use kailash_core::{Error, ErrorKind, Result, Text, exec::FencingToken};
use tokio::{runtime::Handle, time::sleep};

use super::{group_lease, registry::Candidacy};
use crate::coordination::{Coordinator, propose::is_transient, state::ChangeKind};

/// The delay before the next campaign, after one has failed.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How long a leader that was asked to resign leaves the next election to the other members.
const PAUSE_AFTER_RESIGNING: Duration = Duration::from_secs(1);

enum CampaignOutcome {
    Won(Leadership),
    /// Another candidate led at this log index.
    Lost {
        index: u64,
    },
}

/// A lease that this member has won for a task. Dropping it releases the lease.
struct Leadership {
    coordinator: Coordinator,
    candidacy: Arc<Candidacy>,
    token: FencingToken,
    executor: Handle,
}

impl Coordinator {
    /// Campaigns for `group` under the id of this host, and runs `task` for as long as the host leads.
    ///
    /// Each win starts the task with a higher fencing token. The task is dropped before the lease can expire, and the
    /// host then campaigns again. It resigns when the task returns, and when this future is dropped.
    ///
    /// Returns the value of the task, or `None` once the member stops.
    ///
    /// # Errors
    /// Kind `Invalid`, code `coordinate.name`; the error of a member that has failed or was removed from its cluster.
    pub async fn while_leader<F: Future>(
        &self,
        group: &str,
        mut task: impl FnMut(FencingToken) -> F,
    ) -> Result<Option<F::Output>> {
        let lease = group_lease(group)?;
        let candidacies = &self.0.candidacies;

        while let Some(won) = candidacies.stopping.run_until_cancelled(self.win(&lease)).await {
            let leadership = won?;
            let token = leadership.token;
            tracing::info!(target: "kailash_edge::coordinate::leadership", group, %token, "this host leads a group");
            // The block defers the call of `task` until the lease has been checked.
            let output = leadership.run(async { task(token).await }).await;
            tracing::info!(target: "kailash_edge::coordinate::leadership", group, %token, "this host no longer leads a group");

            let signals = leadership.candidacy.signals.clone();
            drop(leadership);
            signals.ended.cancelled().await;
            if output.is_some() {
                return Ok(output);
            }
            if signals.end.is_cancelled() {
                candidacies.stopping.run_until_cancelled(sleep(PAUSE_AFTER_RESIGNING)).await;
            }
        }

        match candidacies.failure.get() {
            Some(error) => Err(error.clone()),
            None => Ok(None),
        }
    }

    /// Campaigns whenever `lease` becomes free, until this member wins.
    async fn win(&self, lease: &Text) -> Result<Leadership> {
        loop {
            let candidacy = self.0.candidacies.begin(lease).await;
            // The campaign has a task of its own, so that a win is released even if the caller has left by then.
            let stopped = self.0.candidacies.stopped.clone();
            let campaign =
                tokio::spawn(stopped.run_until_cancelled_owned(self.clone().campaign_once(candidacy)));
            let outcome =
                campaign.await.map_err(|error| Error::internal(format!("a campaign has failed: {error}")))?;

            match outcome {
                Some(Ok(CampaignOutcome::Won(leadership))) => return Ok(leadership),
                Some(Ok(CampaignOutcome::Lost { index })) => self.wait_until_freed(lease, index).await,
                // A conflict means that the lease has changed between two requests.
                Some(Err(error)) if is_transient(&error) || error.kind() == ErrorKind::Conflict => {
                    tracing::debug!(target: "kailash_edge::coordinate::leadership", %lease, %error, "cannot campaign yet");
                    sleep(RETRY_DELAY).await;
                }
                Some(Err(error)) => return Err(error),
                // The member has stopped, which also ends the caller's wait.
                None => std::future::pending().await,
            }
        }
    }

    async fn campaign_once(self, candidacy: Candidacy) -> Result<CampaignOutcome> {
        let host = self.host();
        let (mut grant, index) = self.campaign_with_index(&candidacy.lease, &host).await?;
        if grant.holder != host {
            return Ok(CampaignOutcome::Lost { index });
        }

        // This host led already. With the same token, a late write or release of an earlier task would still apply.
        if grant.token != FencingToken(index) {
            grant = self.take_over(&grant, &host).await?;
        }
        let candidacy = Arc::new(candidacy);
        let executor = Handle::current();
        Ok(CampaignOutcome::Won(Leadership { coordinator: self, candidacy, token: grant.token, executor }))
    }

    /// Waits until `lease` is freed after log index `index`, or until this member cannot know whether it was.
    async fn wait_until_freed(&self, lease: &Text, index: u64) {
        let mut changes = self.watch(index + 1);
        while let Ok(change) = changes.next().await {
            if matches!(&change.what, ChangeKind::Freed { lease: freed, .. } if freed == lease) {
                return;
            }
        }
    }

    /// Releases the lease of a group, or else lets it expire.
    pub(super) async fn release_leadership(&self, lease: &Text, token: FencingToken) {
        if let Err(error) = self.release_held(lease, token).await {
            tracing::debug!(target: "kailash_edge::coordinate::leadership", %lease, %error, "cannot resign; the lease will expire");
        }
    }
}

impl Leadership {
    /// Runs `task` until it returns, the candidacy is to end, or the lease may soon expire. Then drops it.
    async fn run<F: Future>(&self, task: F) -> Option<F::Output> {
        let expiry = async {
            while let Some(rest) = self.validity() {
                sleep(rest).await;
            }
        };
        // A process that was frozen may poll the task before its timers fire, so each poll reads the clock.
        let mut task = pin!(task);
        let checked = poll_fn(|cx| match self.validity() {
            Some(_) => task.as_mut().poll(cx).map(Some),
            None => Poll::Ready(None),
        });

        tokio::select! {
            biased;
            () = self.candidacy.signals.end.cancelled() => None,
            () = expiry => None,
            output = checked => output,
        }
    }

    fn validity(&self) -> Option<Duration> {
        self.coordinator.validity(&self.candidacy.lease, self.token)
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        let shared = &self.coordinator.0;
        // Runs that rely on the lease may still be finishing. The member releases it after them.
        if shared.candidacies.stopping.is_cancelled() && shared.held_leases.is_reported(&self.candidacy.lease)
        {
            return;
        }

        let coordinator = self.coordinator.clone();
        let candidacy = Arc::clone(&self.candidacy);
        let token = self.token;
        let release = async move { coordinator.release_leadership(&candidacy.lease, token).await };
        self.executor.spawn(shared.candidacies.stopped.clone().run_until_cancelled_owned(release));
    }
}
