//! What a caller can write, and what it gets back.

use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, Value, exec::Timestamp};
use serde::{Deserialize, Serialize};

use crate::{Dot, IdempotencyKey, MergeType};

/// The maximum length of a key, and of the name of a map's member.
pub const MAX_KEY_BYTES: usize = 1024;

/// A change to one entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Change {
    /// Sets the value. A counter, set or map records only its difference from the value that this replica shows.
    Put(Value),
    /// Sets some members of a map and keeps the others. For the types `map`, `last_write` and `function`.
    Update(Map),
    /// Adds to a counter.
    Add(i64),
    /// Inserts elements into a set.
    Insert(Vec<Value>),
    /// Removes elements from a set.
    Remove(Vec<Value>),
    /// Deletes the entry.
    Delete,
    /// Settles the conflict of the entry.
    Resolve {
        /// The value to keep.
        with: Resolution,
        /// The [id](crate::Conflict::id) of the conflict. If given, versions that arrived since cannot be lost unseen.
        conflict: Option<Text>,
    },
}

impl Change {
    /// Returns the name that documents and messages use.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Put(_) => "put",
            Self::Update(_) => "update",
            Self::Add(_) => "add",
            Self::Insert(_) => "insert",
            Self::Remove(_) => "remove",
            Self::Delete => "delete",
            Self::Resolve { .. } => "resolve",
        }
    }

    /// Returns the error for this change in a collection whose type does not take it.
    #[must_use]
    pub fn unsupported(&self, merge: MergeType) -> Error {
        let supported = match merge {
            MergeType::LastWrite | MergeType::Map | MergeType::Function => "put, update and delete",
            MergeType::Counter => "add, put and delete",
            MergeType::Set => "insert, remove, put and delete",
            MergeType::Register => "put and delete",
        };
        let message = format!("`{}` does not apply to the merge type `{}`", self.name(), merge.as_str());
        Error::invalid("sync.change", message).with_hint(format!("this type takes {supported}"))
    }
}

/// The value with which a conflict is settled.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Resolution {
    /// The value that reads return now.
    Current,
    /// One of the versions, by its host or its id.
    Keep(Text),
    /// A new value.
    Value(Value),
    /// None: the entry is deleted.
    Delete,
}

/// A precondition of a write. Only this replica checks it: another may write the entry at the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Expect {
    /// No precondition.
    #[default]
    Any,
    /// The entry must not exist.
    Absent,
    /// The entry must exist.
    Present,
}

impl Expect {
    /// Checks the precondition for the entry `key`.
    ///
    /// # Errors
    /// Kind `Conflict`, code `sync.exists`; kind `Missing`, code `sync.missing`.
    pub fn check(self, key: &str, exists: bool) -> Result<()> {
        match (self, exists) {
            (Self::Absent, true) => {
                let message = format!("the entry `{key}` already exists");
                Err(Error::new(ErrorKind::Conflict, "sync.exists", message).with_retry(Retry::Never))
            }
            (Self::Present, false) => {
                Err(Error::missing("sync.missing", format!("there is no entry `{key}`")))
            }
            _ => Ok(()),
        }
    }
}

/// A change with its key and its precondition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Write {
    /// The key.
    pub key: Text,
    /// The change.
    pub change: Change,
    /// The precondition.
    pub expect: Expect,
    /// With a key, a repetition changes nothing on a replica that has the first write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idempotency_key: Option<IdempotencyKey>,
}

impl Write {
    /// Creates a write without a precondition.
    pub fn new(key: impl Into<Text>, change: Change) -> Self {
        Self { key: key.into(), change, expect: Expect::Any, idempotency_key: None }
    }

    /// Sets the precondition.
    #[must_use]
    pub fn expecting(mut self, expect: Expect) -> Self {
        self.expect = expect;
        self
    }

    /// Checks the length of the key.
    ///
    /// # Errors
    /// Kind `Invalid`, code `sync.key`.
    pub fn check_key(&self) -> Result<()> {
        check_name("key", &self.key)
    }
}

pub(crate) fn check_name(role: &str, name: &str) -> Result<()> {
    if (1..=MAX_KEY_BYTES).contains(&name.len()) {
        return Ok(());
    }
    let message = format!("a {role} must have 1 to {MAX_KEY_BYTES} bytes, not {}", name.len());
    Err(Error::invalid("sync.key", message))
}

/// The result of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// The version number of the entry: one more than the highest that this replica had seen.
    pub version: u64,
    /// The name of the write. A replica that [has](crate::Replica::has) it also has all that this one had merged.
    pub dot: Dot,
    /// The time of the write.
    pub timestamp: Timestamp,
}
