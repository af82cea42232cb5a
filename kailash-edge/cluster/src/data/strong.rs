//! Strong collections: each entry is an entry of the cluster's replicated map, written by compare-and-set.

use std::sync::Arc;

use kailash_core::{Error, ErrorKind, Map, Result, Text, Value, exec::Timestamp, from_value};
use kailash_sync::{Change, Entry, IdempotencyKey, MergeType, Write};
use serde::de::IgnoredAny;
use tokio::time::{Instant, timeout_at};

use super::{
    AccessOptions, Collection, DataConsistency, DataPage, KeyRange, ReadOutcome, Replication, WriteOutcome,
    page::size,
    protocol,
    reads::{catch_up_once, deadline},
    site::{LocalCollection, Site},
};
use crate::coordination::{
    Consistency, Coordinator,
    state::{Command, CommandResponse, Encoded, Entry as MapEntry, Expect},
};

/// The key prefix of strong entries in the replicated map. It lies within a prefix that every release reserves.
pub const STRONG_PREFIX: &str = "lifecycle/data/";

/// The maximum size of a strong value. Every member stores it, and it delays the commands behind it.
const MAX_VALUE_BYTES: usize = 64 << 10;

/// How many idempotency keys with a source an entry keeps, and how many without one.
const MAX_KEYS: usize = 64;

pub(super) struct StrongCollection<'s> {
    cluster: &'s Coordinator,
    host: &'s Text,
    merge: MergeType,
    prefix: String,
}

impl Site {
    pub(super) async fn strong(&self, collection: &Collection) -> Result<StrongCollection<'_>> {
        // A host without a cluster writes as the first generation, which its collections become when it founds one.
        let generation = collection.generation.max(u64::from(self.client.is_none()));
        Ok(StrongCollection {
            cluster: self.host.coordination.coordinator().await?,
            host: self.id(),
            merge: collection.spec.merge,
            // A write that overlaps a removal must not appear in the next collection of this name.
            prefix: format!("{STRONG_PREFIX}{}/{generation}/", collection.name),
        })
    }

    /// Removes a strong collection with its entries.
    pub(super) async fn remove_strong(&self, local: &LocalCollection) -> Result<()> {
        let is_shared = self.cluster().is_some();
        if is_shared && local.collection.generation == 0 {
            return self.remove(local).await;
        }
        let entries = self.strong(&local.collection).await?;
        entries.clear().await?;
        self.remove(local).await?;
        if is_shared {
            // Other hosts may have written until the record changed.
            entries.clear().await?;
        }
        Ok(())
    }

    /// Returns the collection as the cluster has it now, if `local` is strong. It may have been removed or replaced.
    pub(super) async fn confirm_strong(
        &self,
        local: Arc<LocalCollection>,
        options: &AccessOptions,
    ) -> Result<Arc<LocalCollection>> {
        let name = &local.collection.name;
        if !local.collection.spec.strong || self.cluster().is_none() {
            return Ok(local);
        }
        let stored = timeout_at(deadline(options.timeout), self.update_record(name, |_| Ok(None))).await;
        let stored = stored.map_err(|_| {
            let message = format!("no majority confirmed `{name}` within {} ms", options.timeout.as_millis());
            Error::new(ErrorKind::Unavailable, "coordinate.no_quorum", message)
                .with_hint("try again when the hosts are connected")
        })?;
        self.adopt(stored?).await?;
        if self.require(name)?.collection.generation == 0 {
            self.announce(name).await?;
        }
        let local = self.require(name)?;
        local.mismatch.clone().map_or(Ok(()), Err)?;
        if local.collection.generation == 0 {
            let message = format!("`{name}` has not joined the cluster's collections yet");
            return Err(Error::new(ErrorKind::Unavailable, "data.behind", message));
        }
        Ok(local)
    }
}

/// The log orders all writes, so only `eventual` is cheaper than linearizable.
fn consistency(options: &AccessOptions) -> Consistency {
    match options.consistency {
        DataConsistency::Eventual => Consistency::StaleOk,
        _ => Consistency::Linearizable,
    }
}

/// Decodes a map entry: the list of the value, its time and its host, or null for a deleted entry.
///
/// A deleted entry stays for its version. Otherwise a new one could reach the version that a slow writer expects.
fn decode(key: &str, stored: &MapEntry) -> Result<Option<Entry>> {
    let parts = stored.value.value()?;
    let Some([value, millis, host]) = parts.as_list() else { return Ok(None) };
    let timestamp = Timestamp::from_unix_millis(from_value(millis)?);
    Ok(Some(Entry::new(key.into(), value.clone(), stored.version, timestamp, from_value(host)?)))
}

