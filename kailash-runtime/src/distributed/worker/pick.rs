//! Which tasks of a queue a worker takes next. Pure: what stands in the queue it learns from what it got.

use kailash_core::exec::{Priority, PriorityScheduler};

/// Picks tasks by priority, and now and then one that was let wait.
#[derive(Default)]
pub(super) struct Picks(PriorityScheduler);

impl Picks {
    /// What to take, one after the other until there are `most`: of which priority, and how many at most.
    pub(super) fn plan(&self, most: usize) -> impl Iterator<Item = (Priority, usize)> {
        let due = Priority::ALL.map(|priority| (priority, self.0.due(priority).min(most)));
        due.into_iter().filter(|(_, due)| *due > 0).chain(Priority::ALL.map(|priority| (priority, most)))
    }

    /// Takes note of how many there were of each priority, where `most` could be had.
    pub(super) fn got(&mut self, got: [usize; 3], most: usize) {
        let is_empty = got.iter().sum::<usize>() < most;
        let mut left = most;
        let lacks = Priority::ALL.map(|priority| {
            let (asked, got) = (self.0.due(priority).min(left), got[priority as usize]);
            left -= asked.min(got);
            got < asked
        });
        for priority in Priority::ALL {
            self.0.record_dispatched(priority, got[priority as usize]);
        }
        for priority in Priority::ALL.into_iter().filter(|priority| is_empty || lacks[*priority as usize]) {
            self.0.record_empty(priority);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes from a queue as Redis does.
    fn take(queue: &mut [usize; 3], picks: &mut Picks, most: usize) -> [usize; 3] {
        let mut got = [0; 3];
        for (priority, count) in picks.plan(most) {
            let at = priority as usize;
            let count = count.min(queue[at]).min(most - got.iter().sum::<usize>());
            (queue[at], got[at]) = (queue[at] - count, got[at] + count);
        }
        picks.got(got, most);
        got
    }

    #[test]
    fn high_priorities_are_taken_first_and_a_tenth_of_what_is_taken_is_lower_whatever_the_size_of_batches() {
        for most in [1, 2, 7, 64, 1000] {
            let (mut queue, mut picks, mut taken) = ([100_000, 100_000, 100_000], Picks::default(), [0; 3]);
            assert_eq!(take(&mut queue, &mut picks, most), [most, 0, 0]);
            while taken.iter().sum::<usize>() < 20_000 {
                for (taken, got) in taken.iter_mut().zip(take(&mut queue, &mut picks, most)) {
                    *taken += got;
                }
            }
            assert!(taken[0] > 15_000 && taken[1] > 1500 && taken[2] > 1500, "{taken:?} by {most}");
        }
    }

    #[test]
    fn who_comes_to_an_empty_line_has_let_nobody_pass() {
        let (mut queue, mut picks) = ([500, 0, 0], Picks::default());
        while queue[0] > 0 {
            assert_eq!(take(&mut queue, &mut picks, 4), [4, 0, 0]);
        }
        queue = [8, 0, 8];
        assert_eq!(take(&mut queue, &mut picks, 4), [4, 0, 0]);
    }
}
