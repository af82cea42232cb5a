//! The environment of a fault test: a broker, worker processes and an effect log.

use kailash_runtime::{DistributedRuntime, Summary};
use kailash_test_support::{
    redis::RedisServer,
    wait::{Wait, wait_until},
};
use tempfile::TempDir;

use super::{
    driver,
    effect_log::{EffectLog, services},
    process::{ChildProcess, WorkerOptions},
};

/// The stream of the normal-priority tasks.
pub(crate) const QUEUE: &str = "kailash:queue:default";

/// A broker, its workers, and the effect log that they write.
pub(crate) struct FaultEnv {
    pub(crate) server: RedisServer,
    pub(crate) workers: Vec<ChildProcess>,
    pub(crate) effects: EffectLog,
    pub(crate) options: WorkerOptions,
    folder: TempDir,
}

impl FaultEnv {
    /// Starts a broker that persists every write, and `count` workers.
    pub(crate) fn with_workers(count: usize) -> Self {
        let server = RedisServer::with("--appendonly yes --appendfsync always");
        Self::with(server, count, WorkerOptions::default())
    }

    /// Starts `count` workers with `options` on the broker `server`.
    pub(crate) fn with(server: RedisServer, count: usize, options: WorkerOptions) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let effects = EffectLog::new(&folder.path().join("world"), 1);
        let mut env = Self { server, workers: Vec::new(), effects, options, folder };
        env.workers = (0..count).map(|_| env.worker()).collect();
        env
    }

    /// Spawns one more worker.
    pub(crate) fn worker(&self) -> ChildProcess {
        self.worker_at(&self.server.url())
    }

    /// Spawns one more worker, which connects to the broker at `url`.
    pub(crate) fn worker_at(&self, url: &str) -> ChildProcess {
        ChildProcess::spawn_worker(url, &self.folder.path().join("world"), self.options)
    }

    /// Spawns a driver that resumes every unfinished run in its journal and keeps `concurrent_runs` runs in progress.
    pub(crate) fn driver(&self, effect_node: &str, concurrent_runs: usize) -> ChildProcess {
        driver::spawn(
            &self.server.url(),
            self.folder.path(),
            self.options.major_offset,
            effect_node,
            concurrent_runs,
        )
    }

    /// Returns the runs in the journal of the driver processes, which must all have exited.
    pub(crate) async fn runs(&self) -> Vec<Summary> {
        driver::runs(self.folder.path()).await
    }

    /// Creates a driver in this process.
    pub(crate) async fn runtime(&self) -> DistributedRuntime {
        self.runtime_at(&self.server.url()).await
    }

    /// Creates a driver in this process, which connects to the broker at `url`.
    pub(crate) async fn runtime_at(&self, url: &str) -> DistributedRuntime {
        DistributedRuntime::connect(url, services(&self.effects)).await.expect("the broker is reachable")
    }

    /// Replaces a worker with a new one, and returns the old process.
    pub(crate) fn replace(&mut self, worker: usize) -> ChildProcess {
        let next = self.worker();
        std::mem::replace(&mut self.workers[worker], next)
    }

    /// Waits until a worker has tasks in flight.
    pub(crate) async fn wait_until_busy(&self, worker: usize) {
        let pid = self.workers[worker].pid();
        wait_until("the worker has tasks in flight", || !self.effects.in_flight(pid).is_empty()).await;
    }

    /// Waits until Redis has no task, no pending entry, no lost consumer and no leaked key.
    pub(crate) async fn assert_clean(&self) {
        for queue in [QUEUE.to_owned(), format!("{QUEUE}:high"), format!("{QUEUE}:low")] {
            // A worker announces itself before it creates its queues, and a refused run does not wait for them.
            wait_until("the queue exists", || self.server.query(&format!("EXISTS {queue}"))).await;
            wait_until_none("a task is left", || self.server.query(&format!("XRANGE {queue} - + COUNT 10")))
                .await;
            wait_until_none("a task is still pending", || {
                self.server.query(&format!("XPENDING {queue} workers - + 10"))
            })
            .await;
            let consumers =
                || self.server.query::<Vec<redis::Value>>(&format!("XINFO CONSUMERS {queue} workers"));
            wait_until("lost workers are removed from the group", || consumers().len() <= self.workers.len())
                .await;
        }
        // The expected keys are the queues, the workers, the cancellations, and the replies and markers of each driver.
        let kinds = ["queue:", "worker:", "known:", "calls:", "replies:"];
        let is_expected = |key: &String| kinds.iter().any(|kind| key.contains(kind));
        let is_leaked = |key: &String| !is_expected(key) || key.contains("holds:");
        let keys = || self.server.query::<Vec<String>>("KEYS *").into_iter().filter(is_leaked);
        wait_until_none("a key is left", || keys().map(redis::Value::SimpleString).collect()).await;
    }
}

/// Waits until `find_leftovers` returns nothing.
async fn wait_until_none(description: &str, mut find_leftovers: impl FnMut() -> Vec<redis::Value>) {
    Wait::new(description).every_ms(5).value(async || find_leftovers(), Vec::is_empty).await;
}
