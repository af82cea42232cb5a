//! Creating, changing, joining and removing collections: in the desired state, or on this host alone without a majority.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, Text, from_value, to_value};

use super::{
    Collection, CollectionSpec, check_name,
    local_replica::LocalReplica,
    site::{CatalogLock, LocalCollection, Site},
};
use crate::{
    coordination::{Consistency, Coordinator, state::Entry},
    desired::{ClusterStore, DESIRED_PREFIX, DesiredRecord, DesiredStore, RecordKey, is_stale_write},
};

/// The kind of the records in the desired state.
pub(super) const KIND: &str = "collection";

/// Each collection has threads and links of its own.
const MAX_COLLECTIONS: usize = 256;

/// How long an access waits for the cluster before it continues with what this host knows.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a write of a record is decided again because another host was faster.
const MAX_ATTEMPTS: usize = 16;

/// How many removed collections of its name a record remembers.
const MAX_REMOVED_IDS: usize = 32;

/// A collection with the revision of its record.
pub(super) type StoredCollection = (Collection, u64);

impl Site {
    /// Returns the coordinator, if this host is one of several that may hold replicas.
    pub(super) fn cluster(&self) -> Option<&Coordinator> {
        self.client.as_ref().and(self.host.coordination.if_started())
    }

    /// Runs `work` if the cluster has a majority. Returns `None` if it has none, or does not answer soon.
    async fn if_connected<T>(&self, work: impl Future<Output = Result<T>>) -> Result<Option<T>> {
        if !self.cluster().is_some_and(|cluster| cluster.status().quorum) {
            return Ok(None);
        }
        match tokio::time::timeout(CLUSTER_TIMEOUT, work).await {
            Ok(Err(error)) if error.code().starts_with("coordinate.") => Ok(None),
            Ok(result) => result.map(Some),
            Err(_) => Ok(None),
        }
    }

    /// Writes the record that `decide` makes of the stored one, with its replicas placed. Returns the resulting record.
    pub(super) async fn update_record(
        &self,
        name: &str,
        decide: impl Fn(Option<Collection>) -> Result<Option<Collection>>,
    ) -> Result<Option<StoredCollection>> {
        let (Some(cluster), Some(client)) = (self.cluster(), &self.client) else { return Ok(None) };
        let key = RecordKey::new(KIND, name);
        let mut attempts = 0;
        loop {
            let entry =
                cluster.get(&format!("{DESIRED_PREFIX}{key}"), Consistency::Linearizable).await?.value;
            let decode = |entry: Entry| {
                let record: DesiredRecord = from_value(&entry.value.value()?)?;
                Ok::<StoredCollection, Error>((from_value(&record.parameters)?, entry.version))
            };
            let stored = entry.map(decode).transpose()?;
            let current = stored.as_ref().map(|(collection, _)| collection.clone());
            let next =
                decide(current.clone())?.map(|next| next.placed(&members(cluster), &client.peers.view()));
            let Some(next) = next.filter(|next| Some(next) != current.as_ref()) else { return Ok(stored) };
            let record = DesiredRecord::new(key.clone(), to_value(&next)?);
            attempts += 1;
            match ClusterStore::new(cluster.clone()).put(&record, stored.map(|(_, revision)| revision)).await
            {
                Err(error) if is_stale_write(&error) && attempts < MAX_ATTEMPTS => {}
                revision => return Ok(Some((next, revision?))),
            }
        }
    }

    /// Makes a record this host's version of its collection, unless this host has a later one. A collection that only
    /// this host knows joins it, or stays apart if its entries would be misread or leave their zone.
    pub(super) async fn adopt(&self, stored: Option<StoredCollection>) -> Result<()> {
        let Some(stored) = stored else { return Ok(()) };
        self.adopt_locked(&mut self.lock_catalog().await?, stored).await
    }

    async fn adopt_locked(
        &self,
        lock: &mut CatalogLock<'_>,
        (collection, revision): StoredCollection,
    ) -> Result<()> {
        check_name(&collection.name)?;
        if lock.removals.get(&collection.name).is_some_and(|removal| revision < *removal) {
            return Ok(());
        }
        if collection.is_removed {
            lock.removals.insert(collection.name.clone(), revision);
        }
        if self.get(&collection.name).is_some_and(|local| local.collection.has_missed_removal(&collection)) {
            self.uninstall(lock, &collection.name).await?;
        }
        match self.get(&collection.name) {
            Some(local)
                if revision < local.revision || collection.generation < local.collection.generation =>
            {
                Ok(())
            }
            None if collection.is_removed => Ok(()),
            Some(local) if local.collection.generation == 0 && collection.is_removed => Ok(()),
            Some(_) if collection.is_removed => self.uninstall(lock, &collection.name).await,
            Some(local)
                if local.collection.generation == 0
                    && let Err(error) = local.collection.check_joinable(&collection) =>
            {
                if local.mismatch.is_none() {
                    let message =
                        format!("{} in the cluster, so the entries of this host stay apart", error.message());
                    tracing::error!(target: "kailash_edge::data", "{message}");
                    let mismatch = Error::new(error.kind(), "data.mismatch", message)
                        .with_hint("define the same rules on another host, or copy the entries and drop the collection on this host");
                    self.set(
                        lock,
                        LocalCollection { mismatch: Some(mismatch), ..LocalCollection::clone(&local) },
                    );
                }
                Ok(())
            }
            _ => self.install(lock, collection, revision, false).await.map(drop),
        }
    }

