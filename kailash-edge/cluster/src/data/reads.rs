//! Reads: from this host's replica once it meets the guarantee, or else from the first other replica that answers.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::{FutureExt, join_all, select_ok, try_join_all};
use kailash_core::{Error, ErrorKind, Result, Text, locks::MutexExt};
use kailash_sync::{Conflict, Entry, Replica, VersionVector, as_reference};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};

use super::{
    AccessOptions, DataConsistency, DataPage, KeyRange, ReadOutcome,
    definitions::members,
    local_replica::LocalReplica,
    protocol::DataQuery,
    site::{LocalCollection, Site},
};
use crate::coordination::Coordinator;

/// The longest time that a caller may ask to wait for other hosts.
pub(super) const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// How much longer than its timeout a forwarded read may take, so that the replica's own reason arrives.
const FORWARDING_MARGIN: Duration = Duration::from_secs(1);

pub(super) fn deadline(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(MAX_TIMEOUT)
}

/// Waits until this host has caught up with its cluster once since its start.
pub(super) async fn catch_up_once(cluster: &Coordinator, options: &AccessOptions) -> Result<()> {
    if let Ok(Ok(())) = timeout_at(deadline(options.timeout), cluster.catch_up_once()).await {
        return Ok(());
    }
    let message = "this host may lack entries: it has not reached a majority since its start";
    Err(Error::new(ErrorKind::Unavailable, "data.behind", message)
        .with_hint("try again when the hosts are connected"))
}

/// A collection with this host's replica of it.
#[derive(Clone, Copy)]
pub(super) struct ReplicaAccess<'a> {
    pub(super) site: &'a Site,
    pub(super) local: &'a LocalCollection,
    pub(super) replica: &'a Arc<LocalReplica>,
}

