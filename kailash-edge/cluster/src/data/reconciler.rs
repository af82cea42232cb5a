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

/// The interval at which a replica that cannot be opened is tried again. Each attempt reads its whole log.
const REOPEN_INTERVAL: Duration = Duration::from_secs(30);

/// How far the desired state may lag while this host still believes that it has a majority.
const STATE_LAG: Duration = Duration::from_secs(2);

struct CollectionReconciler<'s> {
    site: &'s Site,
    /// The collections whose last step failed, so that each failure is logged once.
    failing: BTreeSet<Text>,
    reopened_at: Instant,
}

impl Site {
    pub(super) async fn follow_desired_state(&self) -> Result<Infallible> {
        let Some(cluster) = self.cluster() else { return std::future::pending().await };
        let mut reconciler =
            CollectionReconciler { site: self, failing: BTreeSet::new(), reopened_at: Instant::now() };
        let store = ClusterStore::new(cluster.clone());
        reconcile(&store, &mut reconciler, &self.wakeup).await
    }

    /// Takes the next step for one collection, whose record is in `state` if it has one.
    async fn reconcile_collection(&self, name: &Text, state: &DesiredState, reopens: bool) -> Result<()> {
        let record = state.get(&RecordKey::new(KIND, name.clone()));
        let is_due = |local: &LocalCollection, revision| {
            // `state` may be old. Entries that joined a collection which is removed by now would be deleted.
            let is_new = local.collection.generation == 0 && local.mismatch.is_none();
            let is_broken = local.replica.as_ref().is_some_and(Result::is_err);
            !is_new && (local.revision < revision || reopens && is_broken)
        };
        if let Some(record) = record
            && self.get(name).is_none_or(|local| is_due(&local, record.revision))
        {
            self.adopt(Some((from_value(&record.value.parameters)?, record.revision))).await?;
        }
        let (Some(local), Some(cluster), Some(client)) = (self.get(name), self.cluster(), &self.client)
        else {
            return Ok(());
        };
        if local.mismatch.is_some() && record.is_some_and(is_in_use) || !cluster.status().quorum {
            self.allow_garbage_collection(&local, false);
            return Ok(());
        }
        let collection = &local.collection;
        if local.revision == 0 {
            return self.announce(name).await;
        }
        if let (Some(Ok(replica)), Some(at)) = (&local.replica, Instant::now().checked_sub(STATE_LAG)) {
            replica.note_peers_known(at);
        }
        // Any member becomes a replica by writing. The engine checks the releases of the present ones.
        let all_collect = cluster.has_only_collectors(&collection.replicas).await?;
        self.allow_garbage_collection(&local, local.mismatch.is_none() && all_collect);
        if matches!(&local.replica, Some(Ok(replica)) if replica.store.replica().has_collected()) {
            cluster.require_collectors().await?;
        }
        if local.access.is_err() && local.replica.is_some() && collection.leaving.contains(self.id()) {
            return self.hand_over(&local).await;
        }
        let may_hold = local.access.is_ok();
        let holds = local.replica.is_some();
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
        let name = &local.collection.name;
        for peer in local.collection.replicas.iter().filter(|peer| *peer != self.id()) {
            let link = self.link(local, &replica, peer)?;
            let head = replica.store.replica().head();
            if link.push_until(Instant::now() + HAND_OVER_TIMEOUT).await.is_err() {
                continue;
            }
            let lock = self.lock_catalog().await?;
            if self.get(name).is_none_or(|now| now.collection != local.collection) {
                return Ok(());
            }
            // A write that began under the old rules may have ended meanwhile. The next attempt hands it over.
            replica.close().await;
            if replica.store.replica().head() != head {
                return Ok(());
            }
            tracing::info!(target: "kailash_edge::data", collection = %name, %peer, "handed over a replica");
            return self.delete_replica(&lock, name).await;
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
        let reopens = self.reopened_at.elapsed() >= REOPEN_INTERVAL;
        if reopens {
            self.reopened_at = Instant::now();
        }
        for name in &names {
            match self.site.reconcile_collection(name, state, reopens).await {
                Ok(()) => self.failing.retain(|failing| failing != name),
                Err(error) if self.failing.insert(name.clone()) => {
                    tracing::warn!(target: "kailash_edge::data", collection = %name, %error, "cannot update a collection; retrying");
                }
                Err(_) => {}
            }
        }
        if let Some(cluster) =
            self.site.cluster().filter(|cluster| !names.is_empty() && cluster.status().quorum)
        {
            // The next check tries again.
            drop(cluster.declare_collector().await);
        }
        Ok((!names.is_empty()).then_some(CHECK_INTERVAL))
    }
}
