//! Runs a pipeline: nodes joined by stream connections, executed concurrently over bounded links.
//!
//! ```text
//! source ──> [batch batch batch] ──> stage ──> [batch ...] ──> stage
//!               a full link blocks its producer (backpressure)
//! ```

use std::{panic::AssertUnwindSafe, pin::pin, sync::Arc};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use kailash_core::{
    Error, Result, Size, Value,
    columns::Columns,
    exec::Monotonic,
    node::{
        Context, Emit, Inputs, Item, Outcome, Outputs, Run as NodeRun, StreamAdapter, Streaming, UnitKey,
        Whole,
    },
};
use tokio::{
    sync::mpsc::{self, Receiver, Sender},
    task::JoinSet,
};

use super::{
    Run, body_guard,
    engine::ComputeMode,
    pipeline_links::{BreakGuard, LINK_CLOSED, LinkBatch, LinkDelivery, PipelineEmitter},
    pipeline_nodes::{run_source, run_stage, take_lists},
    spans::instrumented,
    stream_warnings::{CollectedSize, report_deferred_warning},
    timeout_pool::begin_job,
};
use crate::{
    plan::{PipelineMember, PipelinePlan, StreamForm},
    schedule::too_many_outputs_error,
};

/// Runs every node of a pipeline to its end and returns all their outputs in slot order.
pub(crate) async fn run(
    run: &Arc<Run>,
    plan: Arc<PipelinePlan>,
    mut inputs: Inputs,
    cx: &Context,
    deadline: Option<Monotonic>,
) -> Result<Outcome> {
    let skipped = run.with_schedule(|schedule| schedule.skipped_members(cx.key()));
    let keys = run.shared.members(cx.key());
    let member = |(index, (member, key)): (usize, (&PipelineMember, &UnitKey))| {
        let mut member_inputs: Inputs = member.inputs.clone().map(|input| inputs.take(input)).collect();
        if skipped.get(index) == Some(&true) {
            return None;
        }
        let extra = member.open.and_then(|node| run.with_schedule(|schedule| schedule.extra(node)));
        if let Some(extra) = extra {
            member_inputs.set_extra(extra);
        }
        let mut cx = cx.clone();
        let attempt = cx.attempt();
        cx.set_unit(*key, attempt, deadline);
        Some(MemberArgs { inputs: member_inputs, cx })
    };
    let args = plan.members.iter().zip(&keys).enumerate().map(member).collect();
    let tasks = connect(run, &plan, args);
    let results = match run.engine.compute {
        ComputeMode::DriverThread => join_local(plan.members.len(), tasks).await,
        ComputeMode::Pool { .. } => join_spawned(plan.members.len(), tasks).await,
    };
    let results = results.map_err(|(member, error)| {
        run.record_failed_member(cx.key(), keys[member]);
        error
    })?;
    let mut outputs = Vec::new();
    for (member, member_outputs) in plan.members.iter().zip(results) {
        outputs.extend(member_outputs.into_iter().chain(std::iter::repeat(None)).take(member.collects.len()));
    }
    Ok(Outcome::Done(outputs.into_iter().collect()))
}

/// The inputs and context of one pipeline node, apart from its stream.
struct MemberArgs {
    inputs: Inputs,
    cx: Context,
}

type MemberTask = BoxFuture<'static, (usize, Result<Outputs>)>;

/// Creates one task for each node that runs, and connects the tasks with links.
fn connect(run: &Arc<Run>, plan: &Arc<PipelinePlan>, args: Vec<Option<MemberArgs>>) -> Vec<MemberTask> {
    let capacity = run.engine.settings.link_capacity;
    let (senders, receivers): (Vec<Sender<LinkDelivery>>, Vec<Receiver<LinkDelivery>>) =
        plan.members.iter().map(|_| mpsc::channel(capacity)).unzip();
    let runs: Vec<bool> = args.iter().map(Option::is_some).collect();
    let is_broken = Arc::default();
    let tasks = receivers.into_iter().zip(args).enumerate().filter_map(|(index, (receiver, args))| {
        let args = args?;
        let links = plan.links.iter().filter(|link| link.from == index && runs[link.to]);
        let links = links.map(|link| (link.output, link.input, senders[link.to].clone())).collect();
        let collected = plan.members[index].collects.iter().map(|collects| collects.then(Vec::new));
        let mut emitter = PipelineEmitter {
            guard: BreakGuard::new(&is_broken),
            links,
            collected: collected.collect(),
            size: CollectedSize::new(args.cx.clone()),
            retry: plan.members[index].retry.clone().map(|policy| (policy, args.cx.clone())),
        };
        let span = run.shared.node_span(args.cx.key());
        let run = Arc::clone(run);
        let plan = Arc::clone(plan);
        let future = async move {
            let whole = {
                let member = pin!(run_member(&run, &plan.members[index], args, receiver, &mut emitter));
                instrumented(span, member).await?
            };
            emitter.into_outputs(whole)
        };
        let result = AssertUnwindSafe(future).catch_unwind().map(move |result| {
            (
                index,
                result.unwrap_or_else(|panic| body_guard::catch_panic(|| std::panic::resume_unwind(panic))),
            )
        });
        Some(result.boxed())
    });
    // The original senders are dropped on return, so that a stage sees the end of its stream when its producers finish.
    tasks.collect()
}

