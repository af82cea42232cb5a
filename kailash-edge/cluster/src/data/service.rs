//! [`DataService`]: the handle through which nodes, models and the HTTP API reach the collections of a host.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, RwLock},
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, SyncBox, Text, locks::RwLockExt};
use kailash_sync::{Conflict, Entry, Store, Write};
use tokio::sync::watch;

use super::{
    AccessOptions, Collection, CollectionSpec, CollectionStatus, DataConsistency, DataHost, DataPage,
    KeyRange, MAX_WRITES, ReadOutcome, SyncOutcome, WriteOutcome,
    protocol::DataQuery,
    reads::ReplicaAccess,
    site::{LocalCollection, Site},
};
use crate::{coordination::Coordination, directory::HostProfile};

/// The collections of a host. Clones share them.
///
/// A method that names a collection fails with `data.unknown` if there is none. One that touches entries fails with kind
/// `Denied`, code `data.zone`, on a host that may not see them.
#[derive(Clone)]
pub struct DataService(Arc<SyncBox<RwLock<Arc<Site>>>>);

impl DataService {
    /// Creates a service whose entries are in memory, as the host `local`, until it is [attached](Self::attach).
    #[must_use]
    pub fn temporary(coordination: Coordination) -> Self {
        let host = DataHost::new(HostProfile { id: "local".into(), ..HostProfile::default() }, coordination);
        Self(Arc::new(SyncBox::new(RwLock::new(Arc::new(Site::new(host, watch::Sender::new(())))))))
    }

    /// Opens the collections of `host`, in place of the present ones. Call [`run`](Self::run) and, at the end,
    /// [`close`](Self::close).
    ///
    /// # Errors
    /// An unreadable catalog, or one of a newer format. A damaged replica only shows in its [status](Self::status).
    pub async fn attach(&self, host: DataHost) -> Result<()> {
        self.close().await;
        let site = Arc::new(Site::new(host, self.site().changes.clone()));
        if let Err(error) = site.load().boxed().await {
            site.close().boxed().await;
            return Err(error);
        }
        *self.0.write_locked() = Arc::clone(&site);
        site.changes.send_replace(());
        Ok(())
    }

    /// Follows the cluster's definitions and places replicas, until the future is dropped.
    ///
    /// # Errors
    /// None at present.
    pub async fn run(&self) -> Result<Infallible> {
        self.site().follow_desired_state().boxed().await
    }

    /// Returns the reply to a request that arrived on a [link](super::DataLink) from the host `peer`.
    ///
    /// # Errors
    /// Kind `Internal`. A refusal is a reply.
    pub async fn serve(&self, peer: &Text, request: &[u8]) -> Result<Bytes> {
        self.site().serve(peer, request).boxed().await
    }

    /// Finishes the queued writes, and closes the replicas.
    pub async fn close(&self) {
        self.site().close().boxed().await;
    }

    fn site(&self) -> Arc<Site> {
        Arc::clone(&self.0.read_locked())
    }

    /// Returns the id of this host.
    #[must_use]
    pub fn host(&self) -> Text {
        self.site().id().clone()
    }

    /// Returns the collections that this host knows, by name.
    #[must_use]
    pub fn collections(&self) -> Vec<Collection> {
        self.site().all().iter().map(|local| Collection::clone(&local.collection)).collect()
    }

    /// Returns a collection as this host knows it.
    ///
    /// # Errors
    /// Code `data.unknown`.
    pub fn collection(&self, name: &str) -> Result<Collection> {
        Ok(Collection::clone(&self.site().require(name)?.collection))
    }

    /// Like [`collection`](Self::collection), but asks the cluster for one that this host does not know yet.
    ///
    /// # Errors
    /// Code `data.unknown`.
    pub async fn find(&self, name: &str) -> Result<Collection> {
        Ok(Collection::clone(&self.site().find(name).boxed().await?.collection))
    }

    /// Like [`find`](Self::find), but reads the cluster's definition first if a majority is reachable.
    ///
    /// # Errors
    /// Code `data.unknown`.
    pub async fn latest(&self, name: &str) -> Result<Collection> {
        let site = self.site();
        site.find(name).boxed().await?;
        site.refresh(name).boxed().await?;
        Ok(Collection::clone(&site.require(name)?.collection))
    }

    /// Returns a receiver that is notified when a collection or this host's replica of it comes, changes or goes.
    #[must_use]
    pub fn watch_collections(&self) -> watch::Receiver<()> {
        self.site().changes.subscribe()
    }

    /// Checks that this host may see the entries of a collection.
    ///
    /// # Errors
    /// Code `data.zone`, with the reason.
    pub fn check_access(&self, name: &str) -> Result<()> {
        self.site().require(name)?.access.clone()
    }

