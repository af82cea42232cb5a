//! The record of the desired state.

use std::{collections::BTreeMap, fmt, sync::Arc};

use kailash_core::{Result, Text, Value, from_value, to_value, workflow::PlaceRules};
use serde::{Deserialize, Serialize};

/// Marks a stored record whose parameters are verbatim. Without it, they spell bytes and arrays as JSON does.
const VERBATIM: &str = "verbatim";

/// Identifies a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RecordKey {
    /// What the record describes, such as `flow`. It contains no `/`.
    pub kind: Text,
    /// The name, which is unique for its kind.
    pub name: Text,
}

impl RecordKey {
    /// Creates a key.
    pub fn new(kind: impl Into<Text>, name: impl Into<Text>) -> Self {
        Self { kind: kind.into(), name: name.into() }
    }
}

impl fmt::Display for RecordKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.name)
    }
}

/// Where the subject of a record should run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DesiredTarget {
    /// The record applies to all hosts.
    #[default]
    All,
    /// On this host.
    Host(Text),
    /// On hosts that satisfy these rules.
    Rules(Box<PlaceRules>),
}

/// One thing that should exist: what it is, in which version, and where.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DesiredRecord {
    /// The kind and the name.
    pub key: RecordKey,
    /// The version or content hash that should run. Empty if the kind has no versions.
    #[serde(default)]
    pub version: Text,
    /// The details, which depend on the kind.
    pub parameters: Value,
    /// The host or the constraints.
    #[serde(default)]
    pub target: DesiredTarget,
}

impl DesiredRecord {
    /// Creates a record without a version that applies to all hosts.
    #[must_use]
    pub fn new(key: RecordKey, parameters: Value) -> Self {
        Self { key, version: Text::default(), parameters, target: DesiredTarget::All }
    }

    /// Sets the version or content hash.
    #[must_use]
    pub fn with_version(mut self, version: impl Into<Text>) -> Self {
        self.version = version.into();
        self
    }

    /// Sets the host or the constraints.
    #[must_use]
    pub fn with_target(mut self, target: DesiredTarget) -> Self {
        self.target = target;
        self
    }

    pub(super) fn to_stored(&self) -> Result<Value> {
        let mut stored = to_value(self)?.into_map().unwrap_or_default();
        stored.insert("parameters", self.parameters.clone());
        stored.insert(VERBATIM, true);
        Ok(stored.into())
    }

    pub(super) fn from_stored(stored: &Value) -> Result<Self> {
        let mut record: Self = from_value(stored)?;
        if let Some(parameters) = stored.get(VERBATIM).and(stored.get("parameters")) {
            record.parameters = parameters.clone();
        }
        Ok(record)
    }
}

/// A stored value with its revision, which is 1 after its creation and increases with each write.
#[derive(Debug)]
pub struct Revised<T> {
    /// The revision.
    pub revision: u64,
    /// The value.
    pub value: Arc<T>,
}

impl<T> Revised<T> {
    /// Pairs `value` with its revision.
    pub fn new(revision: u64, value: T) -> Self {
        Self { revision, value: Arc::new(value) }
    }
}

impl<T: PartialEq> PartialEq for Revised<T> {
    fn eq(&self, other: &Self) -> bool {
        // Views share their unchanged records, and are compared after every write.
        self.revision == other.revision
            && (Arc::ptr_eq(&self.value, &other.value) || self.value == other.value)
    }
}

impl<T> Clone for Revised<T> {
    fn clone(&self) -> Self {
        Self { revision: self.revision, value: Arc::clone(&self.value) }
    }
}

/// All records of a store at one moment.
pub type DesiredState = BTreeMap<RecordKey, Revised<DesiredRecord>>;
