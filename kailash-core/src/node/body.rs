//! Bodies: the code of one node, and where it may run.
//!
//! ```text
//! inline   tiny, on the dispatcher itself
//! compute  synchronous CPU work; to rayon in Parallel; never does I/O
//! future   async; blocking I/O goes through Context::blocking
//! scope    a workflow inside the workflow: nested, or once per item
//! ```
//! Beside one of these a body may have a streaming form (see [`Source`](super::Source) and [`Stage`](super::Stage)), and say
//! what it can make [ready](Ready) before its first input.

use std::{future::Future, pin::Pin, sync::Arc};

use super::{Context, Inputs, Outcome, Ready, Scope, SourceFactory, StageFactory};
use crate::{Result, Text, columns::Columns, exec::Timestamp};

/// A boxed future that may move between threads.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Synchronous code of a node: values in, an outcome out. Concurrent runs share it.
pub trait Run: Send + Sync {
    /// Runs it once.
    ///
    /// # Errors
    /// Whatever the node's own work can fail with.
    fn run(&self, inputs: Inputs, cx: &Context) -> Result<Outcome>;

    /// The fast path of a body that is lifted [per batch](Lift::PerBatch): its first output for the rows of `columns`, which
    /// take the place of the streamed input.
    ///
    /// After `None` the runtime calls [`Run::run`] with the same rows as items. So a body returns `None` wherever it would
    /// fail, and leaves the [progress of its stream](Context::stream) unchanged then.
    fn run_columns(&self, _columns: &Columns, _inputs: Inputs, _cx: &Context) -> Option<Columns> {
        None
    }

    /// How to restore what the body changed in the memory of its process, if it changes any.
    fn restore(&self) -> Option<&dyn Restore> {
        None
    }

    /// Whether the work of a call is limited by the size of its inputs or by a budget: see [`Body::bounded`].
    fn is_bounded(&self) -> bool {
        false
    }
}

/// Code that [`Body::bounded`] has marked.
struct Bounded(Arc<dyn Run>);

impl Run for Bounded {
    fn run(&self, inputs: Inputs, cx: &Context) -> Result<Outcome> {
        self.0.run(inputs, cx)
    }

    fn run_columns(&self, columns: &Columns, inputs: Inputs, cx: &Context) -> Option<Columns> {
        self.0.run_columns(columns, inputs, cx)
    }

    fn restore(&self) -> Option<&dyn Restore> {
        self.0.restore()
    }

    fn is_bounded(&self) -> bool {
        true
    }
}

/// Restores the memory of a process. A resumed run takes the outputs of a node from its journal, but what the node left in
/// memory is lost with the process that ran it.
pub trait Restore: Send + Sync {
    /// Repeats the change that the body made for `inputs` at the time `at`, unless something newer has replaced it.
    ///
    /// # Errors
    /// Inputs that the body would refuse.
    fn restore(&self, inputs: Inputs, at: Timestamp, cx: &Context) -> Result<()>;
}

impl<F: Fn(Inputs, &Context) -> Result<Outcome> + Send + Sync> Run for F {
    fn run(&self, inputs: Inputs, cx: &Context) -> Result<Outcome> {
        self(inputs, cx)
    }
}

/// Asynchronous code of a node: values in, a future of an outcome out. Concurrent runs share it.
pub trait RunAsync: Send + Sync {
    /// Starts it once.
    fn run(&self, inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>>;
}

impl<F, Fut> RunAsync for F
where
    F: Fn(Inputs, Context) -> Fut + Send + Sync,
    Fut: Future<Output = Result<Outcome>> + Send + 'static,
{
    fn run(&self, inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>> {
        Box::pin(self(inputs, cx))
    }
}

/// The code of a node that takes whole values and gives whole values.
#[derive(Clone)]
pub enum Whole {
    /// Tiny; runs on the dispatcher.
    Inline(Arc<dyn Run>),
    /// CPU work; never does I/O.
    Compute(Arc<dyn Run>),
    /// Async.
    Future(Arc<dyn RunAsync>),
    /// A workflow inside the workflow.
    Scope(Arc<Scope>),
}

/// The code of a node whose items arrive or leave over stream connections.
#[derive(Clone)]
pub enum Streaming {
    /// Makes items.
    Source(Arc<dyn SourceFactory>),
    /// Takes items.
    Stage(Arc<dyn StageFactory>),
}

/// How a body that takes whole values works on a stream of items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lift {
    /// Each item is one input value, each output value one item: expressions, templates.
    PerItem,
    /// A batch is a list, and the outputs of batches, put together, are the output of the whole: filter, map.
    PerBatch,
}

/// The code of one node: at least one of a whole and a streaming form.
#[derive(Clone)]
pub struct Body {
    /// The form that takes and gives whole values.
    pub whole: Option<Whole>,
    /// The form for stream connections.
    pub streaming: Option<Streaming>,
    /// Whether the whole form may serve as a stage.
    pub lift: Option<Lift>,
    /// Whether the whole form may answer [`Outcome::Suspend`]: its inputs are kept meanwhile.
    pub suspends: bool,
    /// Whether the streaming form may block: in a flow it has a thread of its own.
    pub blocks: bool,
    /// What it can make ready before its first input.
    pub ready: Option<Arc<Ready>>,
}

impl Body {
    fn new(whole: Option<Whole>, streaming: Option<Streaming>) -> Self {
        Self { whole, streaming, lift: None, suspends: false, blocks: false, ready: None }
    }

