//! openraft's state machine: applies committed entries, serves reads, and builds and installs snapshots.

mod builder;

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::Duration,
};

use futures_util::{Stream, StreamExt};
use kailash_core::{
    Error, Result,
    locks::{MutexExt, RwLockExt},
    log::Disk,
};
use openraft::{
    EntryPayload,
    storage::{EntryResponder, RaftStateMachine},
};
use tokio_util::sync::CancellationToken;

use self::builder::StateSnapshotBuilder;
use super::{
    ChangedRuns, History, SnapshotFile, blocking,
    incoming_snapshot::IncomingSnapshot,
    io as io_error,
    key_store::KeyStore,
    snapshot::{self, SnapshotHeader},
};
use crate::coordination::{
    SnapshotStatus,
    raft::{
        ApplyResult, EncodedProposal, LogId, Membership, Snapshot, SnapshotMeta, StoredMembership, Types,
        watch,
    },
    state::{Effects, Machine, Timer, TimerKey},
};

/// The number of keys that `digest` reads at once.
const DIGEST_PAGE_SIZE: usize = 1024;
/// The delay before a snapshot is retried on a full disk.
const DISK_FULL_RETRY: Duration = Duration::from_secs(1);

/// The replicated state of a member. Clones share the state.
#[derive(Clone)]
pub struct MachineStore(Arc<Inner>);

struct Inner {
    disk: Arc<dyn Disk>,
    state: RwLock<State>,
    history: Mutex<History>,
    /// The timer updates since they were last taken.
    timer_updates: Mutex<Vec<(TimerKey, Option<Timer>)>>,
    /// The runs whose journals or drivers changed since they were last taken.
    changed_runs: Mutex<ChangedRuns>,
    /// The log index after the last applied command.
    progress: watch::Sender<u64>,
    /// Held from choosing the name of a snapshot until its file exists.
    naming_lock: Mutex<()>,
    /// Cancelled when the member stops.
    closed: CancellationToken,
}

struct State {
    machine: Machine<KeyStore>,
    last: Option<LogId>,
    membership: StoredMembership,
    snapshot: Option<(SnapshotFile, SnapshotStatus)>,
}

impl MachineStore {
    /// Loads the state from the newest snapshot on `disk`. Raft then applies the later committed entries again.
    ///
    /// # Errors
    /// Code `table.damaged` if a finished snapshot is damaged; code `format.newer`; storage failures.
    pub fn open(disk: Arc<dyn Disk>) -> Result<Self> {
        let snapshot = snapshot::newest(&*disk)?;
        snapshot::remove_all_except(&*disk, snapshot.as_ref().map(SnapshotFile::name))?;
        let state = State::from_snapshot(snapshot)?;
        let next = state.next();
        let history = Mutex::new(History::starting_at(next));
        let progress = watch::Sender::new(next);
        let timer_updates = Mutex::default();
        let changed_runs = Mutex::new(ChangedRuns::all());
        let state = RwLock::new(state);
        let naming_lock = Mutex::default();
        let closed = CancellationToken::new();
        Ok(Self(Arc::new(Inner {
            disk,
            state,
            history,
            timer_updates,
            changed_runs,
            progress,
            naming_lock,
            closed,
        })))
    }

    /// Fails the snapshots that wait for disk space, so that the member can stop.
    pub(in crate::coordination) fn close(&self) {
        self.0.closed.cancel();
    }

