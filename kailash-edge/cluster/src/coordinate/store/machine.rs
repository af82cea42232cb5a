//! The state of a member: carries out what is committed, answers reads, makes and takes snapshots.

mod builder;

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::Duration,
};

use futures_util::{Stream, StreamExt};
use kailash_core::{Error, Result, log::Disk};
use openraft::{
    EntryPayload,
    storage::{EntryResponder, RaftStateMachine},
};
use tokio_util::sync::CancellationToken;

use self::builder::Builder;
use super::{
    History, SnapshotFile, Touched, blocking,
    incoming::IncomingSnapshot,
    io as io_error,
    kept::Kept,
    snapshot::{self, About},
};
use crate::coordinate::{
    SnapshotStatus,
    raft::{Applied, LogId, Member, Proposed, Snapshot, SnapshotMeta, StoredMembership, Types, watch},
    state::{Effects, Machine, Timed, Timer},
};

/// How many keys are read at once to hash them.
const DIGESTED: usize = 1024;
/// The delay before a snapshot is retried on a full disk.
const DISK_FULL_RETRY: Duration = Duration::from_secs(1);

/// The state of a member. Clones are the same state.
#[derive(Clone)]
pub struct MachineStore(Arc<Inner>);

struct Inner {
    disk: Arc<dyn Disk>,
    state: RwLock<State>,
    history: Mutex<History>,
    /// Whose time began anew since somebody asked last.
    times: Mutex<Vec<(Timed, Option<Timer>)>>,
    /// The runs whose journals or drivers changed since somebody asked last.
    touched: Mutex<Touched>,
    /// The log index behind the last command that was carried out.
    progress: watch::Sender<u64>,
    /// Held from choosing the name of a snapshot until its file exists.
    naming: Mutex<()>,
    /// Cancelled when the member stops.
    closed: CancellationToken,
}

struct State {
    machine: Machine<Kept>,
    last: Option<LogId>,
    membership: StoredMembership,
    snapshot: Option<(SnapshotFile, SnapshotStatus)>,
}

impl MachineStore {
    /// The state of the newest snapshot on `disk`. What was committed since is carried out again.
    ///
    /// # Errors
    /// Code `table.damaged` for a snapshot that was finished and is damaged, `format.newer`, else failing storage.
    pub fn open(disk: Arc<dyn Disk>) -> Result<Self> {
        let snapshot = snapshot::newest(&*disk)?;
        snapshot::keep_only(&*disk, snapshot.as_ref().map(SnapshotFile::name))?;
        let state = State::of(snapshot)?;
        let next = state.next();
        let (history, progress) = (Mutex::new(History::beginning_at(next)), watch::Sender::new(next));
        let (times, touched) = (Mutex::default(), Mutex::new(Touched::all()));
        let (state, naming, closed) = (RwLock::new(state), Mutex::default(), CancellationToken::new());
        Ok(Self(Arc::new(Inner { disk, state, history, times, touched, progress, naming, closed })))
    }

