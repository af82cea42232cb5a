//! Settings of the server and of its address that differ from the defaults.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{RunStatus, workflow::Params};
use kailash_runtime::{
    DistributedRuntime, Fleet, Worker, WorkerSettings,
    testing::{TestNode, TestWorkflow, one, registry},
};
use kailash_test_support::redis::RedisServer;
use tokio_util::sync::CancellationToken;
use tracing::{Event, Level, Metadata, Subscriber, field::Field, span};

#[tokio::test]
async fn url_that_requests_resp3_works() {
    let server = RedisServer::start();
    let url = format!("{}?protocol=resp3", server.url());
    let mut flow = TestWorkflow::new();
    flow.node("remote", TestNode::future(|_, _| async { one(1) }));
    let worker =
        Worker::connect(&url, WorkerSettings::default(), Arc::new(registry()), flow.services()).await;
    tokio::spawn(worker.expect("a worker").run(CancellationToken::new()));
    let driver = DistributedRuntime::connect(&url, flow.services()).await.expect("a runtime");
    let run = driver.submit(&flow.workflow(), Params::new()).await.expect("the run starts");
    let follower = driver.attach(run).await.expect("the run exists");
    let ended = tokio::time::timeout(Duration::from_secs(30), follower.end()).await.expect("it ends");
    assert_eq!(ended.expect("the results are stored").status, RunStatus::Completed);
}

/// Collects the fields of warnings.
#[derive(Clone, Default)]
struct WarningCollector(Arc<Mutex<String>>);

impl Subscriber for WarningCollector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = self.0.lock().expect("no panic");
        event.record(&mut |name: &Field, value: &dyn std::fmt::Debug| {
            text.push_str(&format!("{name}={value:?} "));
        });
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

#[tokio::test]
async fn connecting_warns_of_a_server_that_evicts_keys() {
    for (limit, policy, warns) in [
        ("64mb", "volatile-lru", true),
        ("64mb", "allkeys-lfu", true),
        ("64mb", "noeviction", false),
        ("0", "volatile-lru", false),
    ] {
        let server = RedisServer::with(&format!("--maxmemory {limit} --maxmemory-policy {policy}"));
        let warnings = WarningCollector::default();
        let _collecting = tracing::subscriber::set_default(warnings.clone());
        Fleet::connect(&server.url(), "kailash").await.expect("it is usable all the same");
        let text = warnings.0.lock().expect("no panic");
        assert_eq!(text.contains(policy), warns, "{limit} {policy}: {text}");
    }
}

/// The reason for that warning: policies that only evict keys with a time to live are not safe either.
#[tokio::test]
async fn volatile_policy_evicts_runs() {
    let server = RedisServer::with("--maxmemory-policy volatile-lru");
    let mut flow = TestWorkflow::new();
    flow.node("local", TestNode::constant(1));
    let driver = DistributedRuntime::connect(&server.url(), flow.services()).await.expect("a runtime");
    let run = driver.submit(&flow.workflow(), Params::new()).await.expect("the run starts");
    driver.attach(run).await.expect("the run exists").end().await.expect("it ends");
    let _: () = server.query("CONFIG SET maxmemory 1");
    assert_eq!(driver.attach(run).await.err().expect("it is evicted").code(), "run.unknown");
}
