//! Decides how many tasks of each priority a worker fetches next.
//!
//! It does no I/O: it infers the state of the queue from the results of earlier fetches.

use kailash_core::exec::{Priority, PriorityScheduler};

/// Picks tasks by priority, and periodically one of a lower priority so that none starves.
#[derive(Default)]
pub(super) struct PriorityPicker(PriorityScheduler);

impl PriorityPicker {
    /// Returns the fetch order as pairs of priority and maximum count. The caller stops at `max_count` tasks.
    pub(super) fn plan(&self, max_count: usize) -> impl Iterator<Item = (Priority, usize)> {
        let due = Priority::ALL.map(|priority| (priority, self.0.due(priority).min(max_count)));
        due.into_iter().filter(|(_, due)| *due > 0).chain(Priority::ALL.map(|priority| (priority, max_count)))
    }

    /// Records how many tasks of each priority a fetch of up to `max_count` returned.
    pub(super) fn record_fetched(&mut self, record_fetched: [usize; 3], max_count: usize) {
        let is_empty = record_fetched.iter().sum::<usize>() < max_count;
        let mut remaining = max_count;
        let exhausted = Priority::ALL.map(|priority| {
            let requested = self.0.due(priority).min(remaining);
            let fetched = record_fetched[priority as usize];
            remaining -= requested.min(fetched);
            fetched < requested
        });
        for priority in Priority::ALL {
            self.0.record_dispatched(priority, record_fetched[priority as usize]);
        }
        for priority in Priority::ALL.into_iter().filter(|priority| is_empty || exhausted[*priority as usize])
        {
            self.0.record_empty(priority);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a fetch from a queue in Redis.
    fn fetch(queue: &mut [usize; 3], picker: &mut PriorityPicker, max_count: usize) -> [usize; 3] {
        let mut fetched = [0; 3];
        for (priority, count) in picker.plan(max_count) {
            let index = priority as usize;
            let count = count.min(queue[index]).min(max_count - fetched.iter().sum::<usize>());
            queue[index] -= count;
            fetched[index] += count;
        }
        picker.record_fetched(fetched, max_count);
        fetched
    }

    #[test]
    fn high_priority_comes_first_and_lower_ones_get_a_tenth_at_any_batch_size() {
        for max_count in [1, 2, 7, 64, 1000] {
            let mut queue = [100_000, 100_000, 100_000];
            let mut picker = PriorityPicker::default();
            let mut totals = [0; 3];
            assert_eq!(fetch(&mut queue, &mut picker, max_count), [max_count, 0, 0]);
            while totals.iter().sum::<usize>() < 20_000 {
                for (total, fetched) in totals.iter_mut().zip(fetch(&mut queue, &mut picker, max_count)) {
                    *total += fetched;
                }
            }
            assert!(totals[0] > 15_000 && totals[1] > 1500 && totals[2] > 1500, "{totals:?} by {max_count}");
        }
    }

    #[test]
    fn empty_priority_accumulates_no_credit() {
        let mut queue = [500, 0, 0];
        let mut picker = PriorityPicker::default();
        while queue[0] > 0 {
            assert_eq!(fetch(&mut queue, &mut picker, 4), [4, 0, 0]);
        }
        queue = [8, 0, 8];
        assert_eq!(fetch(&mut queue, &mut picker, 4), [4, 0, 0]);
    }
}
