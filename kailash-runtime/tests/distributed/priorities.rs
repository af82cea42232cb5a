//! How urgent tasks are.

use std::sync::Arc;

use kailash_core::{
    exec::{MemoryBlobStore, MemoryRunLog, NodeOptions, Priority},
    workflow::Params,
};
use kailash_runtime::{
    DistributedRuntime, Journal, Route, Runtime, Settings, StartOptions,
    testing::{Flow, Node, one},
};

use crate::server::Server;

#[tokio::test]
async fn a_run_that_goes_on_is_as_urgent_as_when_it_began_and_a_node_may_say_otherwise() {
    let server = Server::start();
    let waiting = async |wanted: [u64; 3]| {
        let lines = ["", ":high", ":low"].map(|line| format!("XLEN kailash:queue:default{line}"));
        while lines.each_ref().map(|line| server.ask::<u64>(line)) != wanted {
            tokio::task::yield_now().await;
        }
    };
    let options = NodeOptions { priority: Some(Priority::Low), ..NodeOptions::default() };
    let mut flow = Flow::new();
    flow.node("usual", Node::compute(|_, _| one(1)))
        .node("late", Node::compute(|_, _| one(2)).options(options));
    let workflow = flow.workflow();
    let journal = Journal::new(Arc::new(MemoryRunLog::default()), Arc::new(MemoryBlobStore::default()));
    let driver = async || {
        let settings = Settings { journal: Some(journal.clone()), ..Settings::default() };
        let (url, route) = (server.url(), Route::default());
        let connecting = DistributedRuntime::with_settings(&url, &route, flow.services(), settings);
        connecting.await.expect("the broker is there")
    };

    let first = driver().await;
    let start = StartOptions { priority: Priority::High, ..StartOptions::default() };
    let begun = first.start_with(&workflow, Params::new(), start).expect("it waits for a worker");
    waiting([0, 1, 1]).await;
    begun.control().recorded().await.expect("the journal has it");
    first.leave().await;

    let past = journal.load(begun.id()).await.expect("it is known");
    let second = driver().await;
    let _goes_on = second.resume(&workflow, past).expect("it waits for a worker");
    waiting([0, 2, 2]).await;
}
