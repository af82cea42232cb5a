//! A sync with the hub, on request or at intervals: results up, then pipelines, settings and state both ways.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, Text,
    exec::{Backoff, Jitter, RetryPolicy},
    locks::MutexExt,
};
use kailash_edge::sync::{Batch, Cursor, Pull, Store};
use kailash_host_base::{clock::HostClock, config::Endpoint};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

use super::{
    HubConnection, SyncPhase, SyncState, blocking,
    client::{HubClient, UNREACHABLE},
    credentials::HubCredentials,
    pipelines::PipelineTable,
    result_log::ResultLog,
    upload::{OutboxUploader, UploadState},
};
use crate::uplink::{self, HUB, SyncReply, SyncRequest};

/// The delay after the first failure. It doubles up to the sync interval.
const FIRST_RETRY_MS: u64 = 500;

/// The longest delay that a hub may ask for.
const MAX_REQUESTED_DELAY: Duration = Duration::from_secs(3600);

/// The most requests in one sync of the entries. The next sync continues where it stopped.
const MAX_STEPS: usize = 4096;

/// What a sync has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SyncReport {
    /// The number of results that the hub has acknowledged.
    pub synced: u64,
    /// The number of results that it has rejected, which are in the dead letters.
    pub rejected: u64,
    /// The pipelines that it has added, changed or removed.
    pub pipelines: Vec<Text>,
    /// The number of entries with a conflict that is not settled.
    pub conflicts: usize,
}

/// What a device carries over from one sync to the next.
#[derive(Default)]
pub(super) struct HubSession {
    client: Option<Arc<HubClient>>,
    upload: UploadState,
    /// The hub's revision and this replica's head at the end of the last sync of the entries.
    in_step: Option<(Text, Cursor)>,
}

/// Syncs with the hub, and knows how the last attempt ended.
pub(super) struct HubSync {
    pub(super) credentials: Arc<HubCredentials>,
    pub(super) uploader: Arc<OutboxUploader>,
    pub(super) log: Arc<ResultLog>,
    pub(super) entries: Store,
    pub(super) pipelines: Arc<PipelineTable>,
    pub(super) clock: HostClock,
    pub(super) interval: Duration,
    /// Notified when a check of the connection finds the hub again.
    pub(super) reconnected: Notify,
    /// Held during a sync.
    pub(super) session: tokio::sync::Mutex<HubSession>,
    pub(super) state: watch::Sender<SyncState>,
    /// Since when every sync has failed, and the code of the last error.
    pub(super) outage: Mutex<Option<(Instant, Text)>>,
}

impl HubSync {
    pub(super) async fn sync(&self) -> Result<SyncReport> {
        let mut session = self.session.lock().await;
        let (hub, key) = blocking(&self.credentials, HubCredentials::hub_and_key)
            .await
            .inspect_err(|error| self.note_failure(error))?;
        self.log.expect_hub();
        let _syncing = SyncingPhase::enter(&self.state);
        let synced = self.sync_with(&mut session, hub, &key).await;
        match &synced {
            Ok(_) => self.note_success(),
            Err(error) => self.note_failure(error),
        }
        synced
    }

    pub(super) async fn check_connectivity(&self) -> bool {
        let client = blocking(&self.credentials, |credentials| {
            let ca_file = credentials.ca_file.as_deref();
            credentials.hub_address().map(|(hub, _)| HubClient::new(&hub, ca_file)).transpose()
        });
        let Ok(Some(client)) = client.await else { return false };
        let is_connected = client.check_health().await.is_ok();
        let connection = if is_connected { HubConnection::Connected } else { HubConnection::Disconnected };
        self.state.send_modify(|state| state.connection = connection);
        is_connected
    }

