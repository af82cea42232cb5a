//! A retry reuses what its run has finished, and repeats a side effect only on request.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, RunStatus, Value,
    exec::{RetryPolicy, Timestamp},
    node::{OnItemError, Outcome, StreamAdapter, Wake},
    testing::SimulatedDisk,
    value,
    workflow::Params,
};
use kailash_runtime::{
    Journal, LocalRuntime, RetryOptions, RunSignal, Runtime, Settings, StartOptions, TimelineEntry,
    testing::{Counter, TestNode, TestWorkflow, one},
};

use super::fixtures::journal;

/// A node that counts its calls, and outputs its input `x`.
fn counted(calls: &Counter) -> TestNode {
    let calls = calls.clone();
    let body = move |mut inputs: kailash_core::node::Inputs, _: &_| {
        calls.hit();
        one(inputs.take(0).unwrap_or_default())
    };
    TestNode::inline(body).optional(&["x"])
}

/// A service that is down until it is repaired.
#[derive(Clone, Default)]
struct Service(Arc<AtomicBool>);

impl Service {
    fn repair(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// A node that outputs its input `x`, or fails with `kind` for the value 2 while the service is down.
    fn node(&self, kind: ErrorKind) -> TestNode {
        let is_up = Arc::clone(&self.0);
        let body =
            move |mut inputs: kailash_core::node::Inputs, _: &_| match inputs.take(0).unwrap_or(2.into()) {
                x if x == 2.into() && !is_up.load(Ordering::Relaxed) => {
                    Err(Error::new(kind, "test.down", "it is down"))
                }
                x => one(x),
            };
        TestNode::inline(body).optional(&["x"])
    }
}

/// Runs one workflow on one journal.
struct Retrier {
    flow: TestWorkflow,
    journal: Journal,
}

impl Retrier {
    fn new(flow: TestWorkflow) -> Self {
        Self { flow, journal: journal(&SimulatedDisk::default()) }
    }

    fn runtime(&self) -> LocalRuntime {
        let settings = Settings { journal: Some(self.journal.clone()), park: true, ..Settings::default() };
        LocalRuntime::with_settings(self.flow.services(), settings).expect("settings")
    }

    async fn start(&self, params: Params, start: StartOptions) -> RunId {
        let run = RunId::generate();
        let start = StartOptions { id: Some(run), ..start };
        drop(self.runtime().start_with(&self.flow.workflow(), params, start).expect("it starts").await);
        run
    }

    async fn run(&self, params: Params) -> RunId {
        self.start(params, StartOptions::default()).await
    }

    async fn retry(&self, run: RunId, params: Params, from_start: bool, repeat: &[&str]) -> Result<RunId> {
        let mut options = RetryOptions::default();
        options.from_start = from_start;
        options.repeat = repeat.iter().map(|node| (*node).into()).collect();
        let past = self.journal.load(run).await?;
        let params = past.params().clone().overridden(params);
        let workflow = self.flow.workflow();
        let carried =
            self.runtime().replayer(&workflow).expect("a plan").carry_over(past, &workflow, &options)?;
        Ok(self.start(params, StartOptions { carried: Some(carried), ..StartOptions::default() }).await)
    }

