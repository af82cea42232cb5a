//! Counts the warnings of nodes, and logs them at a bounded rate.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use kailash_core::{Error, RunId, UnitId, exec::Monotonic, locks::MutexExt};

/// The time after which a further case is logged, whatever the count.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// The warnings of a run, a flow or a task, by node and code. Dropping it logs the remaining ones.
#[derive(Default)]
pub(crate) struct WarningLog {
    is_eager: bool,
    counters: Mutex<BTreeMap<(String, String), WarningCounter>>,
}

struct WarningCounter {
    run: RunId,
    count: u64,
    logged_count: u64,
    logged_at: Monotonic,
    /// The first case that is not logged yet.
    example: Option<Error>,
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
        let node = unit.path.iter().map(|step| step.node.as_str()).collect::<Vec<_>>().join("/");
        let empty =
            WarningCounter { run: unit.run, count: 0, logged_count: 0, logged_at: now, example: None };
        let mut counters = self.counters.locked();
        let counter = counters.entry((node.clone(), code.to_owned())).or_insert(empty);
        counter.count = counter.count.saturating_add(count);
        counter.example.get_or_insert_with(example);
        let has_grown = self.is_eager && counter.count / 10 >= counter.logged_count;
        if has_grown || now.saturating_since(counter.logged_at) >= REPEAT_INTERVAL {
            counter.logged_at = now;
            counter.log(&node);
        }
    }

    /// Logs each warning that has new cases.
    pub(crate) fn flush(&self) {
        for ((node, _), counter) in self.counters.locked().iter_mut() {
            counter.log(node);
        }
    }
}

impl Drop for WarningLog {
    fn drop(&mut self) {
        self.flush();
    }
}

impl WarningCounter {
    fn log(&mut self, node: &str) {
        let Some(example) = self.example.take() else { return };
        self.logged_count = self.count;
        tracing::warn!(
            target: "kailash::data",
            count = self.count,
            %node,
            code = %example.code(),
            hint = example.hint(),
            run = %self.run,
            "{example}"
        );
    }
}
