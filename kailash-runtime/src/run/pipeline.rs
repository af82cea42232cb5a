//! Nodes joined by stream connections, run concurrently over bounded links.
//!
//! ```text
//! source ──> [batch batch batch] ──> stage ──> [batch ...] ──> stage
//!               a full link makes its producer wait
//! ```

use std::{panic::AssertUnwindSafe, sync::Arc};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use kailash_core::{
    Error, Result, Size, Value,
    columns::Columns,
    exec::Monotonic,
    expr::MemoryCeiling,
    node::{
        Context, Emit, Inputs, Item, Outcome, Outputs, Progress, Run as NodeRun, StreamAdapter, Streaming,
        UnitKey, Whole,
    },
};
use tokio::{
    sync::mpsc::{self, Receiver, Sender},
    task::JoinSet,
};

use super::{
    Run, body,
    engine::Compute,
    links::{Batch, Delivery, LINK_CLOSED, Links},
    stream_warnings::{CollectedSize, report_end},
};
use crate::{
    plan::{Form, PipelineMember, PipelinePlan},
    schedule::too_many,
};

/// Runs every node of a pipeline to its end and gives the outputs of all of them, in the order of their slots.
pub(crate) async fn run(
    run: &Arc<Run>,
    plan: Arc<PipelinePlan>,
    mut inputs: Inputs,
    cx: &Context,
    deadline: Option<Monotonic>,
) -> Result<Outcome> {
    let skipped = run.with_schedule(|schedule| schedule.skipped_members(cx.key()));
    let keys = run.shared.members(cx.key());
    let member = |(at, (member, key)): (usize, (&PipelineMember, &UnitKey))| {
        let mut own: Inputs = member.inputs.clone().map(|input| inputs.take(input)).collect();
        if skipped.get(at) == Some(&true) {
            return None;
        }
        let extra = member.open.and_then(|node| run.with_schedule(|schedule| schedule.extra(node)));
        if let Some(extra) = extra {
            own.set_extra(extra);
        }
        let mut cx = cx.clone();
        let attempt = cx.attempt();
        cx.set_unit(*key, attempt, deadline);
        Some(Given { inputs: own, cx })
    };
    let given = plan.members.iter().zip(&keys).enumerate().map(member).collect();
    let tasks = connect(run, &plan, given);
    let results = match run.engine.compute {
        Compute::Here => together(plan.members.len(), tasks).await,
        Compute::Pool { .. } => apart(plan.members.len(), tasks).await,
    };
    let results = results.map_err(|(member, error)| {
        run.record_failed_member(cx.key(), keys[member]);
        error
    })?;
    let mut outputs = Vec::new();
    for (member, given) in plan.members.iter().zip(results) {
        outputs.extend(given.into_iter().chain(std::iter::repeat(None)).take(member.collects.len()));
    }
    Ok(Outcome::Done(outputs.into_iter().collect()))
}

/// What one node of a pipeline gets besides its stream.
struct Given {
    inputs: Inputs,
    cx: Context,
}

type Task = BoxFuture<'static, (usize, Result<Outputs>)>;

/// One task for each node that runs, joined by links.
fn connect(run: &Arc<Run>, plan: &Arc<PipelinePlan>, given: Vec<Option<Given>>) -> Vec<Task> {
    let capacity = run.engine.settings.link_capacity;
    let (senders, receivers): (Vec<Sender<Delivery>>, Vec<Receiver<Delivery>>) =
        plan.members.iter().map(|_| mpsc::channel(capacity)).unzip();
    let runs: Vec<bool> = given.iter().map(Option::is_some).collect();
    let tasks = receivers.into_iter().zip(given).enumerate().filter_map(|(at, (receiver, given))| {
        let given = given?;
        let links = plan.links.iter().filter(|link| link.from == at && runs[link.to]);
        let links = links.map(|link| (link.output, link.input, senders[link.to].clone())).collect();
        let collected = plan.members[at].collects.iter().map(|collects| collects.then(Vec::new));
        let mut out =
            Links { links, collected: collected.collect(), size: CollectedSize::new(given.cx.clone()) };
        let (run, plan) = (Arc::clone(run), Arc::clone(plan));
        let work = async move {
            let whole = member_run(&run, &plan.members[at], given, receiver, &mut out).await?;
            out.outputs(whole)
        };
        let result = AssertUnwindSafe(work).catch_unwind().map(move |result| {
            (at, result.unwrap_or_else(|panic| body::guarded(|| std::panic::resume_unwind(panic))))
        });
        Some(result.boxed())
    });
    // The senders kept here end with this function, so that a stage sees the end when its producers are through.
    tasks.collect()
}

