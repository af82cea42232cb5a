//! Runs the conformance suite on the local and the parallel runtime, and tests the guarantees specific to each.

use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use kailash_core::{RunStatus, workflow::Params};
use kailash_runtime::{
    RunError, Settings,
    testing::{Harness, TestNode, one, runtime_factory},
};

/// Spins until `condition` is true, for at most 30 seconds.
fn spin_until(condition: impl Fn() -> bool) -> bool {
    let started = Instant::now();
    while !condition() && started.elapsed() < Duration::from_secs(30) {
        std::hint::spin_loop();
    }
    condition()
}

/// Generates a test that stuck threads are counted until they exit.
macro_rules! stuck_threads_are_counted {
    ($runtime:ty) => {
        #[tokio::test]
        async fn abandoned_threads_are_counted_until_they_exit() {
            static STOP: AtomicBool = AtomicBool::new(false);
            let mut harness = new_harness();
            let busy = TestNode::compute(|_, _| {
                spin_until(|| STOP.load(Ordering::SeqCst));
                one(1)
            });
            harness.node("busy", busy.timeout_ms(50));
            let runtime =
                <$runtime>::with_settings(harness.services(), Settings::default()).expect("valid settings");
            runtime
                .execute_async(&harness.workflow(), Params::new())
                .await
                .expect_err("it is past its limit");
            assert_eq!(runtime.stuck_threads(), 1);
            STOP.store(true, Ordering::SeqCst);
            while runtime.stuck_threads() > 0 {
                tokio::task::yield_now().await;
            }
        }
    };
}

mod local {
    use kailash_runtime::LocalRuntime;

    use super::*;

    kailash_runtime::runtime_conformance!(LocalRuntime::with_settings);
    kailash_runtime::journal_conformance!(LocalRuntime::with_settings);
    kailash_runtime::shared_memory_conformance!(LocalRuntime::with_settings);

    fn new_harness() -> Harness {
        Harness::new(&runtime_factory(LocalRuntime::with_settings))
    }

    stuck_threads_are_counted!(LocalRuntime);

    #[test]
    fn inline_and_compute_nodes_stay_on_the_thread_that_awaits_the_run() {
        let mut harness = new_harness();
        let test_thread = std::thread::current().id();
        for n in 0..20 {
            let check = move |_, _: &kailash_core::node::Context| {
                assert_eq!(std::thread::current().id(), test_thread);
                one(1)
            };
            harness
                .node(&format!("compute{n}"), TestNode::compute(check))
                .node(&format!("inline{n}"), TestNode::inline(check));
        }
        let (runtime, workflow) = harness.ready();
        runtime.execute(&workflow, Params::new()).expect("every node is on this thread");
    }
}

mod parallel {
    use kailash_runtime::ParallelRuntime;

    use super::*;

    kailash_runtime::runtime_conformance!(ParallelRuntime::with_settings);
    kailash_runtime::journal_conformance!(ParallelRuntime::with_settings);
    kailash_runtime::shared_memory_conformance!(ParallelRuntime::with_settings);

    fn new_harness() -> Harness {
        Harness::new(&runtime_factory(ParallelRuntime::with_settings))
    }

    stuck_threads_are_counted!(ParallelRuntime);

    #[test]
    fn compute_nodes_run_at_the_same_time_on_all_cores() {
        static INSIDE: AtomicUsize = AtomicUsize::new(0);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mut harness = new_harness();
        harness.node("start", TestNode::constant(1));
        for n in 0..cores {
            let meets = TestNode::compute(move |_, _| {
                INSIDE.fetch_add(1, Ordering::SeqCst);
                assert!(
                    spin_until(|| INSIDE.load(Ordering::SeqCst) == cores),
                    "node {n} timed out waiting for the others"
                );
                one(1)
            });
            harness.node(&format!("n{n}"), meets.required(&["x"])).wire("start.out", &format!("n{n}.x"));
        }
        let (runtime, workflow) = harness.ready();
        runtime.execute(&workflow, Params::new()).expect("all nodes run at once");
    }