    fn of(whole: Whole) -> Self {
        Self::new(Some(whole), None)
    }

    /// Synchronous CPU work of a type that implements [`Run`] itself, such as one that can [restore](Run::restore) memory.
    #[must_use]
    pub fn compute_with(run: impl Run + 'static) -> Self {
        Self::of(Whole::Compute(Arc::new(run)))
    }

    /// Tiny code that runs on the dispatcher: under a microsecond, never blocking.
    pub fn inline(run: impl Fn(Inputs, &Context) -> Result<Outcome> + Send + Sync + 'static) -> Self {
        Self::of(Whole::Inline(Arc::new(run)))
    }

    /// Synchronous CPU work that never does I/O.
    pub fn compute(run: impl Fn(Inputs, &Context) -> Result<Outcome> + Send + Sync + 'static) -> Self {
        Self::of(Whole::Compute(Arc::new(run)))
    }

    /// Asynchronous work.
    pub fn future<F, Fut>(run: F) -> Self
    where
        F: Fn(Inputs, Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Outcome>> + Send + 'static,
    {
        Self::of(Whole::Future(Arc::new(run)))
    }

    /// A workflow inside the workflow.
    #[must_use]
    pub fn scope(scope: Scope) -> Self {
        Self::of(Whole::Scope(Arc::new(scope)))
    }

    /// Code that only makes items.
    pub fn source(factory: impl SourceFactory + 'static) -> Self {
        Self::new(None, Some(Streaming::Source(Arc::new(factory))))
    }

    /// Code that only takes items.
    pub fn stage(factory: impl StageFactory + 'static) -> Self {
        Self::new(None, Some(Streaming::Stage(Arc::new(factory))))
    }

    /// The same body, with code that makes items beside it.
    #[must_use]
    pub fn with_source(mut self, factory: impl SourceFactory + 'static) -> Self {
        self.streaming = Some(Streaming::Source(Arc::new(factory)));
        self
    }

    /// The same body, with code that takes items beside it.
    #[must_use]
    pub fn with_stage(mut self, factory: impl StageFactory + 'static) -> Self {
        self.streaming = Some(Streaming::Stage(Arc::new(factory)));
        self
    }

    /// The same body, whose streaming form may block.
    #[must_use]
    pub fn blocking(mut self) -> Self {
        self.blocks = true;
        self
    }

    /// The same compute body, which promises that the work of a call is limited by the size of its inputs or by a budget.
    /// A flow runs it on the executor for as long as its calls take microseconds, which saves two thread switches per item.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        if let Some(Whole::Compute(run)) = &mut self.whole {
            *run = Arc::new(Bounded(Arc::clone(run)));
        }
        self
    }

    /// The same body, which may answer [`Outcome::Suspend`].
    #[must_use]
    pub fn suspending(mut self) -> Self {
        self.suspends = true;
        self
    }

    /// The same body, which may also serve as a stage.
    #[must_use]
    pub fn with_lift(mut self, lift: Lift) -> Self {
        self.lift = Some(lift);
        self
    }

    /// The same body, which can `make` something ready before its first input. No run does so: hosts do it for workflows
    /// that are used soon.
    ///
    /// `what` names it in words that anybody may read, such as `1 connection to sqlite:shop.db`. Of the bodies of a workflow
    /// that say the same only one is asked.
    #[must_use]
    pub fn with_ready<F, Fut>(mut self, what: impl Into<Text>, make: F) -> Self
    where
        F: Fn(Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<()>> + Send + 'static,
    {
        self.ready = Some(Arc::new(Ready::new(what.into(), make)));
        self
    }
}
