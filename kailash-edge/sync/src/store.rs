//! [`Store`]: a replica with its storage, shared by tasks.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
    sync::{Arc, Mutex, MutexGuard, RwLock, mpsc},
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Text,
    exec::{Clock, Monotonic},
    locks::{MutexExt, RwLockExt},
};
use tokio::sync::{Semaphore, oneshot, watch};

use crate::{
    Applied, Batch, Dot, Entry, Pull, Receipt, Replica, SessionId, Settings, Storage, Write,
    writer::{Job, StoreWriter},
};

/// The number of calls that may wait for the disk. Further ones wait before they are queued.
const MAX_QUEUED_JOBS: usize = 4096;

/// A replica whose changes are durable before anything sees them. Reads never wait for the disk. Clones share it, and
/// its thread ends with the last one.
#[derive(Clone)]
pub struct Store {
    pub(crate) shared: Arc<StoreState>,
    jobs: mpsc::Sender<Job>,
}

pub(crate) struct StoreState {
    pub(crate) replica: RwLock<Replica>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) peers: Mutex<BTreeMap<Text, PeerState>>,
    /// Notified after each change of the replica or of a peer's state.
    pub(crate) changed: watch::Sender<()>,
    /// Held by the one round that fetches a backlog.
    pub(crate) catch_up: tokio::sync::Mutex<()>,
    queue_slots: Arc<Semaphore>,
}

#[derive(Default)]
pub(crate) struct PeerState {
    /// The last pull that the peer sent.
    pull: Option<Pull>,
    /// When the last batch of a round was requested from the peer.
    pub(crate) complete_at: Option<Monotonic>,
    pub(crate) clock_offset_ms: Option<i64>,
}

/// What a store has learnt of a peer since it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The number of changes that the peer has not acknowledged, or `None` if it has not asked for any.
    pub pending: Option<usize>,
    /// This store has all that the peer had this long ago. `None` before the first complete round.
    pub staleness: Option<Duration>,
    /// How far the peer's clock was ahead at its last batch, less the time of the transfer.
    pub clock_offset_ms: Option<i64>,
}

impl Store {
    /// Loads a replica from `storage`, and starts the thread that writes to it. Blocks.
    ///
    /// # Errors
    /// The errors of [`Storage::load`] and [`Replica::open`].
    pub fn open(settings: Settings, storage: impl Storage + 'static, clock: Arc<dyn Clock>) -> Result<Self> {
        Self::open_copy(settings, Box::new(storage), clock, false)
    }

    /// Like [`Store::open`], for a storage that may have been restored from a backup since it was last open.
    #[doc(hidden)]
    pub fn open_copy(
        settings: Settings,
        mut storage: Box<dyn Storage>,
        clock: Arc<dyn Clock>,
        is_restored: bool,
    ) -> Result<Self> {
        let session =
            getrandom::u64().map_err(|error| Error::internal(format!("no random numbers: {error}")))?;
        let mut replica = Replica::open(settings, SessionId(session), storage.load()?)?;
        if is_restored && let Some(record) = replica.start_line() {
            storage.append(record.encode()?)?;
            replica.apply(record);
        }
        let shared = Arc::new(StoreState {
            replica: RwLock::new(replica),
            clock,
            peers: Mutex::default(),
            changed: watch::Sender::new(()),
            catch_up: tokio::sync::Mutex::new(()),
            queue_slots: Arc::new(Semaphore::new(MAX_QUEUED_JOBS)),
        });
        let (jobs, queue) = mpsc::channel();
        let writer = StoreWriter::new(Arc::clone(&shared), storage);
        let thread =
            std::thread::Builder::new().name("kailash-sync".into()).spawn(move || writer.run(&queue));
        thread.map_err(|error| Error::internal(format!("cannot start the thread of a replica: {error}")))?;
        Ok(Self { shared, jobs })
    }

    /// Returns the replica for reading. Writes wait until the guard is dropped, and other methods of the store must not
    /// be called before.
    #[must_use]
    pub fn replica(&self) -> impl Deref<Target = Replica> {
        self.shared.replica.read_locked()
    }

    /// Replaces the settings, such as the strategy or a limit.
    ///
    /// # Errors
    /// Kind `Conflict`, code `sync.merge`, for another merge type.
    pub fn reconfigure(&self, settings: Settings) -> Result<()> {
        let mut replica = self.shared.replica.write_locked();
        replica.check_merge(settings.merge, "the new definition")?;
        replica.settings = settings;
        Ok(())
    }

    /// Makes the store [collect garbage](Replica::collect) from now on. `peers` are all other replicas, or `None` while
    /// they are not known for sure. A store that does not collect still forgets what its peers have collected.
    pub fn collect_among(&self, peers: Option<BTreeSet<Text>>) {
        // An error means that the store is closed.
        drop(self.jobs.send(Job::Collect { peers }));
    }

