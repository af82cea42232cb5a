//! Node bodies: the code of a node, and where it runs.
//!
//! ```text
//! inline   very short work, on the dispatcher itself
//! compute  synchronous CPU work; on rayon in the parallel runtime; never does I/O
//! future   async; blocking I/O goes through Context::blocking
//! scope    a nested workflow, run once or once per item
//! ```
//! A body may also have a streaming form (see [`Source`](super::Source) and [`Stage`](super::Stage)), and a [`Warmup`]
//! that prepares resources before its first input.

use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

use super::{
    Context, Inputs, ItemBatch, Outcome, Outputs, PeerCheck, Scope, SourceFactory, Stage, StageFactory,
    Warmup,
};
use crate::{Result, Text, Value, columns::Columns, exec::Timestamp, expr::Selector};

/// A boxed future that is `Send`.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The synchronous code of a node, which maps inputs to an outcome. Concurrent runs share one instance.
pub trait Run: Send + Sync {
    /// Executes the node once.
    ///
    /// # Errors
    /// Any failure of the node's work.
    fn run(&self, inputs: Inputs, cx: &Context) -> Result<Outcome>;

    /// The columnar fast path of a body that is adapted [per batch](StreamAdapter::PerBatch). Returns the first output
    /// for the rows of `columns`, which replace the streamed input.
    ///
    /// After `None`, the runtime calls [`Run::run`] with the same rows as items. A body must therefore return `None`
    /// instead of failing, and must then leave its [stream progress](Context::stream) unchanged.
    fn run_columns(&self, _columns: &Columns, _inputs: Inputs, _cx: &Context) -> Option<Columns> {
        None
    }

    /// The fast path of a flow for a body that is adapted [per batch](StreamAdapter::PerBatch), and that changes or drops
    /// each item. It works through `batch` with the results that [`Run::run`] has for a list of each item alone. After
    /// `None`, the flow calls [`Run::run`]. Not a stable interface.
    #[doc(hidden)]
    fn run_items(&self, _batch: &mut ItemBatch, _inputs: &Inputs, _cx: &Context) -> Option<Result<()>> {
        None
    }

    /// Returns the comparison with which a pure body that is adapted [per batch](StreamAdapter::PerBatch) begins, if it
    /// has no output, error or warning for an item that fails it. A flow may then leave out such items, except for the
    /// first that has the field. Not a stable interface.
    #[doc(hidden)]
    fn selector(&self, _inputs: &Inputs) -> Option<Selector> {
        None
    }

    /// Returns the hook that restores the body's changes to in-process state, if it makes any.
    fn restore(&self) -> Option<&dyn Restore> {
        None
    }

    /// Returns whether the work of a call is bounded by the size of its inputs or by a budget; see [`Body::bounded`].
    fn is_bounded(&self) -> bool {
        false
    }
}

/// A [`Run`] that [`Body::bounded`] has marked as bounded.
struct BoundedRun(Arc<dyn Run>);

impl Run for BoundedRun {
    fn run(&self, inputs: Inputs, cx: &Context) -> Result<Outcome> {
        self.0.run(inputs, cx)
    }

    fn run_items(&self, batch: &mut ItemBatch, inputs: &Inputs, cx: &Context) -> Option<Result<()>> {
        self.0.run_items(batch, inputs, cx)
    }

    fn run_columns(&self, columns: &Columns, inputs: Inputs, cx: &Context) -> Option<Columns> {
        self.0.run_columns(columns, inputs, cx)
    }

    fn selector(&self, inputs: &Inputs) -> Option<Selector> {
        self.0.selector(inputs)
    }

    fn restore(&self) -> Option<&dyn Restore> {
        self.0.restore()
    }

    fn is_bounded(&self) -> bool {
        true
    }
}

/// Restores in-process state when a run resumes. The journal provides the outputs of a node, but the state that the
/// node left in memory is lost with its process.
pub trait Restore: Send + Sync {
    /// Reapplies the change that the body made for `inputs` at time `at`, unless a newer change has replaced it.
    ///
    /// # Errors
    /// Inputs that the body would reject.
    fn restore(&self, inputs: Inputs, at: Timestamp, cx: &Context) -> Result<()>;
}

impl<F: Fn(Inputs, &Context) -> Result<Outcome> + Send + Sync> Run for F {
    fn run(&self, inputs: Inputs, cx: &Context) -> Result<Outcome> {
        self(inputs, cx)
    }
}

