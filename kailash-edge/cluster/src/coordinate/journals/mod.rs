//! The journals of runs in the group, for a host that drives runs: any other host can let them go on.
//!
//! ```text
//! host A ── lease `driver/A` ── drives ──> journal of a run: records, the lease it is driven under
//!    └─ not heard: the lease lapses           │
//! host B ── lease `driver/B` ── drives <──────┘ whoever is first; A writes nothing more
//! ```

mod blobs;
mod driving;
mod log;
mod relay;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use kailash_core::{Error, ErrorKind, Result, Retry, RunId};
use tokio::time::timeout;

pub use self::{
    driving::{Driver, Standing},
    relay::{RunAsk, RunDriver},
};
use super::{
    Coordinator, Role,
    coordinator::stopped,
    propose::Carried,
    state::{Blob, Command, Fence, Holder, JournalHead, Journaling, check_room, journal_bytes},
};

/// The largest proposal of a journal, in bytes: a record of 1 MiB and what belongs to it.
const LARGEST: usize = (1 << 20) + (64 << 10);

/// The journals of runs, as a host that drives some of them reaches them. Clones are the same.
#[derive(Clone)]
pub struct Journals(Arc<Inner>);

struct Inner {
    coordinator: Coordinator,
    /// How many bytes all journals may take.
    most: u64,
    /// The log index behind the last command of this host: what it wrote it also reads.
    written: AtomicU64,
    /// The runs that were appended to at a position without an answer, which may have happened or not.
    doubts: Mutex<BTreeMap<RunId, u64>>,
    /// The runs that have not begun, but have large values, and the lease under which those were put here.
    prepared: Mutex<BTreeMap<RunId, Fence>>,
    /// The lease under which this host drives runs.
    fence: Mutex<Option<Fence>>,
    /// Held while the lease is taken.
    taking: tokio::sync::Mutex<()>,
}

impl Journals {
    /// The journals in the group of `coordinator`, which may take `most` bytes with their large values.
    #[must_use]
    pub fn new(coordinator: Coordinator, most: u64) -> Self {
        Self(Arc::new(Inner {
            coordinator,
            most,
            written: AtomicU64::new(0),
            doubts: Mutex::default(),
            prepared: Mutex::default(),
            fence: Mutex::default(),
            taking: tokio::sync::Mutex::default(),
        }))
    }

    /// How many bytes all journals take.
    ///
    /// # Errors
    /// Failing or damaged storage.
    pub fn bytes(&self) -> Result<u64> {
        self.0.coordinator.0.machine.look(|machine, _| journal_bytes(&machine.keys))
    }

    /// How many bytes a run takes, with its large values.
    ///
    /// # Errors
    /// Failing or damaged storage.
    pub fn bytes_of(&self, run: RunId) -> Result<u64> {
        self.0.coordinator.0.machine.look(|machine, _| {
            let keys = &machine.keys;
            let records = JournalHead::find(keys, run)?.map_or(0, |head| head.bytes);
            let held = Holder::find(keys, &run.to_string())?.map(|held| held.hashes).unwrap_or_default();
            held.iter()
                .try_fold(records, |sum, hash| Ok(sum + Blob::find(keys, hash)?.map_or(0, |blob| blob.len)))
        })
    }

    /// Refuses a new run for which there is no room.
    ///
    /// # Errors
    /// Kind `Limit`, code `journal.full`; failing or damaged storage.
    pub fn check_new(&self) -> Result<()> {
        let room =
            self.0.coordinator.0.machine.look(|machine, _| check_room(&machine.keys, 1, self.0.most, true));
        room?.map_err(|full| {
            let hint = "runs that ended are forgotten from time to time; `journal.cluster_bytes` says how much there may be";
            Error::from(full).with_retry(Retry::After(std::time::Duration::from_secs(60))).with_hint(hint)
        })
    }

    /// What keeps the journals from ever taking anything again; none while this member takes part.
    #[must_use]
    pub fn broken(&self) -> Option<Error> {
        let is_stopped = self.0.coordinator.status().role == Role::Stopped;
        is_stopped.then(|| stopped(&"its storage failed").with_retry(Retry::Never))
    }

    /// Waits until this member has carried out everything that was answered to anybody before.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn catch_up(&self) -> Result<()> {
        self.0.coordinator.catch_up().await
    }

    async fn propose(&self, asked: Journaling) -> Result<Carried> {
        let carried = self.0.coordinator.propose_within(LARGEST, Command::Journal(asked)).await?;
        self.0.written.fetch_max(carried.index + 1, Ordering::AcqRel);
        Ok(carried)
    }

    /// Waits until this member has carried out what this host wrote.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.behind`, if that takes too long.
    pub async fn here(&self) -> Result<()> {
        let written = self.0.written.load(Ordering::Acquire);
        let mut progress = self.0.coordinator.0.machine.progress();
        let here = progress.wait_for(|next| *next >= written);
        match timeout(self.0.coordinator.0.settings.patience, here).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(stopped(&"its state is gone")),
            Err(_) => {
                let message = "this member does not catch up with what it wrote";
                Err(Error::new(ErrorKind::Unavailable, "coordinate.behind", message))
            }
        }
    }

    fn prepared(&self) -> MutexGuard<'_, BTreeMap<RunId, Fence>> {
        self.0.prepared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn doubts(&self) -> MutexGuard<'_, BTreeMap<RunId, u64>> {
        self.0.doubts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The group answered a command with something that belongs to another one.
fn other() -> Error {
    Error::internal("a journal was answered with something else")
}