async fn member_run(
    run: &Run,
    member: &PipelineMember,
    given: Given,
    mut receiver: Receiver<Delivery>,
    out: &mut Links,
) -> Result<Outputs> {
    let Given { inputs, cx } = given;
    let cx = &cx;
    match &member.form {
        Form::Own(Streaming::Source(factory)) => {
            let mut source = factory.open(inputs, cx)?;
            while source.pull(cx, out).await? == Progress::More {
                cx.check()?;
            }
            source.finish(cx).await
        }
        Form::Own(Streaming::Stage(factory)) => {
            let mut stage = factory.open(inputs, cx)?;
            while let Some((port, batch)) = receiver.recv().await {
                cx.check()?;
                match batch {
                    Batch::Items(items) => stage.process(port, items, cx, out).await?,
                    Batch::Columns(columns) => stage.process_columns(port, columns, cx, out).await?,
                }
            }
            stage.finish(cx, out).await
        }
        Form::Lifted { body, lift, port } => {
            let cx = &cx.clone().for_stream();
            let lifted =
                Lifted { run, body, lift: *lift, port: *port, outputs: member.collects.len(), inputs, cx };
            while let Some((_, batch)) = receiver.recv().await {
                match batch {
                    Batch::Items(items) => lifted.items(items, out).await?,
                    Batch::Columns(columns) => lifted.columns(columns, out).await?,
                }
            }
            report_end(cx);
            Ok(Outputs::default())
        }
    }
}

/// A whole form that takes a stream at input `port`.
struct Lifted<'a> {
    run: &'a Run,
    body: &'a Whole,
    lift: StreamAdapter,
    port: usize,
    /// How many outputs it has.
    outputs: usize,
    inputs: Inputs,
    cx: &'a Context,
}

impl Lifted<'_> {
    async fn items(&self, items: Vec<Item>, out: &mut Links) -> Result<()> {
        self.cx.check()?;
        let items = Item::values(items);
        let with = |value| {
            let mut inputs = self.inputs.clone();
            inputs.set(self.port, value);
            inputs
        };
        let calls: Vec<Inputs> = match self.lift {
            StreamAdapter::PerBatch => vec![with(Value::list(items))],
            StreamAdapter::PerItem => items.into_iter().map(with).collect(),
        };
        let mut ports: Vec<Vec<Value>> = vec![Vec::new(); self.outputs];
        for outputs in call_all(self.run, self.body, calls, self.cx).await? {
            if outputs.len() > ports.len() {
                return Err(too_many(outputs.len(), ports.len()));
            }
            for (port, value) in outputs.into_iter().enumerate() {
                match (value, self.lift) {
                    (None, _) => {}
                    (Some(value), StreamAdapter::PerBatch) if port == 0 => {
                        ports[port].extend(value.into_list().map_err(|_| not_a_list())?);
                    }
                    (Some(value), _) => ports[port].push(value),
                }
            }
        }
        for (port, values) in ports.into_iter().enumerate() {
            out.emit(port, Item::all(values)).await?;
        }
        Ok(())
    }

    async fn columns(&self, columns: Columns, out: &mut Links) -> Result<()> {
        self.cx.check()?;
        if let Some(result) = self.run_columns(&columns).await? {
            return out.emit_columns(0, result).await;
        }
        for items in columns.items() {
            self.items(items, out).await?;
        }
        Ok(())
    }

    /// The result of the body's fast path, if it has one for these columns.
    async fn run_columns(&self, columns: &Columns) -> Result<Option<Columns>> {
        let (StreamAdapter::PerBatch, Whole::Inline(body) | Whole::Compute(body)) = (self.lift, self.body)
        else {
            return Ok(None);
        };
        let (body, columns, inputs, cx) =
            (Arc::clone(body), columns.clone(), self.inputs.clone(), self.cx.clone());
        let job = move || {
            let _ceiling = MemoryCeiling::set(cx.max_value_bytes());
            Ok(body.run_columns(&columns, inputs, &cx))
        };
        if matches!(self.body, Whole::Inline(_)) {
            return job();
        }
        let lane = &self.run.engine.lane;
        lane.job(lane.seat().await?, job).await
    }
}

