//! The distributed runtime, which runs nodes on workers.

use std::sync::Arc;

use kailash_core::{Result, RunId, Services};

use super::{
    broker::Broker,
    calls::TaskDispatcher,
    fleet::{Fleet, WorkerInfo},
    remote_body::RemoteExecutor,
    worker_registry::WorkerRegistry,
};
use crate::run::{ComputeMode, Engine, Settings};

/// Drives runs in this process and executes their compute and async nodes on remote workers. Needs Redis 7.0 or newer.
///
/// Inline nodes, nodes that wait for time or signals, and nodes joined by stream connections run in this process.
///
/// ```
/// # use kailash_core::{Services, Workflow, workflow::Params};
/// # async fn run(workflow: &Workflow) -> kailash_core::Result<()> {
/// let runtime = kailash_runtime::DistributedRuntime::connect("redis://127.0.0.1", Services::default()).await?;
/// let (results, _run_id) = runtime.execute_async(workflow, Params::new()).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct DistributedRuntime(pub(crate) Arc<Engine>, DriverParts);

/// The parts of a driver other than its engine.
#[derive(Clone)]
struct DriverParts {
    broker: Broker,
    dispatcher: TaskDispatcher,
    registry: WorkerRegistry,
}

/// The key prefix and the queue to which a distributed runtime sends tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The prefix of all keys in Redis. Drivers and workers need the same prefix to work together.
    pub prefix: String,
    /// The queue for tasks whose node does not name one.
    pub queue: String,
}

impl Default for Route {
    fn default() -> Self {
        Self { prefix: "kailash".into(), queue: "default".into() }
    }
}

impl DistributedRuntime {
    /// Connects to the Redis at `url`, with default settings. Background tasks run on the current tokio executor.
    ///
    /// # Errors
    /// Kind `Invalid`, code `broker.url`; kind `Denied`, code `broker.denied`; kind `Unavailable`, codes
    /// `broker.unreachable` and `broker.too_old`.
    pub async fn connect(url: &str, services: Services) -> Result<Self> {
        Self::with_settings(url, &Route::default(), services, Self::settings()).await
    }

    /// Returns the default settings. The concurrency limit is high, because a task in flight costs the driver little.
    #[must_use]
    pub fn settings() -> Settings {
        Settings { max_concurrency: 10_000, ..Settings::default() }
    }

    /// [`DistributedRuntime::connect`] with other settings.
    ///
    /// # Errors
    /// As [`DistributedRuntime::connect`], and invalid settings.
    pub async fn with_settings(
        url: &str,
        route: &Route,
        services: Services,
        settings: Settings,
    ) -> Result<Self> {
        let tracer = settings.tracer.clone();
        let engine = Engine::new(services, settings, ComputeMode::DriverThread)?;
        let broker = Broker::connect(url, &route.prefix).await?;
        let dispatcher = TaskDispatcher::new(broker.clone(), &RunId::generate().to_string());
        let registry = WorkerRegistry::start(broker.clone(), dispatcher.stopped()).await?;
        let engine = engine.with_remote(RemoteExecutor::new(
            dispatcher.clone(),
            registry.clone(),
            &route.queue,
            tracer,
        ));
        Ok(Self(Arc::new(engine), DriverParts { broker, dispatcher, registry }))
    }

    pub(super) fn broker(&self) -> &Broker {
        &self.1.broker
    }

    /// Returns the workers that this driver currently sees.
    #[must_use]
    pub fn workers(&self) -> Vec<WorkerInfo> {
        self.1.registry.workers()
    }

    /// Returns a handle for inspecting workers, queues and dead letters. It uses a separate connection.
    #[must_use]
    pub fn fleet(&self) -> Fleet {
        Fleet::from_broker(&self.1.broker)
    }

    /// Shuts the driver down: workers cancel its tasks, and its keys are deleted from Redis.
    ///
    /// Runs that are in progress receive no further replies. Dropping the last clone has the same effect, if the
    /// executor lives long enough.
    pub async fn leave(&self) {
        self.1.dispatcher.shutdown().await;
    }
}
