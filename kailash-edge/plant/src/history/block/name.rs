//! The file name of a block, such as `2027-01-04.12-19.samples` or `2026-11.3-980.samples`.

use std::fmt;

use crate::history::{period::Period, sample::Micros};

/// Names a block by its period and by the numbers of the seals that it holds.
///
/// A merged block has the numbers of all its parts. So after a crash between writing it and removing them, the names
/// alone tell which files are left over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::history) struct BlockName {
    pub(in crate::history) period: Period,
    pub(in crate::history) first_seal: u64,
    pub(in crate::history) last_seal: u64,
    pub(in crate::history) kind: BlockKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::history) enum BlockKind {
    Samples,
    /// Retention has left only the summaries of each series, unless its samples are smaller.
    Summaries,
}

impl BlockName {
    pub(in crate::history) fn parse(text: &str) -> Option<Self> {
        let [period, seals, kind] = text.split('.').collect::<Vec<_>>()[..] else { return None };
        let (first_seal, last_seal) = seals.split_once('-')?;
        let kind = match kind {
            "samples" => BlockKind::Samples,
            "summaries" => BlockKind::Summaries,
            _ => return None,
        };

        let period = period.parse().ok()?;
        Some(Self { period, first_seal: first_seal.parse().ok()?, last_seal: last_seal.parse().ok()?, kind })
    }

    /// Returns the time from which those in the block count.
    pub(in crate::history) fn start(self) -> Micros {
        self.period.times().start
    }

    /// Returns whether this block was made from `other`.
    pub(in crate::history) fn replaces(self, other: Self) -> bool {
        let has_its_seals = self.first_seal <= other.first_seal && other.last_seal <= self.last_seal;
        let can_be_made_from_it = self.kind == BlockKind::Summaries || other.kind == BlockKind::Samples;
        self != other && self.period.contains(other.period) && has_its_seals && can_be_made_from_it
    }
}

impl fmt::Display for BlockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            BlockKind::Samples => "samples",
            BlockKind::Summaries => "summaries",
        };
        write!(f, "{}.{}-{}.{kind}", self.period, self.first_seal, self.last_seal)
    }
}