fn not_a_list() -> Error {
    Error::internal("a body that works on batches must give a list")
}

/// Calls a whole-value body with each of `calls`.
async fn call_all(run: &Run, body: &Whole, calls: Vec<Inputs>, cx: &Context) -> Result<Vec<Outputs>> {
    let one_by_one = |body: &dyn NodeRun, calls: Vec<Inputs>, cx: &Context| {
        let limit = cx.max_value_bytes();
        let _ceiling = MemoryCeiling::set(limit);
        let (mut given, mut bytes, is_batch) = (Vec::with_capacity(calls.len()), 0_u64, calls.len() > 1);
        for inputs in calls {
            cx.check()?;
            let outputs = outputs(body.run(inputs, cx)?)?;
            // The outputs for all items of a batch are in memory at the same time.
            for value in (0..outputs.len()).filter(|_| is_batch).filter_map(|at| outputs.get(at)) {
                bytes = bytes.saturating_add(Size::of(value, limit).bytes);
                cx.check_value_bytes("the outputs for one batch of items", bytes)?;
            }
            given.push(outputs);
        }
        Ok(given)
    };
    match body {
        Whole::Inline(body) => one_by_one(&**body, calls, cx),
        Whole::Compute(body) => {
            // On a thread that can be left behind, so that the run answers in time.
            let (body, cx) = (Arc::clone(body), cx.clone());
            let seat = run.engine.lane.seat().await?;
            run.engine.lane.job(seat, move || one_by_one(&*body, calls, &cx)).await
        }
        Whole::Future(body) => {
            let mut given = Vec::with_capacity(calls.len());
            for inputs in calls {
                given.push(outputs(body.run(inputs, cx.clone()).await?)?);
            }
            Ok(given)
        }
        Whole::Scope(_) => Err(Error::internal("a workflow cannot be a stage")),
    }
}

fn outputs(outcome: Outcome) -> Result<Outputs> {
    match outcome {
        Outcome::Done(outputs) => Ok(outputs),
        Outcome::Suspend(_) => Err(body::no_suspension()),
    }
}

/// All on the task that drives the run. Gives the outputs of `count` nodes, of which some may have no task.
async fn together(count: usize, tasks: Vec<Task>) -> Result<Vec<Outputs>, (usize, Error)> {
    let mut results: Vec<Outputs> = vec![Outputs::default(); count];
    let mut running: FuturesUnordered<Task> = tasks.into_iter().collect();
    let mut echo = None;
    while let Some((at, result)) = running.next().await {
        note(at, result, &mut results, &mut echo)?;
    }
    echo.map_or(Ok(results), Err)
}

/// Each on a task of its own; they end with this future.
async fn apart(count: usize, tasks: Vec<Task>) -> Result<Vec<Outputs>, (usize, Error)> {
    let mut results: Vec<Outputs> = vec![Outputs::default(); count];
    let mut running: JoinSet<(usize, Result<Outputs>)> = tasks.into_iter().collect();
    let mut echo = None;
    while let Some(joined) = running.join_next().await {
        let (at, result) =
            joined.map_err(|error| (0, Error::internal(format!("a stage's task: {error}"))))?;
        note(at, result, &mut results, &mut echo)?;
    }
    echo.map_or(Ok(results), Err)
}

/// Takes a node's result. That a link was closed is only the echo of a failure that is still to be heard of.
fn note(
    at: usize,
    result: Result<Outputs>,
    results: &mut [Outputs],
    echo: &mut Option<(usize, Error)>,
) -> Result<(), (usize, Error)> {
    match result {
        Ok(outputs) => results[at] = outputs,
        Err(error) if error.code() == LINK_CLOSED => *echo = Some((at, error)),
        Err(error) => return Err((at, error)),
    }
    Ok(())
}
