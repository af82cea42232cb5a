//! Run journals in the replicated state, so that any host can resume a run.
//!
//! ```text
//! host A ── lease `driver/A` ── drives ──> journal of a run: its records and its driver's lease
//!    └─ unreachable: the lease expires        │
//! host B ── lease `driver/B` ── drives <──────┘ the first host to claim the run wins; A is fenced off
//! ```

mod blobs;
mod log;
mod ownership;
mod relay;
mod successor;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
};

use kailash_core::{Error, ErrorKind, Result, Retry, RunId, locks::MutexExt};
use tokio::time::timeout;

pub use self::{
    ownership::{JournalStatus, RunOwner},
    relay::{RunDriver, RunRequest},
};
use super::{
    Coordinator, Role,
    coordinator::stopped_error,
    propose::AppliedCommand,
    state::{Blob, Command, Fence, Holder, JournalCommand, JournalHead, check_capacity, journal_bytes},
};

/// The maximum size of a journal proposal: a record of 1 MiB plus its metadata.
const MAX_PROPOSAL_BYTES: usize = (1 << 20) + (64 << 10);

/// A host's access to the run journals in the cluster. Clones share their state.
#[derive(Clone)]
pub struct Journals(Arc<Inner>);

struct Inner {
    coordinator: Coordinator,
    /// The size limit of all journals together.
    max_bytes: u64,
    /// The log index after this host's last command. Reads wait for it, so that they see this host's writes.
    written: AtomicU64,
    /// The runs and positions of appends that got no response and may have been applied.
    appends_in_doubt: Mutex<BTreeMap<RunId, u64>>,
    /// The runs that have blobs but no record yet, each with the lease under which its blobs were stored.
    prepared: Mutex<BTreeMap<RunId, Fence>>,
    /// The lease under which this host drives runs.
    fence: Mutex<Option<Fence>>,
    /// Held while the lease is being acquired.
    acquire_lock: tokio::sync::Mutex<()>,
}

impl Journals {
    /// Opens the journals in the group of `coordinator`. Together with their blobs they may use up to `max_bytes`.
    #[must_use]
    pub fn new(coordinator: Coordinator, max_bytes: u64) -> Self {
        Self(Arc::new(Inner {
            coordinator,
            max_bytes,
            written: AtomicU64::new(0),
            appends_in_doubt: Mutex::default(),
            prepared: Mutex::default(),
            fence: Mutex::default(),
            acquire_lock: tokio::sync::Mutex::default(),
        }))
    }

    /// Returns the total size of all journals, in bytes.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn bytes(&self) -> Result<u64> {
        self.0.coordinator.0.machine.with_state(|machine, _| journal_bytes(&machine.keys))
    }

    /// Returns the size of a run's journal and blobs, in bytes.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn bytes_of(&self, run: RunId) -> Result<u64> {
        self.0.coordinator.0.machine.with_state(|machine, _| {
            let keys = &machine.keys;
            let records = JournalHead::find(keys, run)?.map_or(0, |head| head.bytes);
            let held = Holder::find(keys, &run.to_string())?.map(|held| held.hashes).unwrap_or_default();
            held.iter()
                .try_fold(records, |sum, hash| Ok(sum + Blob::find(keys, hash)?.map_or(0, |blob| blob.len)))
        })
    }

    /// Checks that the journals have capacity for a new run.
    ///
    /// # Errors
    /// Kind `Limit`, code `journal.full`; failed or damaged storage.
    pub fn check_new(&self) -> Result<()> {
        let checked = self
            .0
            .coordinator
            .0
            .machine
            .with_state(|machine, _| check_capacity(&machine.keys, 1, self.0.max_bytes, true));
        checked?.map_err(|full| {
            let hint = "finished runs are deleted periodically; `journal.cluster_bytes` sets the limit";
            Error::from(full).with_retry(Retry::After(std::time::Duration::from_secs(60))).with_hint(hint)
        })
    }

    /// Returns the error that permanently prevents writes, or `None` while this member is running.
    #[must_use]
    pub fn fatal_error(&self) -> Option<Error> {
        let is_stopped = self.0.coordinator.status().role == Role::Stopped;
        is_stopped.then(|| stopped_error(&"its storage failed").with_retry(Retry::Never))
    }

    /// Waits until this member has applied every write that was acknowledged to any client before the call.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn catch_up(&self) -> Result<()> {
        self.0.coordinator.catch_up().await
    }

    async fn propose(&self, command: JournalCommand) -> Result<AppliedCommand> {
        let applied =
            self.0.coordinator.propose_with_limit(MAX_PROPOSAL_BYTES, Command::Journal(command)).await?;
        self.0.written.fetch_max(applied.index + 1, Ordering::AcqRel);
        Ok(applied)
    }

    /// Waits until this member has applied this host's writes.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.behind`, on a timeout.
    pub async fn wait_for_own_writes(&self) -> Result<()> {
        let written = self.0.written.load(Ordering::Acquire);
        let mut progress = self.0.coordinator.0.machine.progress();
        let applied = progress.wait_for(|next| *next >= written);
        match timeout(self.0.coordinator.0.settings.patience, applied).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(stopped_error(&"its state machine has shut down")),
            Err(_) => {
                let message = "this member did not apply its own writes in time";
                Err(Error::new(ErrorKind::Unavailable, "coordinate.behind", message))
            }
        }
    }

    fn prepared(&self) -> MutexGuard<'_, BTreeMap<RunId, Fence>> {
        self.0.prepared.locked()
    }

    fn appends_in_doubt(&self) -> MutexGuard<'_, BTreeMap<RunId, u64>> {
        self.0.appends_in_doubt.locked()
    }
}

/// Returns the error for a response that does not match its command.
fn unexpected_response() -> Error {
    Error::internal("unexpected response to a journal command")
}
