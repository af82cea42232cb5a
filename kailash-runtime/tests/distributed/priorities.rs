//! Task priorities.

use std::sync::Arc;

use kailash_core::{
    exec::{MemoryBlobStore, MemoryRunLog, NodeOptions, Priority},
    workflow::Params,
};
use kailash_runtime::{
    DistributedRuntime, Journal, Route, Runtime, Settings, StartOptions,
    testing::{TestNode, TestWorkflow, one},
};
use kailash_test_support::redis::RedisServer;

#[tokio::test]
async fn resumed_run_retains_its_priority_and_a_node_can_override_it() {
    let server = RedisServer::start();
    let waiting = async |expected: [u64; 3]| {
        let commands = ["", ":high", ":low"].map(|suffix| format!("XLEN kailash:queue:default{suffix}"));
        while commands.each_ref().map(|command| server.query::<u64>(command)) != expected {
            tokio::task::yield_now().await;
        }
    };
    let options = NodeOptions { priority: Some(Priority::Low), ..NodeOptions::default() };
    let mut flow = TestWorkflow::new();
    flow.node("usual", TestNode::compute(|_, _| one(1)))
        .node("late", TestNode::compute(|_, _| one(2)).options(options));
    let workflow = flow.workflow();
    let journal = Journal::new(Arc::new(MemoryRunLog::default()), Arc::new(MemoryBlobStore::default()));
    let driver = async || {
        let settings = Settings { journal: Some(journal.clone()), ..Settings::default() };
        let url = server.url();
        let route = Route::default();
        let connecting = DistributedRuntime::with_settings(&url, &route, flow.services(), settings);
        connecting.await.expect("the broker is reachable")
    };

    let first = driver().await;
    let start = StartOptions { priority: Priority::High, ..StartOptions::default() };
    let handle = first.start_with(&workflow, Params::new(), start).expect("it waits for a worker");
    waiting([0, 1, 1]).await;
    handle.control().recorded().await.expect("the journal has it");
    first.leave().await;

    let journaled = journal.load(handle.id()).await.expect("the run is in the journal");
    let second = driver().await;
    let _resumed = second.resume(&workflow, journaled).expect("it waits for a worker");
    waiting([0, 2, 2]).await;
}
