//! The settings of a worker.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::trace::Tracer;

/// The default of [`WorkerSettings::attempts`].
pub(in crate::distributed) const DEFAULT_ATTEMPTS: u32 = 3;

/// A queue that a worker serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queue {
    /// The name of the queue.
    pub name: String,
    /// The maximum number of tasks from this queue that the worker runs concurrently.
    pub concurrency: usize,
}

/// The settings of a worker.
#[derive(Clone, Debug)]
pub struct WorkerSettings {
    /// The name of the worker's host.
    pub host: String,
    /// The prefix of all keys in Redis. Drivers and workers need the same prefix to work together.
    pub prefix: String,
    /// The queues that the worker serves.
    pub queues: Vec<Queue>,
    /// The time after which other workers reclaim the tasks of an unresponsive worker. Use the same value for all
    /// workers of a prefix.
    pub lease: Duration,
    /// The number of workers that may be lost on a task before it moves to the dead-letter queue.
    pub attempts: u32,
    /// The number of threads that may be stuck in timed-out compute nodes before the worker rejects such nodes.
    pub max_stuck: usize,
    /// The shutdown timeout: how long running tasks may take to finish after the worker is stopped.
    pub patience: Duration,
    /// The tracer that records spans for the tasks of traced nodes.
    pub tracer: Option<Arc<dyn Tracer>>,
}

impl Default for WorkerSettings {
    fn default() -> Self {
        let concurrency = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            host: "worker".into(),
            prefix: "kailash".into(),
            queues: vec![Queue { name: "default".into(), concurrency }],
            lease: Duration::from_secs(10),
            attempts: DEFAULT_ATTEMPTS,
            max_stuck: 8,
            patience: Duration::from_secs(30),
            tracer: None,
        }
    }
}

impl WorkerSettings {
    /// Validates the settings.
    ///
    /// # Errors
    /// Kind `Invalid`, code `worker.settings`.
    pub fn validate(&self) -> Result<()> {
        let invalid = |message: &str| Err(Error::invalid("worker.settings", message.to_owned()));
        if self.queues.is_empty() || self.queues.iter().any(|queue| queue.concurrency == 0) {
            return invalid(
                "a worker needs at least one queue, and each queue needs a concurrency of at least 1",
            );
        }
        let mut names: Vec<&str> = self.queues.iter().map(|queue| &*queue.name).collect();
        names.sort_unstable();
        if let Some([name, _]) = names.array_windows().find(|[first, next]| first == next) {
            let message = format!("the queue `{name}` is named twice");
            let hint =
                "name each queue and each capability once; `NAME:N` sets its number of concurrent tasks";
            return Err(Error::invalid("worker.settings", message).with_hint(hint));
        }
        if self.lease < Duration::from_millis(300) || self.attempts == 0 {
            return invalid("the lease must be at least 0.3 s, and the number of attempts at least 1");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_queue_name_is_rejected() {
        let queue = |name: &str, concurrency| Queue { name: name.into(), concurrency };
        let settings = |queues| WorkerSettings { queues, ..WorkerSettings::default() };
        settings(vec![queue("b", 1), queue("a", 1)]).validate().unwrap();
        let error = settings(vec![queue("a", 1), queue("b", 1), queue("a", 2)]).validate().unwrap_err();
        assert_eq!((error.code(), error.message()), ("worker.settings", "the queue `a` is named twice"));
        assert!(error.hint().is_some());
    }
}