    /// Retries `write` while the disk is full, until the store is closed. Meanwhile the log continues, or waits too.
    async fn retry_while_full<T: Send + 'static>(
        &self,
        write: impl FnOnce() -> Result<T> + Clone + Send + 'static,
    ) -> io::Result<T> {
        loop {
            let error = match blocking(write.clone()).await {
                Err(error) if error.code() == "log.full" => error,
                written => return written.map_err(io_error),
            };
            tracing::warn!(target: "kailash_edge::coordinate::store::machine", %error, "cannot write a snapshot of the replicated state: the disk is full");
            if self.0.closed.run_until_cancelled(tokio::time::sleep(DISK_FULL_RETRY)).await.is_none() {
                return Err(io_error(error));
            }
        }
    }

    /// Calls `inspect` with this member's local state and its last applied log id, under the read lock.
    pub(in crate::coordination) fn with_state<T>(
        &self,
        inspect: impl FnOnce(&Machine<KeyStore>, Option<LogId>) -> T,
    ) -> T {
        let state = self.0.read();
        inspect(&state.machine, state.last)
    }

    /// Returns up to `limit` keys that start with `prefix` and sort after `after`, with their values.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub(in crate::coordination) fn scan(
        &self,
        prefix: &[u8],
        after: &[u8],
        limit: usize,
    ) -> Result<Vec<(bytes::Bytes, bytes::Bytes)>> {
        self.0.read().machine.keys.scan(prefix, after, limit)
    }

    /// Returns the log index after the last applied command, and a hash of the whole state.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn digest(&self) -> Result<(u64, blake3::Hash)> {
        let state = self.0.read();
        let mut hasher = blake3::Hasher::new();
        let mut add = |bytes: &[u8]| {
            hasher.update(&(bytes.len() as u64).to_le_bytes());
            hasher.update(bytes);
        };
        let meta = rmp_serde::to_vec(&state.machine.meta);
        add(&meta.map_err(|error| Error::internal(format!("the state cannot be hashed: {error}")))?);
        let mut after = bytes::Bytes::new();
        loop {
            let page = state.machine.keys.scan(&[], &after, DIGEST_PAGE_SIZE)?;
            for (key, value) in &page {
                add(key);
                add(value);
            }
            match page.last() {
                Some((last, _)) => after = last.clone(),
                None => return Ok((state.next(), hasher.finalize())),
            }
        }
    }

    /// Subscribes to the log index after the last applied command.
    #[must_use]
    pub fn progress(&self) -> watch::Receiver<u64> {
        self.0.progress.subscribe()
    }

    /// Locks the history of recent changes.
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.0.history.locked()
    }

    /// Returns the timer updates since the last call.
    pub(in crate::coordination) fn take_timer_updates(&self) -> Vec<(TimerKey, Option<Timer>)> {
        std::mem::take(&mut *self.0.timer_updates())
    }

    /// Returns the runs whose journals or drivers changed since the last call. The first call reports all runs.
    pub(in crate::coordination) fn take_changed_runs(&self) -> ChangedRuns {
        std::mem::take(&mut *self.0.changed_runs())
    }

    /// Marks a run as changed.
    pub(in crate::coordination) fn mark_changed(&self, run: kailash_core::RunId) {
        self.0.changed_runs().runs.insert(run);
    }

    /// Returns the memory use of the changes since the last snapshot, and that snapshot's size on disk, both in bytes.
    #[must_use]
    pub fn sizes(&self) -> (usize, u64) {
        let state = self.0.read();
        (state.machine.keys.bytes(), state.machine.keys.table_bytes())
    }

    /// Returns the status of the latest snapshot.
    pub(in crate::coordination) fn snapshot_status(&self) -> Option<SnapshotStatus> {
        self.0.read().snapshot.as_ref().map(|(_, status)| *status)
    }

    /// Creates the file for a snapshot that a leader sends.
    ///
    /// # Errors
    /// Storage failures.
    pub(in crate::coordination) fn receive_snapshot(&self) -> Result<IncomingSnapshot> {
        let next = self.0.read().next();
        self.0.create_snapshot(next, |name| IncomingSnapshot::create(Arc::clone(&self.0.disk), name))
    }

    /// Replaces the state with that of `snapshot`.
    fn install(&self, snapshot: &SnapshotFile) -> Result<()> {
        let state = State::from_snapshot(Some(snapshot.clone()))?;
        snapshot.seal()?;
        let next = state.next();
        let replaced = std::mem::replace(&mut *self.0.write(), state).snapshot;
        *self.history() = History::starting_at(next);
        *self.0.changed_runs() = ChangedRuns::all();
        self.0.progress.replace(next);
        self.0.remove_replaced(replaced, snapshot)
    }
}

