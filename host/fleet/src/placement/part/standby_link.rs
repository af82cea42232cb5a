//! Keeps a session open to one standby, and judges its health.

use std::{convert::Infallible, sync::Arc, time::Duration};

use kailash_core::{Error, Result, Text, exec::RetryDelays};
use kailash_edge::orchestration::StandbyHealth;
use kailash_runtime::standby::Standby;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    super::{peers::PeerStreams, protocol::StreamRequest},
    PartHandle,
};

/// How long a standby may be disconnected before the owner continues without it.
const DISCONNECT_GRACE: Duration = Duration::from_millis(300);

/// The delays before a reconnect.
const RECONNECT_DELAYS: RetryDelays = RetryDelays::from_millis(20, 1000);

/// How long a standby may take to accept a session.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(3);

/// A standby is close once it catches up in this time, or after this many rounds. Waiting for it then slows the part down
/// to the speed of the link, so that a migration always converges.
const CLOSE_ROUND: Duration = Duration::from_millis(50);
const MAX_ROUNDS: u32 = 5;

/// The owner's connection to one standby during one epoch.
pub(in super::super) struct StandbyLink {
    pub(super) host: Text,
    pub(super) standby: Standby,
    /// The health, and the error if it is `Failed` or `Ahead`.
    state: watch::Sender<(StandbyHealth, Option<Error>)>,
}

impl StandbyLink {
    pub(super) fn new(host: Text, standby: Standby) -> Self {
        Self { host, standby, state: watch::Sender::default() }
    }

    pub(super) fn health(&self) -> StandbyHealth {
        match self.state.borrow().0 {
            StandbyHealth::Close if self.standby.is_current() => StandbyHealth::Current,
            health => health,
        }
    }

    /// Returns why the standby has failed, if it has.
    pub(super) fn error(&self) -> Option<Error> {
        self.state.borrow().1.clone()
    }

    /// Waits until the standby has failed.
    pub(super) async fn failed(&self) -> Error {
        let mut states = self.state.subscribe();
        loop {
            if let Some(error) = states.borrow_and_update().1.clone() {
                return error;
            }
            // This cannot fail, because `self` owns the sender.
            drop(states.changed().await);
        }
    }

    /// Streams to the standby, and reconnects after each failure.
    pub(super) async fn run(
        self: Arc<Self>,
        peers: PeerStreams,
        part: Arc<PartHandle>,
        epoch: u64,
    ) -> Infallible {
        let mut down_since = Instant::now();
        let mut delays = RECONNECT_DELAYS;
        let request = StreamRequest::Standby { part: part.id.clone(), epoch };
        loop {
            let Err(error) = self.run_session(&peers, &request, &part).await;
            if self.state.borrow().0 == StandbyHealth::Close {
                down_since = Instant::now();
                delays = RECONNECT_DELAYS;
            }
            let is_disconnect = matches!(error.code(), "link.broken" | "place.unreachable");
            let health = match error.code() {
                "standby.ahead" => StandbyHealth::Ahead,
                _ if is_disconnect && down_since.elapsed() < DISCONNECT_GRACE => StandbyHealth::Behind,
                _ => StandbyHealth::Failed,
            };
            let error =
                (health != StandbyHealth::Behind).then(|| error.at(format!("the copy on `{}`", self.host)));
            // A standby that has taken over refuses the old owner, which is no fault.
            if let Some(error) =
                error.as_ref().filter(|error| self.error().is_none() && error.code() != "flow.fenced")
            {
                part.log(format!("standby failed: {error}"));
            }
            self.state.send_replace((health, error));
            part.wake();
            sleep(delays.next_delay()).await;
        }
    }

    async fn run_session(
        &self,
        peers: &PeerStreams,
        request: &StreamRequest,
        part: &PartHandle,
    ) -> Result<Infallible> {
        let ((), stream) = peers.open(&self.host, request, ACCEPT_TIMEOUT).await?;
        let converge = async {
            for _ in 0..MAX_ROUNDS {
                let started = Instant::now();
                self.standby.catch_up().await;
                if started.elapsed() < CLOSE_ROUND {
                    break;
                }
            }
            self.state.send_replace((StandbyHealth::Close, None));
            part.wake();
            std::future::pending().await
        };
        tokio::select! {
            error = self.standby.stream(stream) => Err(error),
            never = converge => never,
        }
    }
}