    /// Returns `completed`, or the code of the run's error.
    async fn end_of(&self, run: RunId) -> String {
        let summary = self.journal.summary(run).await.expect("a journal");
        let error = summary.end.as_ref().and_then(|end| end.error.as_ref());
        error.map_or(summary.status().as_str(), Error::code).to_owned()
    }
}

/// `read` ──> `send`, which has a side effect ──> `store`, which fails while `service` is down.
fn read_send_store(reads: &Counter, sends: &Counter, service: &Service) -> Retrier {
    let mut flow = TestWorkflow::new();
    flow.node("read", counted(reads).set("x", 2)).node("send", counted(sends).effectful());
    flow.node("store", service.node(ErrorKind::Unavailable))
        .wire("read.out", "send.x")
        .wire("send.out", "store.x");
    Retrier::new(flow)
}

#[tokio::test]
async fn retry_runs_the_failed_node_and_from_the_start_also_those_without_effects() {
    for (from_start, expected_reads) in [(false, 1), (true, 2)] {
        let [reads, sends] = [Counter::default(), Counter::default()];
        let service = Service::default();
        let retrier = read_send_store(&reads, &sends, &service);
        let failed = retrier.run(Params::new()).await;
        service.repair();
        let retry = retrier.retry(failed, Params::new(), from_start, &[]).await.unwrap();
        assert_eq!(retrier.end_of(retry).await, "completed");
        assert_eq!((reads.get(), sends.get()), (expected_reads, 1));
        let nodes = TimelineEntry::latest_of_each(retrier.journal.timeline(retry).await.unwrap());
        assert_eq!(
            nodes.iter().map(|node| node.notes.is_reused).collect::<Vec<_>>(),
            [!from_start, true, false]
        );
    }
}

#[tokio::test]
async fn effect_with_other_inputs_is_repeated_only_on_request_however_often_the_run_is_retried() {
    let sends = Counter::default();
    let retrier = read_send_store(&Counter::default(), &sends, &Service::default());
    let mut run = retrier.run(Params::new()).await;
    for _ in 0..2 {
        let earlier = run;
        run = retrier.retry(earlier, Params::new().with("read", "x", 3), false, &[]).await.unwrap();
        retrier.journal.prune(earlier).await.unwrap();
        assert_eq!((retrier.end_of(run).await.as_str(), sends.get()), ("retry.changed", 1));
    }
    assert_eq!(retrier.retry(run, Params::new(), false, &["sned"]).await.unwrap_err().code(), "retry.node");
    let run = retrier.retry(run, Params::new(), false, &["send"]).await.unwrap();
    assert_eq!((retrier.end_of(run).await.as_str(), sends.get()), ("completed", 2));
}

#[tokio::test]
async fn effect_in_doubt_is_repeated_only_on_request() {
    let service = Service::default();
    let mut timed_out = TestWorkflow::new();
    timed_out.node("send", service.node(ErrorKind::Timeout).effectful());
    // `send` has started when the other node ends the run.
    let mut abandoned = TestWorkflow::new();
    let is_up = Arc::clone(&service.0);
    let hangs = TestNode::future(move |_, _| {
        let is_up = is_up.load(Ordering::Relaxed);
        async move { if is_up { one(1) } else { std::future::pending().await } }
    });
    abandoned.node("send", hangs.effectful()).node("other", service.node(ErrorKind::Invalid));
    // A stream has had the effects of its first items.
    let mut streamed = TestWorkflow::new();
    streamed.node("count", kailash_runtime::testing::count_to().set("to", 3));
    streamed.node("send", service.node(ErrorKind::Invalid).effectful().lifted(StreamAdapter::PerItem));
    streamed.stream("count.out", "send.x");

    // The connection broke after the request was sent.
    let mut interrupted = TestWorkflow::new();
    let is_up = Arc::clone(&service.0);
    let breaks = TestNode::inline(move |_, _| match is_up.load(Ordering::Relaxed) {
        true => one(1),
        false => Err(Error::new(ErrorKind::Unavailable, "test.io", "it broke").with_retry(Retry::Never)),
    });
    interrupted.node("send", breaks.effectful());

    let mut failed = Vec::new();
    for flow in [timed_out, abandoned, streamed, interrupted] {
        let retrier = Retrier::new(flow);
        failed.push((retrier.run(Params::new()).await, retrier));
    }
    service.repair();
    for (run, retrier) in failed {
        let error = retrier.retry(run, Params::new(), false, &[]).await.unwrap_err();
        assert_eq!((error.code(), error.hint().unwrap().contains("--repeat send")), ("retry.in_doubt", true));
        let retry = retrier.retry(run, Params::new(), false, &["send"]).await.unwrap();
        assert_eq!(retrier.end_of(retry).await, "completed");
    }
}

/// Sends each of three items, and then fails for the second one while `service` is down.
#[tokio::test]
async fn effect_of_a_stream_is_not_repeated_when_its_first_node_is_renamed() {
    let sends = Counter::default();
    let service = Service::default();
    let version = |source: &str| {
        let mut flow = TestWorkflow::new();
        flow.node(source, kailash_runtime::testing::count_to().set("to", 3));
        flow.node("send", counted(&sends).effectful().lifted(StreamAdapter::PerItem));
        flow.node("store", service.node(ErrorKind::Invalid).optional(&["after"]));
        flow.stream(&format!("{source}.out"), "send.x").wire("send.out", "store.after");
        flow
    };
    let first = Retrier::new(version("count"));
    let run = first.run(Params::new()).await;
    service.repair();

    let renamed = Retrier { flow: version("source"), journal: first.journal.clone() };
    let replayer = first.runtime().replayer(&first.flow.workflow()).unwrap();
    let past = first.journal.load(run).await.unwrap();
    let carried = replayer.carry_over(past, &renamed.flow.workflow(), &RetryOptions::default()).unwrap();
    let retry = renamed
        .start(Params::new(), StartOptions { carried: Some(carried), ..StartOptions::default() })
        .await;
    assert_eq!((renamed.end_of(retry).await.as_str(), sends.get()), ("retry.changed", 3));
    let repeated = renamed.retry(retry, Params::new(), false, &["send"]).await.unwrap();
    assert_eq!((renamed.end_of(repeated).await.as_str(), sends.get()), ("completed", 6));
}

fn for_each(sends: &Counter, service: &Service, on_error: OnItemError) -> TestWorkflow {
    let mut inner = TestWorkflow::new();
    inner.node("send", counted(sends).effectful()).node("store", service.node(ErrorKind::Invalid));
    inner.wire("send.out", "store.x");
    let mut flow = TestWorkflow::new();
    flow.node("each", inner.each(&[(0, "send.x")], "store.out", 1, on_error).set("items", value!([1, 2, 3])));
    flow
}

#[tokio::test]
async fn retry_of_a_loop_continues_at_the_failed_item() {
    let sends = Counter::default();
    let service = Service::default();
    let retrier = Retrier::new(for_each(&sends, &service, OnItemError::Fail));
    let failed = retrier.run(Params::new()).await;
    assert_eq!(sends.get(), 2);
    service.repair();
    let retry = retrier.retry(failed, Params::new(), true, &[]).await.unwrap();
    assert_eq!((retrier.end_of(retry).await.as_str(), sends.get()), ("completed", 3));
}

#[tokio::test]
async fn loop_that_tolerates_failures_does_not_hide_a_changed_effect() {
    let sends = Counter::default();
    let mut flow = for_each(&sends, &Service::default(), OnItemError::Null);
    flow.node("last", TestNode::fail("test.last").optional(&["x"])).wire("each.out", "last.x");
    let retrier = Retrier::new(flow);
    let failed = retrier.run(Params::new()).await;
    let shifted = Params::new().with("each", "items", value!([0, 4, 5, 1]));
    let retry = retrier.retry(failed, shifted, false, &[]).await.unwrap();
    assert_eq!((retrier.end_of(retry).await.as_str(), sends.get()), ("retry.changed", 3));
}

/// As in a saga: had the step succeeded in the retry, the run would go on although its reservation was undone.
#[tokio::test]
async fn handled_failure_beside_effects_is_kept() {
    let [reserves, undos] = [Counter::default(), Counter::default()];
    let service = Service::default();
    let mut step = TestWorkflow::new();
    step.node("charge", service.node(ErrorKind::Invalid));
    let mut saga = TestWorkflow::new();
    saga.node("reserve", counted(&reserves).effectful());
    saga.node("step", step.catching(&[], "charge.out").optional(&["x"])).wire("reserve.out", "step.x");
    saga.node("undo", counted(&undos).effectful()).wire("step.error", "undo.x");
    saga.node("raise", TestNode::fail("test.undone").optional(&["x"])).wire("undo.out", "raise.x");
    let mut flow = TestWorkflow::new();
    flow.node("saga", saga.nested(&[], &["step.out"], None));
    let retrier = Retrier::new(flow);
    let failed = retrier.run(Params::new()).await;
    service.repair();
    let retry = retrier.retry(failed, Params::new(), true, &[]).await.unwrap();
    assert_eq!((retrier.end_of(retry).await.as_str(), reserves.get(), undos.get()), ("test.undone", 1, 1));
    let retry = retrier.retry(retry, Params::new(), false, &["saga"]).await.unwrap();
    assert_eq!((retrier.end_of(retry).await.as_str(), reserves.get(), undos.get()), ("completed", 2, 1));
}

#[tokio::test]
async fn resumed_retry_still_knows_the_earlier_effects_and_its_time() {
    let sends = Counter::default();
    let service = Service::default();
    let waits = TestNode::inline(|inputs, cx| match inputs.woken() {
        Some(_) => one(cx.logical_time().unix_micros()),
        None => Ok(Outcome::Suspend(Wake::Signal("go".into()))),
    });
    let mut flow = TestWorkflow::new();
    flow.node("wait", waits.suspending()).node("send", counted(&sends).effectful());
    flow.node("store", service.node(ErrorKind::Invalid).set("x", 2).optional(&["x", "after"]));
    flow.wire("wait.out", "send.x").wire("send.out", "store.after");
    let retrier = Retrier::new(flow);
    let workflow = retrier.flow.workflow();
    let signal = async |run| {
        let start =
            StartOptions { signal: Some(RunSignal::new("go", Value::Null)), ..StartOptions::default() };
        let past = retrier.journal.load(run).await.unwrap();
        drop(retrier.runtime().resume_with(&workflow, past, start).unwrap().await);
    };
    let logical_time = Some(Timestamp::from_unix_micros(7));
    let failed = retrier.start(Params::new(), StartOptions { logical_time, ..StartOptions::default() }).await;
    signal(failed).await;
    service.repair();

    let mut options = RetryOptions::default();
    options.from_start = true;
    let past = retrier.journal.load(failed).await.unwrap();
    let carried =
        Some(retrier.runtime().replayer(&workflow).unwrap().carry_over(past, &workflow, &options).unwrap());
    let retry =
        retrier.start(Params::new(), StartOptions { logical_time, carried, ..StartOptions::default() }).await;
    assert_eq!(retrier.journal.summary(retry).await.unwrap().status(), RunStatus::Suspended);
    retrier.journal.prune(failed).await.unwrap();
    signal(retry).await;
    assert_eq!((retrier.end_of(retry).await.as_str(), sends.get()), ("completed", 1));
}

#[tokio::test]
async fn timeline_has_the_attempts_the_printed_text_and_the_values_of_a_node() {
    let flaky = TestNode::inline(|_, cx| {
        cx.print(&format!("attempt {} with token=hunter2\n", cx.attempt()));
        match cx.attempt() {
            1 => Err(Error::node("test.busy", "it is busy").with_retry(Retry::Now)),
            _ => one(value!({"n": 1, "password": "hunter2"})),
        }
    });
    let mut flow = TestWorkflow::new();
    let twice = RetryPolicy { max_attempts: 2, delay_ms: 0, ..RetryPolicy::default() };
    flow.node("flaky", flaky.optional(&["x"]).set("x", 5).retry(twice));
    let retrier = Retrier::new(flow);
    let run = retrier.run(Params::new()).await;
    let mut nodes = retrier.journal.timeline(run).await.unwrap();
    let replayer = retrier.runtime().replayer(&retrier.flow.workflow()).unwrap();
    replayer.add_values(retrier.journal.load(run).await.unwrap(), &mut nodes).unwrap();
    let [TimelineEntry { notes, inputs, outputs, .. }] = &nodes[..] else { panic!("{nodes:?}") };
    assert_eq!((notes.retries, &notes.retried_errors[..]), (1, &["it is busy".to_owned()][..]));
    assert_eq!(notes.printed, "attempt 1 with token=***\nattempt 2 with token=***\n");
    assert_eq!(inputs.clone().map(Value::from), Some(value!({"x": 5})));
    assert_eq!(outputs.clone().map(Value::from), Some(value!({"out": {"n": 1, "password": "***"}})));
}
