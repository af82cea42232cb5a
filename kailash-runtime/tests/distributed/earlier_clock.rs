//! A Redis that returns empty and with an earlier clock, so that its streams have lower ids than before.

use std::{sync::Arc, time::Duration};

use kailash_core::workflow::Params;
use kailash_runtime::{
    DistributedRuntime, Worker, WorkerSettings,
    testing::{Gate, TestNode, TestWorkflow, one, registry},
};
use kailash_test_support::{redis::RedisServer, wait::wait_until};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// An id from a clock that shows the year 2100.
const LATE_ID: &str = "4102444800000-0";
const PATIENCE: Duration = Duration::from_secs(30);

/// Starts a worker for `flow`, and returns a driver.
async fn start_pool(server: &RedisServer, flow: &TestWorkflow) -> DistributedRuntime {
    // The renewal of a lease would also show the worker that its task is gone.
    let settings = WorkerSettings { lease: 10 * PATIENCE, ..WorkerSettings::default() };
    let worker = Worker::connect(&server.url(), settings, Arc::new(registry()), flow.services()).await;
    tokio::spawn(worker.expect("a worker").run(CancellationToken::new()));
    DistributedRuntime::connect(&server.url(), flow.services()).await.expect("a driver")
}

async fn restart_empty(server: &mut RedisServer) {
    server.kill();
    server.restart(true);
    wait_until("the worker is back", || server.query("EXISTS kailash:queue:default")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_gets_replies_with_lower_ids() {
    let mut server = RedisServer::start();
    let mut flow = TestWorkflow::new();
    flow.node("remote", TestNode::future(|_, _| async { one(1) }));
    let driver = start_pool(&server, &flow).await;
    let run = async || {
        let outcome = timeout(PATIENCE, driver.execute_async(&flow.workflow(), Params::new())).await;
        outcome.expect("the reply arrives").expect("the run completes");
    };

    run().await;
    let replies: Vec<String> = server.query("KEYS kailash:replies:*");
    let _: () = server.query(&format!("XSETID {} {LATE_ID}", replies[0]));
    run().await;

    restart_empty(&mut server).await;
    run().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_gets_cancellations_with_lower_ids() {
    let mut server = RedisServer::start();
    let started = Gate::default();
    let dropped = Gate::default();
    let gates = (started.clone(), dropped.clone());
    let endless = TestNode::future(move |_, _| {
        let guard = gates.1.on_drop();
        gates.0.open(1);
        async move {
            let _guard = guard;
            std::future::pending().await
        }
    });
    let mut flow = TestWorkflow::new();
    flow.node("endless", endless);
    let driver = start_pool(&server, &flow).await;
    let cancel_a_run = async || {
        let run = driver.start(&flow.workflow(), Params::new()).expect("the run starts");
        timeout(PATIENCE, started.pass()).await.expect("the node starts");
        run.cancel();
        timeout(PATIENCE, dropped.pass()).await.expect("the worker drops the node");
    };

    let _: String = server.query(&format!("XADD kailash:calls:given-up {LATE_ID} c another"));
    cancel_a_run().await;

    restart_empty(&mut server).await;
    cancel_a_run().await;
}