    /// Reads the record of `name`, if there is a majority. Returns whether there was one.
    pub(super) async fn refresh(&self, name: &str) -> Result<bool> {
        let Some(stored) = self.if_connected(self.update_record(name, |_| Ok(None))).await? else {
            return Ok(false);
        };
        self.adopt(stored).await.map(|()| true)
    }

    /// Gives the cluster a collection that was created without a majority, or before the cluster was founded again.
    pub(super) async fn announce(&self, name: &str) -> Result<()> {
        // The lock keeps a local change or removal from being overwritten by the record of the state before it.
        let mut lock = self.lock_catalog().await?;
        let Some(local) = self.get(name).filter(|local| local.revision == 0) else { return Ok(()) };
        let created = self.update_record(name, |stored| Ok(local.collection.succeeding(stored)));
        let Some(stored) = self.if_connected(created).await?.flatten() else { return Ok(()) };
        if stored.0.generation < local.collection.generation {
            // The generation is of an earlier cluster, whose id the catalog did not have.
            self.forget_generation(&lock, &local).await?;
        }
        self.adopt_locked(&mut lock, stored).await
    }

    /// Returns a collection. One that was just created elsewhere is looked up in the cluster.
    pub(super) async fn find(&self, name: &str) -> Result<Arc<LocalCollection>> {
        if let Some(local) = self.get(name) {
            return Ok(local);
        }
        check_name(name)?;
        self.refresh(name).await?;
        self.require(name)
    }

    pub(super) fn require(&self, name: &str) -> Result<Arc<LocalCollection>> {
        self.get(name).ok_or_else(|| match check_name(name) {
            Err(error) => error,
            Ok(()) => Error::missing("data.unknown", format!("there is no collection `{name}`"))
                .with_hint(format!("create it with `kailash data define {name}`")),
        })
    }

    /// Returns the collection `name`, which it creates with `spec` if there is none.
    async fn find_or_create(&self, name: &str, spec: &CollectionSpec) -> Result<Arc<LocalCollection>> {
        if let Some(local) = self.get(name) {
            return Ok(local);
        }
        check_name(name)?;
        spec.validate()?;
        if self.all().len() >= MAX_COLLECTIONS {
            let message = format!("cannot create `{name}`: there are {MAX_COLLECTIONS} collections");
            let error = Error::new(ErrorKind::Limit, "data.collections", message);
            return Err(error
                .with_fixed_limit("drop one, or keep several kinds of entries in one, under key prefixes"));
        }
        let new = Collection::new(name, spec.clone(), self.id());
        let created =
            self.if_connected(self.update_record(name, |stored| Ok(new.succeeding(stored)))).await?;
        self.adopt(created.flatten()).await?;
        let lock = self.lock_catalog().await?;
        if let Some(local) = self.get(name) {
            return Ok(local);
        }
        self.wakeup.notify_one();
        self.install(&lock, new, 0, false).await
    }

    pub(super) async fn ensure(&self, name: &str, spec: &CollectionSpec) -> Result<Arc<LocalCollection>> {
        let local = self.find_or_create(name, spec).await?;
        local.collection.spec.check_compatible(name, spec)?;
        if spec.replication_factor <= local.collection.spec.replication_factor {
            return Ok(local);
        }
        spec.validate()?;
        let raise = |collection: &mut Collection| {
            collection.spec.replication_factor =
                spec.replication_factor.max(collection.spec.replication_factor);
            Ok(())
        };
        if local.collection.generation == 0 {
            return self.change(&local, raise).await;
        }
        // The write itself needs no majority, and the next one tries again.
        let raised =
            self.if_connected(self.update_record(name, |stored| edited(&local, stored, raise))).await?;
        self.adopt(raised.flatten()).await?;
        self.require(name)
    }

