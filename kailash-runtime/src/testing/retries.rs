//! Retries and circuit breakers.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use kailash_core::{
    Error, Retry,
    event::EventKind,
    exec::{Backoff, BreakerPolicy, Jitter, ManualClock, NodeOptions, RetryPolicy},
    value,
    workflow::Params,
};

use super::{
    RuntimeFactory,
    events::collect_events,
    harness::{Harness, failures, out},
    node::{FLAVOURS, TestNode, one},
    probes::Counter,
};

fn policy(max_attempts: u32, delay_ms: u64, backoff: Backoff) -> RetryPolicy {
    RetryPolicy { max_attempts, delay_ms, backoff, jitter: Jitter::None, ..RetryPolicy::default() }
}

pub(super) async fn node_is_retried_until_it_succeeds(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let calls = Counter::default();
        let counted = calls.clone();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&seen);
        let node = TestNode::with(flavour, move |inputs, cx| {
            recorded.lock().expect("no panic").push((
                cx.attempt(),
                cx.idempotency_key(),
                inputs.get(0).cloned(),
            ));
            if counted.hit() < 3 { Err(Error::node("test.early", "not yet")) } else { one(7) }
        });
        harness
            .node("before", TestNode::constant("given"))
            .node("node", node.required(&["x"]).retry(policy(5, 0, Backoff::Fixed)));
        harness.wire("before.out", "node.x");
        assert_eq!(*out(&harness.ok().await, "node"), value!(7), "{flavour:?}");
        assert_eq!(calls.get(), 3);
        let seen = seen.lock().expect("no panic");
        assert_eq!(seen.iter().map(|(attempt, ..)| *attempt).collect::<Vec<_>>(), [1, 2, 3]);
        assert!(seen.iter().all(|(_, key, _)| *key == seen[0].1), "the key is the same for every attempt");
        assert!(seen.iter().all(|(.., input)| *input == Some(value!("given"))), "so are the inputs");
    }
}

pub(super) async fn retries_stop_at_max_attempts(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    let counted = calls.clone();
    let node = TestNode::inline(move |_, cx| {
        counted.hit();
        Err(Error::node("test.again", format!("attempt {}", cx.attempt())))
    });
    harness.node("node", node.retry(policy(3, 0, Backoff::Fixed)));
    let ended = harness.unfinished().await;
    assert_eq!(failures(&ended), [("node", "test.again")]);
    assert_eq!(ended.error.message(), "attempt 3", "the last failure is reported");
    assert_eq!(calls.get(), 3);
}

pub(super) async fn permanent_failure_is_not_retried(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    let counted = calls.clone();
    let node = TestNode::compute(move |_, _| {
        counted.hit();
        Err(Error::node("test.never", "never").with_retry(Retry::Never))
    });
    harness.node("node", node.retry(policy(5, 0, Backoff::Fixed)));
    harness.unfinished().await;
    assert_eq!(calls.get(), 1);
}

pub(super) async fn backoff_delays_are_honoured(make: RuntimeFactory) {
    for (backoff, min_ms) in [(Backoff::Fixed, 60), (Backoff::Exponential, 140)] {
        let mut harness = Harness::new(&make);
        harness.node("node", TestNode::fail("test.again").retry(policy(4, 20, backoff)));
        let started = Instant::now();
        harness.unfinished().await;
        let elapsed = started.elapsed();
        println!("{backoff:?}: three waits took {elapsed:?}, at least {min_ms} ms");
        assert!(elapsed >= Duration::from_millis(min_ms), "{backoff:?}: {elapsed:?}");
    }
}

pub(super) async fn retry_after_of_an_error_is_honoured(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let wait = Duration::from_millis(80);
    let node =
        TestNode::inline(move |_, _| Err(Error::node("test.later", "later").with_retry(Retry::After(wait))));
    harness.node("node", node.retry(policy(2, 1, Backoff::Fixed)));
    let started = Instant::now();
    harness.unfinished().await;
    println!("took {:?}, at least {wait:?}", started.elapsed());
    assert!(started.elapsed() >= wait);
}

pub(super) async fn each_retry_emits_an_event(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("node", TestNode::fail("test.again").retry(policy(3, 5, Backoff::Exponential)));
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let events = collect_events(handle.events().expect("the first call gets them")).await;
    let retrying: Vec<_> = events
        .iter()
        .filter_map(|event| match &event.what {
            EventKind::NodeRetrying { delay_ms, .. } => Some((event.attempt, *delay_ms)),
            _ => None,
        })
        .collect();
    assert_eq!(retrying, [(Some(1), 5.0), (Some(2), 10.0)]);
    handle.await.expect_err("it fails in the end");
}

pub(super) async fn breaker_that_opens_between_attempts_does_not_hide_the_failure(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let breaker = BreakerPolicy { failure_threshold: 2, ..BreakerPolicy::default() };
    let retry = RetryPolicy { max_attempts: 5, delay_ms: 0, ..RetryPolicy::default() };
    let options = NodeOptions { breaker: Some(breaker), retry: Some(retry), ..NodeOptions::default() };
    let down = TestNode::inline(|_, _| Err(Error::node("test.down", "down")));
    harness.node("node", down.options(options));
    assert_eq!(failures(&harness.unfinished().await), [("node", "test.down")]);
}

pub(super) async fn breaker_opens_across_runs_and_closes_after_a_trial(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let clock = Arc::new(ManualClock::default());
    harness.settings.clock = Arc::clone(&clock) as _;
    let calls = Counter::default();
    let counted = calls.clone();
    let node = TestNode::inline(move |inputs, _| {
        counted.hit();
        if inputs.bool(0)? == Some(true) { one(1) } else { Err(Error::node("test.down", "down")) }
    });
    let breaker = BreakerPolicy { failure_threshold: 3, open_ms: 1000, half_open_trials: 1 };
    let options = NodeOptions { breaker: Some(breaker), ..NodeOptions::default() };
    harness.node("node", node.required(&["up"]).options(options));
    let (runtime, workflow) = harness.ready();
    let run = async |up: bool| {
        let outcome = runtime.execute_async(&workflow, Params::new().with("node", "up", up)).await;
        outcome.map_or_else(|error| error.errors()[0].error.code().to_owned(), |_| "ok".to_owned())
    };
    for _ in 0..3 {
        assert_eq!(run(false).await, "test.down");
    }
    assert_eq!((run(true).await.as_str(), calls.get()), ("breaker.open", 3), "open: the body is not called");
    clock.advance(Duration::from_millis(1000));
    assert_eq!(run(false).await, "test.down", "half open: one trial");
    assert_eq!((run(true).await.as_str(), calls.get()), ("breaker.open", 4), "the trial failed: open again");
    clock.advance(Duration::from_millis(1000));
    assert_eq!(run(true).await, "ok");
    assert_eq!(run(false).await, "test.down", "closed again");
    assert_eq!(run(true).await, "ok", "one failure does not open it");
}
