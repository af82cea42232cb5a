//! Graceful shutdown of workers.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_core::{exec::NodeOptions, workflow::Params};
use kailash_runtime::{
    DistributedRuntime, Queue, Worker, WorkerSettings,
    testing::{TestNode, TestWorkflow, registry},
};
use kailash_test_support::{redis::RedisServer, wait::wait_until};
use tokio_util::sync::CancellationToken;

const QUEUES: [&str; 4] = ["one", "two", "three", "four"];
/// How long a stopped worker waits for its tasks.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

#[tokio::test(flavor = "multi_thread")]
async fn stopped_worker_waits_once_and_releases_tasks_it_never_received() {
    let server = RedisServer::start();
    let mut flow = TestWorkflow::new();
    for queue in QUEUES {
        let options = NodeOptions { queue: Some(queue.into()), ..NodeOptions::default() };
        flow.node(queue, TestNode::future(|_, _| std::future::pending()).options(options));
    }
    let connect = async || {
        let queues = QUEUES.map(|name| Queue { name: name.into(), concurrency: 1 }).into();
        let settings = WorkerSettings { queues, patience: SHUTDOWN_TIMEOUT, ..WorkerSettings::default() };
        let url = server.url();
        let worker = Worker::connect(&url, settings, Arc::new(registry()), flow.services());
        worker.await.expect("a worker")
    };
    let runtime = DistributedRuntime::connect(&server.url(), flow.services()).await.expect("a driver");
    let _running = runtime.start(&flow.workflow(), Params::new()).expect("it waits for a worker");
    let worker = connect().await;
    let stop = CancellationToken::new();
    let name = worker.name().to_owned();
    let stats = worker.stats();
    let working = tokio::spawn(worker.run(stop.clone()));
    wait_until("a task of each queue runs", || stats.queues().iter().all(|queue| queue.under_way > 0)).await;

    // Redis delivers a task to the worker, which is stopped before it sees the response.
    let mut deliver = redis::pipe();
    deliver.atomic().cmd("XADD").arg("kailash:queue:one").arg("*").arg("t").arg("?");
    deliver.cmd("XREADGROUP").arg("GROUP").arg("workers").arg(&name).arg("STREAMS");
    deliver.arg("kailash:queue:one").arg(">");
    let (task, _): (String, redis::Value) =
        deliver.query(&mut server.connection()).expect("the task is delivered");
    let started = Instant::now();
    stop.cancel();
    working.await.expect("no panic").expect("it ends");
    println!("a worker with a task in each of {} queues stopped in {:?}", QUEUES.len(), started.elapsed());
    assert!(
        (SHUTDOWN_TIMEOUT..SHUTDOWN_TIMEOUT * 3).contains(&started.elapsed()),
        "not one queue after the other"
    );
    let command = format!("XPENDING kailash:queue:one workers {task} {task} 1");
    let held: Vec<(String, String, u64, u64)> = server.query(&command);
    assert_eq!((&*held[0].1, held[0].3), ("nobody", 0), "the task is released, and no worker counts as lost");

    let next = connect().await;
    let stop = CancellationToken::new();
    let stats = next.stats();
    let working = tokio::spawn(next.run(stop.clone()));
    wait_until("the next worker declines the task", || stats.queues()[0].declined > 0).await;
    assert_eq!(stats.queues()[0].taken_over, 0, "a released task does not count as reclaimed");
    stop.cancel();
    working.await.expect("no panic").expect("it ends");
}
