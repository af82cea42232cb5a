//! Runs that are suspended and resumed, because they only wait or because their process shuts down.

use std::sync::Arc;

use kailash_core::{
    ErrorKind, RunId, RunStatus, Value,
    event::EventKind,
    exec::{Clock, MemoryBlobStore, MemoryRunLog, SystemClock},
    node::Wake,
    value,
    workflow::Params,
};

use super::{
    RuntimeFactory,
    events::collect_events,
    harness::{Harness, out},
    node::{FLAVOURS, Flavour, TestNode, one},
    probes::{Counter, Gate},
    suspension::{in_ms, on_go_signal, waiting_node},
};
use crate::{Journal, NodeStatus, ResumeCondition, RunError, RunSignal, StartOptions};

/// Returns a harness that suspends idle runs, and its journal.
fn suspending_harness(make: &RuntimeFactory) -> (Harness, Journal) {
    let journal = Journal::new(Arc::new(MemoryRunLog::default()), Arc::new(MemoryBlobStore::default()));
    let mut harness = Harness::new(make);
    harness.settings.journal = Some(journal.clone());
    harness.settings.park = true;
    (harness, journal)
}

fn expect_suspended(outcome: crate::Outcome) -> ResumeCondition {
    match outcome {
        Err(RunError::Suspended { wait, .. }) => wait,
        other => panic!("expected a suspended run, got {other:?}"),
    }
}

pub(super) async fn suspended_run_resumes_where_it_stopped(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let (mut harness, journal) = suspending_harness(&make);
        let before = Counter::default();
        let calls = Counter::default();
        let counted = before.clone();
        harness.node(
            "before",
            TestNode::inline(move |_, _| {
                counted.hit();
                one(1)
            }),
        );
        harness.node("waits", waiting_node(flavour, &calls, on_go_signal)).wire("before.out", "waits.x");
        let (runtime, workflow) = harness.ready();
        let handle = runtime.start(&workflow, Params::new()).expect("it starts");
        let run = handle.id();
        let late = handle.control();
        let wait = expect_suspended(handle.await);
        assert_eq!(wait, ResumeCondition { until: None, signals: vec!["go".into()] });
        assert_eq!(late.signal("go", 0).await.expect_err("the run is suspended").code(), "run.over");
        assert_eq!(journal.summary(run).await.expect("known").wait, Some(wait.clone()));

        let journaled = journal.load(run).await.expect("known");
        let resumed = runtime.resume(&workflow, journaled).expect("the run resumes");
        assert_eq!(expect_suspended(resumed.await), wait, "nothing woke it");

        let journaled = journal.load(run).await.expect("known");
        let start = StartOptions { signal: Some(RunSignal::new("go", value!(5))), ..StartOptions::default() };
        let handle = runtime.resume_with(&workflow, journaled, start).expect("the run resumes");
        let (results, _) = handle.await.expect("the run completes");
        assert_eq!(*out(&results, "waits"), value!(5), "{flavour:?}");
        assert_eq!((before.get(), calls.get()), (1, 2), "{flavour:?}: completed nodes do not run again");
        assert_eq!(journal.summary(run).await.expect("known").wait, None);
    }
}

pub(super) async fn suspended_run_wakes_for_a_timer_that_expired_meanwhile(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    let calls = Counter::default();
    harness.node("waits", waiting_node(Flavour::Future, &calls, || Wake::At(in_ms(30))));
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let run = handle.id();
    let until = expect_suspended(handle.await).until.expect("a time");
    tokio::time::sleep(until.saturating_since(SystemClock::default().now())).await;
    let journaled = journal.load(run).await.expect("known");
    let handle = runtime.resume(&workflow, journaled).expect("the run resumes");
    assert_eq!(*out(&handle.await.expect("the run completes").0, "waits"), value!("time"));
}

pub(super) async fn workflow_timeout_ends_a_suspended_run(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    harness.node("waits", waiting_node(FLAVOURS[0], &Counter::default(), on_go_signal));
    let mut document = harness.builder.document().clone();
    document.timeout_ms = Some(200);
    harness.builder = document.into();
    let (runtime, workflow) = harness.ready();

    let mut outcome = runtime.start(&workflow, Params::new()).expect("it starts").await;
    while let Err(RunError::Suspended { run, wait }) = outcome {
        // A host resumes the run at this time.
        let until = wait.until.expect("the timeout wakes the run");
        tokio::time::sleep(until.saturating_since(SystemClock::default().now())).await;
        let journaled = journal.load(run).await.expect("known");
        outcome = runtime.resume(&workflow, journaled).expect("the run resumes").await;
    }

    assert_eq!(kailash_core::Error::from(outcome.expect_err("it times out")).code(), "run.timeout");
}

