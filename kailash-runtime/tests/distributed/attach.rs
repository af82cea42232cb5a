//! Attaching to runs that another process drives.

use std::sync::Arc;

use kailash_core::{RunId, RunStatus, Services, Value, event::EventKind, value, workflow::Params};
use kailash_runtime::{
    DistributedRuntime, Route, Settings, Worker, WorkerSettings,
    testing::{Gate, TestNode, TestWorkflow, one, override_format, registry},
};
use kailash_test_support::redis::RedisServer;
use tokio_util::sync::CancellationToken;

/// Starts a worker and returns a driver, both with the bodies of `flow`.
async fn driver_with_worker(server: &RedisServer, flow: &TestWorkflow) -> DistributedRuntime {
    let settings = WorkerSettings::default();
    let worker = Worker::connect(&server.url(), settings, Arc::new(registry()), flow.services()).await;
    tokio::spawn(worker.expect("a worker").run(CancellationToken::new()));
    let route = Route::default();
    let settings = Settings::default();
    let runtime = DistributedRuntime::with_settings(&server.url(), &route, flow.services(), settings).await;
    runtime.expect("a runtime")
}

#[tokio::test]
async fn attached_client_receives_all_events_and_the_results() {
    let server = RedisServer::start();
    let mut flow = TestWorkflow::new();
    let gate = Gate::default();
    let node_gate = gate.clone();
    let slow = TestNode::future(move |mut inputs, _| {
        let node_gate = node_gate.clone();
        async move {
            node_gate.pass().await;
            one(inputs.value(0)?)
        }
    });
    flow.node("first", TestNode::constant((0..300_000).map(Value::from).collect::<Value>()))
        .node("slow", slow.required(&["x"]))
        .wire("first.out", "slow.x");
    let driver = driver_with_worker(&server, &flow).await;
    let run = driver.submit(&flow.workflow(), Params::new()).await.expect("the run starts");

    // A second client, without any services.
    let other = DistributedRuntime::connect(&server.url(), Services::default()).await.expect("a runtime");
    let mut attached = other.attach(run).await.expect("the run exists");
    let mut seen = Vec::new();
    gate.open(1);
    while let Some(event) = attached.next().await {
        assert_eq!((event.run, event.seq), (run, seen.len() as u64));
        seen.push(event.what.clone());
    }
    assert!(matches!(seen.first(), Some(EventKind::RunStarted { .. })), "{seen:?}");
    assert!(
        matches!(seen.last(), Some(EventKind::RunFinished { status: RunStatus::Completed, .. })),
        "{seen:?}"
    );
    let ended = attached.end().await.expect("the results are stored");
    assert_eq!((ended.status, ended.error.is_none()), (RunStatus::Completed, true));
    let output = ended.results.as_map().and_then(|nodes| nodes.get("slow")?.as_map()?.get("out").cloned());
    assert_eq!(output.and_then(|list| Some(list.as_list()?.len())), Some(300_000), "also large ones");
}

#[tokio::test]
async fn failed_run_reports_the_failed_node_and_partial_results() {
    let server = RedisServer::start();
    let mut flow = TestWorkflow::new();
    flow.node("fine", TestNode::constant(1))
        .node("fails", TestNode::fail("test.refused"))
        .wire("fine.out", "fails.x");
    let driver = driver_with_worker(&server, &flow).await;
    let run = driver.submit(&flow.workflow(), Params::new()).await.expect("the run starts");
    let ended = driver.attach(run).await.expect("the run exists").end().await.expect("the run ends");
    assert_eq!(ended.status, RunStatus::Failed);
    assert_eq!((ended.errors[0].0.as_str(), ended.errors[0].1.code()), ("fails", "test.refused"));
    assert_eq!(ended.results, value!({"fine": {"out": 1}}));
    let unknown = driver.attach(RunId::from_u128(1)).await.err().expect("the run was never submitted");
    assert_eq!(unknown.code(), "run.unknown");
}

#[tokio::test]
async fn run_of_a_newer_release_cannot_be_followed() {
    let server = RedisServer::start();
    let mut flow = TestWorkflow::new();
    flow.node("fine", TestNode::constant(1));
    // The process uses the format of the next release until the run has ended.
    override_format(1);
    let driver = driver_with_worker(&server, &flow).await;
    let run = driver.submit(&flow.workflow(), Params::new()).await.expect("the run starts");
    let attach = async || driver.attach(run).await.expect("the run exists");
    assert_eq!(attach().await.end().await.expect("it ends").status, RunStatus::Completed);
    override_format(0);
    let mut attached = attach().await;
    assert!(attached.next().await.is_none());
    assert_eq!(attached.end().await.expect_err("this release cannot decode it").code(), "format.newer");
}