/// The asynchronous code of a node, which maps inputs to a future outcome. Concurrent runs share one instance.
pub trait RunAsync: Send + Sync {
    /// Starts one execution of the node.
    fn run(&self, inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>>;

    /// Returns a stage that does the work of a call for each item, with a state for checkpoints. A flow prefers it
    /// behind durable links. It emits what `outputs_of` makes of the outputs of each call.
    #[doc(hidden)]
    fn as_stage(&self, _inputs_of: CallInputs, _outputs_of: CallOutputs) -> Option<Box<dyn Stage>> {
        None
    }

    /// Returns the limits within which a flow calls a body that controls a machine.
    #[doc(hidden)]
    fn call_limits(&self) -> Option<CallLimits> {
        None
    }
}

/// Returns the inputs of the call for an item.
#[doc(hidden)]
pub type CallInputs = Arc<dyn Fn(&Value, &Context) -> Result<Inputs> + Send + Sync>;

/// Returns what a node emits for an item, from the outputs of its call.
pub type CallOutputs = Arc<dyn Fn(&Value, Outputs, &Context) -> Result<Outputs> + Send + Sync>;

/// See [`RunAsync::call_limits`].
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct CallLimits {
    /// Whether a call that may have taken effect is repeated. Otherwise only an error of kind `Unavailable` that allows a
    /// retry leads to another attempt, and a crash during the call fails the item.
    pub is_repeatable: bool,
    /// The age beyond which an item fails instead of being attempted.
    pub max_age: Duration,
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

/// The whole-value form of a body: it receives and returns complete values instead of streams.
#[derive(Clone)]
pub enum Whole {
    /// Very short work that runs on the dispatcher.
    Inline(Arc<dyn Run>),
    /// CPU work that never does I/O.
    Compute(Arc<dyn Run>),
    /// Asynchronous work.
    Future(Arc<dyn RunAsync>),
    /// A nested workflow.
    Scope(Arc<Scope>),
}

/// The streaming form of a body: it receives or emits items over stream connections.
#[derive(Clone)]
pub enum Streaming {
    /// Produces items.
    Source(Arc<dyn SourceFactory>),
    /// Consumes items.
    Stage(Arc<dyn StageFactory>),
}

/// How the runtime applies a whole-value body to a stream of items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamAdapter {
    /// Each item is one input value, and each output value is one item. Suits expressions and templates.
    PerItem,
    /// Each batch is passed as a list. The concatenated outputs of the batches equal the output for the whole list.
    /// Suits filter and map.
    PerBatch,
}

/// The code of a node: a whole-value form, a streaming form, or both.
#[derive(Clone)]
pub struct Body {
    /// The form that receives and returns whole values.
    pub whole: Option<Whole>,
    /// The form for stream connections.
    pub streaming: Option<Streaming>,
    /// How the whole-value form is adapted to a stream, if it can serve as a stage.
    pub lift: Option<StreamAdapter>,
    /// Whether the whole-value form may return [`Outcome::Suspend`]. The runtime then retains its inputs.
    pub suspends: bool,
    /// Whether the streaming form may block. A flow then runs it on a dedicated thread.
    pub blocks: bool,
    /// The warmup that prepares resources before the first input.
    pub ready: Option<Arc<Warmup>>,
    /// The check by which a flow watches the peer of the node.
    pub peer_check: Option<Arc<PeerCheck>>,
}

impl Body {
    fn new(whole: Option<Whole>, streaming: Option<Streaming>) -> Self {
        Self { whole, streaming, lift: None, suspends: false, blocks: false, ready: None, peer_check: None }
    }

    fn from_whole(whole: Whole) -> Self {
        Self::new(Some(whole), None)
    }

    /// Creates a compute body from a type that implements [`Run`], for example to [restore](Run::restore) in-process
    /// state.
    #[must_use]
    pub fn compute_with(run: impl Run + 'static) -> Self {
        Self::from_whole(Whole::Compute(Arc::new(run)))
    }

    /// Creates a body that runs on the dispatcher. It must take less than a microsecond and never block.
    pub fn inline(run: impl Fn(Inputs, &Context) -> Result<Outcome> + Send + Sync + 'static) -> Self {
        Self::from_whole(Whole::Inline(Arc::new(run)))
    }

