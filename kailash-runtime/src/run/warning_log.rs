//! Counts the warnings of nodes, and logs them at a bounded rate.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Mutex,
    time::Duration,
};

use kailash_core::{Error, RunId, Text, UnitId, exec::Monotonic, locks::MutexExt};

/// The time after which a further case is logged, whatever the count.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// A fault in the data that did not fail its node, such as a word among the numbers that a filter compares.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeWarning {
    /// The id of the node, after those of the nodes around it (`outer/inner`).
    pub node: Text,
    /// The number of cases, in all iterations and items of the node.
    pub count: u64,
    /// One of the cases.
    pub example: Error,
}

/// The warnings of a run, a flow or a task, by node and code. Dropping it logs the remaining ones.
#[derive(Default)]
pub(crate) struct WarningLog {
    is_eager: bool,
    counters: Mutex<BTreeMap<(Text, Text), WarningCounter>>,
}

struct WarningCounter {
    run: RunId,
    /// Its example is the first case that is not logged yet, if there is one.
    warning: NodeWarning,
    logged_count: u64,
    logged_at: Monotonic,
}

impl WarningLog {
    /// Creates the log of a flow, which may never end. It also logs the first case, and each tenfold count.
    pub(crate) fn eager() -> Self {
        Self { is_eager: true, counters: Mutex::default() }
    }

    /// Adds `count` cases. All iterations and items of a node count together.
    pub(crate) fn add(
        &self,
        unit: &UnitId,
        now: Monotonic,
        code: &str,
        count: u64,
        example: impl FnOnce() -> Error,
    ) {
        let node = Text::from(unit.path.iter().map(|step| step.node.as_str()).collect::<Vec<_>>().join("/"));
        let mut counters = self.counters.locked();
        let counter = match counters.entry((node.clone(), code.into())) {
            Entry::Vacant(entry) => {
                let warning = NodeWarning { node, count, example: example() };
                entry.insert(WarningCounter { run: unit.run, warning, logged_count: 0, logged_at: now })
            }
            Entry::Occupied(entry) => {
                let counter = entry.into_mut();
                if counter.is_logged() {
                    counter.warning.example = example();
                }
                counter.warning.count = counter.warning.count.saturating_add(count);
                counter
            }
        };
        let has_grown = self.is_eager && counter.warning.count / 10 >= counter.logged_count;
        if has_grown || now.saturating_since(counter.logged_at) >= REPEAT_INTERVAL {
            counter.logged_at = now;
            counter.log();
        }
    }

    /// Returns all warnings, ordered by node.
    pub(crate) fn to_vec(&self) -> Vec<NodeWarning> {
        self.counters.locked().values().map(|counter| counter.warning.clone()).collect()
    }

    /// Logs each warning that has new cases.
    pub(crate) fn flush(&self) {
        self.counters.locked().values_mut().for_each(WarningCounter::log);
    }
}

impl Drop for WarningLog {
    fn drop(&mut self) {
        self.flush();
    }
}

impl WarningCounter {
    fn is_logged(&self) -> bool {
        self.logged_count == self.warning.count
    }

    fn log(&mut self) {
        if self.is_logged() {
            return;
        }
        let NodeWarning { node, count, example } = &self.warning;
        self.logged_count = *count;
        tracing::warn!(
            target: "kailash::data",
            count,
            %node,
            code = %example.code(),
            hint = example.hint(),
            run = %self.run,
            "{example}"
        );
    }
}
