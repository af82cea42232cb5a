//! A failover between two servers behind one address. The former primary stays up as a replica and keeps its connections.

use std::{net::TcpListener, time::Duration};

use kailash_core::{RunStatus, testing::reserve_address, workflow::Params};
use kailash_runtime::{Fleet, PeerConnector, RedisSockets};
use kailash_test_support::{
    redis::RedisServer,
    wait::{Wait, eventually, wait_until},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

use super::{
    effect_log::{chain_workflow, chain_workflow_from},
    environment::FaultEnv,
    load::LoadGenerator,
    process::WorkerOptions,
    proxy::FaultProxy,
};

/// How long the recovery from a failover may take; far more than it needs.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(40);

/// Starts a primary, and a replica that has caught up with it.
async fn replicated(options: &str) -> (RedisServer, RedisServer) {
    let start = || {
        let port = reserve_address().port();
        let options = format!("--bind 127.0.0.1 --port {port} --repl-diskless-sync-delay 0 {options}");
        (RedisServer::with(&options), port)
    };
    let (primary, port) = start();
    let (replica, _) = start();
    let _: () = replica.query(&format!("REPLICAOF 127.0.0.1 {port}"));
    wait_until("the replica is online", || reports(&primary, "replication", "state=online")).await;
    (primary, replica)
}

/// Whether a section of `INFO` contains `text`.
fn reports(server: &RedisServer, section: &str, text: &str) -> bool {
    server.query::<String>(&format!("INFO {section}")).contains(text)
}

/// Swaps the roles of `primary` and its replica without data loss.
async fn fail_over(primary: &RedisServer, replica: &RedisServer) {
    wait_until("the replica is online", || reports(primary, "replication", "state=online")).await;
    let _: () = primary.query("CONFIG RESETSTAT");
    let _: () = primary.query("FAILOVER");
    wait_until("the roles have changed", || {
        reports(replica, "replication", "role:master") && reports(primary, "replication", "no-failover")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drivers_and_workers_follow_a_failover_and_repeat_no_effect() {
    let (primary, replica) = replicated("").await;
    let proxy = FaultProxy::to(&primary).await;
    let mut env = FaultEnv::with(primary, 0, WorkerOptions::default());
    env.workers = vec![env.worker_at(&proxy.url()), env.worker_at(&proxy.url())];
    let runtime = env.runtime_at(&proxy.url()).await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow_from("Large", "Keyed", 20), 4);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 20), 4);
    for (old, new) in [(&env.server, &replica), (&replica, &env.server)] {
        keyed.wait_for_runs(8).await;
        fail_over(old, new).await;
        // The address moves late, so that clients first connect to the former primary again.
        wait_until("a write is rejected", || reports(old, "errorstats", "READONLY")).await;
        proxy.move_to(new);
        unkeyed.wait_for_runs(8).await;
    }
    keyed.finish_keyed(&env.effects).await;
    unkeyed.finish_unkeyed(&env.effects).await;
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn effect_that_a_replica_rejected_is_not_in_doubt() {
    let (primary, replica) = replicated("").await;
    let proxy = FaultProxy::to(&replica).await;
    let env = FaultEnv::with(primary, 1, WorkerOptions::default());
    let runtime = env.runtime_at(&proxy.url()).await;
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow_from("Send", "Count", 2), 1);
    wait_until("the task is rejected", || reports(&replica, "commandstats", "cmdstat_eval:")).await;
    proxy.move_to(&env.server);
    unkeyed.wait_for_runs(1).await;
    assert_eq!(unkeyed.finish_unkeyed(&env.effects).await, 0);
}

/// The former primary receives no data from the new one. Depending on `options`, it serves stale reads or rejects them.
async fn readers_leave_a_stale_replica(options: &str) {
    let (primary, replica) = replicated(options).await;
    let proxy = FaultProxy::to(&primary).await;
    let env = FaultEnv::with(primary, 0, WorkerOptions::default());
    let runtime = env.runtime_at(&proxy.url()).await;
    let fleet = Fleet::connect(&proxy.url(), "kailash").await.expect("it runs");
    let run =
        runtime.submit(&chain_workflow("Keyed", 2), Params::new()).await.expect("it waits for a worker");
    let mut follower = runtime.attach(run).await.expect("the run exists");
    follower.next().await.expect("the run has started");
    wait_until("the replica has the run", || replica.query(&format!("EXISTS kailash:run:{run}"))).await;
    // The events that the follower has read must not be lost with the primary.
    let events = |server: &RedisServer| server.query::<u64>(&format!("XLEN kailash:run:{run}"));
    wait_until("the replica has its events", || events(&replica) == events(&env.server)).await;

    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = silent.local_addr().expect("it has one").port();
    let _: () = env.server.query(&format!("REPLICAOF 127.0.0.1 {port}"));
    let _: () = replica.query("REPLICAOF NO ONE");
    proxy.move_to(&replica);
    let _worker = env.worker_at(&proxy.url());

    let ended = timeout(RECOVERY_TIMEOUT, follower.end()).await.expect("the follower sees the end");
    assert_eq!(ended.expect("the results are stored").status, RunStatus::Completed);
    let is_listed = async || fleet.workers().await.is_ok_and(|workers| workers.len() == 1);
    Wait::new("the new worker is listed").within(RECOVERY_TIMEOUT).until(is_listed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_leave_a_former_primary_that_serves_stale_data() {
    readers_leave_a_stale_replica("--replica-serve-stale-data yes").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_leave_a_former_primary_that_rejects_reads() {
    readers_leave_a_stale_replica("--replica-serve-stale-data no").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flow_links_reconnect_after_a_failover() {
    let (primary, replica) = replicated("").await;
    let proxy = FaultProxy::to(&primary).await;
    let sockets = RedisSockets::connect(&proxy.url(), None, "test").await.expect("it runs");
    let mut listener = sockets.listen("node");
    // Retries until the node accepts, as the links of a flow do.
    let connect = async || eventually("the node accepts", async || sockets.reach("node").await.ok()).await;
    let (mut before, _other_end) = tokio::join!(connect(), listener.accept());
    fail_over(&primary, &replica).await;
    proxy.move_to(&replica);
    let recovering = async {
        assert_eq!(before.read(&mut [0]).await.expect("a pipe"), 0, "the old connection ends");
        let (mut client, accepted) = tokio::join!(connect(), listener.accept());
        client.write_u8(7).await.expect("it is open");
        client.flush().await.expect("it is open");
        accepted.expect("a peer connects").read_u8().await.expect("it arrives")
    };
    assert_eq!(timeout(RECOVERY_TIMEOUT, recovering).await.expect("the link recovers"), 7);
}
