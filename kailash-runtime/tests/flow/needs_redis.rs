//! Links over Redis keep their guarantees, even when Redis is killed and loses all data.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_core::{
    Value,
    workflow::{Link, Params, Qos},
};
use kailash_runtime::{
    Flow as RunningFlow, FlowRuntime, LinkTransport, PeerConnector, RedisSockets, testing::TestWorkflow,
};
use kailash_test_support::{redis::RedisServer, wait::wait_until};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

use super::{
    bodies::{ItemLog, count, record_items},
    durable::{expected_sums, steps, sums},
    remote_links::wait_for_items,
};

/// The timeout for every wait.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns both ends of a connection.
async fn connected(server: &RedisServer) -> [Box<dyn LinkTransport>; 2] {
    let sockets = RedisSockets::connect(&server.url(), None, "test").await.expect("it runs");
    let mut listener = sockets.listen("node");
    let (dialed, accepted) = tokio::join!(sockets.reach("node"), listener.accept());
    [dialed.expect("the client connects"), accepted.expect("the listener accepts")]
}

/// Starts one node of `flow` as a host that connects to the others only through Redis.
fn start(flow: &TestWorkflow, node: &str, folder: &Path, sockets: &RedisSockets) -> RunningFlow {
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder.join(node));
    let runtime = runtime.only([node.into()], Arc::new(sockets.clone())).standalone();
    let started = runtime.start(&flow.workflow(), &Params::new()).expect("it starts");
    let mut listener = sockets.listen(node);
    let control = started.control();
    tokio::spawn(async move {
        while let Ok(transport) = listener.accept().await {
            let control = control.clone();
            tokio::spawn(async move { drop(control.serve(transport).await) });
        }
    });
    started
}

/// Kills the server once `part` has received `items` items, and restarts it without its data.
async fn kill_at(items: u64, part: &RunningFlow, server: &mut RedisServer) {
    wait_for_items(part, items).await;
    server.kill();
    server.restart(true);
}

/// Whether all keys in Redis have a TTL.
fn all_keys_expire(server: &RedisServer) -> bool {
    let keys: Vec<String> = server.query("KEYS *");
    keys.iter().all(|key| server.query::<i64>(&format!("TTL {key}")) != -1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_applies_backpressure_and_leaves_no_keys() {
    let server = RedisServer::start();
    let [mut client, mut peer] = connected(&server).await;
    let part: Vec<u8> = (0..=250).cycle().take(1 << 20).collect();
    let sent = part.clone();
    let mut sending = tokio::spawn(async move {
        for _ in 0..24 {
            client.write_all(&sent).await.expect("the peer is connected");
        }
        client.flush().await.expect("the peer is connected");
    });
    let waited = timeout(Duration::from_millis(500), &mut sending).await;
    assert!(waited.is_err(), "the sender blocks until the peer reads");
    let mut received = vec![0; part.len()];
    for _ in 0..24 {
        timeout(TEST_TIMEOUT, peer.read_exact(&mut received))
            .await
            .expect("the read makes progress")
            .expect("it was sent");
        assert!(received == part);
    }
    assert_eq!(peer.read(&mut received).await.expect("an end"), 0);
    sending.await.expect("no panic");
    drop(peer);
    wait_until("all keys are removed", || server.query::<Vec<String>>("KEYS *").is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn picture_is_sent_without_delay() {
    let server = RedisServer::start();
    let [mut client, mut peer] = connected(&server).await;
    tokio::spawn(async move {
        let mut picture = vec![0; 50_000];
        while peer.read_exact(&mut picture).await.is_ok() {
            peer.write_all(&picture).await.expect("the peer is connected");
            peer.flush().await.expect("the peer is connected");
        }
    });
    let mut picture = vec![7; 50_000];
    let mut times = Vec::new();
    for _ in 0..200 {
        let started = Instant::now();
        client.write_all(&picture).await.expect("the peer is connected");
        client.flush().await.expect("the peer is connected");
        client.read_exact(&mut picture).await.expect("the peer echoes it");
        times.push(started.elapsed());
    }
    times.sort_unstable();
    println!("median round trip {:?}, slowest {:?}", times[100], times[199]);
    // Delaying small writes would cost 40 ms nearly every time. Busy cores cause such delays only occasionally.
    assert!(times[50] < Duration::from_millis(20), "small writes are delayed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn durable_link_processes_each_item_exactly_once_despite_redis_data_loss() {
    let mut flow = TestWorkflow::new();
    flow.node("steps", steps(20_000)).node("sums", sums(-1));
    flow.builder.connect("steps.out", "sums.items").link(Link { qos: Qos::Durable, capacity: Some(1000) });
    let mut server = RedisServer::start();
    let folder = tempfile::tempdir().expect("a folder");
    let sockets = RedisSockets::connect(&server.url(), None, "test").await.expect("it runs");
    let [steps, sums] = ["steps", "sums"].map(|node| start(&flow, node, folder.path(), &sockets));
    for items in [1000, 4000, 8000] {
        kill_at(items, &sums, &mut server).await;
    }
    let ended = timeout(TEST_TIMEOUT, async { tokio::join!(steps.wait(), sums.wait()) });
    let (steps, sums) = ended.await.expect("they end");
    steps.expect("it ends without an error");
    let sums = Value::from(sums.expect("it ends without an error"));
    assert_eq!(sums.get("sums").and_then(|sums| sums.get("out")), Some(&expected_sums(20_000)));
    assert!(all_keys_expire(&server));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn realtime_link_resumes_after_a_redis_restart_and_counts_dropped_items() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(2000, Duration::from_micros(100)))
        .node("see", record_items(&seen, Duration::from_millis(3)));
    flow.builder.connect("count.out", "see.items").link(Qos::Realtime);
    let control_server = RedisServer::start();
    let mut payload_server = RedisServer::start();
    let folder = tempfile::tempdir().expect("a folder");
    let sockets = RedisSockets::connect(&control_server.url(), Some(&payload_server.url()), "test")
        .await
        .expect("they run");
    let [count, see] = ["count", "see"].map(|node| start(&flow, node, folder.path(), &sockets));
    let control = see.control();
    kill_at(100, &see, &mut payload_server).await;
    let ended = timeout(TEST_TIMEOUT, async { tokio::join!(count.wait(), see.wait()) });
    let (count, see) = ended.await.expect("they end");
    count.and(see).expect("they end without an error");
    let see = &control.stats()[0];
    println!("{} received, {} dropped, age {:?}", see.taken, see.missed, see.age);
    assert!(seen.numbers().is_sorted());
    assert_eq!((see.taken + see.missed, seen.numbers().last()), (2000, Some(&2000)));
    assert!(see.missed > 100);
    assert!(all_keys_expire(&control_server) && all_keys_expire(&payload_server));
}