impl Inner {
    /// Calls `create` with an unused snapshot file name for log index `index`.
    fn create_snapshot<T>(&self, index: u64, create: impl FnOnce(String) -> Result<T>) -> Result<T> {
        let _naming = self.naming_lock.locked();
        create(snapshot::new_name(&*self.disk, index)?)
    }

    /// Removes the snapshot that `current` has replaced, and no other: those may be in progress.
    fn remove_replaced(
        &self,
        replaced: Option<(SnapshotFile, SnapshotStatus)>,
        current: &SnapshotFile,
    ) -> Result<()> {
        match replaced {
            Some((replaced, _)) if replaced.name() != current.name() => {
                snapshot::remove(&*self.disk, replaced.name())
            }
            _ => Ok(()),
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read_locked()
    }

    fn timer_updates(&self) -> MutexGuard<'_, Vec<(TimerKey, Option<Timer>)>> {
        self.timer_updates.locked()
    }

    fn changed_runs(&self) -> MutexGuard<'_, ChangedRuns> {
        self.changed_runs.locked()
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write_locked()
    }
}

impl State {
    fn from_snapshot(snapshot: Option<SnapshotFile>) -> Result<Self> {
        let header = snapshot.as_ref().map_or_else(|| Ok(SnapshotHeader::default()), SnapshotFile::header)?;
        let table = snapshot.as_ref().map(|snapshot| Arc::clone(&snapshot.table));
        let snapshot = snapshot.map(|snapshot| {
            let status = header.status(&snapshot);
            (snapshot, status)
        });
        let SnapshotHeader { last, membership, meta } = header;
        Ok(Self { machine: Machine { keys: KeyStore::from_table(table), meta }, last, membership, snapshot })
    }

    /// Returns the index of the next entry to apply.
    fn next(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    fn apply(
        &mut self,
        log_id: LogId,
        payload: &EntryPayload<EncodedProposal, Membership>,
        effects: &mut Effects,
    ) -> Result<ApplyResult> {
        self.last = Some(log_id);
        match payload {
            EntryPayload::Blank => Ok(ApplyResult(None)),
            EntryPayload::Normal(encoded) => {
                let result = self.machine.apply(log_id.index, encoded.proposal()?, effects)?;
                Ok(ApplyResult(Some(result)))
            }
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(log_id), membership.clone());
                Ok(ApplyResult(None))
            }
        }
    }
}

impl RaftStateMachine<Types> for MachineStore {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = StateSnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.0.read();
        Ok((state.last, state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.next().await.transpose()? {
            let mut effects = Effects::default();
            let applied =
                self.0.write().apply(entry.log_id, &entry.payload, &mut effects).map_err(io_error)?;
            self.0.changed_runs().record(&effects);
            self.history().extend(entry.log_id.index, effects.changes);
            if !effects.times.is_empty() {
                self.0.timer_updates().extend(effects.times);
            }
            self.0.progress.replace(entry.log_id.index + 1);
            if let Some(responder) = responder {
                responder.send(applied);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> StateSnapshotBuilder {
        let mut state = self.0.write();
        let header = SnapshotHeader {
            last: state.last,
            membership: state.membership.clone(),
            meta: state.machine.meta.clone(),
        };
        let (base, changes) = state.machine.keys.freeze();
        StateSnapshotBuilder { store: self.clone(), header: Arc::new(header), base, changes }
    }

    async fn install_snapshot(&mut self, _: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        let store = self.clone();
        self.retry_while_full(move || store.install(&snapshot)).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let snapshot = self.0.read().snapshot.clone();
        let current = snapshot.map(|(snapshot, _)| Ok(Snapshot { meta: snapshot.meta()?, snapshot }));
        current.transpose().map_err(io_error)
    }
}
