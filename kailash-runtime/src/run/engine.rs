//! The state that all runs of a runtime share: services, settings, plan cache, circuit breakers and thread pools.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    sync::{Arc, Mutex, MutexGuard, OnceLock},
};

use kailash_core::{
    Error, Result, Services, Text, Workflow, exec::Breaker, locks::MutexExt, node::Context, validate::Issues,
};
#[cfg(feature = "parallel")]
use rayon::{ThreadPool, ThreadPoolBuilder};
use tokio::sync::Semaphore;

use super::{Settings, timeout_pool::TimeoutPool};
use crate::plan::{BodyInterceptor, Plan, RemoteExecution, WarmupReport};

/// The capacity of the plan cache.
const MAX_PLANS: usize = 64;

const MAX_UNSYNCED_ENDS: usize = 64;

/// Identifies a circuit breaker: the document's hash, the scope's number in the plan, and the node's id. Workflows that
/// are built from the same document share their breakers.
pub(crate) type BreakerKey = (u128, u32, Text);

/// Where compute nodes run.
pub(crate) enum ComputeMode {
    /// On the thread that drives the run.
    DriverThread,
    /// On a thread pool that is created on first use.
    #[cfg_attr(not(feature = "parallel"), expect(dead_code, reason = "there is no pool without rayon"))]
    Pool { threads: usize, pool: OnceLock<ThreadPool> },
}

/// The state that all runs of a runtime share.
pub(crate) struct Engine {
    pub(crate) services: Services,
    pub(crate) settings: Settings,
    pub(crate) compute: ComputeMode,
    /// Executes compute and async bodies remotely, if set.
    remote: Option<Box<dyn RemoteExecution>>,
    /// Supplies the bodies in a test environment.
    interceptor: Option<Box<BodyInterceptor>>,
    pub(crate) timeout_pool: TimeoutPool,
    /// Limits the runs that wait for the disk without their permit, so that a stalled disk still holds back new ones.
    pub(crate) unsynced_ends: Semaphore,
    /// Identifies this process in journals, so that a run that resumes in another process restores its in-memory state.
    pub(crate) process: u64,
    breakers: Mutex<HashMap<BreakerKey, Breaker>>,
    plans: Mutex<Vec<(u64, Arc<Plan>)>>,
}

impl Engine {
    pub(crate) fn new(services: Services, settings: Settings, compute: ComputeMode) -> Result<Self> {
        settings.validate()?;
        let threads = match &compute {
            ComputeMode::DriverThread => std::thread::available_parallelism().map_or(1, usize::from),
            ComputeMode::Pool { threads, .. } => *threads,
        };
        let timeout_pool = TimeoutPool::new(threads, settings.max_stuck);
        let breakers = Mutex::default();
        let plans = Mutex::default();
        let process = RandomState::new().hash_one(std::process::id());
        Ok(Self {
            services,
            settings,
            compute,
            remote: None,
            interceptor: None,
            timeout_pool,
            unsynced_ends: Semaphore::new(MAX_UNSYNCED_ENDS),
            process,
            breakers,
            plans,
        })
    }

    /// Makes the engine execute bodies remotely.
    #[cfg(feature = "redis")]
    pub(crate) fn with_remote(mut self, remote: impl RemoteExecution + 'static) -> Self {
        self.remote = Some(Box::new(remote));
        self
    }

    /// Makes the engine part of a test environment, which supplies the bodies and pauses the executor's clock.
    pub(crate) fn for_tests(mut self, interceptor: Box<BodyInterceptor>) -> Self {
        self.interceptor = Some(interceptor);
        self
    }

    /// Returns whether time is simulated. Waits then last exactly as long as the document sets them.
    pub(crate) fn has_test_clock(&self) -> bool {
        self.interceptor.is_some()
    }

    /// Warms up the remote nodes of `plan` on their workers.
    pub(crate) async fn warm_remote(&self, plan: &Plan, cx: Context) -> Vec<WarmupReport> {
        match &self.remote {
            Some(remote) if !plan.remote_nodes.is_empty() => remote.warm(&plan.remote_nodes, cx).await,
            _ => Vec::new(),
        }
    }

    /// Checks that the workers can execute the remote nodes of `plan`.
    pub(crate) fn check_remote(&self, plan: &Plan) -> Result<(), Issues> {
        self.remote.as_ref().map_or(Ok(()), |remote| remote.check(&plan.remote_nodes))
    }

    pub(crate) fn breakers(&self) -> MutexGuard<'_, HashMap<BreakerKey, Breaker>> {
        self.breakers.locked()
    }

    /// Returns the cached plan of `workflow`, or compiles it. Runs that start concurrently may compile it twice.
    pub(crate) fn plan(&self, workflow: &Workflow) -> Result<Arc<Plan>, Issues> {
        let lock = || self.plans.locked();
        let number = workflow.number();
        if let Some((_, plan)) = lock().iter().find(|(cached, _)| *cached == number) {
            return Ok(Arc::clone(plan));
        }
        let remote = self.remote.as_deref();
        let interceptor = self.interceptor.as_deref();
        let plan = Arc::new(Plan::with_remote(workflow, &self.services, remote, interceptor)?);
        let mut plans = lock();
        if plans.len() == MAX_PLANS {
            plans.remove(0);
        }
        plans.push((number, Arc::clone(&plan)));
        Ok(plan)
    }
}

/// Without the feature `parallel` there is no pool.
#[cfg(not(feature = "parallel"))]
pub(crate) enum ThreadPool {}

#[cfg(not(feature = "parallel"))]
impl ComputeMode {
    pub(crate) fn spawn(&self, _: impl FnOnce() + Send + 'static) -> Result<()> {
        Err(Error::internal("this build has no compute pool"))
    }
}

#[cfg(feature = "parallel")]
impl ComputeMode {
    /// Returns a pool with one thread per core.
    pub(crate) fn pool() -> Self {
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        Self::Pool { threads, pool: OnceLock::new() }
    }

    /// Runs `job` on the pool.
    pub(crate) fn spawn(&self, job: impl FnOnce() + Send + 'static) -> Result<()> {
        let Self::Pool { threads, pool } = self else {
            return Err(Error::internal("this runtime has no compute pool"));
        };
        if let Some(pool) = pool.get() {
            pool.spawn(job);
            return Ok(());
        }
        let builder =
            ThreadPoolBuilder::new().num_threads(*threads).thread_name(|i| format!("kailash-compute-{i}"));
        let built = builder
            .build()
            .map_err(|error| Error::internal(format!("cannot start the compute threads: {error}")))?;
        pool.get_or_init(|| built).spawn(job);
        Ok(())
    }
}
