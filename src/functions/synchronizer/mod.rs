//! [`EdgeSynchronizer`]: one versioned state with a queue of unsent changes, as entries of a sync [`Store`].
//!
//! The store merges deltas, limits sizes, and makes each operation atomic and durable. A [`SyncState`] has a version
//! number instead of a causal history, so this module decides from that number whether to write it.
//!
//! | key | value |
//! |---|---|
//! | `data` | the data of the local state |
//! | `position` | its version and time, and the bounds of the three lists |
//! | `pending/N`, `event/N`, `conflict/N` | the lists. Keys are reused, because a deleted key leaves a tombstone |

mod records;
mod state;

use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
};

use kailash_core::{
    Error, Map, Result,
    exec::{Clock, Timestamp},
    from_value,
    locks::MutexExt,
    log::Folder,
    to_value,
};
use kailash_edge::sync::{
    Change, ConflictStrategy, LogStorage, MemoryStorage, MergeType, Settings, Storage, Store, Write,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub use self::{
    records::{PendingChange, PullOutcome, SyncDirection, SyncEvent, SyncSummary, SynchronizerSettings},
    state::SyncState,
};

const DATA: &str = "data";
const POSITION: &str = "position";
/// The longest queue.
const MAX_PENDING: u64 = 10_000;
/// The number of events that the history keeps.
const MAX_EVENTS: u64 = 1000;

/// Keeps a local state, queues its changes until the remote side confirms them, and accepts remote states.
///
/// The caller carries [`PendingChange`]s and [`SyncState`]s to the other side. Methods that write block until the write
/// is durable. Data has at most 1 MiB.
pub struct EdgeSynchronizer {
    store: Store,
    settings: SynchronizerSettings,
    clock: Arc<dyn Clock>,
    /// A copy of the entry `position`. Its lock orders the operations.
    position: Mutex<SyncPosition>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct SyncPosition {
    version: u64,
    /// `None` until there is a local state.
    updated_at: Option<Timestamp>,
    remote_version: u64,
    first_pending: u64,
    pending: u64,
    events: u64,
    conflicts: u64,
}

impl SyncPosition {
    fn pending_key(&self, index: u64) -> String {
        format!("pending/{}", (self.first_pending + index) % MAX_PENDING)
    }

    fn drop_pending(&mut self, count: u64) -> Vec<Write> {
        let deletions = (0..count).map(|index| Write::new(self.pending_key(index), Change::Delete)).collect();
        self.pending -= count;
        self.first_pending = if self.pending == 0 { 0 } else { self.first_pending + count };
        deletions
    }
}

impl EdgeSynchronizer {
    /// Creates a synchronizer whose state ends with the process.
    ///
    /// # Errors
    /// Kind `Invalid`, code `sync.max_pending`.
    pub fn in_memory(settings: SynchronizerSettings, clock: Arc<dyn Clock>) -> Result<Self> {
        Self::with_storage(MemoryStorage::default(), settings, clock)
    }

    /// Opens the synchronizer in `folder`, with the state, the queue, the history and the conflicts that it had.
    ///
    /// # Errors
    /// As [`EdgeSynchronizer::in_memory`]; a folder that is damaged, unwritable or in use.
    pub fn open(
        folder: impl Into<PathBuf>,
        settings: SynchronizerSettings,
        clock: Arc<dyn Clock>,
    ) -> Result<Self> {
        Self::with_storage(LogStorage::open(Folder::open(folder)?)?, settings, clock)
    }

    fn with_storage(
        storage: impl Storage + 'static,
        settings: SynchronizerSettings,
        clock: Arc<dyn Clock>,
    ) -> Result<Self> {
        if !(1..=MAX_PENDING).contains(&settings.max_pending) {
            let message = format!("max_pending is {}, must be 1 to {MAX_PENDING}", settings.max_pending);
            return Err(Error::invalid("sync.max_pending", message));
        }
        let store = Store::open(Settings::new("local", MergeType::LastWrite), storage, Arc::clone(&clock))?;
        let position = store.get(POSITION)?.map(|entry| from_value(&entry.value)).transpose()?;
        Ok(Self { store, settings, clock, position: Mutex::new(position.unwrap_or_default()) })
    }

    /// Returns the local state, if there is one.
    ///
    /// # Errors
    /// Damaged storage.
    pub fn local_state(&self) -> Result<Option<SyncState>> {
        self.state_at(&self.position.locked())
    }

    /// Replaces the data, or with `is_delta` its top-level members, and queues the change. Returns the new state.
    ///
    /// # Errors
    /// Code `sync.data` or `sync.value` for data that is not JSON or too large; a storage failure. Nothing changes then.
    pub fn update_local(&self, data: Map, is_delta: bool) -> Result<SyncState> {
        state::checksum(&data)?;
        let mut position = self.position.locked();
        let mut next = *position;
        let timestamp = self.clock.now();
        let version = next
            .version
            .checked_add(1)
            .ok_or_else(|| Error::invalid("sync.data", "the version cannot rise further"))?;
        let change = match is_delta && next.updated_at.is_some() {
            true => Change::Update(data.clone()),
            false => Change::Put(data.clone().into()),
        };
        let mut queued = PendingChange { first_version: version, version, data, timestamp, is_delta };
        if next.pending < self.settings.max_pending {
            next.pending += 1;
        } else {
            let mut last: PendingChange = self.read(&next.pending_key(next.pending - 1))?;
            queued.first_version = last.first_version;
            if is_delta {
                last.data.extend(queued.data);
                queued.data = last.data;
                queued.is_delta = last.is_delta;
            }
        }
        next.version = version;
        next.updated_at = Some(timestamp);
        let writes = vec![Write::new(DATA, change), put(next.pending_key(next.pending - 1), &queued)?];
        self.commit(&mut position, next, writes)?;
        SyncState::from_data(self.read(DATA)?, version, timestamp)
    }

    /// Accepts `remote` if its checksum is right and its version is newer. While local changes are pending, the strategy
    /// decides as well. If they lose, they leave the queue and the replaced state is kept as a [conflict](Self::conflicts).
    ///
    /// # Errors
    /// Code `sync.value` for data that is too large; a storage failure. Nothing changes then.
    pub fn apply_remote(&self, remote: &SyncState) -> Result<PullOutcome> {
        let mut position = self.position.locked();
        let mut next = *position;
        let mut conflict = None;
        let rejection = match remote.verify() {
            true => (!self.prefers(remote, &next)).then_some("Conflict: local state preferred"),
            false => Some("the checksum does not match the data"),
        };
        let mut writes = vec![self.event(&mut next, SyncDirection::Pull, remote.version, rejection)?];
        if rejection.is_none() {
            if next.pending > 0 {
                conflict = self.state_at(&next)?.filter(|local| local.data != remote.data);
                writes.extend(next.drop_pending(next.pending));
            }
            if let Some(local) = &conflict {
                writes.push(put(format!("conflict/{}", next.conflicts), local)?);
                next.conflicts += 1;
            }
            next.version = remote.version;
            next.updated_at = Some(remote.updated_at);
            next.remote_version = remote.version;
            writes.push(Write::new(DATA, Change::Put(remote.data.clone().into())));
        }
        self.commit(&mut position, next, writes)?;
        Ok(PullOutcome { accepted: rejection.is_none(), conflict })
    }

    fn prefers(&self, remote: &SyncState, local: &SyncPosition) -> bool {
        let Some(updated_at) = local.updated_at else { return true };
        match self.settings.conflict_strategy {
            ConflictStrategy::LocalWins if local.pending > 0 => false,
            // Clocks only order changes that were made without knowledge of each other.
            ConflictStrategy::LatestWins if local.pending > 0 => {
                remote.version >= local.version && remote.updated_at > updated_at
            }
            _ => remote.version > local.version,
        }
    }

    /// Returns a copy of the queue, oldest first.
    ///
    /// # Errors
    /// Damaged storage.
    pub fn pending_changes(&self) -> Result<Vec<PendingChange>> {
        let position = self.position.locked();
        (0..position.pending).map(|index| self.read(&position.pending_key(index))).collect()
    }

    /// Removes the changes up to `version` from the queue, and returns their number.
    ///
    /// # Errors
    /// A storage failure.
    pub fn confirm_sync(&self, version: u64) -> Result<u64> {
        let mut position = self.position.locked();
        let mut next = *position;
        let mut count = 0;
        while count < next.pending && self.read::<PendingChange>(&next.pending_key(count))?.version <= version
        {
            count += 1;
        }
        let mut writes = next.drop_pending(count);
        writes.push(self.event(&mut next, SyncDirection::Push, version, None)?);
        next.remote_version = next.remote_version.max(version);
        self.commit(&mut position, next, writes).map(|()| count)
    }

    /// Returns the local states with pending changes that remote ones replaced, oldest first.
    ///
    /// # Errors
    /// Damaged storage.
    pub fn conflicts(&self) -> Result<Vec<SyncState>> {
        let position = self.position.locked();
        (0..position.conflicts).map(|index| self.read(&format!("conflict/{index}"))).collect()
    }

    /// Deletes the conflicts, and returns them.
    ///
    /// # Errors
    /// A storage failure.
    pub fn dismiss_conflicts(&self) -> Result<Vec<SyncState>> {
        let mut position = self.position.locked();
        let keys: Vec<_> = (0..position.conflicts).map(|index| format!("conflict/{index}")).collect();
        let states = keys.iter().map(|key| self.read(key)).collect::<Result<_>>()?;
        let deletions = keys.into_iter().map(|key| Write::new(key, Change::Delete)).collect();
        let next = SyncPosition { conflicts: 0, ..*position };
        self.commit(&mut position, next, deletions).map(|()| states)
    }

    /// Returns the last `limit` events, oldest first. The history keeps 1,000.
    ///
    /// # Errors
    /// Damaged storage.
    pub fn sync_history(&self, limit: u64) -> Result<Vec<SyncEvent>> {
        let position = self.position.locked();
        let first = position.events.saturating_sub(limit.min(MAX_EVENTS));
        (first..position.events).map(|number| self.read(&event_key(number))).collect()
    }

    /// Returns the versions and the counts.
    #[must_use]
    pub fn summary(&self) -> SyncSummary {
        let position = self.position.locked();
        SyncSummary {
            local_version: position.version,
            remote_version: position.remote_version,
            pending_changes: position.pending,
            is_synced: position.pending == 0,
            sync_events: position.events,
            conflicts: position.conflicts,
            conflict_strategy: self.settings.conflict_strategy,
        }
    }

    fn state_at(&self, position: &SyncPosition) -> Result<Option<SyncState>> {
        position.updated_at.map(|at| SyncState::from_data(self.read(DATA)?, position.version, at)).transpose()
    }

    fn read<T: DeserializeOwned>(&self, key: &str) -> Result<T> {
        let missing = || Error::internal(format!("the synchronizer has no entry `{key}`"));
        from_value(&self.store.get(key)?.ok_or_else(missing)?.value)
    }

    fn event(
        &self,
        next: &mut SyncPosition,
        direction: SyncDirection,
        version: u64,
        error: Option<&str>,
    ) -> Result<Write> {
        let success = error.is_none();
        let error = error.unwrap_or_default().into();
        next.events += 1;
        put(
            event_key(next.events - 1),
            &SyncEvent { direction, version, success, timestamp: self.clock.now(), error },
        )
    }

    /// Stores all of `writes` with the position `next`, or nothing.
    fn commit(&self, position: &mut SyncPosition, next: SyncPosition, mut writes: Vec<Write>) -> Result<()> {
        writes.push(put(POSITION.into(), &next)?);
        {
            // The store would skip a write that it rejects and keep the others.
            let replica = self.store.replica();
            let mut trial = replica.transaction(self.clock.now());
            writes.iter().try_for_each(|write| trial.write(write).map(drop))?;
        }
        block_on(self.store.write_all(writes))?.into_iter().try_for_each(|result| result.map(drop))?;
        *position = next;
        Ok(())
    }
}

impl Drop for EdgeSynchronizer {
    /// Releases the folder, so that it can be opened again at once.
    fn drop(&mut self) {
        block_on(self.store.close());
    }
}

fn event_key(number: u64) -> String {
    format!("event/{}", number % MAX_EVENTS)
}

fn put(key: String, value: &impl Serialize) -> Result<Write> {
    Ok(Write::new(key, Change::Put(to_value(value)?)))
}

/// Waits for the thread of the store. Inside a task, tokio's budget would defer the wake-up until the task yields.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    pollster::block_on(tokio::task::coop::unconstrained(future))
}
