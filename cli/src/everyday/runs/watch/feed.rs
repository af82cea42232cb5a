//! Follows the event stream of a host, and reconnects with exponential backoff.

use std::{convert::Infallible, time::Duration};

use kailash_core::{
    Error, Retry, RunId, RunStatus,
    exec::{Backoff, Jitter, RetryPolicy},
    validate::Issue,
};
use kailash_host_api::run_response::RunOverview;
use reqwest::Response;
use tokio::{sync::mpsc::Sender, time::Instant};

use super::client::UnitHistoryEntry;
use crate::client::remote::{ClientError, HostClient, MessageTooLong, PAGE_SIZE, SseMessage, SseParser};

/// The backoff between connection attempts.
const RECONNECT_POLICY: RetryPolicy = RetryPolicy {
    max_attempts: u32::MAX,
    delay_ms: 500,
    max_delay_ms: 15_000,
    backoff: Backoff::Exponential,
    jitter: Jitter::None,
};

/// The number of recent runs to include in a snapshot, whether or not they have ended.
const RECENT_RUNS: usize = 20;

/// The minimum interval between snapshots, for a watcher that keeps missing events.
const MIN_SNAPSHOT_INTERVAL: Duration = Duration::from_secs(2);

/// An update from the feed to the watcher.
pub(super) enum FeedUpdate {
    /// The current state of the runs. Older events may still arrive after it.
    Snapshot(RunsSnapshot),
    /// An event.
    Message(SseMessage),
    /// The connection was lost, and is retried after the delay.
    Disconnected(Issue, Duration),
    /// The host cannot be watched.
    Refused(Issue),
}

/// The state of the runs at one moment.
pub(super) struct RunsSnapshot {
    /// The active and the most recent runs, or only the selected run.
    pub(super) runs: Vec<RunOverview>,
    /// The journaled history of the selected run.
    pub(super) history: Vec<UnitHistoryEntry>,
}

/// Sends the events and snapshots of a host to a channel.
pub(super) struct EventFeed {
    pub(super) client: HostClient,
    /// The run to watch, or `None` to watch all runs.
    pub(super) run: Option<RunId>,
    /// Whether to fetch run lists and history in addition to events.
    pub(super) with_snapshots: bool,
    pub(super) sender: Sender<FeedUpdate>,
}

/// The reason why the feed stopped following the stream.
enum FeedEnd {
    /// The watcher dropped its receiver.
    ReceiverClosed,
    Failed(ClientError),
}

impl From<ClientError> for FeedEnd {
    fn from(error: ClientError) -> Self {
        Self::Failed(error)
    }
}

impl EventFeed {
    /// Sends updates until the receiver closes or the host rejects a request. An unreachable host is fatal only before
    /// the first connection.
    pub(super) async fn run(self) {
        let mut failures = 0;
        let mut has_connected = false;
        loop {
            let mut connected = false;
            let Err(end) = self.follow(&mut connected).await;
            let FeedEnd::Failed(ClientError { issue, transient }) = end else { return };
            has_connected |= connected;
            failures = if connected { 1 } else { failures + 1 };
            let error = Error::internal("the connection to the host was lost").with_retry(Retry::Now);
            let retry_delay =
                RECONNECT_POLICY.next_delay(failures, &error, 0.0).filter(|_| transient && has_connected);
            let update = match retry_delay {
                Some(retry_delay) => FeedUpdate::Disconnected(*issue, retry_delay),
                None => FeedUpdate::Refused(*issue),
            };
            if self.sender.send(update).await.is_err() {
                return;
            }
            let Some(retry_delay) = retry_delay else { return };
            tokio::select! {
                () = tokio::time::sleep(retry_delay) => {}
                () = self.sender.closed() => return,
            }
        }
    }

    async fn follow(&self, connected: &mut bool) -> Result<Infallible, FeedEnd> {
        // Subscribe first, so that no event is missed between the snapshot and the stream.
        let mut events = self.client.events(self.run).await?;
        self.send_snapshot().await?;
        *connected = true;
        let mut parser = SseParser::default();
        let mut snapshot_at = Instant::now();
        let mut missed = false;
        loop {
            for message in self.messages(&mut events, &mut parser).await? {
                missed |= message.event == "lagged";
                self.send(FeedUpdate::Message(message)).await?;
            }
            if missed && snapshot_at.elapsed() >= MIN_SNAPSHOT_INTERVAL {
                self.send_snapshot().await?;
                missed = false;
                snapshot_at = Instant::now();
            }
        }
    }

    /// Reads the next chunk and returns the messages that it completes.
    async fn messages(
        &self,
        events: &mut Response,
        parser: &mut SseParser,
    ) -> Result<Vec<SseMessage>, FeedEnd> {
        let bytes = tokio::select! {
            bytes = events.chunk() => bytes,
            () = self.sender.closed() => return Err(FeedEnd::ReceiverClosed),
        };
        match bytes {
            Ok(Some(bytes)) => parser.feed(&bytes).map_err(|MessageTooLong| {
                FeedEnd::Failed(ClientError::not_a_host(self.client.url(), "an event exceeds the size limit"))
            }),
            Ok(None) => Err(ClientError::disconnected("the host closed the event stream").into()),
            Err(_) => Err(ClientError::disconnected("the connection to the host was lost").into()),
        }
    }

    /// Fetches a snapshot and sends it to the watcher.
    async fn send_snapshot(&self) -> Result<(), FeedEnd> {
        let snapshot = match self.run {
            Some(run) => {
                let history =
                    if self.with_snapshots { self.client.history(run).await } else { Ok(Vec::new()) };
                // Without a history, the run is shown from this point on.
                let history = history.unwrap_or_default();
                RunsSnapshot { runs: vec![self.client.run_entry(run).await?], history }
            }
            None if self.with_snapshots => {
                let mut runs = self.client.runs(PAGE_SIZE, Some(RunStatus::Running)).await?;
                for entry in self.client.runs(RECENT_RUNS, None).await? {
                    if runs.iter().all(|listed| listed.run_id != entry.run_id) {
                        runs.push(entry);
                    }
                }
                RunsSnapshot { runs, history: Vec::new() }
            }
            None => RunsSnapshot { runs: Vec::new(), history: Vec::new() },
        };
        self.send(FeedUpdate::Snapshot(snapshot)).await
    }

    async fn send(&self, update: FeedUpdate) -> Result<(), FeedEnd> {
        self.sender.send(update).await.map_err(|_| FeedEnd::ReceiverClosed)
    }
}
