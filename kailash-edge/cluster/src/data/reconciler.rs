//! Keeps the catalog and the desired state in step, and the replicas where they belong.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use kailash_core::{Result, Text, from_value};
use tokio::time::Instant;

use super::{
    Collection,
    definitions::{KIND, edited, members},
    site::{LocalCollection, Site},
};
use crate::desired::{ClusterStore, DesiredRecord, DesiredState, Reconciler, RecordKey, Revised, reconcile};

/// The interval at which the replicas are checked. A host that returns or leaves changes no record.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a host that must give up its replica waits for another to fetch its writes, in each attempt.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

struct CollectionReconciler<'s> {
    site: &'s Site,
    /// The collections whose last step failed, so that each failure is logged once.
    failing: BTreeSet<Text>,
}

impl Site {
    pub(super) async fn follow_desired_state(&self) -> Result<Infallible> {
        let Some(cluster) = self.cluster() else { return std::future::pending().await };
        let mut reconciler = CollectionReconciler { site: self, failing: BTreeSet::new() };
        reconcile(&ClusterStore::new(cluster.clone()), &mut reconciler, &self.wakeup).await
    }

    /// Takes the next step for one collection, whose record is in `state` if it has one.
    async fn reconcile_collection(&self, name: &Text, state: &DesiredState) -> Result<()> {
        let record = state.get(&RecordKey::new(KIND, name.clone()));
        let is_current = |local: &LocalCollection, revision| {
            local.revision >= revision && !local.replica.as_ref().is_some_and(Result::is_err)
        };
        if let Some(record) = record
            && self.get(name).is_none_or(|local| !is_current(&local, record.revision))
        {
            self.adopt(Some((from_value(&record.value.parameters)?, record.revision))).await?;
        }
        let (Some(local), Some(cluster), Some(client)) = (self.get(name), self.cluster(), &self.client)
        else {
            return Ok(());
        };
        if local.mismatch.is_some() && record.is_some_and(is_in_use) || !cluster.status().quorum {
            return Ok(());
        }
        let collection = &local.collection;
        if local.revision == 0 {
            // It was created without a majority, or the cluster was founded again.
            return self
                .adopt(self.update_record(name, |stored| Ok(collection.succeeding(stored))).await?)
                .await;
        }
        if local.access.is_err() && local.replica.is_some() && collection.leaving.contains(self.id()) {
            return self.hand_over(&local).await;
        }
        let (may_hold, holds) = (local.access.is_ok(), local.replica.is_some());
        let list_self = |collection: &mut Collection| {
            match (holds, may_hold) {
                (true, true) => collection.add_replica(self.id().clone()),
                (true, false) => {
                    collection.replicas.remove(self.id());
                    collection.leaving.insert(self.id().clone());
                }
                (false, _) => collection.leaving.retain(|host| host != self.id()),
            }
            Ok(())
        };
        let mut next = Collection::clone(collection);
        list_self(&mut next)?;
        if next.placed(&members(cluster), &client.peers.view()) == **collection {
            return Ok(());
        }
        self.adopt(self.update_record(name, |stored| edited(&local, stored, list_self)).await?).await
    }

    /// Deletes a replica that this host may no longer hold, once another has all its writes.
    async fn hand_over(&self, local: &LocalCollection) -> Result<()> {
        let Some(replica) = local.replica.clone().transpose()? else { return Ok(()) };
        for peer in local.collection.replicas.iter().filter(|peer| *peer != self.id()) {
            let link = self.link(local, &replica, peer)?;
            if link.push_until(Instant::now() + HAND_OVER_TIMEOUT).await.is_ok() {
                let name = &local.collection.name;
                tracing::info!(target: "kailash_edge::data", collection = %name, %peer, "handed over a replica");
                return self.delete_replica(&self.lock_catalog().await?, name).await;
            }
        }
        Ok(())
    }
}

fn is_in_use(record: &Revised<DesiredRecord>) -> bool {
    record.value.parameters.get("is_removed").is_none()
}

impl Reconciler for CollectionReconciler<'_> {
    async fn reconcile(&mut self, state: &DesiredState) -> Result<Option<Duration>> {
        let recorded = state.iter().filter(|(key, record)| key.kind == KIND && is_in_use(record));
        let local = self.site.all().into_iter().map(|local| local.collection.name.clone());
        let names: BTreeSet<_> = recorded.map(|(key, _)| key.name.clone()).chain(local).collect();
        for name in &names {
            match self.site.reconcile_collection(name, state).await {
                Ok(()) => self.failing.retain(|failing| failing != name),
                Err(error) if self.failing.insert(name.clone()) => {
                    tracing::warn!(target: "kailash_edge::data", collection = %name, %error, "cannot update a collection; retrying");
                }
                Err(_) => {}
            }
        }
        Ok((!names.is_empty()).then_some(CHECK_INTERVAL))
    }
}