    async fn sync_with(&self, session: &mut HubSession, hub: Endpoint, key: &str) -> Result<SyncReport> {
        let client = match session.client.clone().filter(|client| *client.hub() == hub) {
            Some(client) => client,
            None => {
                let built = blocking(&self.credentials, move |credentials| {
                    HubClient::new(&hub, credentials.ca_file.as_deref())
                });
                let client = Arc::new(built.await?);
                *session = HubSession { client: Some(Arc::clone(&client)), ..HubSession::default() };
                client
            }
        };
        let mut report = SyncReport::default();
        let revision = self.uploader.upload_all(&client, key, &mut session.upload, &mut report).await?;
        let head = self.entries.replica().head();
        if session.in_step.as_ref() != Some(&(revision, head)) {
            session.in_step = None;
            let exchanged = self.exchange_entries(&client, key).await;
            // What has arrived takes effect even if the link broke afterwards.
            report.pipelines = self.pipelines.apply_entries().await?;
            session.in_step = Some(exchanged?);
            if !report.pipelines.is_empty() {
                // The hub shows which versions the device runs.
                self.uploader.upload_all(&client, key, &mut session.upload, &mut report).await?;
            }
        }
        report.conflicts = self.entries.replica().size().conflicts;
        Ok(report)
    }

    /// Exchanges changes until neither side has any. Returns the hub's revision and this replica's head at that point.
    async fn exchange_entries(&self, client: &HubClient, key: &str) -> Result<(Text, Cursor)> {
        let store = &self.entries;
        let mut batch = None;
        for _ in 0..MAX_STEPS {
            let pull = store.replica().pull(HUB).encode()?;
            let message = uplink::encode(&SyncRequest { pull, batch })?;
            let reply: SyncReply = client.exchange(uplink::SYNC_PATH, key, message).await?;
            let incoming = Batch::decode(reply.batch)?;
            let hub_pull = Pull::decode(reply.pull)?;
            let is_last = incoming.is_last();
            for key in store.receive(HUB, incoming).await?.conflicts {
                tracing::warn!(
                    target: "kailash::host::device::sync",
                    ?key,
                    "the device and the hub have both changed an entry; the hub's version applies"
                );
            }
            let (has_changes, head) = {
                let replica = store.replica();
                let has_changes =
                    replica.pending(&hub_pull).next().is_some() || replica.needs_copy(&hub_pull);
                (has_changes, replica.head())
            };
            if is_last && !has_changes {
                return Ok((reply.revision, head));
            }
            batch = has_changes.then(|| store.reply(HUB, &hub_pull)).transpose()?;
        }
        Err(Error::new(ErrorKind::Unavailable, "hub.busy", "the sync of the entries did not come to an end"))
    }

    /// Syncs at each interval and whenever there is a backlog, until `stop`.
    pub(super) async fn sync_until(self: Arc<Self>, stop: CancellationToken) -> Result<()> {
        stop.run_until_cancelled(self.sync_forever()).await;
        Ok(())
    }

    /// Checks the connection at each `interval`, until `stop`.
    pub(super) async fn ping_until(
        self: Arc<Self>,
        interval: Duration,
        stop: CancellationToken,
    ) -> Result<()> {
        while stop.run_until_cancelled(sleep(interval)).await.is_some() {
            let was_offline = self.state.borrow().connection == HubConnection::Disconnected;
            let is_connected = stop.run_until_cancelled(self.check_connectivity()).await;
            if was_offline && is_connected == Some(true) {
                self.reconnected.notify_waiters();
            }
        }
        Ok(())
    }

    async fn sync_forever(&self) {
        let interval = self.interval;
        let mut failures = 0_u32;
        loop {
            let synced = if self.credentials.has_hub() { self.sync().await.map(drop) } else { Ok(()) };
            let random = f64::from(getrandom::u32().unwrap_or_default()) / f64::from(u32::MAX);
            match synced {
                Ok(()) => {
                    failures = 0;
                    // Devices that started together, after a power cut, drift apart.
                    let next = sleep(interval.mul_f64(1.0 - random / 10.0));
                    tokio::select! {
                        () = next => {}
                        () = self.reconnected.notified() => {}
                        () = self.uploader.sets.progress.notified() => {}
                        () = self.log.backlog.notified(), if self.credentials.has_hub() => {}
                    }
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    tokio::select! {
                        () = sleep(retry_delay(failures, &error, interval, random)) => {}
                        () = self.reconnected.notified() => {}
                    }
                }
            }
        }
    }

