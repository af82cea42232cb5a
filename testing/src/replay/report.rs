//! What a replay has found.

use std::collections::BTreeSet;

use kailash_core::{Text, Value, exec::Timestamp};
use serde::Serialize;

use super::recording::RecordingSummary;

/// Whether the new version does what the recorded one did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Same,
    Differs,
    /// No difference is certain, but the recording cannot show that there is none.
    Inconclusive,
}

#[derive(Debug, Serialize)]
pub struct ReplayReport {
    pub verdict: Verdict,
    pub recording: RecordingSummary,
    pub links: Vec<LinkReport>,
    /// The nodes that did not run.
    pub switched_off: Vec<Text>,
    /// What keeps the verdict from being `same`, apart from differences.
    pub doubts: BTreeSet<String>,
    /// The last error of each node that failed on items. The recorded version may have failed on them too.
    pub failures: Vec<String>,
}

/// The comparison of the items that reach one input, or that leave the last node of a chain.
#[derive(Debug, Default, Serialize)]
pub struct LinkReport {
    pub link: String,
    pub same: u64,
    pub changed: u64,
    pub missing: u64,
    pub new: u64,
    /// The differences that may have another cause than the new version.
    pub unverified: u64,
    /// The items that were in flight when the recording began or ended, or that fall into the warm-up.
    pub skipped: u64,
    /// The first differences, certain ones first.
    pub examples: Vec<Difference>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceKind {
    Changed,
    Missing,
    New,
}

/// An item that differs. Its values are masked and cut to about a kilobyte.
#[derive(Debug, Serialize)]
pub struct Difference {
    pub kind: DifferenceKind,
    pub at: Timestamp,
    pub unverified: bool,
    /// The first field that has changed.
    pub field: Option<String>,
    pub recorded: Option<Value>,
    pub replayed: Option<Value>,
}

impl Verdict {
    pub(super) fn of(links: &[LinkReport], doubts: &BTreeSet<String>) -> Self {
        if links.iter().any(|link| link.changed + link.missing + link.new > 0) {
            Self::Differs
        } else if doubts.is_empty() {
            Self::Same
        } else {
            Self::Inconclusive
        }
    }
}