pub(super) async fn signal_sent_before_suspension_is_not_lost(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    let calls = Counter::default();
    let signalled = Gate::default();
    let gate = signalled.clone();
    // The run cannot be suspended until this node has finished.
    harness.node(
        "busy",
        TestNode::future(move |_, _| {
            let gate = gate.clone();
            async move {
                gate.pass().await;
                one(1)
            }
        }),
    );
    harness.node("first", waiting_node(Flavour::Inline, &calls, on_go_signal));
    let later = waiting_node(Flavour::Inline, &calls, || Wake::Signal("later".into()));
    harness.node("second", later).wire("first.out", "second.x");
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let run = handle.id();
    handle.control().signal("later", 2).await.expect("the signal is buffered");
    signalled.open(1);
    assert_eq!(expect_suspended(handle.await).signals, ["go"]);
    let journaled = journal.load(run).await.expect("known");
    let start = StartOptions { signal: Some(RunSignal::new("go", value!(1))), ..StartOptions::default() };
    let handle = runtime.resume_with(&workflow, journaled, start).expect("the run resumes");
    let (results, _) = handle.await.expect("the run completes");
    assert_eq!((out(&results, "first"), out(&results, "second")), (&value!(1), &value!(2)));
}

pub(super) async fn run_with_a_full_signal_buffer_accepts_the_awaited_signal(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    let full = Gate::default();
    let gate = full.clone();
    // The run cannot be suspended until this node has finished.
    harness.node(
        "busy",
        TestNode::future(move |_, _| {
            let gate = gate.clone();
            async move {
                gate.pass().await;
                one(1)
            }
        }),
    );
    harness.node("waits", waiting_node(Flavour::Inline, &Counter::default(), on_go_signal));
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let run = handle.id();
    let control = handle.control();
    while control.signal("other", 0).await.is_ok() {}
    full.open(1);
    assert_eq!(expect_suspended(handle.await).signals, ["go"]);
    let with = |name: &str| StartOptions {
        signal: Some(RunSignal::new(name, value!(5))),
        ..StartOptions::default()
    };
    let journaled = journal.load(run).await.expect("known");
    match runtime.resume_with(&workflow, journaled, with("other")) {
        Err(RunError::Refused(issues)) => assert_eq!(issues.0[0].code, "run.signals"),
        other => panic!("expected a full signal buffer, got {:?}", other.map(|handle| handle.id())),
    }
    let journaled = journal.load(run).await.expect("known");
    let handle = runtime.resume_with(&workflow, journaled, with("go")).expect("the run resumes");
    assert_eq!(*out(&handle.await.expect("the run completes").0, "waits"), value!(5));
}

pub(super) async fn unawaited_signal_is_stored_without_resuming_the_run(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    let calls = Counter::default();
    let later = waiting_node(Flavour::Inline, &calls, || Wake::Signal("later".into()));
    harness.node("first", waiting_node(Flavour::Inline, &calls, on_go_signal)).node("second", later);
    harness.wire("first.out", "second.x");
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let run = handle.id();
    let wait = expect_suspended(handle.await);
    let store_signal = |name: &str, value: Value| {
        let signal = RunSignal::new(name, value);
        let journal = journal.clone();
        async move { journal.buffer_signal(run, &signal).await }
    };
    assert!(store_signal("later", value!(2)).await.expect("the signal is stored"));
    assert!(!store_signal("go", value!(1)).await.expect("known"), "the run is to be resumed with this one");
    assert_eq!(journal.summary(run).await.expect("known").wait, Some(wait), "it waits as before");
    let huge = Value::bytes(vec![7_u8; 16 << 20]);
    let error = store_signal("later", huge).await.expect_err("the signal is too large to store");
    assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "run.signals"));

    let journaled = journal.load(run).await.expect("known");
    let start = StartOptions { signal: Some(RunSignal::new("go", value!(1))), ..StartOptions::default() };
    let handle = runtime.resume_with(&workflow, journaled, start).expect("the run resumes");
    let (results, _) = handle.await.expect("the run completes");
    assert_eq!((out(&results, "first"), out(&results, "second")), (&value!(1), &value!(2)));
    assert!(!store_signal("later", value!(3)).await.expect("known"), "the run is no longer suspended");
}