    #[tokio::test]
    async fn cancellation_returns_at_once_and_reaches_a_running_compute_body() {
        static STARTED: AtomicBool = AtomicBool::new(false);
        static CANCELLED: AtomicBool = AtomicBool::new(false);
        let mut harness = new_harness();
        let polls = TestNode::compute(|_, cx| {
            STARTED.store(true, Ordering::SeqCst);
            spin_until(|| cx.check().is_err());
            CANCELLED.store(true, Ordering::SeqCst);
            one(1)
        });
        harness.node("asks", polls);
        let (runtime, workflow) = harness.ready();
        let handle = runtime.start(&workflow, Params::new()).expect("it starts");
        while !STARTED.load(Ordering::SeqCst) {
            tokio::task::yield_now().await;
        }
        let cancelled = Instant::now();
        handle.cancel();
        let outcome = handle.await;
        println!("returned after {:?}", cancelled.elapsed());
        assert!(cancelled.elapsed() < Duration::from_millis(300));
        assert!(matches!(outcome, Err(RunError::Unfinished(ended)) if ended.status == RunStatus::Cancelled));
        while !CANCELLED.load(Ordering::SeqCst) {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn node_that_waits_for_a_thread_does_not_begin_after_a_cancellation() {
        static BEGUN: AtomicUsize = AtomicUsize::new(0);
        static ENDED: AtomicUsize = AtomicUsize::new(0);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mut harness = new_harness();
        for n in 0..cores + 3 {
            let holds_its_thread = TestNode::compute(|_, cx| {
                BEGUN.fetch_add(1, Ordering::SeqCst);
                spin_until(|| cx.check().is_err());
                ENDED.fetch_add(1, Ordering::SeqCst);
                one(1)
            });
            harness.node(&format!("n{n}"), holds_its_thread);
        }
        let (runtime, workflow) = harness.ready();
        let handle = runtime.start(&workflow, Params::new()).expect("it starts");
        while BEGUN.load(Ordering::SeqCst) < cores {
            tokio::task::yield_now().await;
        }

        // The driver is on this thread, so only the threads of the pool can notice the cancellation.
        handle.cancel();
        spin_until(|| ENDED.load(Ordering::SeqCst) >= cores);
        let ended = Instant::now();
        spin_until(|| ended.elapsed() > Duration::from_millis(20));

        assert_eq!(BEGUN.load(Ordering::SeqCst), cores);
        let outcome = handle.await;
        assert!(matches!(outcome, Err(RunError::Unfinished(ended)) if ended.status == RunStatus::Cancelled));
    }

    #[test]
    fn dropped_run_starts_no_more_compute() {
        static CALLS: AtomicUsize = AtomicUsize::new(0);
        let mut harness = new_harness();
        harness.node("n0", TestNode::constant(1));
        for n in 1..10_000 {
            let counts = TestNode::compute(|_, _| {
                let started = Instant::now();
                CALLS.fetch_add(1, Ordering::SeqCst);
                spin_until(|| started.elapsed() > Duration::from_millis(1));
                one(1)
            });
            harness
                .node(&format!("n{n}"), counts.required(&["x"]))
                .wire(&format!("n{}.out", n - 1), &format!("n{n}.x"));
        }
        let (runtime, workflow) = harness.ready();
        let executor =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("an executor");
        executor.block_on(async {
            let run = runtime.execute_async(&workflow, Params::new());
            let three_started = async {
                while CALLS.load(Ordering::SeqCst) < 3 {
                    tokio::task::yield_now().await;
                }
            };
            tokio::select! {
                _ = run => panic!("10,000 nodes take longer than three"),
                () = three_started => {}
            }
        });
        // A busy thread may finish its current node, but starts no other.
        let at_drop = CALLS.load(Ordering::SeqCst);
        let started = Instant::now();
        spin_until(|| started.elapsed() > Duration::from_millis(50));
        let after = CALLS.load(Ordering::SeqCst);
        assert!(after <= at_drop + 1, "{at_drop} nodes started before the drop, {after} in total");
    }
}