    /// Returns the entry `key`.
    ///
    /// # Errors
    /// As [`Replica::get`].
    pub fn get(&self, key: &str) -> Result<Option<Entry>> {
        self.replica().get(key)
    }

    /// Writes, and returns when the write is durable on this replica. A cancelled call may still take effect.
    ///
    /// # Errors
    /// The errors of [`Transaction::write`](crate::Transaction::write) and of the storage, such as `log.full`.
    pub async fn write(&self, write: Write) -> Result<Receipt> {
        self.write_all(vec![write]).await?.pop().unwrap_or_else(|| Err(closed()))
    }

    /// Writes in order, in one record. Returns the result of each: one that is refused does not stop the others.
    ///
    /// # Errors
    /// An error of the storage. None of the writes is then visible.
    pub async fn write_all(&self, writes: Vec<Write>) -> Result<Vec<Result<Receipt>>> {
        let slot = Arc::clone(&self.shared.queue_slots).acquire_owned().await.map_err(|_| closed())?;
        self.submit(|reply| Job::Write { writes, reply, _slot: slot }).await
    }

    /// Returns the encoded [`Batch`] that answers the `pull` of `peer`, and notes what the pull acknowledges.
    ///
    /// # Errors
    /// As [`Replica::reply`].
    pub fn reply(&self, peer: &str, pull: &Pull) -> Result<Bytes> {
        self.acknowledge(peer, pull);
        self.replica().reply(pull, self.shared.clock.now())
    }

    /// Notes what the `pull` of `peer` acknowledges, and waits until there is a change to reply with.
    pub async fn wait_for_news(&self, peer: &str, pull: &Pull) {
        self.acknowledge(peer, pull);
        self.wait_until(|| self.replica().has_news_for(pull)).await;
    }

    /// Stores and merges a batch of `peer`. [`Store::pull_from`] does that for a whole round.
    ///
    /// # Errors
    /// The errors of [`Replica::admit`] and of the storage.
    pub async fn receive(&self, peer: &str, batch: Batch) -> Result<Applied> {
        self.submit(|reply| Job::Receive { peer: peer.into(), batch: Box::new(batch), reply }).await
    }

    /// Waits until `condition` holds. It is checked after each change of the replica or of a peer's status.
    pub async fn wait_until(&self, mut condition: impl FnMut() -> bool) {
        let mut changes = self.shared.changed.subscribe();
        while !condition() {
            // This cannot fail, because `self` owns the sender.
            drop(changes.changed().await);
        }
    }

    /// Returns whether `peer` has reported that it stored the write `dot`.
    #[must_use]
    pub fn is_acknowledged(&self, peer: &str, dot: Dot) -> bool {
        self.last_pull(peer).is_some_and(|pull| self.replica().is_acknowledged(dot, &pull))
    }

    /// Returns how long ago `peer` had nothing that this store lacks. `None` before the first complete round.
    #[must_use]
    pub fn staleness(&self, peer: &str) -> Option<Duration> {
        let complete_at = self.peers().get(peer)?.complete_at?;
        Some(self.shared.clock.monotonic().saturating_since(complete_at))
    }

    /// Returns the status of `peer`. Its time grows with the pending changes.
    #[must_use]
    pub fn peer(&self, peer: &str) -> PeerStatus {
        let pending = self.last_pull(peer).map(|pull| self.replica().pending(&pull).count());
        let clock_offset_ms = self.peers().get(peer).and_then(|state| state.clock_offset_ms);
        PeerStatus { pending, staleness: self.staleness(peer), clock_offset_ms }
    }

    /// Finishes the queued writes, and closes the storage. Later writes fail with `sync.closed`; reads still work.
    pub async fn close(&self) {
        // An error means that the store is closed already.
        drop(self.submit(|reply| Job::Close { reply }).await);
    }

    fn acknowledge(&self, peer: &str, pull: &Pull) {
        let previous = self.peers().entry(peer.into()).or_default().pull.replace(pull.clone());
        if previous.is_none_or(|previous| previous.merged != pull.merged) {
            self.shared.changed.send_replace(());
        }
    }

    fn last_pull(&self, peer: &str) -> Option<Pull> {
        self.peers().get(peer)?.pull.clone()
    }

    pub(crate) fn peers(&self) -> MutexGuard<'_, BTreeMap<Text, PeerState>> {
        self.shared.peers.locked()
    }

    async fn submit<T>(&self, job: impl FnOnce(oneshot::Sender<Result<T>>) -> Job) -> Result<T> {
        let (reply, result) = oneshot::channel();
        self.jobs.send(job(reply)).map_err(|_| closed())?;
        result.await.unwrap_or_else(|_| Err(closed()))
    }
}

fn closed() -> Error {
    Error::new(ErrorKind::Unavailable, "sync.closed", "the replica is closed")
}
