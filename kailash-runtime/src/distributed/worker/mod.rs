//! A worker: takes tasks from queues, runs their bodies, answers, and holds what it has until then.
//!
//! ```text
//! fetch ──> desk (waiting, running) ──> body ──> answer
//!   ^          │ held
//!   │          └──> keep: renews the hold every third of the lease; notices what was given up
//!   └── take over: what others held whose lease has ended
//! ```

mod answer;
mod bodies;
mod declined;
mod desk;
mod fetch;
mod figures;
mod keep;
mod pick;
mod presence;
mod scope;
mod settings;
mod spans;
mod take_over;
mod work;

use std::sync::Arc;

use kailash_core::{Registry, Result, Services};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use self::{answer::Answers, bodies::Bodies, declined::Declined, desk::Desk, figures::Counts};
pub use self::{
    figures::{QueueWork, WorkerFigures},
    settings::{Queue, WorkerSettings},
};
use super::broker::{Blobs, Broker};
use crate::run::TimeoutPool;

/// Runs the bodies of nodes for drivers elsewhere.
pub struct Worker(Arc<Shared>);

/// What the tasks of a worker share.
struct Shared {
    broker: Broker,
    blobs: Blobs,
    /// The name that no other worker ever had.
    name: String,
    settings: WorkerSettings,
    bodies: Bodies,
    desks: Vec<Desk>,
    /// What is counted at each desk.
    counts: Vec<Counts>,
    declined: Declined,
    answers: Answers,
    pool: rayon::ThreadPool,
    /// Threads for compute with a time limit.
    lane: TimeoutPool,
}

impl Worker {
    /// Finds the broker at `url`. Nothing is taken before [`Worker::run`].
    ///
    /// # Errors
    /// Wrong settings; kind `Invalid`, code `broker.url`; kind `Denied`, code `broker.denied`; kind `Unavailable`, codes
    /// `broker.unreachable` and `broker.too_old`.
    pub async fn connect(
        url: &str,
        settings: WorkerSettings,
        registry: Arc<Registry>,
        services: Services,
    ) -> Result<Self> {
        settings.validate()?;
        let broker = Broker::connect(url, &settings.prefix).await?;
        let name = format!("{}-{}", settings.host, kailash_core::RunId::generate());
        let desks = settings.queues.iter().map(|queue| Desk::new(&broker, queue)).collect();
        let counts = settings.queues.iter().map(|_| Counts::default()).collect();
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = settings.queues.iter().map(|queue| queue.concurrency).sum::<usize>().min(cores);
        let pool = rayon::ThreadPoolBuilder::new()
            .num_threads(threads)
            .thread_name(|thread| format!("kailash-task-{thread}"))
            .build()
            .map_err(|error| kailash_core::Error::internal(format!("threads for tasks: {error}")))?;
        let lane = TimeoutPool::new(threads, settings.max_stuck);
        let (blobs, answers) = (Blobs(broker.clone()), Answers::default());
        let bodies = Bodies::new(registry, services);
        let declined = Declined::default();
        Ok(Self(Arc::new(Shared {
            broker,
            blobs,
            name,
            settings,
            bodies,
            desks,
            counts,
            declined,
            answers,
            pool,
            lane,
        })))
    }

    /// The name that the broker knows this worker by.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// What it counts.
    #[must_use]
    pub fn figures(&self) -> WorkerFigures {
        WorkerFigures(Arc::clone(&self.0))
    }

    /// Works until `stop`; then takes nothing more, ends what it began, and leaves the rest to others.
    ///
    /// # Errors
    /// A task of the worker that panicked.
    pub async fn run(self, stop: CancellationToken) -> Result<()> {
        let shared = self.0;
        let gone = CancellationToken::new();
        let mut serving = JoinSet::new();
        serving.spawn(gone.clone().run_until_cancelled_owned(answer::answer(Arc::clone(&shared))));
        serving.spawn(gone.clone().run_until_cancelled_owned(keep::renew(Arc::clone(&shared))));
        serving.spawn(gone.clone().run_until_cancelled_owned(keep::hear_given_up(Arc::clone(&shared))));
        serving.spawn(gone.clone().run_until_cancelled_owned(presence::announce(Arc::clone(&shared))));
        let mut taking = JoinSet::new();
        for desk in 0..shared.desks.len() {
            let (fetching, taking_over) = (Arc::clone(&shared), Arc::clone(&shared));
            taking.spawn(stop.clone().run_until_cancelled_owned(fetch::fetch(fetching, desk)));
            taking.spawn(stop.clone().run_until_cancelled_owned(take_over::take_over(taking_over, desk)));
        }
        while let Some(ended) = taking.join_next().await {
            ended.map_err(|error| kailash_core::Error::internal(format!("the worker: {error}")))?;
        }
        shared.drain().await;
        gone.cancel();
        while serving.join_next().await.is_some() {}
        shared.forget(&shared.name).await;
        shared.say_goodbye().await;
        Ok(())
    }
}
