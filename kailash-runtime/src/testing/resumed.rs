//! Runs that resume in another process: restored in-memory state, journaled failures and time limits.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, Map, Result, Value,
    exec::{Clock, FailurePolicy, MemoryBlobStore, MemoryRunLog, SystemClock, Timestamp},
    expr::Expr,
    node::{Body, Context, Inputs, Outcome, Restore, Run, Whole},
    workflow::Params,
};

use super::{
    RuntimeFactory,
    harness::{Harness, failures, out, unfinished},
    node::{Flavour, TestNode, one},
    probes::Counter,
    samples::{assert_unchanged, value_samples},
    streams::{count_to, failing_after},
    suspension::{on_go_signal, waiting_node},
};
use crate::{Journal, ResumeCondition, RunError, RunSignal, Runtime, Settings, StartOptions};

/// Records the numbers that it receives, both when it runs and when it is restored.
#[derive(Clone, Default)]
struct StatefulBody {
    memory: Arc<Mutex<Vec<(&'static str, i64)>>>,
}

impl StatefulBody {
    fn record(&self, source: &'static str, inputs: &Inputs) -> Result<i64> {
        let value = inputs.int(0)?.unwrap_or(0);
        self.memory.lock().expect("no panic").push((source, value));
        Ok(value)
    }
}

impl Run for StatefulBody {
    fn run(&self, inputs: Inputs, _: &Context) -> Result<Outcome> {
        one(self.record("run", &inputs)?)
    }

