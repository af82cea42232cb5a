//! [`Site`]: the collections that one host knows, and the replicas that it holds.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{Arc, RwLock},
    time::Duration,
};

use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, Result, Text,
    exec::{Clock, Monotonic, SystemClock, Timestamp},
    locks::RwLockExt,
};
use kailash_sync::{MergeType, Settings};
use tokio::sync::{Mutex, MutexGuard, Notify, watch};

use super::{
    Collection, CollectionStatus, DataPeers,
    catalog::CatalogFolder,
    link::PeerLink,
    local_replica::LocalReplica,
    protocol::{PeerClient, unreachable},
};
use crate::{coordination::Coordination, directory::HostProfile, task::blocking};

/// What a host gives its data service.
#[derive(Clone)]
#[non_exhaustive]
pub struct DataHost {
    /// The host's id, zones and location.
    pub profile: HostProfile,
    /// The folder of the catalog and the replicas. Without one, they are in memory.
    pub folder: Option<PathBuf>,
    /// The Raft group, for definitions and strong collections.
    pub coordination: Coordination,
    /// The other hosts. With them, `coordination` must have started.
    pub peers: Option<Arc<dyn DataPeers>>,
    /// See [`Settings::max_bytes`].
    pub max_collection_bytes: u64,
    /// See [`Settings::max_drift`].
    pub max_drift: Duration,
    /// Whether this host collects the tombstones and shares that all replicas have.
    pub collects_garbage: bool,
    /// See [`Settings::max_absence`].
    pub max_absence: Duration,
}

impl DataHost {
    /// Describes a host without a folder and without peers.
    #[must_use]
    pub fn new(profile: HostProfile, coordination: Coordination) -> Self {
        let Settings { max_bytes, max_drift, max_absence, .. } = Settings::new("", MergeType::default());
        Self {
            profile,
            folder: None,
            coordination,
            peers: None,
            max_collection_bytes: max_bytes,
            max_drift,
            collects_garbage: true,
            max_absence,
        }
    }
}

/// The cluster's time while it is known, so that one wrong clock does not date the writes of its host.
struct ClusterClock(Coordination, SystemClock);

impl Clock for ClusterClock {
    fn now(&self) -> Timestamp {
        self.0.if_started().map_or_else(|| self.1.now(), |coordinator| coordinator.record_time())
    }

    fn monotonic(&self) -> Monotonic {
        self.1.monotonic()
    }
}

/// A collection on this host. It is replaced as a whole.
#[derive(Clone)]
pub(super) struct LocalCollection {
    pub(super) collection: Arc<Collection>,
    /// The revision of its record, or 0 if none was read since the start.
    pub(super) revision: u64,
    /// Whether this host may see the entries.
    pub(super) access: Result<()>,
    /// The replica, if this host has one, or why it cannot be opened.
    pub(super) replica: Option<Result<Arc<LocalReplica>>>,
    /// Why a collection that only this host knows cannot join the cluster's.
    pub(super) mismatch: Option<Error>,
}

/// Proves that the caller is the only one that changes the catalog.
pub(super) type CatalogLock<'s> = MutexGuard<'s, CatalogState>;

#[derive(Default)]
pub(super) struct CatalogState {
    is_closed: bool,
    /// The revision at which each collection was removed, so that an older record cannot bring it back.
    pub(super) removals: BTreeMap<Text, u64>,
}

pub(super) struct Site {
    pub(super) host: DataHost,
    pub(super) folder: Option<CatalogFolder>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) client: Option<Arc<PeerClient>>,
    collections: RwLock<BTreeMap<Text, Arc<LocalCollection>>>,
    catalog: Mutex<CatalogState>,
    /// Held by work in the folder, which continues when its caller is cancelled and has released `catalog`.
    disk: Arc<Mutex<()>>,
    /// Notified after each change of `collections`.
    pub(super) changes: watch::Sender<()>,
    /// Makes the reconciler run.
    pub(super) wakeup: Notify,
}

impl Site {
    pub(super) fn new(host: DataHost, changes: watch::Sender<()>) -> Self {
        Self {
            folder: host.folder.clone().map(CatalogFolder),
            clock: Arc::new(ClusterClock(host.coordination.clone(), SystemClock::default())),
            client: host.peers.clone().map(|peers| Arc::new(PeerClient::new(peers))),
            host,
            collections: RwLock::default(),
            catalog: Mutex::default(),
            disk: Arc::default(),
            changes,
            wakeup: Notify::new(),
        }
    }