    fn note_success(&self) {
        let now = self.clock.wall();
        self.log.update_cursor(|cursor| cursor.synced_at = Some(now));
        if self.outage.locked().take().is_some() {
            tracing::info!(target: "kailash::host::device::sync", "the device syncs with its hub again");
        }
        self.state.send_modify(|state| {
            state.status = SyncPhase::Idle;
            state.connection = HubConnection::Connected;
            state.last_error = None;
        });
    }

    fn note_failure(&self, error: &Error) {
        self.outage.locked().get_or_insert_with(|| (Instant::now(), Text::default())).1 = error.code().into();
        self.state.send_modify(|state| {
            let previous = (state.connection, state.last_error.is_some());
            (state.status, state.connection) = match error.code() {
                UNREACHABLE => (SyncPhase::Offline, HubConnection::Disconnected),
                code if code.starts_with("hub.") => (SyncPhase::Error, HubConnection::Connected),
                _ => (SyncPhase::Error, state.connection),
            };
            if previous != (state.connection, true) {
                tracing::warn!(target: "kailash::host::device::sync", %error, "cannot sync with the hub; results are kept");
            }
            state.last_error = Some(error.to_string());
        });
    }
}

/// Shows a sync as in progress. If the sync is cancelled, dropping it restores the earlier phase.
struct SyncingPhase<'a> {
    state: &'a watch::Sender<SyncState>,
    earlier: SyncPhase,
}

impl<'a> SyncingPhase<'a> {
    fn enter(state: &'a watch::Sender<SyncState>) -> Self {
        let earlier = state.borrow().status;
        state.send_modify(|state| state.status = SyncPhase::Syncing);
        Self { state, earlier }
    }
}

impl Drop for SyncingPhase<'_> {
    fn drop(&mut self) {
        self.state.send_modify(|state| {
            if state.status == SyncPhase::Syncing {
                state.status = self.earlier;
            }
        });
    }
}

/// Returns the delay after the failure number `failures`. A device never gives up: an error that needs an operator is
/// retried at the usual interval.
fn retry_delay(failures: u32, error: &Error, interval: Duration, random: f64) -> Duration {
    let policy = RetryPolicy {
        max_attempts: u32::MAX,
        delay_ms: FIRST_RETRY_MS,
        max_delay_ms: u64::try_from(interval.as_millis()).unwrap_or(u64::MAX),
        backoff: Backoff::Exponential,
        jitter: Jitter::Equal,
    };
    policy.next_delay(failures, error, random).unwrap_or_else(|| match error.retry() {
        Retry::After(requested) => requested.min(MAX_REQUESTED_DELAY.max(interval)),
        _ => interval,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_with_jitter_up_to_the_interval_unless_the_hub_asks_for_more() {
        let error = |retry| Error::new(ErrorKind::Unavailable, UNREACHABLE, "down").with_retry(retry);
        let delay = |failures, retry, random| {
            retry_delay(failures, &error(retry), Duration::from_secs(60), random).as_millis()
        };
        assert_eq!([1, 2, 3, 100].map(|n| delay(n, Retry::Now, 1.0)), [500, 1000, 2000, 60_000]);
        assert_eq!(delay(100, Retry::Now, 0.0), 30_000);
        assert_eq!(delay(1, Retry::Never, 0.5), 60_000);
        let after = |seconds| Retry::After(Duration::from_secs(seconds));
        assert_eq!([120, u64::MAX].map(|seconds| delay(1, after(seconds), 0.5)), [120_000, 3_600_000]);
    }
}