    pub(super) async fn define(
        &self,
        name: &str,
        spec: &CollectionSpec,
        check: &(dyn Fn(Option<&CollectionSpec>) -> Result<()> + Sync),
    ) -> Result<Arc<LocalCollection>> {
        check_name(name)?;
        spec.validate()?;
        self.refresh(name).await?;
        if self.get(name).is_none() {
            check(None)?;
        }
        let local = self.find_or_create(name, spec).await?;
        if local.collection.spec == *spec {
            return Ok(local);
        }
        self.change(&local, |collection| {
            check(Some(&collection.spec))?;
            collection.spec.check_same_type(name, spec)?;
            collection.spec = spec.clone();
            Ok(())
        })
        .await
    }

    /// Edits a collection. That needs a majority, unless only this host knows it.
    pub(super) async fn change(
        &self,
        local: &LocalCollection,
        edit: impl Fn(&mut Collection) -> Result<()>,
    ) -> Result<Arc<LocalCollection>> {
        let name = &local.collection.name;
        let lock = self.lock_catalog().await?;
        let local = self.require(name)?;
        if local.collection.generation == 0 || self.cluster().is_none() {
            let mut collection = Collection::clone(&local.collection);
            edit(&mut collection)?;
            return self.install(&lock, collection, local.revision, false).await;
        }
        drop(lock);
        self.adopt(self.update_record(name, |stored| edited(&local, stored, &edit)).await?).await?;
        self.require(name)
    }

    pub(super) async fn remove(&self, local: &LocalCollection) -> Result<()> {
        let name = &local.collection.name;
        let lock = self.lock_catalog().await?;
        let Some(local) = self.get(name) else { return Ok(()) };
        if local.collection.generation == 0 || self.cluster().is_none() {
            return self.uninstall(&lock, name).await;
        }
        drop(lock);
        let remove = |collection: &mut Collection| {
            collection.is_removed = true;
            collection.replicas.clear();
            collection.leaving.clear();
            let ids = collection.id.iter().chain(&collection.removed_ids);
            collection.removed_ids = ids.copied().take(MAX_REMOVED_IDS).collect();
            Ok(())
        };
        self.adopt(self.update_record(name, |stored| edited(&local, stored, remove)).await?).await
    }

    /// Returns this host's replica, which it creates if it has none. Without a majority, peers learn of it later.
    pub(super) async fn join(
        &self,
        local: Arc<LocalCollection>,
    ) -> Result<(Arc<LocalCollection>, Arc<LocalReplica>)> {
        local.access.clone()?;
        // A replica that could not be opened, such as on a full disk, is tried again.
        if let Some(Ok(replica)) = local.replica.clone()
            && !replica.is_closed()
        {
            return Ok((local, replica));
        }
        let name = &local.collection.name;
        let add = |collection: &mut Collection| {
            collection.add_replica(self.id().clone());
            Ok(())
        };
        if local.collection.generation > 0 && local.replica.is_none() {
            let joined =
                self.if_connected(self.update_record(name, |stored| edited(&local, stored, add))).await?;
            self.adopt(joined.flatten()).await?;
        }
        let lock = self.lock_catalog().await?;
        let local = self.require(name)?;
        let mut collection = Collection::clone(&local.collection);
        if collection.generation == 0 {
            collection.add_replica(self.id().clone());
        }
        let local = self.install(&lock, collection, local.revision, true).await?;
        self.wakeup.notify_one();
        local.access.clone()?;
        let replica = local.replica.clone().ok_or_else(|| {
            Error::invalid(
                "data.definition",
                format!("the strong collection `{name}` has no replicas of its own"),
            )
        })?;
        Ok((local, replica?))
    }
}

impl Collection {
    /// Returns the record that creates this collection in the place of `stored`, unless that is in use.
    pub(super) fn succeeding(&self, stored: Option<Self>) -> Option<Self> {
        let last = match &stored {
            Some(stored) if !stored.is_removed || self.has_missed_removal(stored) => return None,
            // This is the collection that was removed, or an earlier one.
            Some(stored) if (1..=stored.generation).contains(&self.generation) => return None,
            stored => stored.as_ref().map_or(0, |stored| stored.generation),
        };
        let mut removed_ids = stored.map(|stored| stored.removed_ids).unwrap_or_default();
        removed_ids.retain(|id| Some(*id) != self.id);
        Some(Self { generation: self.generation.max(last + 1), removed_ids, ..self.clone() })
    }
}

/// Applies `edit` to the record of `local`, unless that collection was removed.
pub(super) fn edited(
    local: &LocalCollection,
    stored: Option<Collection>,
    edit: impl Fn(&mut Collection) -> Result<()>,
) -> Result<Option<Collection>> {
    let same = stored.filter(|stored| !stored.is_removed && stored.generation == local.collection.generation);
    same.map(|mut collection| edit(&mut collection).map(|()| collection)).transpose()
}

pub(super) fn members(cluster: &Coordinator) -> BTreeSet<Text> {
    cluster.status().members.into_iter().map(|member| member.host).collect()
}
