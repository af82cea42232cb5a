//! What stands here for a body that runs elsewhere.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use kailash_core::{
    Error, Result, Workflow,
    node::{BoxFuture, Context, Effect, Inputs, Outcome, RunAsync},
    validate::Issues,
};

use super::{
    calls::{Calls, Request},
    chain::{Follows, Then},
    format::spoken,
    staff::Staff,
    wire::{Recipe, Task},
};
use crate::{
    journal::Payload,
    plan::{RemoteExecution, RemoteNode},
    trace::Tracer,
};

/// The streams of a queue by priority.
type Streams = Arc<[Arc<str>; 3]>;

fn streams(calls: &Calls, queue: &str) -> Streams {
    Arc::new(calls.inner.broker.streams(queue).map(Arc::from))
}

/// Sends the bodies of a runtime's nodes to the workers of a queue.
pub(super) struct Sending {
    calls: Calls,
    staff: Staff,
    tracer: Option<Arc<dyn Tracer>>,
    /// The name and the streams of the queue of nodes that ask for none.
    usual: String,
    queue: Streams,
    /// Of the workflow that was planned last.
    follows: Mutex<Option<(u64, Arc<OnceLock<Follows>>)>>,
}

impl Sending {
    pub(super) fn new(calls: Calls, staff: Staff, usual: &str, tracer: Option<Arc<dyn Tracer>>) -> Self {
        let queue = streams(&calls, usual);
        Self { calls, staff, tracer, usual: usual.to_owned(), queue, follows: Mutex::default() }
    }

    /// Who follows whom in a workflow; found out when it is needed.
    fn follows(&self, workflow: &Workflow) -> Arc<OnceLock<Follows>> {
        let mut last = self.follows.lock().unwrap_or_else(PoisonError::into_inner);
        match &*last {
            Some((number, follows)) if *number == workflow.number() => Arc::clone(follows),
            _ => Arc::clone(&last.insert((workflow.number(), Arc::default())).1),
        }
    }
}

impl RemoteExecution for Sending {
    fn remote_body(&self, workflow: &Workflow, node: usize) -> Arc<dyn RunAsync> {
        let planned = &workflow.nodes()[node];
        let (config, asked) = (&planned.config, planned.options.requested_queue());
        let queue = asked.map(|name| streams(&self.calls, &name));
        Arc::new(StandIn(Arc::new(Inner {
            calls: self.calls.clone(),
            tracer: self.tracer.clone(),
            queue: queue.unwrap_or_else(|| Arc::clone(&self.queue)),
            workflow: workflow.clone(),
            node,
            once: config.effect == Effect::Effectful && !config.honours_key,
            follows: self.follows(workflow),
            recipe: OnceLock::new(),
        })))
    }

    fn check(&self, errands: &[RemoteNode]) -> Result<(), Issues> {
        self.staff.check(errands, &self.usual)
    }
}

struct StandIn(Arc<Inner>);

struct Inner {
    calls: Calls,
    tracer: Option<Arc<dyn Tracer>>,
    queue: Streams,
    workflow: Workflow,
    node: usize,
    once: bool,
    follows: Arc<OnceLock<Follows>>,
    /// What is sent with every call, once there is one.
    recipe: OnceLock<Result<Travelling, Error>>,
}

/// How a body is made, and the nodes that travel with it.
#[derive(Clone)]
struct Travelling {
    recipe: Bytes,
    then: Arc<[Then]>,
}

impl Inner {
    /// What is sent. The nodes behind an effect do not travel with it.
    fn travelling(&self) -> Result<Travelling> {
        let make = || {
            let recipe = Recipe::of(&self.workflow, self.node)?.encode()?;
            let is_pure = self.workflow.nodes()[self.node].config.effect == Effect::Pure;
            let follows = self.follows.get_or_init(|| Follows::of(&self.workflow));
            let then = if is_pure { follows.behind(&self.workflow, self.node)? } else { Vec::new() };
            Ok(Travelling { recipe, then: then.into() })
        };
        self.recipe.get_or_init(make).clone()
    }
}

impl RunAsync for StandIn {
    fn run(&self, mut inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>> {
        let unit = cx.unit();
        if let Some(known) = self.0.calls.known(&unit, &inputs) {
            return Box::pin(std::future::ready(known));
        }
        let this = Arc::clone(&self.0);
        Box::pin(async move {
            let Travelling { recipe, then } = this.travelling()?;
            let options = &this.workflow.nodes()[this.node].options;
            let span = this.tracer.as_ref().and_then(|tracer| tracer.span_of(&cx));
            let millis = |left: std::time::Duration| u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            let task = Task {
                reply_to: Default::default(),
                call: 0,
                run: unit.run,
                unit: unit.path,
                attempt: cx.attempt(),
                left_ms: cx.deadline().map(millis),
                timeout_ms: options.timeout_ms,
                once: this.once,
                recipe,
                then: Arc::clone(&then),
                extra: inputs.extra().map(|(name, value)| (name.clone(), value.clone())).collect(),
                inputs: (0..inputs.len()).map(|at| inputs.take(at).map(Payload::Inline)).collect(),
                trace: span.map(|span| span.to_string()),
                format: spoken(),
            };
            let priority = options.priority.unwrap_or_else(|| cx.priority());
            let (workflow, queue) = (this.workflow.clone(), Arc::clone(&this.queue[priority as usize]));
            this.calls.call(Request { queue, task, then, workflow, cx }).await
        })
    }
}