pub(super) async fn event_numbers_continue_after_suspension(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    harness.node("waits", waiting_node(Flavour::Inline, &Counter::default(), on_go_signal));
    harness.node("sleeps", waiting_node(Flavour::Future, &Counter::default(), || Wake::At(in_ms(20))));
    harness.wire("waits.out", "sleeps.x");
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let run = handle.id();
    let mut events = collect_events(handle.events().expect("the events are available")).await;
    let mut wait = expect_suspended(handle.await);
    let mut signal = Some(RunSignal::new("go", value!(5)));
    let outcome = loop {
        if let Some(until) = wait.until {
            tokio::time::sleep(until.saturating_since(SystemClock::default().now())).await;
        }
        let journaled = journal.load(run).await.expect("known");
        let start = StartOptions { signal: signal.take(), ..StartOptions::with_events() };
        let mut handle = runtime.resume_with(&workflow, journaled, start).expect("the run resumes");
        events.extend(collect_events(handle.events().expect("the events are available")).await);
        match handle.await {
            Err(RunError::Suspended { wait: next, .. }) => wait = next,
            outcome => break outcome,
        }
    };
    outcome.expect("the run completes");
    let numbers: Vec<u64> = events.iter().map(|event| event.seq).collect();
    assert_eq!(numbers, (0..events.len() as u64).collect::<Vec<_>>());
    let starts = events.iter().filter(|event| matches!(event.what, EventKind::RunStarted { .. }));
    let resumed = events.iter().filter(|event| matches!(event.what, EventKind::RunResumed { .. }));
    assert!((starts.count(), resumed.count() >= 2) == (1, true), "{events:?}");
    match events.last().map(|event| &event.what) {
        Some(EventKind::RunFinished { duration_ms, .. }) => {
            assert!(*duration_ms >= 20.0, "{duration_ms} ms since the start");
        }
        other => panic!("the end is the last event, not {other:?}"),
    }
}

pub(super) async fn event_numbers_are_not_reused_after_an_interruption(make: RuntimeFactory) {
    let (harness, journal) = {
        let (mut harness, journal) = suspending_harness(&make);
        harness.node("never", TestNode::future(|_, _| std::future::pending()));
        (harness, journal)
    };
    let (runtime, workflow) = harness.ready();
    let run = RunId::from_u128(7);
    let mut last = None;
    for part in 0..3 {
        let start = StartOptions { id: Some(run), ..StartOptions::with_events() };
        let mut prepared = match part {
            0 => runtime.prepare(&workflow, Params::new(), start).expect("the run starts"),
            _ => {
                let journaled = journal.load(run).await.expect("known");
                runtime.prepare_resumed(&workflow, journaled, start).expect("the run resumes")
            }
        };
        let control = prepared.control();
        let mut events = prepared.events().expect("the events are available");
        let mut drive = Box::pin(prepared.drive());
        loop {
            let event = tokio::select! {
                event = events.next() => event.expect("the run is in progress"),
                ended = &mut drive => panic!("the run ended unexpectedly: {ended:?}"),
            };
            assert!(last.replace(event.seq) < Some(event.seq), "part {part}: {event:?}");
            if matches!(event.what, EventKind::NodeStarted) {
                break;
            }
        }
        // Simulates a crash after the journal has recorded the run.
        tokio::select! {
            recorded = control.recorded() => recorded.expect("the journal records the run"),
            ended = &mut drive => panic!("the run ended unexpectedly: {ended:?}"),
        }
        drop(drive);
    }
}

pub(super) async fn suspend_finishes_running_nodes_and_the_run_resumes_later(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    let started = Gate::default();
    let go = Gate::default();
    let calls = Counter::default();
    let opened = started.clone();
    let passed = go.clone();
    let counted = calls.clone();
    let slow = TestNode::future(move |_, _| {
        let opened = opened.clone();
        let passed = passed.clone();
        let counted = counted.clone();
        async move {
            counted.hit();
            opened.open(1);
            passed.pass().await;
            one(1)
        }
    });
    let after = calls.clone();
    let last = TestNode::with(Flavour::Compute, move |inputs, _| {
        after.hit();
        one(inputs.int(0)?.unwrap_or(0) + 1)
    });
    harness
        .node("slow", slow)
        .node("last", last.optional(&["x"]).with_side_effect())
        .wire("slow.out", "last.x");
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let run = handle.id();
    started.pass().await;
    handle.control().suspend().expect("it has a journal");
    go.open(1);
    assert!(expect_suspended(handle.await).until.is_some(), "the run can resume at once");
    assert_eq!(calls.get(), 1, "the running node finished, and no other node started");
    let journaled = journal.load(run).await.expect("known");
    let (results, _) =
        runtime.resume(&workflow, journaled).expect("the run resumes").await.expect("it completes");
    assert_eq!((out(&results, "last"), calls.get()), (&value!(2), 2));
}

