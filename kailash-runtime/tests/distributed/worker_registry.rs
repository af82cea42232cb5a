//! How drivers track the available workers.

use std::sync::Arc;

use kailash_core::{ErrorKind, Registry, Services, WorkflowBuilder, from_value, value, workflow::Params};
use kailash_runtime::{
    DistributedRuntime, Fleet, RunError, Worker, WorkerProfile, WorkerSettings,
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

#[tokio::test(flavor = "multi_thread")]
async fn nodes_run_only_on_workers_that_satisfy_their_place() {
    let server = RedisServer::start();
    let stop = CancellationToken::new();
    let mut workers = JoinSet::new();
    // The node type `Site` tells which worker has run it.
    let registry_of = |site: &'static str| {
        let mut registry = Registry::new();
        registry.function("Site", move |_: Option<String>| site).expect("a new type").pure();
        registry
    };
    for site in ["berlin", "paris"] {
        let mut profile = WorkerProfile::default();
        profile.labels.insert("site".to_owned(), site.to_owned());
        let settings = WorkerSettings::default().with_profile(&profile).expect("a valid label");
        let worker =
            Worker::connect(&server.url(), settings, Arc::new(registry_of(site)), Services::default()).await;
        workers.spawn(worker.expect("a worker").run(stop.clone()));
    }
    let runtime = DistributedRuntime::connect(&server.url(), Services::default()).await.expect("a driver");
    while runtime.workers().len() != 2 {
        tokio::task::yield_now().await;
    }
    // Without `place`, these two pure nodes would travel to one worker as a chain.
    let run = async |second_site: &str| {
        let at = |site: &str| from_value(&value!({"labels": {"site": site}})).expect("rules");
        let mut builder = WorkflowBuilder::new("sites");
        builder.add_node("Site", "first", ()).place("first", at("berlin"));
        builder.add_node("Site", "second", ()).place("second", at(second_site)).connect("first", "second");
        runtime
            .execute_async(&builder.build(&registry_of("driver")).expect("a workflow"), Params::new())
            .await
    };

    for _ in 0..10 {
        let (results, _) = run("paris").await.expect("the run completes");
        assert_eq!(results.get("first", "result"), Some(&value!("berlin")));
        assert_eq!(results.get("second", "result"), Some(&value!("paris")));
    }

    let refusal = run("rome").await.expect_err("no worker is in Rome").to_string();
    assert!(refusal.contains("lacks the label `site` = `rome`"), "{refusal}");
    stop.cancel();
}