async fn run_member(
    run: &Run,
    member: &PipelineMember,
    args: MemberArgs,
    mut receiver: Receiver<LinkDelivery>,
    emitter: &mut PipelineEmitter,
) -> Result<Outputs> {
    let MemberArgs { mut inputs, cx } = args;
    let cx = &cx;
    match &member.form {
        StreamForm::Native(Streaming::Source(factory)) => run_source(&**factory, inputs, cx, emitter).await,
        StreamForm::Native(Streaming::Stage(factory)) => {
            let lists = take_lists(member, &mut inputs);
            if member.is_unlinked
                && lists.is_empty()
                && let Some(source) = factory.as_source()
            {
                return run_source(&*source, inputs, cx, emitter).await;
            }

            run_stage(factory.open(inputs, cx)?, lists, receiver, cx, emitter).await
        }
        StreamForm::Adapted { body, adapter, port } => {
            let cx = &cx.clone().for_stream();
            let adapted = AdaptedBody {
                run,
                body,
                adapter: *adapter,
                port: *port,
                outputs: member.collects.len(),
                inputs,
                cx,
            };
            while let Some((_, batch)) = receiver.recv().await {
                match batch {
                    LinkBatch::Items(items) => adapted.process_items(items, emitter).await?,
                    LinkBatch::Columns(columns) => adapted.process_columns(columns, emitter).await?,
                }
            }
            emitter.check_stream_is_whole()?;
            report_deferred_warning(cx);
            Ok(Outputs::default())
        }
    }
}

/// A whole-value body that is adapted to consume a stream at input `port`.
struct AdaptedBody<'a> {
    run: &'a Run,
    body: &'a Whole,
    adapter: StreamAdapter,
    port: usize,
    /// The number of outputs.
    outputs: usize,
    inputs: Inputs,
    cx: &'a Context,
}

impl AdaptedBody<'_> {
    async fn process_items(&self, items: Vec<Item>, emitter: &mut PipelineEmitter) -> Result<()> {
        self.cx.check()?;
        let items = Item::values(items);
        let inputs_with = |value| {
            let mut inputs = self.inputs.clone();
            inputs.set(self.port, value);
            inputs
        };
        // A batch is not retained for an error, because the body could then not change its rows in place.
        let (calls, item_port): (Vec<Inputs>, _) = match self.adapter {
            StreamAdapter::PerBatch => (vec![inputs_with(Value::list(items))], None),
            StreamAdapter::PerItem => (items.into_iter().map(inputs_with).collect(), Some(self.port)),
        };
        let mut ports: Vec<Vec<Value>> = vec![Vec::new(); self.outputs];
        for outputs in call_all(self.run, self.body, calls, item_port, self.cx).await? {
            if outputs.len() > ports.len() {
                return Err(too_many_outputs_error(outputs.len(), ports.len()));
            }
            for (port, value) in outputs.into_iter().enumerate() {
                match (value, self.adapter) {
                    (None, _) => {}
                    (Some(value), StreamAdapter::PerBatch) if port == 0 => {
                        ports[port].extend(value.into_list().map_err(|_| not_a_list_error())?);
                    }
                    (Some(value), _) => ports[port].push(value),
                }
            }
        }
        for (port, values) in ports.into_iter().enumerate() {
            emitter.emit(port, Item::all(values)).await?;
        }
        Ok(())
    }

    async fn process_columns(&self, columns: Columns, emitter: &mut PipelineEmitter) -> Result<()> {
        self.cx.check()?;
        if let Some(result) = self.run_columns(&columns).await? {
            return emitter.emit_columns(0, result).await;
        }
        for items in columns.items() {
            self.process_items(items, emitter).await?;
        }
        Ok(())
    }

    /// Returns the result of the body's columnar fast path, if it has one for these columns.
    async fn run_columns(&self, columns: &Columns) -> Result<Option<Columns>> {
        let (StreamAdapter::PerBatch, Whole::Inline(body) | Whole::Compute(body)) = (self.adapter, self.body)
        else {
            return Ok(None);
        };
        let body = Arc::clone(body);
        let columns = columns.clone();
        let inputs = self.inputs.clone();
        let job = move |cx: &Context| Ok(body.run_columns(&columns, inputs, cx));
        if matches!(self.body, Whole::Inline(_)) {
            return begin_job(self.cx, job);
        }
        let pool = &self.run.engine.timeout_pool;
        pool.run_job(pool.acquire().await?, self.cx.clone(), job).await
    }
}

