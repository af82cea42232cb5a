//! Coverage counters across worlds, which show that each fault really occurred.

use std::{collections::BTreeMap, fmt};

/// Event counts by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct CoverageCounters(BTreeMap<&'static str, u64>);

impl CoverageCounters {
    pub(crate) fn add(&mut self, name: &'static str, count: u64) {
        *self.0.entry(name).or_default() += count;
    }

    pub(crate) fn get(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or_default()
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(name, count)| self.add(name, *count));
    }
}

impl fmt::Display for CoverageCounters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, count)| writeln!(f, "{count:>12}  {name}"))
    }
}
