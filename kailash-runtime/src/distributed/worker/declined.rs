//! Declines tasks that this worker cannot run because they come from an incompatible release.
//!
//! Other workers can reclaim such a task at once, and the delivery does not count as a lost worker.
//!
//! If a worker with a newer format serves the queue, this worker drains. It finishes its tasks and fetches no more
//! while that worker is alive.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    mem::take,
    sync::Mutex,
};

use kailash_core::{Error, Result, locks::MutexExt};

use super::{WorkerShared, queue::TaskRef};
use crate::distributed::fleet::list_workers;

/// The number of most recently declined tasks to remember. An evicted task is examined once more.
const MAX_REMEMBERED: usize = 10_000;

/// The tasks that a worker has declined, by queue index.
#[derive(Default)]
pub(super) struct DeclinedTasks(Mutex<State>);

#[derive(Default)]
struct State {
    tasks: HashSet<(usize, TaskRef)>,
    /// The same tasks, oldest first.
    order: VecDeque<(usize, TaskRef)>,
    /// Declined tasks that this worker has not released yet.
    unreleased: HashMap<usize, Vec<TaskRef>>,
    /// The queues in which this worker has seen tasks of a newer format.
    newer_format_queues: HashSet<usize>,
}

impl DeclinedTasks {
    /// Records a declined task, and whether it has a newer format.
    fn add(&self, queue_index: usize, task_ref: TaskRef, is_newer: bool) {
        let mut state = self.0.locked();
        if is_newer {
            state.newer_format_queues.insert(queue_index);
        }
        if state.tasks.insert((queue_index, task_ref.clone())) {
            state.order.push_back((queue_index, task_ref.clone()));
        }
        if state.order.len() > MAX_REMEMBERED
            && let Some(oldest) = state.order.pop_front()
        {
            state.tasks.remove(&oldest);
        }
        state.unreleased.entry(queue_index).or_default().push(task_ref);
    }

    /// Whether a task was declined before.
    pub(super) fn contains(&self, queue_index: usize, task_ref: &TaskRef) -> bool {
        let state = self.0.locked();
        !state.tasks.is_empty() && state.tasks.contains(&(queue_index, task_ref.clone()))
    }

    /// Whether the queue may be better served by a worker with a newer format.
    pub(super) fn should_yield(&self, queue_index: usize) -> bool {
        self.0.locked().newer_format_queues.contains(&queue_index)
    }
}

impl WorkerShared {
    /// Leaves a task that this worker cannot run to other workers.
    pub(super) fn decline(&self, queue_index: usize, task_ref: TaskRef, error: &Error) {
        tracing::warn!(entry = task_ref.entry, %error, "task declined and left to other workers");
        self.counts[queue_index].record_declined();
        self.declined.add(queue_index, task_ref, error.code() == "format.newer");
    }

    /// Releases the declined tasks of a queue.
    pub(super) async fn release_declined(&self, queue_index: usize) -> Result<()> {
        let unreleased = take(self.declined.0.locked().unreleased.entry(queue_index).or_default());
        if unreleased.is_empty() {
            return Ok(());
        }
        let result = self.release(&self.queues[queue_index], &unreleased).await;
        if result.is_err() {
            self.declined.0.locked().unreleased.entry(queue_index).or_default().extend(unreleased);
        }
        result
    }

    /// Waits while this worker must leave a queue to workers with a newer format.
    pub(super) async fn yield_to_newer_workers(&self, queue_index: usize) {
        let Some(queue) = self.settings.queues.get(queue_index) else { return };
        let mut logged = false;
        while self.declined.should_yield(queue_index) {
            match list_workers(&self.broker).await {
                Ok(workers) if !workers.iter().any(|worker| worker.is_newer_on(&queue.name)) => {
                    self.declined.0.locked().newer_format_queues.remove(&queue_index);
                    return;
                }
                Ok(_) if !logged => {
                    tracing::info!(queue = queue.name, "leaving the queue to workers of a newer release");
                    logged = true;
                }
                Ok(_) => {}
                Err(error) => tracing::debug!(%error, "cannot list the workers"),
            }
            tokio::time::sleep(self.settings.lease / 3).await;
        }
    }
}
