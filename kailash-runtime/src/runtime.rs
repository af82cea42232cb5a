//! The [`Runtime`] trait and its local and parallel implementations, which drive the same scheduler.

use std::sync::Arc;

use kailash_core::{
    Error, Result, Services, Text, Workflow, node::BoxFuture, validate::Issues, workflow::Params,
};

#[cfg(feature = "redis")]
use crate::distributed::DistributedRuntime;
use crate::{
    journal::{JournaledRun, Replayer},
    plan::{BodyInterceptor, Plan, WarmupReport},
    run::{
        ComputeMode, Engine, Outcome, Prepared, Results, RunError, RunHandle, Settings, StartOptions,
        execute, execute_blocking, prepare_new, prepare_resumed, warm,
    },
};

/// The operations that every runtime supports.
pub trait Runtime: Send + Sync {
    /// Runs `workflow` with `params`, on the task that awaits it.
    fn execute_async<'a>(&'a self, workflow: &'a Workflow, params: Params) -> BoxFuture<'a, Outcome>;

    /// Runs `workflow` with `params` and blocks until it ends. Use it from synchronous code.
    ///
    /// # Errors
    /// Same as [`Runtime::execute_async`].
    fn execute(&self, workflow: &Workflow, params: Params) -> Outcome {
        let run = async { self.prepare(workflow, params, StartOptions::default())?.drive().await };
        execute_blocking(Box::pin(run), current_thread_executor)
    }

    /// Starts `workflow` with `params` as a task on the current tokio executor.
    ///
    /// # Errors
    /// Any problem that prevents the run from starting.
    fn start(&self, workflow: &Workflow, params: Params) -> Result<RunHandle, RunError> {
        self.start_with(workflow, params, StartOptions::with_events())
    }

    /// Like [`Runtime::start`], with explicit options.
    ///
    /// # Errors
    /// Any problem that prevents the run from starting.
    fn start_with(
        &self,
        workflow: &Workflow,
        params: Params,
        start: StartOptions,
    ) -> Result<RunHandle, RunError> {
        Ok(self.prepare(workflow, params, start)?.start())
    }

    /// Prepares a run that the caller drives by awaiting it.
    ///
    /// # Errors
    /// Any problem that prevents the run from starting.
    fn prepare(&self, workflow: &Workflow, params: Params, start: StartOptions)
    -> Result<Prepared, RunError>;

    /// Resumes a journaled run as a task on the current tokio executor. Build `workflow` from the document in the
    /// journal. Units with a recorded result do not run again. The other units run with the same idempotency keys as
    /// before.
    ///
    /// # Errors
    /// The run has ended (code `run.ended`), the runtime has no journal, or another problem prevents the run from
    /// starting.
    fn resume(&self, workflow: &Workflow, past: JournaledRun) -> Result<RunHandle, RunError> {
        self.resume_with(workflow, past, StartOptions::with_events())
    }

    /// Like [`Runtime::resume`], with explicit options.
    ///
    /// # Errors
    /// Same as [`Runtime::resume`].
    fn resume_with(
        &self,
        workflow: &Workflow,
        past: JournaledRun,
        start: StartOptions,
    ) -> Result<RunHandle, RunError> {
        Ok(self.prepare_resumed(workflow, past, start)?.start())
    }

    /// Prepares a journaled run for resumption. The caller drives it by awaiting it.
    ///
    /// # Errors
    /// Same as [`Runtime::resume`].
    fn prepare_resumed(
        &self,
        workflow: &Workflow,
        past: JournaledRun,
        start: StartOptions,
    ) -> Result<Prepared, RunError>;

    /// Rebuilds the results of a run from its journal, without running any node.
    ///
    /// # Errors
    /// Any problem that would prevent the run from starting.
    fn recall(&self, workflow: &Workflow, past: JournaledRun) -> Result<Results, RunError>;

    /// Returns the replayer for the journaled runs of `workflow`.
    ///
    /// # Errors
    /// Any problem that would prevent a run from starting.
    fn replayer(&self, _workflow: &Workflow) -> Result<Replayer, RunError> {
        Err(Error::invalid("journal.none", "this runtime cannot replay a journal").into())
    }

    /// Checks whether `workflow` could run with `params` on this runtime, without running it.
    ///
    /// # Errors
    /// Every missing service and invalid parameter.
    fn check(&self, workflow: &Workflow, params: &Params) -> Result<(), RunError>;