fn not_a_list_error() -> Error {
    Error::internal("a body that processes batches must return a list")
}

/// Adds `item` to an error that has none.
fn with_item(error: Error, item: Option<Value>) -> Error {
    match item {
        Some(item) if error.item().is_none() => error.with_item(&item),
        _ => error,
    }
}

/// Calls a whole-value body with each of `calls`. An error shows the input at `item_port` as its item.
async fn call_all(
    run: &Run,
    body: &Whole,
    calls: Vec<Inputs>,
    item_port: Option<usize>,
    cx: &Context,
) -> Result<Vec<Outputs>> {
    let item_of = move |inputs: &Inputs| inputs.get(item_port?).cloned();
    let call_each = move |body: &dyn NodeRun, calls: Vec<Inputs>, cx: &Context| {
        let limit = cx.max_value_bytes();
        let mut results = Vec::with_capacity(calls.len());
        let mut bytes = 0_u64;
        let is_batch = calls.len() > 1;
        for inputs in calls {
            cx.check()?;
            let item = item_of(&inputs);
            let outputs = expect_outputs(body.run(inputs, cx).map_err(|error| with_item(error, item))?)?;
            // The outputs for all items of a batch are in memory at the same time.
            for value in (0..outputs.len()).filter(|_| is_batch).filter_map(|index| outputs.get(index)) {
                bytes = bytes.saturating_add(Size::of(value, limit).bytes);
                cx.check_value_bytes("the outputs for one batch of items", bytes)?;
            }
            results.push(outputs);
        }
        Ok(results)
    };
    match body {
        Whole::Inline(body) => begin_job(cx, |cx| call_each(&**body, calls, cx)),
        Whole::Compute(body) => {
            // Runs on a thread that can be abandoned, so that the run returns in time.
            let body = Arc::clone(body);
            let pool = &run.engine.timeout_pool;
            pool.run_job(pool.acquire().await?, cx.clone(), move |cx| call_each(&*body, calls, cx)).await
        }
        Whole::Future(body) => {
            let mut results = Vec::with_capacity(calls.len());
            for inputs in calls {
                let item = item_of(&inputs);
                let outcome = body.run(inputs, cx.clone()).await;
                results.push(expect_outputs(outcome.map_err(|error| with_item(error, item))?)?);
            }
            Ok(results)
        }
        Whole::Scope(_) => Err(Error::internal("a workflow cannot be a stage")),
    }
}

fn expect_outputs(outcome: Outcome) -> Result<Outputs> {
    match outcome {
        Outcome::Done(outputs) => Ok(outputs),
        Outcome::Suspend(_) => Err(body_guard::cannot_suspend_error()),
    }
}

/// Polls all tasks on the current task. Returns the outputs of `count` nodes, some of which may have no task.
async fn join_local(count: usize, tasks: Vec<MemberTask>) -> Result<Vec<Outputs>, (usize, Error)> {
    let mut results: Vec<Outputs> = vec![Outputs::default(); count];
    let mut running: FuturesUnordered<MemberTask> = tasks.into_iter().collect();
    let mut link_closed = None;
    while let Some((index, result)) = running.next().await {
        record_result(index, result, &mut results, &mut link_closed)?;
    }
    link_closed.map_or(Ok(results), Err)
}

/// Spawns each task. Dropping this future aborts them.
async fn join_spawned(count: usize, tasks: Vec<MemberTask>) -> Result<Vec<Outputs>, (usize, Error)> {
    let mut results: Vec<Outputs> = vec![Outputs::default(); count];
    let mut running: JoinSet<(usize, Result<Outputs>)> = tasks.into_iter().collect();
    let mut link_closed = None;
    while let Some(joined) = running.join_next().await {
        let (index, result) =
            joined.map_err(|error| (0, Error::internal(format!("a stage's task failed: {error}"))))?;
        record_result(index, result, &mut results, &mut link_closed)?;
    }
    link_closed.map_or(Ok(results), Err)
}

/// Records a node's result. A closed link is only a symptom of another node's failure, so that error is deferred.
fn record_result(
    index: usize,
    result: Result<Outputs>,
    results: &mut [Outputs],
    link_closed: &mut Option<(usize, Error)>,
) -> Result<(), (usize, Error)> {
    match result {
        Ok(outputs) => results[index] = outputs,
        Err(error) if error.code() == LINK_CLOSED => *link_closed = Some((index, error)),
        Err(error) => return Err((index, error)),
    }
    Ok(())
}
