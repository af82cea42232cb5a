//! The time after a start in which the replicated map lacks stored entries. A member applies its log only once a
//! majority has confirmed it.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result};
use tokio::time::{Instant, sleep, timeout_at};

use crate::coordination::Coordinator;

/// For how long after a start reads wait for a majority. Later ones must stay quick on a host that is offline.
const ELECTION_TIME: Duration = Duration::from_secs(5);

const RETRY_DELAY: Duration = Duration::from_millis(250);

pub(super) struct LogReplay {
    is_complete: AtomicBool,
    started_at: Instant,
}

impl LogReplay {
    pub(super) fn new() -> Self {
        Self { is_complete: AtomicBool::new(false), started_at: Instant::now() }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Acquire)
    }

    /// Waits until this member has caught up once.
    pub(super) async fn complete(&self, cluster: &Coordinator) {
        while cluster.catch_up().await.is_err() {
            sleep(RETRY_DELAY).await;
        }
        self.is_complete.store(true, Ordering::Release);
    }

    /// Checks that this member has caught up once, and waits for that until `deadline` if it is likely.
    pub(super) async fn check(&self, cluster: &Coordinator, mut deadline: Instant) -> Result<()> {
        if self.is_complete() {
            return Ok(());
        }
        let status = cluster.status();
        if !status.quorum && status.members.len() > 1 {
            deadline = deadline.min(self.started_at + ELECTION_TIME);
        }
        timeout_at(deadline, self.complete(cluster)).await.map_err(|_| {
            let message = "this host may lack strong entries: it has not reached a majority since its start";
            Error::new(ErrorKind::Unavailable, "data.behind", message)
                .with_hint("try again when the hosts are connected")
        })
    }
}