    /// Returns the nodes of `workflow` that this runtime sends to workers, each with the number of its workflow.
    ///
    /// # Errors
    /// Any problem that would prevent a run from starting.
    #[doc(hidden)]
    fn remote_nodes(&self, _workflow: &Workflow) -> Result<Vec<(u64, Text)>, Issues> {
        Ok(Vec::new())
    }

    /// Compiles and caches the plan of `workflow`, including its node bodies. Then runs the warmups of the bodies
    /// ([`Body::with_warmup`](kailash_core::node::Body::with_warmup)) for up to several seconds and reports each
    /// outcome. A body that runs on workers is warmed up on each worker that may get it. No node runs.
    ///
    /// # Errors
    /// A service is missing, a document parameter is invalid, or a body cannot be built.
    fn warm<'a>(&'a self, workflow: &'a Workflow) -> BoxFuture<'a, Result<Vec<WarmupReport>, Issues>>;
}

macro_rules! with_defaults {
    ($name:ident) => {
        impl $name {
            /// Creates a runtime with the given services and default settings.
            #[must_use]
            pub fn new(services: Services) -> Self {
                Self::with_settings(services, Settings::default())
                    .unwrap_or_else(|_| unreachable!("defaults are valid"))
            }
        }
    };
}

macro_rules! runtime {
    ($name:ident, $executor:path) => {
        impl $name {
            /// Runs `workflow` with `params`, on the task that awaits it.
            ///
            /// # Errors
            /// [`RunError::Refused`] if the run never started; [`RunError::Unfinished`] with the partial results.
            pub async fn execute_async(&self, workflow: &Workflow, params: Params) -> Outcome {
                execute(&self.0, workflow, params).await
            }

            /// Runs `workflow` with `params` and blocks until it ends. Use it from synchronous code.
            ///
            /// # Errors
            /// Same as [`Self::execute_async`].
            pub fn execute(&self, workflow: &Workflow, params: Params) -> Outcome {
                execute_blocking(Box::pin(execute(&self.0, workflow, params)), $executor)
            }

            /// Starts `workflow` with `params` as a task on the current tokio executor.
            ///
            /// # Errors
            /// Any problem that prevents the run from starting.
            pub fn start(&self, workflow: &Workflow, params: Params) -> Result<RunHandle, RunError> {
                Ok(prepare_new(&self.0, workflow, &params, StartOptions::with_events())?.start())
            }

            /// Returns the cached plan of `workflow`, or compiles it with the services of this runtime.
            ///
            /// # Errors
            /// A service is missing, a document parameter is invalid, or a body cannot be built.
            pub fn plan(&self, workflow: &Workflow) -> Result<Arc<Plan>, Issues> {
                self.0.plan(workflow)
            }

            /// Returns the number of threads that are still running compute nodes past their timeout.
            #[must_use]
            pub fn stuck_threads(&self) -> usize {
                self.0.timeout_pool.stuck()
            }
        }

        impl Runtime for $name {
            fn execute_async<'a>(&'a self, workflow: &'a Workflow, params: Params) -> BoxFuture<'a, Outcome> {
                Box::pin(execute(&self.0, workflow, params))
            }

            fn execute(&self, workflow: &Workflow, params: Params) -> Outcome {
                execute_blocking(Box::pin(execute(&self.0, workflow, params)), $executor)
            }

            fn prepare(
                &self,
                workflow: &Workflow,
                params: Params,
                start: StartOptions,
            ) -> Result<Prepared, RunError> {
                prepare_new(&self.0, workflow, &params, start)
            }

            fn prepare_resumed(
                &self,
                workflow: &Workflow,
                past: JournaledRun,
                start: StartOptions,
            ) -> Result<Prepared, RunError> {
                prepare_resumed(&self.0, workflow, past, start)
            }

            fn recall(&self, workflow: &Workflow, past: JournaledRun) -> Result<Results, RunError> {
                Ok(self.replayer(workflow)?.results(past)?)
            }

            fn replayer(&self, workflow: &Workflow) -> Result<Replayer, RunError> {
                let Settings { on_failure, max_value_bytes, .. } = self.0.settings;
                let policy = workflow.document().on_failure.unwrap_or(on_failure);
                Ok(Replayer { plan: self.0.plan(workflow)?, policy, max_value_bytes })
            }

            fn check(&self, workflow: &Workflow, params: &Params) -> Result<(), RunError> {
                self.0.plan(workflow)?.bind(params)?;
                Ok(())
            }

            fn remote_nodes(&self, workflow: &Workflow) -> Result<Vec<(u64, Text)>, Issues> {
                let plan = self.0.plan(workflow)?;
                Ok(plan.remote_nodes.iter().map(|node| (node.workflow.number(), node.node.clone())).collect())
            }

            fn warm<'a>(
                &'a self,
                workflow: &'a Workflow,
            ) -> BoxFuture<'a, Result<Vec<WarmupReport>, Issues>> {
                Box::pin(warm(&self.0, workflow))
            }
        }
    };
}