    fn restore(&self) -> Option<&dyn Restore> {
        Some(self)
    }
}

impl Restore for StatefulBody {
    fn restore(&self, inputs: Inputs, at: Timestamp, cx: &Context) -> Result<()> {
        assert!(cx.clock().now() >= at, "it was in memory before");
        self.record("restored", &inputs).map(drop)
    }
}

/// Returns a harness that suspends idle runs, and its journal.
fn suspending_harness(make: &RuntimeFactory) -> (Harness, Journal) {
    let journal = Journal::new(Arc::new(MemoryRunLog::default()), Arc::new(MemoryBlobStore::default()));
    let mut harness = Harness::new(make);
    harness.settings = Settings { journal: Some(journal.clone()), park: true, ..Settings::default() };
    (harness, journal)
}

/// Starts the workflow and waits until its run is suspended.
async fn suspend(harness: &Harness, runtime: &Arc<dyn Runtime>) -> (kailash_core::RunId, ResumeCondition) {
    let handle = runtime.start(&harness.workflow(), Params::new()).expect("it starts");
    let run = handle.id();
    match handle.await {
        Err(RunError::Suspended { wait, .. }) => (run, wait),
        other => panic!("expected a suspended run, got {other:?}"),
    }
}

fn go() -> StartOptions {
    StartOptions { signal: Some(RunSignal::new("go", 1)), ..StartOptions::default() }
}

pub(super) async fn every_value_survives_a_task_and_the_journal(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    let samples: Vec<(usize, Value)> = value_samples().into_iter().enumerate().collect();
    for (index, sample) in &samples {
        let echo = TestNode::compute(|mut inputs, _| one(inputs.take(0).unwrap_or_default()));
        harness.node(&format!("sample{index}"), TestNode::constant(sample.clone()));
        harness.node(&format!("echo{index}"), echo.optional(&["x"]));
        harness.wire(&format!("sample{index}.out"), &format!("echo{index}.x"));
    }
    harness.node("waits", waiting_node(Flavour::Inline, &Counter::default(), on_go_signal));
    let (run, _) = suspend(&harness, &harness.runtime()).await;
    let journaled = journal.load(run).await.expect("known");
    let runtime = harness.runtime();
    let resumed = runtime.resume_with(&harness.workflow(), journaled, go()).expect("it resumes");
    let (results, _) = resumed.await.expect("it completes");
    for (index, sample) in &samples {
        assert_unchanged("journal", out(&results, &format!("echo{index}")), sample);
    }
}

pub(super) async fn now_is_the_journaled_start_of_the_run(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    let now = |_: Inputs, _: &Context| one(Expr::compile("now()")?.eval(Map::new())?);
    harness.node("before", TestNode::inline(now));
    harness.node("waits", waiting_node(Flavour::Inline, &Counter::default(), on_go_signal));
    harness.node("after", TestNode::compute(now).optional(&["x"])).wire("waits.out", "after.x");
    harness.node("timed", TestNode::compute(now).timeout_ms(60_000));
    let (run, _) = suspend(&harness, &harness.runtime()).await;
    let journaled = journal.load(run).await.expect("known");
    let start = Timestamp::from_unix_micros(journaled.began().unix_micros()).to_string();
    let runtime = harness.runtime();
    let resumed = runtime.resume_with(&harness.workflow(), journaled, go()).expect("it resumes");
    let (results, _) = resumed.await.expect("it completes");
    for node in ["before", "after", "timed"] {
        assert_eq!(out(&results, node).as_str(), Some(start.as_str()), "{node}");
    }
}

pub(super) async fn memory_of_another_process_is_restored(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    let stateful = StatefulBody::default();
    harness.node("seven", TestNode::constant(7)).wire("seven.out", "keeps.x");
    // Inline, so that it runs here under every runtime.
    let body = Body {
        whole: Some(Whole::Inline(Arc::new(stateful.clone()))),
        ..Body::compute_with(stateful.clone())
    };
    harness.node("keeps", TestNode::from_body(body).required(&["x"]));
    harness
        .node("waits", waiting_node(Flavour::Inline, &Counter::default(), on_go_signal))
        .wire("keeps.out", "waits.x");
    for (other, expected) in [(false, vec![("run", 7)]), (true, vec![("run", 7), ("restored", 7)])] {
        let runtime = harness.runtime();
        let (run, _) = suspend(&harness, &runtime).await;
        // A new runtime simulates another process.
        let runtime = if other { harness.runtime() } else { runtime };
        let journaled = journal.load(run).await.expect("known");
        runtime
            .resume_with(&harness.workflow(), journaled, go())
            .expect("it resumes")
            .await
            .expect("it completes");
        assert_eq!(std::mem::take(&mut *stateful.memory.lock().expect("no panic")), expected);
    }
}

pub(super) async fn failed_stream_node_is_named_after_a_restart(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    harness.settings.on_failure = FailurePolicy::SkipDependents;
    harness.node("count", count_to().set("to", 9));
    harness.node("fails", failing_after(2, || Err(Error::node("test.stage", "two are enough"))));
    harness
        .stream("count.out", "fails.items")
        .node("waits", waiting_node(Flavour::Inline, &Counter::default(), on_go_signal));
    let (run, _) = suspend(&harness, &harness.runtime()).await;
    let journaled = journal.load(run).await.expect("known");
    assert_eq!(journaled.failures()[0].node, "fails");
    let handle = harness.runtime().resume_with(&harness.workflow(), journaled, go()).expect("it resumes");
    assert_eq!(failures(&unfinished(handle.await)), [("fails", "test.stage")]);
}

pub(super) async fn time_limit_ends_a_wait_across_a_restart(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    harness.node("waits", waiting_node(Flavour::Inline, &Counter::default(), on_go_signal).timeout_ms(40));
    let (run, wait) = suspend(&harness, &harness.runtime()).await;
    let until = wait.until.expect("the run resumes at the limit");
    let remaining = until.saturating_since(SystemClock::default().now());
    assert!(remaining <= Duration::from_millis(40), "{remaining:?}");
    tokio::time::sleep(remaining).await;
    let journaled = journal.load(run).await.expect("known");
    let handle = harness.runtime().resume(&harness.workflow(), journaled).expect("it resumes");
    assert_eq!(failures(&unfinished(handle.await)), [("waits", "node.timeout")]);
}
