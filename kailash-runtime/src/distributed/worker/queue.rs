//! The local state of one queue in a worker: its waiting, running and held tasks.

use std::{
    collections::{HashMap, VecDeque},
    sync::Mutex,
    time::{Duration, Instant},
};

use kailash_core::{exec::Priority, locks::MutexExt};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{Queue, profile::without_profile};
use crate::distributed::{broker::Broker, wire::TaskMessage};

/// The amount of work to prefetch, estimated from the duration of recent tasks.
const PREFETCH_WINDOW: Duration = Duration::from_millis(10);
/// The maximum number of held tasks per concurrency slot, prefetched tasks included.
const MAX_PREFETCH: usize = 1024;

/// The local state of one queue in a worker.
pub(super) struct WorkerQueue {
    /// The queue's streams, by priority.
    pub(super) streams: [String; 3],
    /// The key that stores the rate limit of the queue.
    pub(super) limit_key: String,
    pub(super) concurrency: usize,
    state: Mutex<State>,
    /// Notified when held tasks are removed.
    changed: Notify,
}

struct State {
    waiting: VecDeque<FetchedTask>,
    running: usize,
    /// The tasks under lease, by priority and entry id. A task stays here until its reply is sent.
    held: [HashMap<String, HeldTask>; 3],
    /// Whether the queue has a rate limit. Prefetching is off in that case, so that a fetched task starts at once.
    is_limited: bool,
    /// An estimate of the duration of recent tasks.
    recent_duration: Duration,
    /// Whether a task has finished since the last search for tasks to reclaim.
    task_finished: bool,
    /// The most recent task that was reclaimed for its last attempt.
    suspect: Option<TaskRef>,
}

/// Identifies a task by the stream of its priority and its entry id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct TaskRef {
    pub(super) priority: Priority,
    pub(super) entry: String,
}

/// A task that the worker has fetched.
pub(super) struct FetchedTask {
    pub(super) task_ref: TaskRef,
    pub(super) task: TaskMessage,
    fetched_at: Instant,
    /// Cancelled when the outcome is no longer needed.
    pub(super) cancelled: CancellationToken,
}

impl State {
    fn held_count(&self) -> usize {
        self.held.iter().map(HashMap::len).sum()
    }
}

impl TaskRef {
    /// Returns the parts of the entry id: the Unix time in ms and the sequence number.
    fn entry_order(&self) -> (u64, u64) {
        let (unix_ms, number) = self.entry.split_once('-').unwrap_or((&self.entry, ""));
        (unix_ms.parse().unwrap_or(0), number.parse().unwrap_or(0))
    }
}

struct HeldTask {
    /// The name of the call.
    call: String,
    cancelled: CancellationToken,
}

impl WorkerQueue {
    pub(super) fn new(broker: &Broker, queue: &Queue) -> Self {
        Self {
            streams: broker.streams(&queue.name),
            limit_key: broker.limit_key(without_profile(&queue.name)),
            concurrency: queue.concurrency,
            state: Mutex::new(State {
                waiting: VecDeque::new(),
                running: 0,
                held: Default::default(),
                is_limited: false,
                // Disables prefetching until the duration of a task has been measured.
                recent_duration: PREFETCH_WINDOW * 2,
                task_finished: false,
                suspect: None,
            }),
            changed: Notify::new(),
        }
    }

    /// Waits until more tasks may be fetched, and returns how many.
    pub(super) async fn wait_for_capacity(&self) -> usize {
        loop {
            let changed = self.changed.notified();
            {
                let state = self.state.locked();
                let prefetch = PREFETCH_WINDOW.as_nanos() / state.recent_duration.as_nanos().max(1);
                let prefetch = usize::try_from(prefetch).unwrap_or(MAX_PREFETCH).min(MAX_PREFETCH);
                let prefetch = if state.is_limited { 0 } else { prefetch };
                let held = state.held_count();
                let wanted = self.concurrency * (1 + prefetch).min(MAX_PREFETCH);
                // Fetches in batches, because each fetch costs a round trip.
                if held * 2 <= wanted || held < self.concurrency {
                    return wanted - held;
                }
            }
            changed.await;
        }
    }

    /// Waits until one more task could start at once.
    pub(super) async fn wait_for_slot(&self) {
        loop {
            let changed = self.changed.notified();
            {
                let state = self.state.locked();
                if state.running + state.waiting.len() < self.concurrency {
                    return;
                }
            }
            changed.await;
        }
    }

    /// Records whether the queue has a rate limit.
    pub(super) fn set_limited(&self, is_limited: bool) {
        self.state.locked().is_limited = is_limited;
    }