    /// Fails the snapshots that wait for disk space, so that the member can stop.
    pub(in crate::coordinate) fn close(&self) {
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

    /// Looks at the state as it is on this member.
    pub(in crate::coordinate) fn look<T>(&self, look: impl FnOnce(&Machine<Kept>, Option<LogId>) -> T) -> T {
        let state = self.0.read();
        look(&state.machine, state.last)
    }

    /// The keys that begin with `prefix` and come behind `after`, `most` at most, with their values.
    ///
    /// # Errors
    /// Failing or damaged storage.
    pub(in crate::coordinate) fn scan(
        &self,
        prefix: &[u8],
        after: &[u8],
        most: usize,
    ) -> Result<Vec<(bytes::Bytes, bytes::Bytes)>> {
        self.0.read().machine.keys.scan(prefix, after, most)
    }

    /// A hash of the whole state, with the log index behind the last command that it has.
    ///
    /// # Errors
    /// Failing or damaged storage.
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
            let found = state.machine.keys.scan(&[], &after, DIGESTED)?;
            for (key, value) in &found {
                add(key);
                add(value);
            }
            match found.last() {
                Some((last, _)) => after = last.clone(),
                None => return Ok((state.next(), hasher.finalize())),
            }
        }
    }

    /// Follows the log index behind the last command that was carried out.
    #[must_use]
    pub fn progress(&self) -> watch::Receiver<u64> {
        self.0.progress.subscribe()
    }

    /// The last changes.
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.0.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whose time began anew since this was asked last.
    pub(in crate::coordinate) fn take_times(&self) -> Vec<(Timed, Option<Timer>)> {
        std::mem::take(&mut *self.0.times())
    }

    /// The runs whose journals or drivers changed since this was asked last: all, when it is asked first.
    pub(in crate::coordinate) fn take_touched(&self) -> Touched {
        std::mem::take(&mut *self.0.touched())
    }

    /// Lets a run be among those that changed.
    pub(in crate::coordinate) fn touch(&self, run: kailash_core::RunId) {
        self.0.touched().runs.insert(run);
    }

    /// How many bytes of memory the changes since the last snapshot take, and how many bytes of disk that takes.
    #[must_use]
    pub fn weight(&self) -> (usize, u64) {
        let state = self.0.read();
        (state.machine.keys.bytes(), state.machine.keys.table_bytes())
    }

    /// The last snapshot.
    pub(in crate::coordinate) fn snapshot_status(&self) -> Option<SnapshotStatus> {
        self.0.read().snapshot.as_ref().map(|(_, status)| *status)
    }

    /// Creates the file for a snapshot that a leader sends.
    ///
    /// # Errors
    /// Failing storage.
    pub(in crate::coordinate) fn receive_snapshot(&self) -> Result<IncomingSnapshot> {
        let next = self.0.read().next();
        self.0.create_snapshot(next, |name| IncomingSnapshot::create(Arc::clone(&self.0.disk), name))
    }

    /// Replaces the state by that of `snapshot`.
    fn install(&self, snapshot: &SnapshotFile) -> Result<()> {
        let state = State::of(Some(snapshot.clone()))?;
        snapshot.seal()?;
        let next = state.next();
        let replaced = std::mem::replace(&mut *self.0.write(), state).snapshot;
        *self.history() = History::beginning_at(next);
        *self.0.touched() = Touched::all();
        self.0.progress.replace(next);
        self.0.remove_replaced(replaced, snapshot)
    }
}

impl Inner {
    /// Lets `create` make the file of a snapshot, under an unused name for log index `index`.
    fn create_snapshot<T>(&self, index: u64, create: impl FnOnce(String) -> Result<T>) -> Result<T> {
        let _naming = self.naming.lock().unwrap_or_else(PoisonError::into_inner);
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
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn times(&self) -> MutexGuard<'_, Vec<(Timed, Option<Timer>)>> {
        self.times.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn touched(&self) -> MutexGuard<'_, Touched> {
        self.touched.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn of(snapshot: Option<SnapshotFile>) -> Result<Self> {
        let about = snapshot.as_ref().map_or_else(|| Ok(About::default()), SnapshotFile::about)?;
        let table = snapshot.as_ref().map(|snapshot| Arc::clone(&snapshot.table));
        let snapshot = snapshot.map(|snapshot| {
            let status = about.status(&snapshot);
            (snapshot, status)
        });
        let About { last, membership, meta } = about;
        Ok(Self { machine: Machine { keys: Kept::of(table), meta }, last, membership, snapshot })
    }

    /// The log index that comes next.
    fn next(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    fn apply(
        &mut self,
        log_id: LogId,
        payload: &EntryPayload<Proposed, u64, Member>,
        effects: &mut Effects,
    ) -> Result<Applied> {
        self.last = Some(log_id);
        match payload {
            EntryPayload::Blank => Ok(Applied(None)),
            EntryPayload::Normal(proposed) => {
                let answered = self.machine.apply(log_id.index, proposed.proposal()?, effects)?;
                Ok(Applied(Some(answered)))
            }
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(log_id), membership.clone());
                Ok(Applied(None))
            }
        }
    }
}

impl RaftStateMachine<Types> for MachineStore {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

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
            self.0.touched().note(&effects);
            self.history().extend(entry.log_id.index, effects.changes);
            if !effects.times.is_empty() {
                self.0.times().extend(effects.times);
            }
            self.0.progress.replace(entry.log_id.index + 1);
            if let Some(responder) = responder {
                responder.send(applied);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let mut state = self.0.write();
        let about = About {
            last: state.last,
            membership: state.membership.clone(),
            meta: state.machine.meta.clone(),
        };
        let (base, changes) = state.machine.keys.freeze();
        Builder { store: self.clone(), about: Arc::new(about), base, changes }
    }

    async fn install_snapshot(&mut self, _: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        let store = self.clone();
        self.retry_while_full(move || store.install(&snapshot)).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let snapshot = self.0.read().snapshot.clone();
        let whole = snapshot.map(|(snapshot, _)| Ok(Snapshot { meta: snapshot.meta()?, snapshot }));
        whole.transpose().map_err(io_error)
    }
}