impl ReplicaAccess<'_> {
    pub(super) async fn read(self, key: &str, options: &AccessOptions) -> Result<ReadOutcome> {
        let look_up = |replica: &Replica| {
            let entry = replica.get(key)?;
            let may_conflict = entry.as_ref().is_none_or(|entry| entry.has_conflict);
            Ok((entry, if may_conflict { replica.conflict(key)? } else { None }))
        };
        // A read without a large value takes no guard. One with it starts again under a guard.
        let mut guard = None;
        loop {
            let ((mut entry, conflict), token) =
                self.consistently(options, |_| vec![key.into()], look_up).await?;
            if let (Some(values), Some(entry)) = (&self.replica.large_values, &mut entry)
                && let Some(blob) = as_reference(&entry.value)
            {
                if guard.is_none() {
                    guard = Some(values.guard().await);
                    continue;
                }
                entry.value = values.load(&blob, &self.replica.links(), deadline(options.timeout)).await?;
            }
            return Ok(ReadOutcome { entry, conflict, replica: self.site.id().clone(), token });
        }
    }

    pub(super) async fn list(self, range: &KeyRange, options: &AccessOptions) -> Result<DataPage<Entry>> {
        let list = |replica: &Replica| DataPage::of_entries(replica, range);
        let keys = |replica: &Replica| {
            let page = list(replica);
            page.items.into_iter().map(|entry| entry.key).chain(page.unreadable.into_keys()).collect()
        };
        let values = self.replica.large_values.as_ref();
        let _guard = match values {
            Some(values) => Some(values.guard().await),
            None => None,
        };
        let mut page = self.consistently(options, keys, |replica| Ok(list(replica))).await?.0;
        let deadline = deadline(options.timeout);
        for mut entry in std::mem::take(&mut page.items) {
            let mut loaded = Ok(());
            if let Some((values, blob)) = values.zip(as_reference(&entry.value)) {
                loaded = values
                    .load(&blob, &self.replica.links(), deadline)
                    .await
                    .map(|value| entry.value = value);
            }
            page.push(entry.key.clone(), loaded.map(|()| entry));
        }
        Ok(page)
    }

    pub(super) fn conflicts(self, range: &KeyRange) -> DataPage<Conflict> {
        DataPage::of_conflicts(&self.replica.store.replica(), range)
    }

    /// Calls `read` in a state that meets the guarantee for the entries `keys`. Returns its result and the next token.
    pub(super) async fn consistently<T>(
        self,
        options: &AccessOptions,
        keys: impl Fn(&Replica) -> Vec<Text>,
        read: impl Fn(&Replica) -> Result<T>,
    ) -> Result<(T, Text)> {
        self.replica.filled().await;
        match options.consistency {
            DataConsistency::Eventual => {}
            DataConsistency::Causal => return self.causally(options, keys, read).await,
            DataConsistency::BoundedStaleness => {
                self.fetch_unless_fresh(options.max_staleness, options).await?;
            }
            DataConsistency::Strong => self.fetch_unless_fresh(Duration::ZERO, options).await?,
        }
        Ok((read(&self.replica.store.replica())?, Text::default()))
    }

    async fn causally<T>(
        self,
        options: &AccessOptions,
        keys: impl Fn(&Replica) -> Vec<Text>,
        read: impl Fn(&Replica) -> Result<T>,
    ) -> Result<(T, Text)> {
        let given: VersionVector = options.token.parse()?;
        let store = &self.replica.store;
        // The check and the read must see the same state.
        let attempt = || {
            let replica = store.replica();
            let mut token = given.clone();
            keys(&replica).iter().for_each(|key| replica.add_causes(key, &mut token));
            replica.has(&token).then(|| Ok((read(&replica)?, token.to_string().into())))
        };
        if let Some(result) = attempt() {
            return result;
        }
        let deadline = deadline(options.timeout);
        let peers = self.site.peers(&self.local.collection);
        let pulls = join_all(peers.iter().map(|peer| self.pull(peer, deadline)));
        let arrival = timeout_at(deadline, store.wait_until(|| attempt().is_some()));
        tokio::select! {
            _ = arrival => {}
            // A peer that fails now may be back before the deadline.
            () = pulls.then(|_| std::future::pending()) => {}
        }
        attempt().unwrap_or_else(|| Err(self.behind("it lacks writes that this access depends on")))
    }

    /// Fetches the changes of each peer whose last complete round is older than `bound`.
    pub(super) async fn fetch_unless_fresh(self, bound: Duration, options: &AccessOptions) -> Result<()> {
        let deadline = deadline(options.timeout);
        let peers = self.recent_peers(bound).await?;
        let is_stale = |peer: &&Text| self.replica.store.staleness(peer).is_none_or(|age| age >= bound);
        let stale: Vec<_> = peers.iter().filter(is_stale).map(|peer| self.pull(peer, deadline)).collect();
        try_join_all(stale).await.map(drop).map_err(|error| self.behind(error.message()))
    }

    /// Returns the other replicas as of at most `bound` ago. Any host may have become one, and written.
    async fn recent_peers(self, bound: Duration) -> Result<BTreeSet<Text>> {
        let site = self.site;
        let collection = &self.local.collection;
        let peers = site.peers(collection);
        let Some(cluster) = site.cluster() else { return Ok(peers) };
        if collection.generation == 0 {
            return Err(self.behind("it has not joined the cluster's collection yet"));
        }
        let is_known = self.replica.peers_known_at.locked().is_some_and(|at| at.elapsed() < bound);
        if is_known || members(cluster).iter().all(|host| collection.replicas.contains(host)) {
            return Ok(peers);
        }
        let asked_at = Instant::now();
        if !site.refresh(&collection.name).await? {
            return Err(self.behind("without a majority, it cannot know whether other hosts have written"));
        }
        let current = site.require(&collection.name)?;
        current.access.clone()?;
        if current.collection.generation != collection.generation {
            return Err(self.behind("it was removed and created again"));
        }
        self.replica.note_peers_known(asked_at);
        Ok(site.peers(&current.collection))
    }

    async fn pull(self, peer: &Text, deadline: Instant) -> Result<()> {
        self.site.link(self.local, self.replica, peer)?.pull_until(deadline).await.map(drop)
    }

    fn behind(self, reason: &str) -> Error {
        let message =
            format!("`{}` may be behind on `{}`: {reason}", self.local.collection.name, self.site.id());
        Error::new(ErrorKind::Unavailable, "data.behind", message)
            .with_hint("try again when the hosts are connected, or use `eventual` consistency")
    }
}

impl Site {
    /// Sends a read to all replicas, and returns the first result, which is usually that of the nearest.
    pub(super) async fn forward<T: DeserializeOwned + Send>(
        &self,
        local: &LocalCollection,
        query: DataQuery,
        timeout: Duration,
    ) -> Result<Option<T>> {
        let collection = &local.collection;
        let limit = timeout.min(MAX_TIMEOUT) + FORWARDING_MARGIN;
        let Some(client) = &self.client else { return Ok(None) };
        let replicas = collection.replicas.iter().filter(|host| *host != self.id());
        let replies: Vec<_> =
            replicas.map(|host| client.query(host, collection, query.clone(), limit).boxed()).collect();
        if replies.is_empty() {
            return Ok(None);
        }
        Ok(Some(select_ok(replies).await?.0))
    }
}
