//! Tracks which runs have changed, for the host that monitors their journals.

use std::collections::BTreeSet;

use kailash_core::RunId;

use crate::coordination::state::{ChangeKind, DRIVER, Effects};

/// The maximum number of individually tracked runs. Beyond it, all runs count as changed.
const MAX_TRACKED_RUNS: usize = 16_384;

/// The runs and drivers that changed since the last check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangedRuns {
    /// Whether any run may have changed.
    pub all: bool,
    /// Whether a driver lease was granted or freed.
    pub drivers: bool,
    /// The runs that changed.
    pub runs: BTreeSet<RunId>,
}

impl ChangedRuns {
    /// Returns a set in which everything may have changed.
    #[must_use]
    pub fn all() -> Self {
        Self { all: true, drivers: true, runs: BTreeSet::new() }
    }

    /// Returns the union of this set and `other`.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.runs.extend(other.runs);
        Self { all: self.all || other.all, drivers: self.drivers || other.drivers, runs: self.runs }
    }

    /// Returns whether nothing has changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.all && !self.drivers && self.runs.is_empty()
    }

    pub(super) fn record(&mut self, effects: &Effects) {
        self.drivers |= effects.changes.iter().any(|change| match &change.what {
            ChangeKind::Granted { lease, .. } | ChangeKind::Freed { lease, .. } => lease.starts_with(DRIVER),
            _ => false,
        });
        if self.all {
            return;
        }
        self.runs.extend(&effects.runs);
        if self.runs.len() > MAX_TRACKED_RUNS {
            *self = Self { drivers: self.drivers, ..Self::all() };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_changed_runs_mark_all_as_changed() {
        let mut changed = ChangedRuns::default();
        let effects = |runs: std::ops::Range<usize>| Effects {
            runs: runs.map(|run| RunId::from_u128(run as u128)).collect(),
            ..Effects::default()
        };
        changed.record(&effects(0..MAX_TRACKED_RUNS));
        assert!(!changed.all && changed.runs.len() == MAX_TRACKED_RUNS);
        changed.record(&effects(MAX_TRACKED_RUNS..MAX_TRACKED_RUNS + 1));
        assert!(changed.all && changed.runs.is_empty() && !changed.drivers);
    }
}