    /// Adds a fetched task.
    pub(super) fn push(&self, task_ref: TaskRef, call: String, task: TaskMessage) {
        let cancelled = CancellationToken::new();
        let mut state = self.state.locked();
        let held = HeldTask { call, cancelled: cancelled.clone() };
        state.held[task_ref.priority as usize].insert(task_ref.entry.clone(), held);
        state.waiting.push_back(FetchedTask { task_ref, task, fetched_at: Instant::now(), cancelled });
    }

    /// Returns the next waiting task, if the concurrency limit allows it to run.
    pub(super) fn next(&self) -> Option<FetchedTask> {
        let mut state = self.state.locked();
        if state.running >= self.concurrency {
            return None;
        }
        let next = state.waiting.pop_front()?;
        state.running += 1;
        Some(next)
    }

    /// Records that a task ran for `duration`.
    pub(super) fn record_finished(&self, duration: Duration) {
        let mut state = self.state.locked();
        state.running -= 1;
        state.task_finished = true;
        // One long task stops prefetching at once; the estimate decays over many short tasks.
        state.recent_duration = duration.max(state.recent_duration - state.recent_duration / 8);
    }

    /// Removes tasks of one priority that were completed or now belong to another worker. Returns how many of them were
    /// not cancelled.
    pub(super) fn remove<'e>(&self, priority: Priority, entries: impl IntoIterator<Item = &'e str>) -> usize {
        let mut state = self.state.locked();
        let mut uncancelled = 0;
        for entry in entries {
            if let Some(held) = state.held[priority as usize].remove(entry) {
                uncancelled += usize::from(!held.cancelled.is_cancelled());
                held.cancelled.cancel();
            }
        }
        drop(state);
        self.changed.notify_waiters();
        uncancelled
    }

    /// Returns the number of held tasks.
    pub(super) fn held_count(&self) -> usize {
        self.state.locked().held_count()
    }

    /// Returns the entry ids of the held tasks of one priority.
    pub(super) fn held(&self, priority: Priority) -> Vec<String> {
        self.state.locked().held[priority as usize].keys().cloned().collect()
    }

    /// Cancels the task of one call, or all tasks of one reply stream.
    pub(super) fn cancel(&self, name: &str) {
        let is_target =
            |call: &str| call.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let state = self.state.locked();
        state
            .held
            .iter()
            .flat_map(HashMap::values)
            .filter(|held| is_target(&held.call))
            .for_each(|held| held.cancelled.cancel());
    }

    /// Selects the tasks to reclaim from `expired`, which pairs each task with its delivery count.
    ///
    /// The oldest come first, regardless of priority. None are selected while all slots are taken by tasks that do not
    /// finish. At most one task on its last attempt is held at a time, so that it is the only suspect if this worker is
    /// lost too.
    pub(super) fn select_to_reclaim(
        &self,
        mut expired: Vec<(TaskRef, u64)>,
        last_attempt: u64,
    ) -> Vec<(TaskRef, u64)> {
        expired.sort_by_cached_key(|(task_ref, _)| task_ref.entry_order());
        let mut state = self.state.locked();
        let is_held =
            |task_ref: &TaskRef| state.held[task_ref.priority as usize].contains_key(&task_ref.entry);
        let mut may_add_suspect = !state.suspect.as_ref().is_some_and(is_held);
        expired.retain(|(task_ref, deliveries)| {
            !is_held(task_ref) && (*deliveries != last_attempt || std::mem::take(&mut may_add_suspect))
        });
        expired.truncate(match state.task_finished {
            true => self.concurrency,
            false => self.concurrency.saturating_sub(state.running + state.waiting.len()),
        });
        state.task_finished = false;
        let suspect = expired
            .iter()
            .find(|(_, deliveries)| *deliveries == last_attempt)
            .map(|(task_ref, _)| task_ref.clone());
        state.suspect = suspect.or_else(|| state.suspect.take());
        expired
    }

    /// Removes and returns the tasks that have waited at least `min_wait` without starting.
    pub(super) fn take_unstarted(&self, min_wait: Duration) -> Vec<TaskRef> {
        let mut state = self.state.locked();
        // The front task has waited longest.
        let count =
            state.waiting.iter().take_while(|fetched| fetched.fetched_at.elapsed() >= min_wait).count();
        let waiting: Vec<TaskRef> = state.waiting.drain(..count).map(|fetched| fetched.task_ref).collect();
        for task_ref in &waiting {
            state.held[task_ref.priority as usize].remove(&task_ref.entry);
        }
        waiting
    }

    /// Waits until no task is held.
    pub(super) async fn wait_until_empty(&self) {
        loop {
            let changed = self.changed.notified();
            if self.held_count() == 0 {
                return;
            }
            changed.await;
        }
    }
}