    /// Returns the state of this host's replica and of its links.
    ///
    /// # Errors
    /// Code `data.unknown`.
    pub fn status(&self, name: &str) -> Result<CollectionStatus> {
        let site = self.site();
        Ok(site.status(&*site.require(name)?))
    }

    /// Creates a collection, or replaces its definition. Only the latter needs a majority. A host that the new rules
    /// exclude deletes its replica once another has its writes.
    ///
    /// # Errors
    /// An invalid name or definition; code `data.mismatch` for another type.
    pub async fn define(&self, name: &str, spec: CollectionSpec) -> Result<Collection> {
        self.define_if(name, spec, |_| Ok(())).await
    }

    /// Like [`define`](Self::define), but makes a change only if `check` accepts the definition that it replaces.
    ///
    /// # Errors
    /// The error of `check`, and those of [`define`](Self::define).
    pub async fn define_if(
        &self,
        name: &str,
        spec: CollectionSpec,
        check: impl Fn(Option<&CollectionSpec>) -> Result<()> + Send + Sync,
    ) -> Result<Collection> {
        Ok(Collection::clone(&self.site().define(name, &spec, &check).boxed().await?.collection))
    }

    /// Edits the definition that the cluster has now. `edit` is called again if another host was faster.
    ///
    /// # Errors
    /// The error of `edit`, and those of [`define`](Self::define).
    pub async fn redefine(
        &self,
        name: &str,
        edit: impl Fn(&mut CollectionSpec) -> Result<()> + Send + Sync,
    ) -> Result<Collection> {
        let site = self.site();
        let apply = |collection: &mut Collection| {
            let old = collection.spec.clone();
            edit(&mut collection.spec)?;
            collection.spec.validate().and_then(|()| old.check_same_type(name, &collection.spec))
        };
        Ok(Collection::clone(&site.change(&*site.find(name).await?, apply).boxed().await?.collection))
    }

    /// Creates a collection unless it exists, and raises its replication factor to that of `spec`.
    ///
    /// # Errors
    /// An invalid name or definition; code `data.mismatch` if it has another type or other restrictions.
    pub async fn ensure(&self, name: &str, spec: &CollectionSpec) -> Result<Collection> {
        Ok(Collection::clone(&self.site().ensure(name, spec).boxed().await?.collection))
    }

    /// Deletes a collection with its entries on all hosts. One that is offline follows when it is back.
    ///
    /// # Errors
    /// The cluster has no majority.
    pub async fn remove(&self, name: &str) -> Result<()> {
        let site = self.site();
        let local = site.find(name).boxed().await?;
        // The name may stand for a later collection by now.
        site.refresh(name).boxed().await?;
        let Some(local) = site.get(&local.collection.name) else { return Ok(()) };
        if local.collection.spec.strong {
            site.remove_strong(&local).boxed().await
        } else {
            site.remove(&local).boxed().await
        }
    }

    /// Reads an entry.
    ///
    /// # Errors
    /// Kind `Unavailable`: code `data.behind` if the guarantee cannot be met in time, and `data.unreachable` if no
    /// replica answers.
    pub async fn read(&self, name: &str, key: &str, options: &AccessOptions) -> Result<ReadOutcome> {
        let site = self.site();
        let local = readable(&site, name, options).await?;
        if local.collection.spec.strong {
            return site.strong(&local.collection).await?.read(key, options).await;
        }
        if let Some(Ok(replica)) = &local.replica {
            return ReplicaAccess { site: &site, local: &local, replica }.read(key, options).await;
        }
        let query = DataQuery::Read { key: key.into(), options: options.clone() };
        if let Some(outcome) = site.forward(&local, query, options.timeout).boxed().await? {
            return Ok(outcome);
        }
        let (local, replica) = site.join(local).boxed().await?;
        ReplicaAccess { site: &site, local: &local, replica: &replica }.read(key, options).await
    }

