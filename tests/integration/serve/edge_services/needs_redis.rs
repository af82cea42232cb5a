//! Warming on a host whose nodes run on workers.

use std::{fs, sync::Arc};

use kailash::{
    Fleet, Services, Worker, WorkerProfile, WorkerSettings,
    host::{Host, prometheus_client},
    prelude::*,
};
use kailash_test_support::{redis::RedisServer, wait::Wait};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::{ModelLoads, assert_cold, register, start, warm};

/// A host with the distributed runtime, and its Redis.
struct Driver {
    host: Host,
    loads: ModelLoads,
    redis: RedisServer,
    _folder: TempDir,
}

impl Driver {
    async fn start() -> Self {
        let redis = RedisServer::start();
        let folder = TempDir::new().unwrap();
        let url = folder.path().join("redis-url");
        fs::write(&url, redis.url()).unwrap();

        let sections =
            format!("[runs]\nruntime = 'distributed'\n[distributed]\nredis = 'file:{}'", url.display());
        let loads = ModelLoads::default();
        let host = start(folder.path(), "edge-1", &sections, loads.registry()).await;
        Self { host, loads, redis, _folder: folder }
    }

    async fn fleet(&self) -> Fleet {
        Fleet::connect(&self.redis.url(), "kailash").await.unwrap()
    }

    /// Starts a worker with the label `site`, and waits until it has announced itself.
    async fn add_worker(&self, site: &str) -> ModelLoads {
        let loads = ModelLoads::default();
        let mut profile = WorkerProfile::default();
        profile.labels.insert("site".to_owned(), site.to_owned());
        let settings = WorkerSettings::default().with_profile(&profile).unwrap();
        let url = self.redis.url();
        let worker =
            Worker::connect(&url, settings, Arc::new(loads.registry()), Services::default()).await.unwrap();
        let name = worker.name().to_owned();
        tokio::spawn(worker.run(CancellationToken::new()));

        let fleet = self.fleet().await;
        let is_listed = async || fleet.workers().await.unwrap().iter().any(|listed| listed.name == name);
        Wait::new("the worker is listed").until(is_listed).await;
        loads
    }

    /// Lists a worker that reads nothing. Its record is that of a real one, and has the field `warms` only if that is set.
    async fn add_silent_worker(&self, warms: bool) {
        let script = "
            local bytes = redis.call('GET', 'kailash:worker:' .. ARGV[1])
            local record = cmsgpack.unpack(bytes:sub(5))
            record.name = 'silent'
            record.warms = ARGV[2] == 'true' or nil
            redis.call('SET', 'kailash:worker:silent', bytes:sub(1, 4) .. cmsgpack.pack(record))
            return redis.call('SADD', 'kailash:known:workers', 'silent')";

        let real = self.fleet().await.workers().await.unwrap().remove(0).name;
        // The command is split at its spaces.
        self.redis.query::<i64>(&format!("EVAL {} 0 {real} {warms}", script.replace(' ', "\t")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn warming_reaches_every_worker_that_may_get_a_node() {
    let driver = Driver::start().await;
    let host = &driver.host;
    register(host, "anywhere", "Classify", value!({})).await;
    register(host, "paris", "Classify", value!({"labels": {"site": "paris"}})).await;
    register(host, "local", "Local", value!({})).await;
    register(host, "broken", "Broken", value!({})).await;
    assert_cold(&warm(host, "anywhere").await, "no worker that can run `Classify`");

    let berlin = driver.add_worker("berlin").await;
    let paris = driver.add_worker("paris").await;
    let counts = || [&driver.loads, &berlin, &paris].map(ModelLoads::count);
    for (workflow, expected) in [("anywhere", [0, 1, 1]), ("paris", [0, 1, 2]), ("local", [1, 1, 2])] {
        let entry = warm(host, workflow).await;
        assert_eq!(entry["warmed"], value!(true), "{entry:?}");
        assert_eq!(counts(), expected, "{workflow}");
    }

    assert_cold(&warm(host, "broken").await, "the function `Broken`: the weights are missing");
    let queues = driver.fleet().await.queues().await.unwrap();
    assert!(queues.iter().all(|queue| queue.name.starts_with("default")), "{queues:?}");
    host.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_that_cannot_warm_or_does_not_reply_leaves_the_workflow_cold() {
    let driver = Driver::start().await;
    register(&driver.host, "anywhere", "Classify", value!({})).await;
    driver.add_worker("berlin").await;

    driver.add_silent_worker(false).await;
    assert_cold(&warm(&driver.host, "anywhere").await, "the worker silent: it runs release");

    driver.add_silent_worker(true).await;
    assert_cold(&warm(&driver.host, "anywhere").await, "the worker silent: it did not reply");
    driver.host.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn registry_of_the_program_gets_the_metrics_from_redis() {
    let driver = Driver::start().await;
    driver.add_worker("berlin").await;
    let mut registry = prometheus_client::registry::Registry::default();
    driver.host.metrics.register_in(&mut registry);

    let has_worker = async || {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        text.contains("\nkailash_workers 1\n")
    };
    Wait::new("a scrape counts the worker").until(has_worker).await;
    driver.host.stop().await;
}
