//! Runs the conformance suite on the distributed runtime.

use std::sync::{Arc, OnceLock};

use kailash_core::{Result, Services};
use kailash_runtime::{
    DistributedRuntime, Queue, Route, Settings, Worker, WorkerSettings, testing::registry,
};
use kailash_test_support::redis::RedisServer;
use tokio_util::sync::CancellationToken;

/// Creates a runtime whose nodes run on a dedicated worker with the same services.
fn distributed(services: Services, settings: Settings) -> Result<DistributedRuntime> {
    static SERVER: OnceLock<(RedisServer, tokio::runtime::Runtime)> = OnceLock::new();
    let (server, executor) = SERVER.get_or_init(|| {
        let executor = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        (RedisServer::start(), executor.expect("an executor"))
    });
    let url = server.url();
    let prefix = kailash_core::RunId::generate().to_string();
    let connecting = async move {
        let queues = vec![Queue { name: "default".into(), concurrency: 64 }];
        let max_stuck = settings.max_stuck;
        let worker_settings =
            WorkerSettings { prefix: prefix.clone(), queues, max_stuck, ..WorkerSettings::default() };
        let worker = Worker::connect(&url, worker_settings, Arc::new(registry()), services.clone()).await?;
        tokio::spawn(worker.run(CancellationToken::new()));
        let route = Route { prefix, ..Route::default() };
        DistributedRuntime::with_settings(&url, &route, services, settings).await
    };
    // A check calls this function from its own executor.
    let task = executor.spawn(connecting);
    let (sender, receiver) = std::sync::mpsc::channel();
    executor.spawn(async move { sender.send(task.await).expect("the receiver is waiting") });
    receiver.recv().expect("the result is sent").expect("no panic")
}

kailash_runtime::runtime_conformance!(distributed);
kailash_runtime::journal_conformance!(distributed);
