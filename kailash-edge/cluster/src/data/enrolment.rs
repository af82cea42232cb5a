//! Ties the catalog to one cluster. Each cluster counts generations from 1, so those of another say nothing here.

use kailash_core::Result;

use super::{
    Collection,
    site::{CatalogLock, LocalCollection, Site},
};
use crate::coordination::Coordinator;

impl Site {
    /// Makes the catalog that of this host's cluster, once the host has one. Only then do its replicas exchange entries.
    pub(super) async fn enrol(&self, lock: &CatalogLock<'_>) -> Result<()> {
        let Some(client) = self.client.as_ref().filter(|client| !*client.is_enrolled.borrow()) else {
            return Ok(());
        };
        let Some(id) = self.cluster().and_then(Coordinator::cluster) else { return Ok(()) };
        if let Some(folder) = self.folder.clone() {
            let id = id.to_string();
            let reader = folder.clone();
            // The catalog of an earlier release names no cluster. A new member may have brought it from another.
            let may_be_foreign = self.cluster().is_some_and(Coordinator::is_new)
                && self.all().iter().any(|local| local.collection.generation > 0);
            match self.on_disk(move || reader.cluster()).await? {
                Some(stored) if stored == id => {}
                None if !may_be_foreign => {
                    // On a full disk the replicas must still sync. The next start tries again.
                    if let Err(error) = self.on_disk(move || folder.save_cluster(&id)).await {
                        tracing::warn!(target: "kailash_edge::data", %error, "cannot store the id of the cluster");
                    }
                }
                _ => {
                    for local in self.all() {
                        self.forget_generation(lock, &local).await?;
                    }
                    self.on_disk(move || folder.save_cluster(&id)).await?;
                }
            }
        }
        client.is_enrolled.send_replace(true);
        Ok(())
    }

    /// Turns a collection of another cluster into one that only this host knows. It joins this cluster as a new one does.
    pub(super) async fn forget_generation(
        &self,
        lock: &CatalogLock<'_>,
        local: &LocalCollection,
    ) -> Result<()> {
        let Collection { name, spec, home, id, .. } = &*local.collection;
        let mut collection = Collection { id: *id, ..Collection::new(name, spec.clone(), home) };
        if local.replica.is_some() {
            collection.add_replica(self.id().clone());
        }
        self.install(lock, collection, 0, false).await.map(drop)
    }
}

impl Collection {
    /// Returns whether the host of this collection missed its removal, which `record` shows. With other rules it may
    /// have stayed apart, and the removal was not meant for its entries.
    pub(super) fn has_missed_removal(&self, record: &Self) -> bool {
        self.generation == 0
            && self.id.is_some_and(|id| record.removed_ids.contains(&id))
            && record.spec.check_compatible(&self.name, &self.spec).is_ok()
    }

    /// Checks that the entries of this collection, which has no generation, can join that of `record`.
    pub(super) fn check_joinable(&self, record: &Self) -> Result<()> {
        // The host may have missed the restriction of the same collection.
        if self.id.is_some() && self.id == record.id && !self.spec.is_restricted() {
            return Ok(());
        }
        record.spec.check_compatible(&self.name, &self.spec)
    }
}
