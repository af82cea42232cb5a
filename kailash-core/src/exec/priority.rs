//! Priorities, and a priority scheduler that prevents starvation.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The priority of a run or task.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Priority {
    /// Runs before all other work.
    High,
    /// The default priority.
    #[default]
    Normal,
    /// Runs after other work.
    Low,
}

impl Priority {
    /// All priorities, highest first.
    pub const ALL: [Self; 3] = [Self::High, Self::Normal, Self::Low];

    /// Parses a priority from its name in documents.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|priority| priority.as_str() == name)
    }

    /// Returns the name that documents use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::High => "high",
            Self::Normal => "normal",
            Self::Low => "low",
        }
    }
}

impl fmt::Display for Priority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Chooses the priority to dispatch next. The highest priority goes first, but after ten dispatches one waiting task of
/// a lower priority follows. Lower priorities therefore never starve: they advance at a tenth of the rate of the tasks
/// that overtake them.
#[derive(Clone, Debug, Default)]
pub struct PriorityScheduler {
    /// For each priority, the number of higher-priority tasks that overtook it.
    overtaken: [usize; 3],
}

impl PriorityScheduler {
    /// The number of higher-priority tasks that are dispatched per waiting lower-priority task.
    pub const STARVATION_LIMIT: usize = 10;

    /// Returns how many tasks of `priority` must be dispatched before any task of a higher priority.
    #[must_use]
    pub const fn due(&self, priority: Priority) -> usize {
        self.overtaken[priority as usize] / Self::STARVATION_LIMIT
    }

    /// Returns the priority to dispatch next, among those with waiting tasks. The caller must then call
    /// [`Self::record_dispatched`].
    #[must_use]
    pub fn next(&self, has_waiting: impl Fn(Priority) -> bool) -> Option<Priority> {
        let mut waiting = Priority::ALL.into_iter().filter(|priority| has_waiting(*priority));
        let first = waiting.next()?;
        Some(waiting.find(|priority| self.due(*priority) > 0).unwrap_or(first))
    }

    /// Records that `count` tasks of `priority` were dispatched.
    pub fn record_dispatched(&mut self, priority: Priority, count: usize) {
        let own = &mut self.overtaken[priority as usize];
        *own = own.saturating_sub(count.saturating_mul(Self::STARVATION_LIMIT));
        for overtaken in &mut self.overtaken[priority as usize + 1..] {
            *overtaken = overtaken.saturating_add(count);
        }
    }

    /// Records that no task of `priority` is waiting, which resets its count of overtaking tasks.
    pub fn record_empty(&mut self, priority: Priority) {
        self.overtaken[priority as usize] = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the dispatch order when the `backlogged` priorities always have waiting tasks.
    fn order(backlogged: &[Priority], count: usize) -> Vec<Priority> {
        let mut scheduler = PriorityScheduler::default();
        let next = |_| {
            let next = scheduler.next(|priority| backlogged.contains(&priority)).unwrap();
            scheduler.record_dispatched(next, 1);
            next
        };
        (0..count).map(next).collect()
    }

    #[test]
    fn highest_priority_goes_first_without_starvation() {
        use Priority::{High, Low, Normal};
        assert_eq!(order(&[Low, High], 10), [High; 10]);
        let dispatched = order(&[High, Normal, Low], 1200);
        let count = |expected| dispatched.iter().filter(|priority| **priority == expected).count();
        assert!(
            count(High) > 900 && count(Normal) >= 90 && count(Low) >= 90,
            "{:?}",
            [High, Normal, Low].map(count)
        );
        let longest_wait =
            dispatched.split(|priority| *priority == Low).map(<[Priority]>::len).max().unwrap();
        assert!(
            longest_wait <= 2 * PriorityScheduler::STARVATION_LIMIT,
            "{longest_wait} tasks overtook a waiting task"
        );
    }

    #[test]
    fn batch_counts_like_single_dispatches() {
        let mut scheduler = PriorityScheduler::default();
        scheduler.record_dispatched(Priority::High, 1000);
        assert_eq!(scheduler.due(Priority::Low), 100);
        scheduler.record_dispatched(Priority::Low, 60);
        assert_eq!(scheduler.due(Priority::Low), 40);
        scheduler.record_empty(Priority::Low);
        assert_eq!(scheduler.due(Priority::Low), 0, "an empty priority accumulates no credit");
    }
}