/// A runtime that executes a run on the thread that awaits it: async nodes concurrently, compute nodes sequentially. A
/// compute node with a timeout runs on a separate thread that can be abandoned, so that the run returns in time.
///
/// ```
/// # use kailash_core::{Registry, Services, WorkflowBuilder, workflow::Params};
/// # let mut registry = Registry::new();
/// # registry.function("Double", |item: i64| item * 2)?;
/// # let workflow = WorkflowBuilder::new("double").add_node("Double", "double", ()).build(&registry)?;
/// let runtime = kailash_runtime::LocalRuntime::new(Services::default());
/// let (results, _run_id) = runtime.execute(&workflow, Params::new().at("double.item", 21))?;
/// assert_eq!(results.read::<i64>("double")?, 42);
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[derive(Clone)]
pub struct LocalRuntime(Arc<Engine>);

impl LocalRuntime {
    /// Creates a runtime with the given services and settings.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn with_settings(services: Services, settings: Settings) -> Result<Self> {
        Engine::new(services, settings, ComputeMode::DriverThread).map(|engine| Self(Arc::new(engine)))
    }

    /// Creates the runtime of `kailash::testing`, for an executor whose clock is paused. Not a stable interface.
    #[doc(hidden)]
    pub fn for_tests(services: Services, settings: Settings, bodies: Box<BodyInterceptor>) -> Result<Self> {
        let engine = Engine::new(services, settings, ComputeMode::DriverThread)?;
        Ok(Self(Arc::new(engine.for_tests(bodies))))
    }
}

/// A runtime that uses all cores: compute nodes run on a thread pool, async nodes as tasks on the current executor.
///
/// Take it for a service. `execute_async` runs no compute node on your task, so a timeout around it also fires while
/// a function blocks.
///
/// ```
/// # use kailash_core::{Registry, Services, WorkflowBuilder, workflow::Params};
/// # let mut registry = Registry::new();
/// # registry.function("Double", |item: i64| item * 2)?;
/// # let workflow = WorkflowBuilder::new("double").add_node("Double", "double", ()).build(&registry)?;
/// let runtime = kailash_runtime::ParallelRuntime::new(Services::default());
/// let (results, _run_id) = runtime.execute(&workflow, Params::new().at("double.item", 21))?;
/// assert_eq!(results.read::<i64>("double")?, 42);
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[cfg(feature = "parallel")]
#[derive(Clone)]
pub struct ParallelRuntime(Arc<Engine>);

#[cfg(feature = "parallel")]
impl ParallelRuntime {
    /// Creates a runtime with the given services and settings.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn with_settings(services: Services, settings: Settings) -> Result<Self> {
        Engine::new(services, settings, ComputeMode::pool()).map(|engine| Self(Arc::new(engine)))
    }
}

with_defaults!(LocalRuntime);
#[cfg(feature = "parallel")]
with_defaults!(ParallelRuntime);
runtime!(LocalRuntime, current_thread_executor);
#[cfg(feature = "parallel")]
runtime!(ParallelRuntime, multi_thread_executor);
#[cfg(feature = "redis")]
runtime!(DistributedRuntime, current_thread_executor);

fn current_thread_executor() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

#[cfg(feature = "parallel")]
fn multi_thread_executor() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build()
}

/// Creates a runtime from its name on the command line or in a config: `local` or `parallel`.
///
/// # Errors
/// Kind `Invalid` for an unknown name or invalid settings.
pub fn runtime_by_name(name: &str, services: Services, settings: Settings) -> Result<Box<dyn Runtime>> {
    match name {
        "local" => Ok(Box::new(LocalRuntime::with_settings(services, settings)?)),
        #[cfg(feature = "parallel")]
        "parallel" => Ok(Box::new(ParallelRuntime::with_settings(services, settings)?)),
        other => Err(Error::invalid("runtime.unknown", format!("there is no runtime `{other}`"))
            .with_hint("use local or parallel")),
    }
}