/// Returns the idempotency keys of an entry. They follow its value, where a release that does not know them stops reading.
fn idempotency_keys(stored: &MapEntry) -> Vec<IdempotencyKey> {
    let mut rest = &stored.value.0[..];
    let value = rmp_serde::from_read::<_, IgnoredAny>(&mut rest);
    value.and_then(|_| rmp_serde::from_slice(rest)).unwrap_or_default()
}

/// Appends `keys` to `value`, with `new` in place of the earlier key of its source.
fn with_keys(value: Encoded, mut keys: Vec<IdempotencyKey>, new: Option<IdempotencyKey>) -> Result<Encoded> {
    if let Some(new) = new {
        keys.retain(|key| !key.has_source_of(new));
        if let Some(position) = new.displaces(keys.iter().copied(), MAX_KEYS) {
            keys.remove(position);
        }
        keys.push(new);
    }
    if keys.is_empty() {
        return Ok(value);
    }
    Ok(Encoded([value.0, protocol::encode(&keys)?].concat().into()))
}

impl StrongCollection<'_> {
    fn map_key(&self, key: &str) -> Text {
        format!("{}{key}", self.prefix).into()
    }

    /// Returns whether a read could deny an entry that this host has served before its start.
    fn may_lack_entries(&self, options: &AccessOptions) -> bool {
        consistency(options) == Consistency::StaleOk && !self.cluster.has_replayed()
    }

    pub(super) async fn read(&self, key: &str, options: &AccessOptions) -> Result<ReadOutcome> {
        let map_key = self.map_key(key);
        let entry_of = |stored: Option<MapEntry>| stored.map_or(Ok(None), |stored| decode(key, &stored));
        // A deleted entry stays in the map, so the coordinator would serve it as an old value.
        if self.may_lack_entries(options) && entry_of(self.cluster.local_entry(&map_key)?)?.is_none() {
            catch_up_once(self.cluster, options).await?;
        }

        let entry = entry_of(self.cluster.get(&map_key, consistency(options)).await?.value)?;
        Ok(ReadOutcome { entry, conflict: None, replica: self.host.clone(), token: Text::default() })
    }

    pub(super) async fn list(&self, range: &KeyRange, options: &AccessOptions) -> Result<DataPage<Entry>> {
        if self.may_lack_entries(options) {
            catch_up_once(self.cluster, options).await?;
        }

        let prefix = self.map_key(&range.prefix);
        let after = self.map_key(&range.after);
        let stored = self.cluster.list(&prefix, &after, range.page_size(), consistency(options)).await?.value;
        let key_of = |map_key: &str| Text::from(&map_key[self.prefix.len()..]);
        let mut entries = stored.iter().filter_map(|(map_key, stored)| {
            let key = key_of(map_key);
            decode(&key, stored).transpose().map(|entry| (key, entry))
        });
        let mut page = DataPage::<Entry>::fill(range, |_| entries.next(), |entry| size(&entry.value));
        // Deleted entries have taken places in `stored`.
        if page.next.is_none() && stored.len() == range.page_size() {
            page.next = stored.last().map(|(map_key, _)| key_of(map_key));
        }
        Ok(page)
    }

    /// Commits the writes one by one. After the cluster has failed one, the others are not tried.
    pub(super) async fn write(&self, writes: &[Write], options: &AccessOptions) -> Result<WriteOutcome> {
        let mut versions: Vec<Result<u64>> = Vec::with_capacity(writes.len());
        for write in writes {
            match self.commit(write, options).await {
                Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) => {
                    if versions.is_empty() {
                        return Err(error);
                    }
                    versions.resize(writes.len(), Err(error));
                    break;
                }
                version => versions.push(version),
            }
        }
        // A commit proves only that a majority has the write.
        let members = self.cluster.status().members;
        let completed = members.iter().filter(|member| member.voter).count() / 2;
        let replication =
            Replication { completed, pending: members.len().saturating_sub(completed + 1), failed: 0 };
        Ok(WriteOutcome { versions, token: Text::default(), replication })
    }

    async fn commit(&self, write: &Write, options: &AccessOptions) -> Result<u64> {
        write.check_key()?;
        let key = self.map_key(&write.key);
        let deadline = deadline(options.timeout);
        let is_blind = matches!(write.change, Change::Put(_))
            && write.expect == kailash_sync::Expect::Any
            && write.idempotency_key.is_none();
        loop {
            let stored =
                if is_blind { None } else { self.cluster.get(&key, Consistency::Linearizable).await?.value };
            let keys = stored.as_ref().map(idempotency_keys).unwrap_or_default();
            if let Some(stored) = &stored
                && write.idempotency_key.is_some_and(|key| keys.iter().any(|known| key.repeats(*known)))
            {
                return Ok(stored.version);
            }
            let old = stored.as_ref().map_or(Ok(None), |stored| decode(&write.key, stored))?;
            write.expect.check(&write.key, old.is_some())?;
            let expect = match &stored {
                _ if is_blind => Expect::Any,
                Some(stored) => Expect::Version(stored.version),
                None => Expect::Absent,
            };
            let value = match (self.changed(write, old.map(|old| old.value))?, &stored) {
                (Some(value), _) => self.encode(value)?,
                (None, Some(_)) => Encoded::of(&Value::Null)?,
                (None, None) => return Ok(0),
            };
            let value = with_keys(value, keys, write.idempotency_key)?;
            let command = Command::Put { key: key.clone(), value, expect, ttl: None, fence: None };
            match self.cluster.propose(command).await.map(|applied| applied.answer) {
                Ok(CommandResponse::Written { version, .. }) => return Ok(version),
                Ok(_) => return Err(Error::internal("unexpected response to a write")),
                Err(error) if error.kind() == ErrorKind::Conflict && Instant::now() < deadline => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the value after `write`, or `None` for a deletion.
    fn changed(&self, Write { key, change, .. }: &Write, old: Option<Value>) -> Result<Option<Value>> {
        let mismatch =
            |expected: &str| Error::invalid("sync.type", format!("the value of `{key}` must be {expected}"));
        match (change, self.merge) {
            (Change::Delete, _) => Ok(None),
            (Change::Put(value), MergeType::Counter) => {
                value.as_i64().map(|count| Some(count.into())).ok_or_else(|| mismatch("an integer"))
            }
            (Change::Put(value), _) => Ok(Some(value.clone())),
            (Change::Add(amount), MergeType::Counter) => {
                let sum = old.and_then(|old| old.as_i64()).unwrap_or(0).checked_add(*amount);
                sum.map(|sum| Some(sum.into())).ok_or_else(|| mismatch("an integer of 64 bits"))
            }
            (Change::Update(members), MergeType::LastWrite) => {
                let mut map =
                    old.map_or_else(|| Ok(Map::new()), Value::into_map).map_err(|_| mismatch("a map"))?;
                for (name, value) in members.iter() {
                    map.insert(name.clone(), value.clone());
                }
                Ok(Some(map.into()))
            }
            (Change::Resolve { .. }, _) => Err(Error::missing(
                "sync.no_conflict",
                format!("the strong entry `{key}` cannot have a conflict"),
            )),
            _ => Err(change.unsupported(self.merge)),
        }
    }

    fn encode(&self, value: Value) -> Result<Encoded> {
        let parts = vec![value, self.cluster.record_time().unix_millis().into(), self.host.clone().into()];
        let encoded = Encoded::of(&Value::list(parts))?;
        // No member could read a value that is nested too deeply.
        if encoded.len() <= MAX_VALUE_BYTES && encoded.value().is_ok() {
            return Ok(encoded);
        }
        let message = format!(
            "the value has {} bytes or too many levels; a strong one may have {MAX_VALUE_BYTES} bytes",
            encoded.len()
        );
        Err(Error::new(ErrorKind::Limit, "data.value", message)
            .with_fixed_limit("write it with `causal` or `eventual` consistency"))
    }

    /// Deletes all entries.
    async fn clear(&self) -> Result<()> {
        loop {
            let page = self.cluster.list(&self.prefix, "", 64, Consistency::Linearizable).await?.value;
            if page.is_empty() {
                return Ok(());
            }
            let delete = |(key, _): (String, _)| {
                self.cluster.propose(Command::Delete { key: key.into(), expect: Expect::Any, fence: None })
            };
            futures_util::future::try_join_all(page.into_iter().map(delete)).await?;
        }
    }
}
