//! The messages with which hosts ask each other about rollouts. Placement carries them, and rollouts answer them.

use std::fmt;

use kailash_core::Text;
use kailash_edge::{
    desired::{HostReport, RecordKey},
    directory::HostLoad,
};
use serde::{Deserialize, Serialize};

/// The kind of the rollouts of functions.
pub(crate) const FUNCTION_KIND: &str = "function";

/// Identifies what is rolled out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SubjectKey {
    pub(crate) kind: Text,
    pub(crate) name: Text,
}

impl SubjectKey {
    pub(crate) fn new(kind: &str, name: &str) -> Self {
        Self { kind: kind.into(), name: name.into() }
    }

    pub(crate) fn of(record: &RecordKey) -> Option<Self> {
        record.name.split_once('/').map(|(kind, name)| Self::new(kind, name))
    }

    pub(crate) fn record_key(&self, record_kind: &str) -> RecordKey {
        RecordKey::new(record_kind, self.to_string())
    }
}

impl fmt::Display for SubjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.name)
    }
}

/// Asks a host for its reports. Field names are on the wire.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReportRequest {
    pub(crate) keys: Vec<SubjectKey>,
    pub(crate) with_load: bool,
}

/// The answer to a [`ReportRequest`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReportReply {
    /// A report for each key of the request, or `None` for a rollout that the host does not know yet.
    pub(crate) reports: Vec<Option<MemberReport>>,
    pub(crate) load: HostLoad,
    pub(crate) max_functions: Option<usize>,
    /// The health of the machine according to its monitor.
    pub(crate) monitor: Option<Text>,
}

/// What a host has done for one rollout, with the names of its versions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberReport {
    pub(crate) progress: HostReport,
    pub(crate) serving: Option<Text>,
    pub(crate) staged: Option<Text>,
    pub(crate) error: Option<Text>,
    /// Why it cannot return to what it served before the rollout, if a retry will not help.
    pub(crate) return_failure: Option<Text>,
    /// Whether it serves something under the name that no rollout has brought.
    pub(crate) serves_own_version: bool,
}