pub(super) async fn run_without_a_journal_cannot_be_suspended(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("waits", waiting_node(Flavour::Inline, &Counter::default(), on_go_signal));
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    assert_eq!(handle.control().suspend().expect_err("there is no journal").code(), "journal.none");
    handle.cancel();
}

pub(super) async fn run_is_recorded_before_admission_and_holds_its_permit_to_the_end(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    let go = Gate::default();
    let calls = Counter::default();
    let released = Gate::default();
    let counted = calls.clone();
    harness.node(
        "node",
        TestNode::inline(move |_, _| {
            counted.hit();
            one(1)
        }),
    );
    let (runtime, workflow) = harness.ready();
    let admitted = go.clone();
    let permit = released.clone();
    let start = StartOptions {
        id: Some(RunId::from_u128(7)),
        labels: [("who".into(), value!("me"))].into_iter().collect(),
        admission: Some(Box::pin(async move {
            admitted.pass().await;
            Box::new(permit.on_drop()) as crate::Permit
        })),
        ..StartOptions::default()
    };
    let handle = runtime.start_with(&workflow, Params::new(), start).expect("it starts");
    handle.control().recorded().await.expect("the journal records the run");
    let summary = journal.summary(RunId::from_u128(7)).await.expect("known");
    assert_eq!((summary.status(), summary.labels.get("who")), (RunStatus::Running, Some(&value!("me"))));
    assert_eq!(calls.get(), 0, "it was not admitted");
    go.open(1);
    handle.await.expect("it completes");
    released.pass().await;
}

pub(super) async fn run_cancelled_before_admission_runs_nothing(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    let counted = calls.clone();
    harness.node(
        "node",
        TestNode::inline(move |_, _| {
            counted.hit();
            one(1)
        }),
    );
    let (runtime, workflow) = harness.ready();
    let start = StartOptions { admission: Some(Box::pin(std::future::pending())), ..StartOptions::default() };
    let handle = runtime.start_with(&workflow, Params::new(), start).expect("it starts");
    handle.cancel();
    assert_eq!(super::harness::unfinished(handle.await).status, RunStatus::Cancelled);
    assert_eq!(calls.get(), 0);
}

pub(super) async fn results_are_recalled_from_the_journal(make: RuntimeFactory) {
    let (mut harness, journal) = suspending_harness(&make);
    harness.settings.on_failure = kailash_core::exec::FailurePolicy::SkipDependents;
    harness.node("first", TestNode::constant(1)).node("then", TestNode::pass()).wire("first.out", "then.x");
    harness
        .node("fails", TestNode::fail("test.no"))
        .node("skipped", TestNode::pass())
        .wire("fails.out", "skipped.x");
    let mut inner = super::harness::TestWorkflow::new();
    inner.node("handled", TestNode::fail("test.handled"));
    harness.node("tried", inner.catching(&[], "handled.out"));
    let (runtime, workflow) = harness.ready();
    let outcome = runtime.execute_async(&workflow, Params::new()).await;
    let ended = super::harness::unfinished(outcome);
    let recalled = runtime
        .recall(&workflow, journal.load(ended.run).await.expect("known"))
        .expect("the results are recalled");
    assert_eq!(recalled.to_map(), ended.results.to_map());
    let names = |failures: &[crate::NodeError]| failures.iter().map(|f| f.node.clone()).collect::<Vec<_>>();
    assert_eq!(names(recalled.failures()), ["fails"], "a caught failure is not listed");
    assert_eq!(names(ended.results.failures()), ["fails"]);
    for (node, status) in
        [("then", NodeStatus::Done), ("fails", NodeStatus::Failed), ("skipped", NodeStatus::Skipped)]
    {
        assert_eq!(recalled.status(node), Some(status), "{node}");
    }
}