    /// Reads a page of entries.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub async fn list(
        &self,
        name: &str,
        range: &KeyRange,
        options: &AccessOptions,
    ) -> Result<DataPage<Entry>> {
        let site = self.site();
        let local = readable(&site, name, options).await?;
        if local.collection.spec.strong {
            return site.strong(&local.collection).await?.list(range, options).await;
        }
        let query = DataQuery::List { range: range.clone(), options: options.clone() };
        if !local.has_replica()
            && let Some(page) = site.forward(&local, query, options.timeout).boxed().await?
        {
            return Ok(page);
        }
        let (local, replica) = site.join(local).boxed().await?;
        ReplicaAccess { site: &site, local: &local, replica: &replica }.list(range, options).await
    }

    /// Reads a page of conflicts. A large value shows as the reference to its artifact.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub async fn conflicts(&self, name: &str, range: &KeyRange) -> Result<DataPage<Conflict>> {
        let site = self.site();
        let options = AccessOptions::default();
        let local = readable(&site, name, &options).await?;
        if local.collection.spec.strong {
            return Ok(DataPage::empty(None));
        }
        if !local.has_replica()
            && let Some(page) = site
                .forward(&local, DataQuery::Conflicts { range: range.clone() }, options.timeout)
                .boxed()
                .await?
        {
            return Ok(page);
        }
        let (local, replica) = site.join(local).boxed().await?;
        Ok(ReplicaAccess { site: &site, local: &local, replica: &replica }.conflicts(range))
    }

    /// Writes on this host, which becomes a replica. Returns when the writes are on its disk or, in a strong collection,
    /// on those of a majority.
    ///
    /// # Errors
    /// Code `log.full` for a full disk, `data.not_strong`, `data.behind`, `data.writes`. The refusal of a single write is
    /// in the outcome.
    pub async fn write(
        &self,
        name: &str,
        writes: Vec<Write>,
        options: &AccessOptions,
    ) -> Result<WriteOutcome> {
        if writes.len() > MAX_WRITES {
            let message = format!("{} writes were given, and one call takes {MAX_WRITES}", writes.len());
            return Err(Error::new(ErrorKind::Limit, "data.writes", message)
                .with_fixed_limit("send them in several calls"));
        }
        let site = self.site();
        let local = site.confirm_strong(site.find(name).await?, options).boxed().await?;
        local.access.clone()?;
        if local.collection.spec.strong {
            return site.strong(&local.collection).await?.write(&writes, options).await;
        }
        if options.consistency == DataConsistency::Strong {
            let message = format!("`{name}` takes writes on every host, so none of them can be strong");
            return Err(Error::invalid("data.not_strong", message).with_hint(
                "use a collection that is defined as strong, or `causal` with `wait_for_replicas`",
            ));
        }
        let (local, replica) = site.join(local).boxed().await?;
        ReplicaAccess { site: &site, local: &local, replica: &replica }.write(writes, options).await
    }

    /// Adds replicas of a collection on this host and on `hosts`. Returns for each of those whether it has all entries
    /// of this host within `timeout`.
    ///
    /// # Errors
    /// The cluster has no majority, and a host is not a replica yet.
    pub async fn replicate(
        &self,
        name: &str,
        hosts: &[Text],
        timeout: Duration,
    ) -> Result<BTreeMap<Text, Result<()>>> {
        self.site().replicate(name, hosts, timeout).boxed().await
    }

    /// Exchanges all changes with every other replica now. This host becomes a replica.
    ///
    /// # Errors
    /// A strong collection has no majority. The failure of a round is in the outcome.
    pub async fn sync(&self, name: &str, timeout: Duration) -> Result<SyncOutcome> {
        let site = self.site();
        site.find(name).boxed().await?;
        // A host may just have joined, and written.
        site.refresh(name).boxed().await?;
        let local = readable(&site, name, &AccessOptions::default()).await?;
        if local.collection.spec.strong {
            return site
                .host
                .coordination
                .coordinator()
                .await?
                .catch_up()
                .await
                .map(|()| SyncOutcome::default());
        }
        local.mismatch.clone().map_or(Ok(()), Err)?;
        let (local, replica) = site.join(local).boxed().await?;
        Ok(ReplicaAccess { site: &site, local: &local, replica: &replica }.sync(timeout).await)
    }

    /// Returns this host's replica of a collection, which it creates if necessary. In a `last_write` collection, large
    /// values are references there.
    ///
    /// # Errors
    /// The collection is strong, or its replica cannot be opened.
    pub async fn store(&self, name: &str) -> Result<Store> {
        let site = self.site();
        let (_, replica) = site.join(site.find(name).await?).boxed().await?;
        replica.filled().await;
        Ok(replica.store.clone())
    }
}

/// Returns a collection that this host may read.
async fn readable(site: &Site, name: &str, options: &AccessOptions) -> Result<Arc<LocalCollection>> {
    let mut local = site.find(name).boxed().await?;
    // Strong entries are stored under the generation, which a host must learn again after a recovery.
    let lacks_generation = local.collection.spec.strong && local.collection.generation == 0;
    if options.consistency != DataConsistency::Eventual || lacks_generation {
        local = site.confirm_strong(local, options).boxed().await?;
    }
    local.access.clone().map(|()| local)
}

impl LocalCollection {
    fn has_replica(&self) -> bool {
        matches!(self.replica, Some(Ok(_)))
    }
}
