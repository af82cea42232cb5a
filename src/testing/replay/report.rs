//! What a replay has found.

use std::collections::BTreeSet;

use kailash_core::{Text, Value, exec::Timestamp};
use serde::Serialize;

use super::recording::RecordingSummary;

/// Whether the new version does what the recorded one did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    Same,
    Differs,
    /// No difference is certain, but the recording cannot show that there is none.
    Inconclusive,
}

#[derive(Debug, Serialize)]
pub(crate) struct ReplayReport {
    pub(crate) verdict: Verdict,
    pub(crate) recording: RecordingSummary,
    pub(crate) links: Vec<LinkReport>,
    /// The nodes that did not run.
    pub(crate) switched_off: Vec<Text>,
    /// What keeps the verdict from being `same`, apart from differences.
    pub(crate) doubts: BTreeSet<String>,
    /// The last error of each node that failed on items. The recorded version may have failed on them too.
    pub(crate) failures: Vec<String>,
}

/// The comparison of the items that reach one input, or that leave the last node of a chain.
#[derive(Debug, Default, Serialize)]
pub(crate) struct LinkReport {
    pub(crate) link: String,
    pub(crate) same: u64,
    pub(crate) changed: u64,
    pub(crate) missing: u64,
    pub(crate) new: u64,
    /// The differences that may have another cause than the new version.
    pub(crate) unverified: u64,
    /// The items that were in flight when the recording began or ended, or that fall into the warm-up.
    pub(crate) skipped: u64,
    /// The first differences, certain ones first.
    pub(crate) examples: Vec<Difference>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DifferenceKind {
    Changed,
    Missing,
    New,
}

/// An item that differs. Its values are masked and cut to about a kilobyte.
#[derive(Debug, Serialize)]
pub(crate) struct Difference {
    pub(crate) kind: DifferenceKind,
    pub(crate) at: Timestamp,
    pub(crate) unverified: bool,
    /// The first field that has changed.
    pub(crate) field: Option<String>,
    pub(crate) recorded: Option<Value>,
    pub(crate) replayed: Option<Value>,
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
