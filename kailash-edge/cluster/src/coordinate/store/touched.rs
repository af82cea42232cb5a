//! Which runs somebody who follows their journals has to look at again.

use std::collections::BTreeSet;

use kailash_core::RunId;

use crate::coordinate::state::{DRIVER, Effects, What};

/// How many runs are named; of more, all are to be looked at.
const MOST: usize = 16_384;

/// What changed since somebody looked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Touched {
    /// Whether any run may have changed.
    pub all: bool,
    /// Whether a host drives runs that did not before, or is gone.
    pub drivers: bool,
    /// The runs that changed.
    pub runs: BTreeSet<RunId>,
}

impl Touched {
    /// Everything may have changed.
    #[must_use]
    pub fn all() -> Self {
        Self { all: true, drivers: true, runs: BTreeSet::new() }
    }

    /// This and `more`.
    #[must_use]
    pub fn and(mut self, more: Self) -> Self {
        self.runs.extend(more.runs);
        Self { all: self.all || more.all, drivers: self.drivers || more.drivers, runs: self.runs }
    }

    /// Whether nothing did.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.all && !self.drivers && self.runs.is_empty()
    }

    pub(super) fn note(&mut self, effects: &Effects) {
        self.drivers |= effects.changes.iter().any(|change| match &change.what {
            What::Granted { lease, .. } | What::Freed { lease, .. } => lease.starts_with(DRIVER),
            _ => false,
        });
        if self.all {
            return;
        }
        self.runs.extend(&effects.runs);
        if self.runs.len() > MOST {
            *self = Self { drivers: self.drivers, ..Self::all() };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_too_many_runs_all_are_looked_at() {
        let mut touched = Touched::default();
        let effects = |runs: std::ops::Range<usize>| Effects {
            runs: runs.map(|run| RunId::from_u128(run as u128)).collect(),
            ..Effects::default()
        };
        touched.note(&effects(0..MOST));
        assert!(!touched.all && touched.runs.len() == MOST);
        touched.note(&effects(MOST..MOST + 1));
        assert!(touched.all && touched.runs.is_empty() && !touched.drivers);
    }
}
