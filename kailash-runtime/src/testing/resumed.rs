//! Runs that go on in another process: what its memory held, and what their journal says of failures and limits.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, Result,
    exec::{Clock, FailurePolicy, MemoryBlobStore, MemoryRunLog, SystemClock, Timestamp},
    node::{Body, Context, Inputs, Outcome, Restore, Run, Whole},
    workflow::Params,
};

use super::{
    Make,
    lab::{Lab, failures, unfinished},
    node::{Flavour, Node, one},
    streams::{count_to, failing_after},
    suspension::{for_go, waits},
    tools::Counter,
};
use crate::{Journal, ResumeCondition, RunError, Runtime, Settings, StartOptions};

/// Keeps the numbers that it was given, and restores them.
#[derive(Clone, Default)]
struct Keeps {
    memory: Arc<Mutex<Vec<(&'static str, i64)>>>,
}

impl Keeps {
    fn keep(&self, how: &'static str, inputs: &Inputs) -> Result<i64> {
        let given = inputs.int(0)?.unwrap_or(0);
        self.memory.lock().expect("no panic").push((how, given));
        Ok(given)
    }
}

impl Run for Keeps {
    fn run(&self, inputs: Inputs, _: &Context) -> Result<Outcome> {
        one(self.keep("run", &inputs)?)
    }

    fn restore(&self) -> Option<&dyn Restore> {
        Some(self)
    }
}

impl Restore for Keeps {
    fn restore(&self, inputs: Inputs, at: Timestamp, cx: &Context) -> Result<()> {
        assert!(cx.clock().now() >= at, "it was in memory before");
        self.keep("restored", &inputs).map(drop)
    }
}

/// A lab whose runs are suspended while they wait, with their journal.
fn suspending(make: &Make) -> (Lab, Journal) {
    let journal = Journal::new(Arc::new(MemoryRunLog::default()), Arc::new(MemoryBlobStore::default()));
    let mut lab = Lab::new(make);
    lab.settings = Settings { journal: Some(journal.clone()), park: true, ..Settings::default() };
    (lab, journal)
}

/// Starts the workflow and waits until its run is suspended.
async fn suspend(lab: &Lab, runtime: &Arc<dyn Runtime>) -> (kailash_core::RunId, ResumeCondition) {
    let handle = runtime.start(&lab.workflow(), Params::new()).expect("it starts");
    let run = handle.id();
    match handle.await {
        Err(RunError::Suspended { wait, .. }) => (run, wait),
        other => panic!("the run is suspended, but: {other:?}"),
    }
}

fn go() -> StartOptions {
    StartOptions { signal: Some(("go".into(), 1.into())), ..StartOptions::default() }
}

pub(super) async fn memory_of_another_process_is_restored(make: Make) {
    let (mut lab, journal) = suspending(&make);
    let keeps = Keeps::default();
    lab.node("seven", Node::give(7)).wire("seven.out", "keeps.x");
    // Inline, so that it runs here under every runtime.
    let body =
        Body { whole: Some(Whole::Inline(Arc::new(keeps.clone()))), ..Body::compute_with(keeps.clone()) };
    lab.node("keeps", Node::of(body).needs(&["x"]));
    lab.node("waits", waits(Flavour::Inline, &Counter::default(), for_go)).wire("keeps.out", "waits.x");
    for (other, expected) in [(false, vec![("run", 7)]), (true, vec![("run", 7), ("restored", 7)])] {
        let runtime = lab.runtime();
        let (run, _) = suspend(&lab, &runtime).await;
        // A runtime of its own stands for another process.
        let runtime = if other { lab.runtime() } else { runtime };
        let past = journal.load(run).await.expect("known");
        runtime.resume_with(&lab.workflow(), past, go()).expect("it resumes").await.expect("it completes");
        assert_eq!(std::mem::take(&mut *keeps.memory.lock().expect("no panic")), expected);
    }
}

pub(super) async fn a_failed_node_of_a_stream_is_named_after_a_restart(make: Make) {
    let (mut lab, journal) = suspending(&make);
    lab.settings.on_failure = FailurePolicy::SkipDependents;
    lab.node("count", count_to().set("to", 9));
    lab.node("fails", failing_after(2, || Err(Error::node("test.stage", "two are enough"))));
    lab.stream("count.out", "fails.items").node("waits", waits(Flavour::Inline, &Counter::default(), for_go));
    let (run, _) = suspend(&lab, &lab.runtime()).await;
    let past = journal.load(run).await.expect("known");
    assert_eq!(past.failures()[0].node, "fails");
    let handle = lab.runtime().resume_with(&lab.workflow(), past, go()).expect("it resumes");
    assert_eq!(failures(&unfinished(handle.await)), [("fails", "test.stage")]);
}

pub(super) async fn a_time_limit_ends_a_wait_over_a_restart(make: Make) {
    let (mut lab, journal) = suspending(&make);
    lab.node("waits", waits(Flavour::Inline, &Counter::default(), for_go).timeout_ms(40));
    let (run, wait) = suspend(&lab, &lab.runtime()).await;
    let until = wait.until.expect("the run resumes at the limit");
    let left = until.saturating_since(SystemClock::default().now());
    assert!(left <= Duration::from_millis(40), "{left:?}");
    tokio::time::sleep(left).await;
    let past = journal.load(run).await.expect("known");
    let handle = lab.runtime().resume(&lab.workflow(), past).expect("it resumes");
    assert_eq!(failures(&unfinished(handle.await)), [("waits", "node.timeout")]);
}
