//! The desired state in the replicated map of a cluster, with one entry for each record.

use async_trait::async_trait;
use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result};

use super::{DesiredRecord, DesiredState, DesiredStore, RecordChange, RecordKey, Revised, stale_write};
use crate::coordination::{
    Coordinator,
    state::{ChangeKind, Command, CommandResponse, Encoded, Expect},
};

/// The key prefix of the map entries. Records may contain secrets, so clients of the map must not see their values.
///
/// It lies within a prefix that every release reserves, so that no client can write a record through an older member.
pub const DESIRED_PREFIX: &str = "lifecycle/desired/";

/// The number of entries that one read returns.
const PAGE_ENTRIES: usize = 1000;

/// The desired state of the hosts of a cluster.
#[derive(Clone)]
pub struct ClusterStore(Coordinator);

impl ClusterStore {
    /// Creates the store on a member of the cluster.
    #[must_use]
    pub fn new(coordinator: Coordinator) -> Self {
        Self(coordinator)
    }

    /// Returns the records that this member has applied. It needs no quorum, so they may be outdated.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub async fn load_local(&self) -> Result<(DesiredState, u64)> {
        loop {
            if let Some(loaded) = self.read_pages()? {
                return Ok(loaded);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns the records of one kind that this member has applied, and the position of later changes.
    ///
    /// # Errors
    /// Failed or damaged storage.
    #[doc(hidden)]
    pub fn local_records(&self, kind: &str) -> Result<(DesiredState, u64)> {
        let position = self.0.next_index();
        let listed = self.0.local_entries(&format!("{DESIRED_PREFIX}{kind}/"), "", usize::MAX)?;
        let records = listed.iter().filter_map(|(key, entry)| decode(key, entry.version, &entry.value));
        Ok((records.filter_map(|(key, record)| Some((key, record?))).collect(), position))
    }

    /// Reads all records from the local state. Returns `None` if one changed between two pages.
    fn read_pages(&self) -> Result<Option<(DesiredState, u64)>> {
        let mut state = DesiredState::new();
        let mut after = String::new();
        let position = self.0.next_index();
        loop {
            let page = self.0.local_entries(DESIRED_PREFIX, &after, PAGE_ENTRIES)?;
            let is_last = page.len() < PAGE_ENTRIES;
            for (key, entry) in page {
                // Replaying the changes from `position` would move such a record backwards.
                if entry.modified >= position {
                    return Ok(None);
                }
                if let Some((key, Some(record))) = decode(&key, entry.version, &entry.value) {
                    state.insert(key, record);
                }
                after = key;
            }
            if is_last {
                return Ok(Some((state, position)));
            }
        }
    }

    async fn write(&self, key: &RecordKey, command: Command) -> Result<CommandResponse> {
        match self.0.propose(command).await {
            Ok(applied) => Ok(applied.answer),
            Err(error) if error.kind() == ErrorKind::Conflict && error.code().starts_with("map.") => {
                Err(stale_write(key))
            }
            Err(error) => Err(error),
        }
    }
}

#[async_trait]
impl DesiredStore for ClusterStore {
    async fn load(&self) -> Result<(DesiredState, u64)> {
        self.0.catch_up().await?;
        self.load_local().await
    }

    async fn changes(&self, position: u64) -> Result<(Vec<RecordChange>, u64)> {
        let mut watch = self.0.watch(position);
        let mut changes = Vec::new();
        let mut next = position;
        loop {
            let change = if changes.is_empty() {
                watch.next().await?
            } else {
                match watch.next().now_or_never() {
                    Some(change) => change?,
                    None => return Ok((changes, next)),
                }
            };
            next = change.index + 1;
            changes.extend(match &change.what {
                ChangeKind::Put { key, value, version } => decode(key, *version, value),
                ChangeKind::Deleted { key, .. } => record_key(key).map(|key| (key, None)),
                _ => None,
            });
        }
    }

    async fn put(&self, record: &DesiredRecord, expected: Option<u64>) -> Result<u64> {
        let key = kailash_core::Text::from(entry_key(&record.key));
        let value = Encoded::of_any_depth(&record.to_stored()?)?;
        // No reader could decode such a record.
        if record.key.kind.contains('/') || value.value().is_err() {
            let message = format!("`{}` has a `/` in its kind, or is nested too deeply", record.key);
            return Err(Error::invalid("desired.record", message));
        }
        let expect = expected.map_or(Expect::Absent, Expect::Version);
        match self.write(&record.key, Command::Put { key, value, expect, ttl: None, fence: None }).await? {
            CommandResponse::Written { version, .. } => Ok(version),
            _ => Err(Error::internal("unexpected response to a write")),
        }
    }

    async fn delete(&self, key: &RecordKey, expected: u64) -> Result<()> {
        let expect = Expect::Version(expected);
        self.write(key, Command::Delete { key: entry_key(key).into(), expect, fence: None }).await.map(drop)
    }
}

fn entry_key(key: &RecordKey) -> String {
    format!("{DESIRED_PREFIX}{key}")
}

fn record_key(entry_key: &str) -> Option<RecordKey> {
    let (kind, name) = entry_key.strip_prefix(DESIRED_PREFIX)?.split_once('/')?;
    Some(RecordKey::new(kind, name))
}

/// Decodes an entry. A record that this release cannot read gets null parameters, because it must not look deleted.
fn decode(entry_key: &str, revision: u64, value: &Encoded) -> Option<RecordChange> {
    let key = record_key(entry_key)?;
    match value.value().and_then(|value| DesiredRecord::from_stored(&value)) {
        Ok(record) if record.key == key => Some((key, Some(Revised::new(revision, record)))),
        _ => {
            tracing::warn!(target: "kailash_edge::desired", entry = entry_key, "cannot read a record of the desired state");
            Some((
                key.clone(),
                Some(Revised::new(revision, DesiredRecord::new(key, kailash_core::Value::Null))),
            ))
        }
    }
}
