//! The worker: fetches tasks from queues, runs their bodies under a lease and replies to their drivers.
//!
//! ```text
//! fetch ──> queue (waiting, running) ──> body ──> reply
//!   ^          │ held
//!   │          └──> lease renewal: renews every third of the lease; watches for cancellations
//!   └── reclaim: tasks of other workers whose lease has expired
//! ```

mod body_cache;
mod declined;
mod execute;
mod fetch;
mod heartbeat;
mod lease_renewal;
mod priority_picker;
mod profile;
mod queue;
mod reclaim;
mod reply_sender;
mod scope;
mod settings;
mod spans;
mod stats;
mod warmup;

use std::sync::Arc;

use futures_util::FutureExt;
use kailash_core::{Registry, Result, Services};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use self::{
    body_cache::BodyCache, declined::DeclinedTasks, queue::WorkerQueue, reply_sender::ReplyOutbox,
    stats::QueueCounters,
};
pub(super) use self::{execute::in_doubt, reclaim::poison_error, settings::DEFAULT_ATTEMPTS};
pub use self::{
    profile::WorkerProfile,
    settings::{Queue, WorkerSettings},
    stats::{QueueWork, WorkerStats},
};
use super::broker::{Broker, RedisBlobStore};
use crate::run::TimeoutPool;

/// Runs node bodies for remote drivers.
pub struct Worker(Arc<WorkerShared>);

/// The state that the async tasks of a worker share.
struct WorkerShared {
    broker: Broker,
    blobs: RedisBlobStore,
    /// The unique name of the worker, which is never reused.
    name: String,
    settings: WorkerSettings,
    bodies: BodyCache,
    queues: Vec<WorkerQueue>,
    /// The counters of each queue.
    counts: Vec<QueueCounters>,
    declined: DeclinedTasks,
    replies: ReplyOutbox,
    pool: rayon::ThreadPool,
    /// Threads for compute nodes that have a time limit.
    timeout_pool: TimeoutPool,
}

impl Worker {
    /// Connects to the broker at `url`. The worker fetches no task before [`Worker::run`].
    ///
    /// # Errors
    /// Invalid settings; kind `Invalid`, code `broker.url`; kind `Denied`, code `broker.denied`; kind `Unavailable`,
    /// codes `broker.unreachable` and `broker.too_old`.
    pub async fn connect(
        url: &str,
        settings: WorkerSettings,
        registry: Arc<Registry>,
        services: Services,
    ) -> Result<Self> {
        settings.validate()?;
        let broker = Broker::connect(url, &settings.prefix).await?;
        let name = format!("{}-{}", settings.host, kailash_core::RunId::generate());
        let queues = settings.queues.iter().map(|queue| WorkerQueue::new(&broker, queue)).collect();
        let counts = settings.queues.iter().map(|_| QueueCounters::default()).collect();
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = settings.queues.iter().map(|queue| queue.concurrency).sum::<usize>().min(cores);
        let pool = rayon::ThreadPoolBuilder::new()
            .num_threads(threads)
            .thread_name(|thread| format!("kailash-task-{thread}"))
            .build()
            .map_err(|error| {
                kailash_core::Error::internal(format!("cannot start the threads for tasks: {error}"))
            })?;
        let timeout_pool = TimeoutPool::new(threads, settings.max_stuck);
        let blobs = RedisBlobStore(broker.clone());
        let replies = ReplyOutbox::default();
        let bodies = BodyCache::new(registry, services);
        let declined = DeclinedTasks::default();
        Ok(Self(Arc::new(WorkerShared {
            broker,
            blobs,
            name,
            settings,
            bodies,
            queues,
            counts,
            declined,
            replies,
            pool,
            timeout_pool,
        })))
    }

    /// Returns the name of this worker on the broker.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns a handle to the statistics of this worker.
    #[must_use]
    pub fn stats(&self) -> WorkerStats {
        WorkerStats(Arc::clone(&self.0))
    }

    /// Runs tasks until `stop` is cancelled. Then stops fetching, finishes the running tasks and releases the rest to
    /// other workers.
    ///
    /// # Errors
    /// Fails if an internal async task of the worker panics.
    pub async fn run(self, stop: CancellationToken) -> Result<()> {
        let shared = self.0;
        let drained = CancellationToken::new();
        let mut background = JoinSet::new();
        background.spawn(
            drained
                .clone()
                .run_until_cancelled_owned(reply_sender::send_replies(Arc::clone(&shared)))
                .boxed(),
        );
        background.spawn(
            drained.clone().run_until_cancelled_owned(lease_renewal::renew(Arc::clone(&shared))).boxed(),
        );
        background.spawn(
            drained
                .clone()
                .run_until_cancelled_owned(lease_renewal::watch_cancellations(Arc::clone(&shared)))
                .boxed(),
        );
        background.spawn(
            drained
                .clone()
                .run_until_cancelled_owned(heartbeat::send_heartbeats(Arc::clone(&shared)))
                .boxed(),
        );
        let mut fetchers = JoinSet::new();
        fetchers.spawn(stop.clone().run_until_cancelled_owned(warmup::serve(Arc::clone(&shared))).boxed());
        for queue in 0..shared.queues.len() {
            let for_fetch = Arc::clone(&shared);
            let for_reclaim = Arc::clone(&shared);
            fetchers.spawn(stop.clone().run_until_cancelled_owned(fetch::fetch(for_fetch, queue)).boxed());
            fetchers.spawn(
                stop.clone().run_until_cancelled_owned(reclaim::reclaim_loop(for_reclaim, queue)).boxed(),
            );
        }
        while let Some(joined) = fetchers.join_next().await {
            joined.map_err(|error| {
                kailash_core::Error::internal(format!("an internal task of the worker failed: {error}"))
            })?;
        }
        shared.drain().await;
        drained.cancel();
        while background.join_next().await.is_some() {}
        shared.remove_idle_consumers(&shared.name).await;
        shared.deregister().await;
        Ok(())
    }
}