    /// Creates a body for synchronous CPU work. It must not do I/O.
    pub fn compute(run: impl Fn(Inputs, &Context) -> Result<Outcome> + Send + Sync + 'static) -> Self {
        Self::from_whole(Whole::Compute(Arc::new(run)))
    }

    /// Creates an asynchronous body.
    pub fn future<F, Fut>(run: F) -> Self
    where
        F: Fn(Inputs, Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Outcome>> + Send + 'static,
    {
        Self::from_whole(Whole::Future(Arc::new(run)))
    }

    /// Creates an asynchronous body from a type that implements [`RunAsync`].
    #[doc(hidden)]
    #[must_use]
    pub fn future_with(run: impl RunAsync + 'static) -> Self {
        Self::from_whole(Whole::Future(Arc::new(run)))
    }

    /// Creates a body that runs a nested workflow.
    #[must_use]
    pub fn scope(scope: Scope) -> Self {
        Self::from_whole(Whole::Scope(Arc::new(scope)))
    }

    /// Creates a body that only works as a source of items.
    pub fn source(factory: impl SourceFactory + 'static) -> Self {
        Self::new(None, Some(Streaming::Source(Arc::new(factory))))
    }

    /// Creates a body that only works as a stage, which consumes items.
    pub fn stage(factory: impl StageFactory + 'static) -> Self {
        Self::new(None, Some(Streaming::Stage(Arc::new(factory))))
    }

    /// Adds a source as the streaming form.
    #[must_use]
    pub fn with_source(mut self, factory: impl SourceFactory + 'static) -> Self {
        self.streaming = Some(Streaming::Source(Arc::new(factory)));
        self
    }

    /// Adds a stage as the streaming form.
    #[must_use]
    pub fn with_stage(mut self, factory: impl StageFactory + 'static) -> Self {
        self.streaming = Some(Streaming::Stage(Arc::new(factory)));
        self
    }

    /// Declares that the streaming form may block.
    #[must_use]
    pub fn blocking(mut self) -> Self {
        self.blocks = true;
        self
    }

    /// Declares that the work of each call of a compute body is bounded by the size of its inputs or by a budget. A
    /// flow runs such a body on the executor as long as its calls take microseconds. That saves two thread switches per
    /// item.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        if let Some(Whole::Compute(run)) = &mut self.whole {
            *run = Arc::new(BoundedRun(Arc::clone(run)));
        }
        self
    }

    /// Declares that the body may return [`Outcome::Suspend`].
    #[must_use]
    pub fn suspending(mut self) -> Self {
        self.suspends = true;
        self
    }

    /// Lets the whole-value form also serve as a stage, through `adapter`.
    #[must_use]
    pub fn with_stream_adapter(mut self, adapter: StreamAdapter) -> Self {
        self.lift = Some(adapter);
        self
    }

    /// Adds a warmup: `warm_up` prepares a resource before the first input. Runs never call it; a host calls it for
    /// workflows that it expects to be used soon.
    ///
    /// `description` names the resource and must not contain secrets, for example `1 connection to sqlite:shop.db`. If
    /// several bodies of a workflow have the same description, only one of the warmups runs.
    #[must_use]
    pub fn with_warmup<F, Fut>(mut self, description: impl Into<Text>, warm_up: F) -> Self
    where
        F: Fn(Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<()>> + Send + 'static,
    {
        self.ready = Some(Arc::new(Warmup::new(description.into(), false, warm_up)));
        self
    }

    /// As [`with_warmup`](Self::with_warmup), without the runtime's timeout: for work that has its own limit and is
    /// lost when it is interrupted, such as a compilation.
    #[must_use]
    pub fn with_long_warmup<F, Fut>(mut self, description: impl Into<Text>, warm_up: F) -> Self
    where
        F: Fn(Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<()>> + Send + 'static,
    {
        self.ready = Some(Arc::new(Warmup::new(description.into(), true, warm_up)));
        self
    }

    /// Adds a check that a flow runs every few seconds, so that it notices a lost peer while no item passes. Runs never
    /// call it. The check must be cheap for the peer and have no effect there.
    #[must_use]
    pub fn with_peer_check<F, Fut>(mut self, check: F) -> Self
    where
        F: Fn(Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<()>> + Send + 'static,
    {
        self.peer_check = Some(Arc::new(PeerCheck::new(check)));
        self
    }
}
