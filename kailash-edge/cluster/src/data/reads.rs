//! Reads: from this host's replica once it meets the guarantee, or else from the first other replica that answers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::{FutureExt, join_all, select_ok, try_join_all};
use kailash_core::{Error, ErrorKind, Result, Text};
use kailash_sync::{Conflict, Entry, Replica, VersionVector, as_reference};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};

use super::{
    AccessOptions, DataConsistency, DataPage, KeyRange, ReadOutcome,
    definitions::members,
    large_values::MAX_LARGE_BYTES,
    local_replica::LocalReplica,
    lock,
    protocol::DataQuery,
    site::{LocalCollection, Site},
};

/// The longest time that a caller may ask to wait for other hosts.
pub(super) const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// How much longer than its timeout a forwarded read may take, so that the replica's own reason arrives.
const FORWARDING_MARGIN: Duration = Duration::from_secs(1);

/// The size of the values at which a page ends early.
const PAGE_BYTES: u64 = MAX_LARGE_BYTES as u64 / 2;

pub(super) fn deadline(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(MAX_TIMEOUT)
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
        let list = |replica: &Replica| replica.entries(&range.prefix, &range.after, range.page_size());
        let keys = |replica: &Replica| list(replica).into_iter().map(|(key, _)| key).collect();
        let values = self.replica.large_values.as_ref();
        let _guard = match values {
            Some(values) => Some(values.guard().await),
            None => None,
        };
        let entries = self.consistently(options, keys, |replica| Ok(list(replica))).await?.0;
        let blob = |entry: &Entry| values.zip(as_reference(&entry.value));
        let bytes = |entry: &Entry| blob(entry).map_or_else(|| size(&entry.value), |(_, blob)| blob.len);
        let found =
            DataPage::of(entries, range, |(key, _)| key, |(_, entry)| entry.as_ref().map_or(0, bytes));
        let mut page = DataPage::empty(found.next);
        let deadline = deadline(options.timeout);
        for (key, mut entry) in found.items {
            if let Ok(stored) = &mut entry
                && let Some((values, blob)) = blob(stored)
            {
                match values.load(&blob, &self.replica.links(), deadline).await {
                    Ok(value) => stored.value = value,
                    Err(error) => entry = Err(error),
                }
            }
            page.push(key, entry);
        }
        Ok(page)
    }

    pub(super) fn conflicts(self, range: &KeyRange) -> DataPage<Conflict> {
        let conflicts =
            self.replica.store.replica().conflict_entries(&range.prefix, &range.after, range.page_size());
        let bytes = |conflict: &Conflict| conflict.versions.iter().map(|version| size(&version.value)).sum();
        let found = DataPage::of(
            conflicts,
            range,
            |(key, _)| key,
            |(_, conflict)| conflict.as_ref().map_or(0, bytes),
        );
        let mut page = DataPage::empty(found.next);
        found.items.into_iter().for_each(|(key, conflict)| page.push(key, conflict));
        page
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
        let (given, store): (VersionVector, _) = (options.token.parse()?, &self.replica.store);
        // The check and the read must see the same state.
        let attempt = || {
            let (replica, mut token) = (store.replica(), given.clone());
            keys(&replica).iter().for_each(|key| replica.add_causes(key, &mut token));
            replica.has(&token).then(|| Ok((read(&replica)?, token.to_string().into())))
        };
        if let Some(result) = attempt() {
            return result;
        }
        let (deadline, peers) = (deadline(options.timeout), self.site.peers(&self.local.collection));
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
    async fn fetch_unless_fresh(self, bound: Duration, options: &AccessOptions) -> Result<()> {
        let (deadline, peers) = (deadline(options.timeout), self.recent_peers(bound).await?);
        let is_stale = |peer: &&Text| self.replica.store.staleness(peer).is_none_or(|age| age >= bound);
        let stale: Vec<_> = peers.iter().filter(is_stale).map(|peer| self.pull(peer, deadline)).collect();
        try_join_all(stale).await.map(drop).map_err(|error| self.behind(error.message()))
    }

    /// Returns the other replicas as of at most `bound` ago. Any host may have become one, and written.
    async fn recent_peers(self, bound: Duration) -> Result<BTreeSet<Text>> {
        let (site, collection) = (self.site, &self.local.collection);
        let peers = site.peers(collection);
        let Some(cluster) = site.cluster() else { return Ok(peers) };
        if collection.generation == 0 {
            return Err(self.behind("it has not joined the cluster's collection yet"));
        }
        let is_known = lock(&self.replica.peers_known_at).is_some_and(|at| at.elapsed() < bound);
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
        let (collection, limit) = (&local.collection, timeout.min(MAX_TIMEOUT) + FORWARDING_MARGIN);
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

fn size(value: &kailash_core::Value) -> u64 {
    kailash_core::memory_of([value], PAGE_BYTES)
}

impl KeyRange {
    pub(super) fn page_size(&self) -> usize {
        if self.limit == 0 { Self::MAX_LIMIT } else { self.limit.min(Self::MAX_LIMIT) }
    }
}

impl<T> DataPage<T> {
    pub(super) fn empty(next: Option<Text>) -> Self {
        Self { items: Vec::new(), next, unreadable: BTreeMap::new() }
    }

    pub(super) fn push(&mut self, key: Text, item: Result<T>) {
        match item {
            Ok(item) => self.items.push(item),
            Err(error) => drop(self.unreadable.insert(key, (&error).into())),
        }
    }

    /// Makes a page of the first `items` of `range` that fit its size.
    pub(super) fn of(
        mut items: Vec<T>,
        range: &KeyRange,
        key: fn(&T) -> &Text,
        bytes: impl Fn(&T) -> u64,
    ) -> Self {
        let (found, mut total) = (items.len(), 0);
        let is_last = |item: &T| {
            total += bytes(item);
            total >= PAGE_BYTES
        };
        items.truncate(items.iter().position(is_last).map_or(found, |last| last + 1));
        let has_more = items.len() < found || found == range.page_size();
        let next = items.last().filter(|_| has_more).map(|last| key(last).clone());
        Self { items, ..Self::empty(next) }
    }
}
