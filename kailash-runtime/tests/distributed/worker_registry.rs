//! How drivers track the available workers.

use std::sync::Arc;

use kailash_core::{ErrorKind, Registry, workflow::Params};
use kailash_runtime::{
    DistributedRuntime, Fleet, RunError, Worker, WorkerSettings,
    testing::{TestNode, TestWorkflow, one, registry},
};
use kailash_test_support::redis::RedisServer;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

#[tokio::test(flavor = "multi_thread")]
async fn run_is_rejected_until_a_suitable_worker_joins() {
    let server = RedisServer::start();
    let mut flow = TestWorkflow::new();
    flow.node("far", TestNode::compute(|_, _| one(7)));
    let workflow = flow.workflow();
    let services = flow.services();
    let stop = CancellationToken::new();
    let runtime = DistributedRuntime::connect(&server.url(), services.clone()).await.expect("a driver");
    let mut workers = JoinSet::new();
    let connect = async |registry: Registry| {
        let url = server.url();
        let settings = WorkerSettings::default();
        let worker = Worker::connect(&url, settings, Arc::new(registry), services.clone());
        worker.await.expect("a worker")
    };
    let wait_for_workers = async |count: usize| {
        while runtime.workers().len() != count {
            tokio::task::yield_now().await;
        }
    };

    workers.spawn(connect(Registry::new()).await.run(stop.clone()));
    wait_for_workers(1).await;
    let Err(RunError::Refused(issues)) = runtime.execute_async(&workflow, Params::new()).await else {
        panic!("expected a rejected run");
    };
    let issue = &issues.0[0];
    assert_eq!((&*issue.code, issue.kind), ("worker.none_knows", ErrorKind::Unavailable));
    assert!(issue.message.contains("`Do`") && issue.message.contains("does not support the type"), "{issue}");

    workers.spawn(connect(registry()).await.run(stop.clone()));
    wait_for_workers(2).await;
    let fleet = Fleet::connect(&server.url(), "kailash").await.expect("the broker");
    let type_counts: Vec<usize> =
        fleet.workers().await.expect("workers").iter().map(|worker| worker.types.len()).collect();
    assert!(type_counts.contains(&0) && type_counts.iter().any(|types| *types > 0), "{type_counts:?}");

    stop.cancel();
    while let Some(ended) = workers.join_next().await {
        ended.expect("no panic").expect("it ends");
    }
    wait_for_workers(0).await;
    assert_eq!(fleet.workers().await.expect("workers"), []);
}
