//! Wrong URLs and passwords, tasks of a newer format, and unsupported node types.

use std::sync::Arc;

use kailash_core::{ErrorKind, Retry, Services, workflow::Params};
use kailash_runtime::{DistributedRuntime, Fleet, RunError, Worker, WorkerSettings};
use kailash_test_support::{redis::RedisServer, wait::wait_until};

use super::{
    LEASE,
    effect_log::{chain_workflow, registry, single_node_workflow},
    environment::{FaultEnv, QUEUE},
    load::LoadGenerator,
};

#[tokio::test]
async fn wrong_url_or_password_fails_at_once() {
    let server = RedisServer::with("--requirepass secret");
    let url = server.url();
    let wrong = [
        ("nowhere".to_owned(), ErrorKind::Invalid, "broker.url"),
        ("redis+unix:///nowhere/socket".to_owned(), ErrorKind::Unavailable, "broker.unreachable"),
        (url.clone(), ErrorKind::Denied, "broker.denied"),
        (format!("{url}?pass=guessed"), ErrorKind::Denied, "broker.denied"),
    ];
    for (url, kind, code) in wrong {
        let driver = DistributedRuntime::connect(&url, Services::default()).await.err();
        let registry = Arc::new(registry());
        let worker =
            Worker::connect(&url, WorkerSettings::default(), registry, Services::default()).await.err();
        for error in [driver, worker] {
            let error = error.expect("the connection fails");
            assert_eq!((error.kind(), error.code()), (kind, code), "{url}");
            assert_eq!(error.retry() == Retry::Never, kind != ErrorKind::Unavailable);
        }
    }
    let right = DistributedRuntime::connect(&format!("{url}?pass=secret"), Services::default()).await;
    assert!(right.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn task_of_a_newer_release_is_declined_and_blocks_no_other_task() {
    let mut env = FaultEnv::with_workers(2);
    let runtime = env.runtime().await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 10), 8);
    keyed.wait_for_runs(5).await;
    let mut add = redis::cmd("XADD");
    add.arg(QUEUE).arg("*").arg("t").arg(&[9_u8, 0, 0, 0, 1, 2, 3]);
    let task: String = add.query(&mut env.server.connection()).expect("it is added");
    let holder = || {
        let command = format!("XPENDING {QUEUE} workers {task} {task} 1");
        let pending: Vec<(String, String, u64, u64)> = env.server.query(&command);
        pending.first().map(|(_, holder, idle, deliveries)| (holder.clone(), *idle, *deliveries))
    };
    wait_until("both workers have declined the task", || {
        holder()
            .is_some_and(|(holder, idle, _)| holder == "nobody" && u128::from(idle) > 3 * LEASE.as_millis())
    })
    .await;
    assert_eq!(holder().map(|(.., deliveries)| deliveries), Some(0), "no worker counts as lost");
    keyed.wait_for_runs(10).await;
    keyed.finish_keyed(&env.effects).await;
    env.workers.drain(..).for_each(super::process::ChildProcess::stop);
    assert_eq!(
        env.server.query::<u64>(&format!("XLEN {QUEUE}")),
        1,
        "the task stays for a worker that can read it"
    );
    let pending: Vec<redis::Value> = env.server.query(&format!("XPENDING {QUEUE} workers - + 10"));
    assert_eq!(pending.len(), 1, "the next worker can reclaim it");
    let fleet = Fleet::connect(&env.server.url(), "kailash").await.expect("the broker");
    let queue = &fleet.queues().await.expect("queues are listed")[0];
    assert_eq!((queue.waiting, queue.under_way), (1, 0), "no worker holds it");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsupported_node_type_is_rejected_before_the_run_starts() {
    let env = FaultEnv::with_workers(1);
    let runtime = env.runtime().await;
    wait_until("the driver sees the worker", || !runtime.workers().is_empty()).await;
    let rejected = runtime
        .execute_async(&single_node_workflow("Stranger"), Params::new())
        .await
        .expect_err("no worker supports the type");
    let RunError::Refused(issues) = rejected else { panic!("expected a rejected run, got {rejected:?}") };
    assert_eq!(issues.0[0].code, "worker.none_knows");
    env.assert_clean().await;
}
