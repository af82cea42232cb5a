//! Runs that one process drives and others follow.

use std::sync::Arc;

use kailash_core::{RunId, RunStatus, Services, Value, event::EventKind, value, workflow::Params};
use kailash_runtime::{
    DistributedRuntime, Route, Settings, Worker, WorkerSettings,
    testing::{Flow, Gate, Node, one, registry, speak_as_of},
};
use tokio_util::sync::CancellationToken;

use crate::server::Server;

/// A driver and a worker that know the bodies of `flow`.
async fn pair(server: &Server, flow: &Flow) -> DistributedRuntime {
    let settings = WorkerSettings::default();
    let worker = Worker::connect(&server.url(), settings, Arc::new(registry()), flow.services()).await;
    tokio::spawn(worker.expect("a worker").run(CancellationToken::new()));
    let (route, settings) = (Route::default(), Settings::default());
    let runtime = DistributedRuntime::with_settings(&server.url(), &route, flow.services(), settings).await;
    runtime.expect("a runtime")
}

#[tokio::test]
async fn whoever_knows_the_broker_hears_of_a_run_from_its_beginning_to_its_results() {
    let server = Server::start();
    let mut flow = Flow::new();
    let gate = Gate::default();
    let waits = gate.clone();
    let slow = Node::future(move |mut inputs, _| {
        let waits = waits.clone();
        async move {
            waits.pass().await;
            one(inputs.value(0)?)
        }
    });
    flow.node("first", Node::give((0..300_000).map(Value::from).collect::<Value>()))
        .node("slow", slow.needs(&["x"]))
        .wire("first.out", "slow.x");
    let driver = pair(&server, &flow).await;
    let run = driver.submit(&flow.workflow(), Params::new()).await.expect("it begins");

    // Somebody else, who has no services at all.
    let other = DistributedRuntime::connect(&server.url(), Services::default()).await.expect("a runtime");
    let mut attached = other.attach(run).await.expect("it is known");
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
    let ended = attached.end().await.expect("the results are kept");
    assert_eq!((ended.status, ended.error.is_none()), (RunStatus::Completed, true));
    let given = ended.results.as_map().and_then(|nodes| nodes.get("slow")?.as_map()?.get("out").cloned());
    assert_eq!(given.and_then(|list| Some(list.as_list()?.len())), Some(300_000), "also large ones");
}

#[tokio::test]
async fn a_failure_is_told_with_the_node_and_what_the_others_gave() {
    let server = Server::start();
    let mut flow = Flow::new();
    flow.node("fine", Node::give(1)).node("fails", Node::fail("test.refused")).wire("fine.out", "fails.x");
    let driver = pair(&server, &flow).await;
    let run = driver.submit(&flow.workflow(), Params::new()).await.expect("it begins");
    let ended = driver.attach(run).await.expect("it is known").end().await.expect("it is told");
    assert_eq!(ended.status, RunStatus::Failed);
    assert_eq!((ended.errors[0].0.as_str(), ended.errors[0].1.code()), ("fails", "test.refused"));
    assert_eq!(ended.results, value!({"fine": {"out": 1}}));
    let unknown = driver.attach(RunId::from_u128(1)).await.err().expect("nobody submitted it");
    assert_eq!(unknown.code(), "run.unknown");
}

#[tokio::test]
async fn a_run_of_a_later_release_says_that_it_cannot_be_followed() {
    let server = Server::start();
    let mut flow = Flow::new();
    flow.node("fine", Node::give(1));
    // Everything here is of the next release, until the run has ended.
    speak_as_of(1);
    let driver = pair(&server, &flow).await;
    let run = driver.submit(&flow.workflow(), Params::new()).await.expect("it begins");
    let attach = async || driver.attach(run).await.expect("it is known");
    assert_eq!(attach().await.end().await.expect("it ends").status, RunStatus::Completed);
    speak_as_of(0);
    let mut attached = attach().await;
    assert!(attached.next().await.is_none());
    assert_eq!(attached.end().await.expect_err("nobody here can read it").code(), "format.newer");
}
