//! Concurrency of nodes and runs, and its limits.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use kailash_core::{
    Value, value,
    workflow::{CycleDraft, Params},
};
use tokio::sync::Barrier;

use super::{
    RuntimeFactory,
    harness::{Harness, out},
    node::{FLAVOURS, TestNode, one},
    probes::{Counter, Gauge},
};

pub(super) async fn independent_async_nodes_run_at_the_same_time(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let barrier = Arc::new(Barrier::new(10));
    for n in 0..10 {
        let barrier = Arc::clone(&barrier);
        harness.node(
            &format!("n{n}"),
            TestNode::future(move |_, _| {
                let barrier = Arc::clone(&barrier);
                async move {
                    barrier.wait().await;
                    one(1)
                }
            }),
        );
    }
    assert_eq!(harness.ok().await.to_map().len(), 10, "each waited for all others");
}

pub(super) async fn async_nodes_in_flight_stay_within_the_limit(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let gauge = Gauge::default();
    harness.settings.max_concurrency = 3;
    for n in 0..30 {
        let watched = gauge.clone();
        harness.node(
            &format!("n{n}"),
            TestNode::future(move |_, _| {
                let inside = watched.enter();
                let watched = watched.clone();
                async move {
                    // The first nodes wait until the limit is reached, then yield so that an excess node could start.
                    while watched.peak() < 3 {
                        tokio::task::yield_now().await;
                    }
                    for _ in 0..5 {
                        tokio::task::yield_now().await;
                    }
                    drop(inside);
                    one(1)
                }
            }),
        );
    }
    harness.ok().await;
    assert_eq!(gauge.peak(), 3, "as many as allowed, and no more");
}

pub(super) async fn limits_of_zero_are_rejected(make: RuntimeFactory) {
    use kailash_core::Services;
    for (max_concurrency, link_capacity) in [(0, 1), (1, 0)] {
        let settings = crate::Settings { max_concurrency, link_capacity, ..crate::Settings::default() };
        let error = settings.validate().expect_err("a limit of zero is rejected");
        assert_eq!(error.code(), "settings.zero");
    }
    let settings = crate::Settings { max_concurrency: 1, link_capacity: 1, ..crate::Settings::default() };
    drop(make(Services::default(), settings));
}

pub(super) async fn one_plan_serves_a_hundred_runs_at_a_time(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let plus =
            || TestNode::with(flavour, |inputs, _| one(inputs.int(0)?.unwrap_or(0) + 1)).required(&["x"]);
        harness.node("a", plus()).node("b", plus()).node("c", plus()).node("sum", TestNode::add());
        harness.wire("a.out", "b.x").wire("a.out", "c.x").wire("b.out", "sum.a").wire("c.out", "sum.b");
        let (runtime, workflow) = harness.ready();
        let runs: Vec<_> = (0..100_i64)
            .map(|n| runtime.start(&workflow, Params::new().with("a", "x", n)).expect("it starts"))
            .collect();
        let mut ids = std::collections::HashSet::new();
        for (n, run) in (0_i64..).zip(runs) {
            let (results, id) = run.await.expect("it completes");
            assert_eq!(
                *out(&results, "sum"),
                Value::from(2 * n + 4),
                "{flavour:?}: each run has its own values"
            );
            assert!(ids.insert(id), "each run has its own id");
        }
    }
}

pub(super) async fn every_node_runs_once_in_a_wide_and_deep_workflow(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let calls = Counter::default();
        let width = 20;
        let depth = 20;
        for level in 0..depth {
            for n in 0..width {
                let counted = calls.clone();
                let node = TestNode::with(flavour, move |inputs, _| {
                    counted.hit();
                    one(inputs.int(0)?.unwrap_or(0) + inputs.int(1)?.unwrap_or(0) + 1)
                });
                harness.node(&format!("n{level}_{n}"), node.optional(&["a", "b"]));
                if level > 0 {
                    for (input, from) in [("a", n), ("b", (n + 1) % width)] {
                        harness.wire(&format!("n{}_{from}.out", level - 1), &format!("n{level}_{n}.{input}"));
                    }
                }
            }
        }
        let results = harness.ok().await;
        assert_eq!(calls.get(), width * depth, "{flavour:?}");
        assert_eq!(*out(&results, "n19_7"), value!((1 << 20) - 1), "{flavour:?}");
    }
}

pub(super) async fn endless_compute_run_does_not_starve_another_run(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let stop = Arc::new(AtomicBool::new(false));
    let iterations = Counter::default();
    for lane in 0..4 {
        let id = format!("lane{lane}");
        let stopped = Arc::clone(&stop);
        let counted = iterations.clone();
        let step = TestNode::compute(move |inputs, _| {
            counted.hit();
            let until = Instant::now() + Duration::from_millis(1);
            while Instant::now() < until {
                std::hint::spin_loop();
            }
            one(inputs.bool(0)? != Some(true) || stopped.load(Ordering::Acquire))
        });
        harness.node(&id, step.optional(&["long", "x"]));
        harness.back(&format!("{id}.out"), &format!("{id}.x"), CycleDraft::new(u32::MAX).until("out"));
    }
    let (runtime, workflow) = harness.ready();
    let mut params = Params::new();
    params.set_everywhere("long", true);
    let long = runtime.start(&workflow, params).expect("the run starts");
    while iterations.get() < 16 {
        tokio::task::yield_now().await;
    }
    let started = Instant::now();
    runtime.execute_async(&workflow, Params::new()).await.expect("the short run completes");
    let elapsed = started.elapsed();
    println!("a short run next to an endless one took {elapsed:?}");
    stop.store(true, Ordering::Release);
    long.await.expect("the long run completes");
    assert!(elapsed < Duration::from_secs(3), "{elapsed:?}");
}