    /// Reads the catalog, and opens the replicas.
    pub(super) async fn load(&self) -> Result<()> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        for collection in blocking(move || folder.load()).await? {
            self.activate(Arc::new(collection), 0, None, false).await?;
        }
        // Locking enrols the catalog, so that replicas sync without a majority. The reconciler reports a failure.
        if !self.all().is_empty() {
            drop(self.lock_catalog().await);
        }
        Ok(())
    }

    /// Runs blocking `work` in the folder, after all such work that has begun.
    pub(super) async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let turn = Arc::clone(&self.disk).lock_owned().await;
        blocking(move || {
            let _turn = turn;
            work()
        })
        .await
    }

    pub(super) fn id(&self) -> &Text {
        &self.host.profile.id
    }

    pub(super) fn get(&self, name: &str) -> Option<Arc<LocalCollection>> {
        self.collections.read_locked().get(name).cloned()
    }

    pub(super) fn all(&self) -> Vec<Arc<LocalCollection>> {
        self.collections.read_locked().values().cloned().collect()
    }

    pub(super) fn set(&self, _: &CatalogLock<'_>, local: LocalCollection) -> Arc<LocalCollection> {
        self.publish(local)
    }

    fn publish(&self, local: LocalCollection) -> Arc<LocalCollection> {
        let name = local.collection.name.clone();
        let local = Arc::new(local);
        self.collections.write_locked().insert(name, Arc::clone(&local));
        self.changes.send_replace(());
        local
    }

    pub(super) async fn lock_catalog(&self) -> Result<CatalogLock<'_>> {
        let lock = self.catalog.lock().await;
        if lock.is_closed {
            return Err(Error::new(ErrorKind::Unavailable, "sync.closed", "the host is stopping"));
        }
        self.enrol(&lock).boxed().await?;
        Ok(lock)
    }

    /// Makes `collection` this host's version, and opens its replica if the host is listed, has one, or `joins`.
    pub(super) async fn install(
        &self,
        lock: &CatalogLock<'_>,
        collection: Collection,
        revision: u64,
        joins: bool,
    ) -> Result<Arc<LocalCollection>> {
        let mut old = self.get(&collection.name);
        if old.as_ref().is_some_and(|old| (1..collection.generation).contains(&old.collection.generation)) {
            self.uninstall(lock, &collection.name).await?;
            old = None;
        }
        if old.as_ref().is_none_or(|old| *old.collection != collection) {
            self.save(&collection.name, Some(&collection)).await?;
        }
        self.activate(Arc::new(collection), revision, old.and_then(|old| old.replica.clone()), joins).await
    }

    async fn activate(
        &self,
        collection: Arc<Collection>,
        revision: u64,
        replica: Option<Result<Arc<LocalReplica>>>,
        joins: bool,
    ) -> Result<Arc<LocalCollection>> {
        let access = collection.spec.check_host(&collection.name, &self.host.profile);
        let is_stored = self.folder.as_ref().is_some_and(|folder| folder.replica(&collection.name).exists());
        let is_wanted = access.is_ok() && (joins || collection.replicas.contains(self.id()));
        let replica = match replica {
            Some(Ok(replica)) if !replica.is_closed() => {
                replica.store.reconfigure(self.settings(&collection)?)?;
                Some(Ok(replica))
            }
            // It is closed for its hand-over, and still answers pulls.
            Some(Ok(replica)) if access.is_err() => Some(Ok(replica)),
            // A damaged replica stays unusable, and the host serves the others.
            previous if !collection.spec.strong && (is_stored || is_wanted) => {
                // The call that closed it may have been cancelled before its folder was unlocked.
                if let Some(Ok(closed)) = &previous {
                    closed.close().await;
                }
                Some(LocalReplica::open(self, &collection).await.inspect_err(|error| {
                    if previous.is_none() {
                        tracing::error!(target: "kailash_edge::data", collection = %collection.name, %error, "cannot open a replica");
                    }
                }))
            }
            _ => None,
        };
        let local = LocalCollection { collection, revision, access, replica, mismatch: None };
        if let (Some(client), Some(Ok(replica))) = (&self.client, &local.replica) {
            let peers = if local.access.is_ok() { self.peers(&local.collection) } else { BTreeSet::new() };
            replica.follow(client, &local.collection, &peers);
        }
        // In a cluster, the reconciler first confirms a change. Reading the same record again must not interrupt it.
        let is_changed =
            self.get(&local.collection.name).is_none_or(|old| old.collection != local.collection);
        if is_changed || self.client.is_none() {
            self.allow_garbage_collection(&local, self.client.is_none());
        }
        let local = self.publish(local);
        if let (Some(folder), Some(Ok(_))) = (self.folder.clone(), &local.replica) {
            let collection = Arc::clone(&local.collection);
            if let Err(error) = self.on_disk(move || folder.save_copy(&collection)).await {
                tracing::warn!(target: "kailash_edge::data", %error, "cannot store a definition with its replica");
            }
        }
        Ok(local)
    }

    /// Deletes this host's replica of a collection, and keeps the definition.
    pub(super) async fn delete_replica(&self, lock: &CatalogLock<'_>, name: &Text) -> Result<()> {
        let Some(local) = self.get(name) else { return Ok(()) };
        if let Some(Ok(replica)) = &local.replica {
            replica.close().await;
        }
        self.set(lock, LocalCollection { replica: None, ..LocalCollection::clone(&local) });
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        let name = name.clone();
        self.on_disk(move || folder.remove_replica(&name)).await
    }

    /// Deletes a collection from this host. The entries go first, so that no later one of that name gets them.
    pub(super) async fn uninstall(&self, lock: &CatalogLock<'_>, name: &Text) -> Result<()> {
        self.delete_replica(lock, name).await?;
        self.save(name, None).await?;
        self.collections.write_locked().remove(name);
        self.changes.send_replace(());
        Ok(())
    }

    /// Writes the catalog with `collection` in the place of `name`.
    async fn save(&self, name: &Text, collection: Option<&Collection>) -> Result<()> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        let others = self.all().into_iter().filter(|local| local.collection.name != *name);
        let all: Vec<_> =
            others.map(|local| Collection::clone(&local.collection)).chain(collection.cloned()).collect();
        self.on_disk(move || folder.save(&all)).await
    }

    pub(super) fn settings(&self, collection: &Collection) -> Result<Settings> {
        let mut settings = Settings::new(self.id().clone(), collection.spec.merge);
        settings.strategy = collection.spec.conflict_resolution;
        settings.home = collection.home.clone();
        settings.max_bytes = self.host.max_collection_bytes;
        settings.max_drift = self.host.max_drift;
        settings.max_absence = self.host.max_absence;
        settings.function = collection.spec.merge_function()?;
        Ok(settings)
    }

    /// Returns the other hosts that may have writes to `collection`.
    pub(super) fn peers(&self, collection: &Collection) -> BTreeSet<Text> {
        collection.replicas.union(&collection.leaving).filter(|host| *host != self.id()).cloned().collect()
    }

    pub(super) fn allow_garbage_collection(&self, local: &LocalCollection, knows_peers: bool) {
        if let Some(Ok(replica)) = &local.replica {
            let collects = knows_peers && self.host.collects_garbage && local.access.is_ok();
            replica.store.collect_among(collects.then(|| self.peers(&local.collection)));
        }
    }

    pub(super) fn link(
        &self,
        local: &LocalCollection,
        replica: &Arc<LocalReplica>,
        peer: &Text,
    ) -> Result<PeerLink> {
        let client = self.client.as_ref().ok_or_else(|| unreachable(peer, "this host has no cluster"))?;
        Ok(PeerLink::new(client, replica, &local.collection, peer))
    }

    pub(super) fn status(&self, local: &LocalCollection) -> CollectionStatus {
        let replica = local.replica.as_ref().and_then(|replica| replica.as_ref().ok());
        let reports = replica.into_iter().flat_map(|replica| {
            self.peers(&local.collection).into_iter().map(|peer| (peer.clone(), replica.report(&peer)))
        });
        let problem =
            local.replica.as_ref().and_then(|replica| replica.as_ref().err()).or(local.mismatch.as_ref());
        let is_unplaced =
            local.access.is_err() && local.collection.replicas.iter().all(|host| host == self.id());
        CollectionStatus {
            // The ids are no part of the API.
            collection: Collection {
                id: None,
                removed_ids: Vec::new(),
                ..Collection::clone(&local.collection)
            },
            size: replica.map(|replica| replica.store.replica().size()),
            peers: reports.collect(),
            problem: problem.map(|error| error.to_string().into()),
            warning: is_unplaced
                .then(|| "no available host satisfies the rules, so reads and writes fail".into()),
        }
    }

    pub(super) async fn close(&self) {
        self.catalog.lock().await.is_closed = true;
        for local in self.all() {
            if let Some(Ok(replica)) = &local.replica {
                replica.close().await;
            }
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.all()
            .iter()
            .flat_map(|local| local.replica.iter().flatten())
            .for_each(|replica| replica.stop_tasks());
    }
}
