//! Runs that are started from synchronous code, or without an executor.

use kailash_core::{value, workflow::Params};

use super::{
    RuntimeFactory,
    harness::{Harness, codes, out},
    node::{FLAVOURS, TestNode, one},
};
use crate::RunError;

fn mixed(make: &RuntimeFactory) -> Harness {
    let mut harness = Harness::new(make);
    harness.node("start", TestNode::constant(1));
    let mut previous = "start".to_owned();
    for flavour in FLAVOURS {
        let id = format!("{flavour:?}");
        let node = TestNode::with(flavour, |inputs, _| one(inputs.int(0)?.unwrap_or(0) * 2));
        harness.node(&id, node.required(&["x"])).wire(&format!("{previous}.out"), &format!("{id}.x"));
        previous = id;
    }
    harness.node(
        "limited",
        TestNode::compute(|inputs, _| one(inputs.int(0)?.unwrap_or(0) + 1))
            .required(&["x"])
            .timeout_ms(60_000),
    );
    harness.wire(&format!("{previous}.out"), "limited.x");
    harness
}

pub(super) async fn blocking_execution_works_outside_any_executor(make: RuntimeFactory) {
    let harness = mixed(&make);
    let (runtime, workflow) = harness.ready();
    let thread = std::thread::spawn(move || runtime.execute(&workflow, Params::new()));
    let (results, _) = thread.join().expect("no panic").expect("the run completes");
    assert_eq!(*out(&results, "limited"), value!(17));
}

pub(super) async fn blocking_execution_works_inside_executors_of_both_kinds(make: RuntimeFactory) {
    for threads in [0, 2] {
        let harness = mixed(&make);
        let (runtime, workflow) = harness.ready();
        let thread = std::thread::spawn(move || {
            let mut builder = match threads {
                0 => tokio::runtime::Builder::new_current_thread(),
                _ => tokio::runtime::Builder::new_multi_thread(),
            };
            let executor = builder.enable_all().build().expect("an executor");
            executor.block_on(async { runtime.execute(&workflow, Params::new()) })
        });
        let (results, _) = thread.join().expect("no panic").expect("the run completes");
        assert_eq!(*out(&results, "limited"), value!(17), "{threads} threads");
    }
}

pub(super) async fn async_execution_works_on_an_executor_with_one_thread(make: RuntimeFactory) {
    let harness = mixed(&make);
    let (runtime, workflow) = harness.ready();
    let thread = std::thread::spawn(move || {
        let executor =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("an executor");
        executor.block_on(runtime.execute_async(&workflow, Params::new()))
    });
    let (results, _) = thread.join().expect("no panic").expect("the run completes");
    assert_eq!(*out(&results, "limited"), value!(17));
}

pub(super) async fn async_execution_without_an_executor_is_a_clear_error(make: RuntimeFactory) {
    let harness = mixed(&make);
    let (runtime, workflow) = harness.ready();
    let thread = std::thread::spawn(move || {
        let awaited = futures_util::FutureExt::now_or_never(runtime.execute_async(&workflow, Params::new()));
        (awaited.expect("it is rejected at once"), runtime.start(&workflow, Params::new()).err())
    });
    let (awaited, started) = thread.join().expect("no panic");
    for rejected in [awaited.err(), started] {
        let Some(RunError::Refused(issues)) = rejected else {
            panic!("expected a rejected run, got {rejected:?}")
        };
        assert_eq!(codes(&issues), ["runtime.executor"]);
        assert!(issues.to_string().contains("use `execute`"), "the hint names the fix: {issues}");
    }
}
