//! A failover between two servers behind one address. The former primary stays up as a replica and keeps its connections.

use std::{net::TcpListener, time::Duration};

use kailash_core::{RunStatus, workflow::Params};
use kailash_runtime::{Fleet, PeerConnector, RedisSockets};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{sleep, timeout},
};

use super::{
    link::Link,
    load::Load,
    process::Told,
    site::{Site, until},
    world::{flow, flow_from},
};
use crate::server::Server;

/// How long the recovery from a failover may take; far above what it takes.
const RECOVERY: Duration = Duration::from_secs(40);

/// A primary, and a replica that has caught up with it.
async fn replicated(options: &str) -> (Server, Server) {
    let start = || {
        let free = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
        let port = free.expect("a free port").port();
        let options = format!("--bind 127.0.0.1 --port {port} --repl-diskless-sync-delay 0 {options}");
        (Server::with(&options), port)
    };
    let ((primary, port), (replica, _)) = (start(), start());
    let _: () = replica.ask(&format!("REPLICAOF 127.0.0.1 {port}"));
    until("the replica is online", || reports(&primary, "replication", "state=online")).await;
    (primary, replica)
}

/// Whether a section of `INFO` contains `text`.
fn reports(server: &Server, section: &str, text: &str) -> bool {
    server.ask::<String>(&format!("INFO {section}")).contains(text)
}

/// Lets `primary` and its replica change roles without a loss of data.
async fn fail_over(primary: &Server, replica: &Server) {
    until("the replica is online", || reports(primary, "replication", "state=online")).await;
    let _: () = primary.ask("CONFIG RESETSTAT");
    let _: () = primary.ask("FAILOVER");
    until("the roles have changed", || {
        reports(replica, "replication", "role:master") && reports(primary, "replication", "no-failover")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drivers_and_workers_follow_a_failover_and_no_effect_shows_twice() {
    let (primary, replica) = replicated("").await;
    let link = Link::to(&primary).await;
    let mut site = Site::with(primary, 0, Told::default());
    site.workers = vec![site.worker_at(&link.url()), site.worker_at(&link.url())];
    let runtime = site.runtime_at(&link.url()).await;
    let keyed = Load::begin(&runtime, &flow_from("Large", "Keyed", 20), 4);
    let sent = Load::begin(&runtime, &flow("Send", 20), 4);
    for (old, new) in [(&site.server, &replica), (&replica, &site.server)] {
        keyed.more(8).await;
        fail_over(old, new).await;
        // The address moves late, so that clients first connect to the former primary again.
        until("a write is refused", || reports(old, "errorstats", "READONLY")).await;
        link.move_to(new);
        sent.more(8).await;
    }
    keyed.end_keyed(&site.world).await;
    sent.end_sent(&site.world).await;
    site.clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_effect_that_a_replica_refused_is_not_in_doubt() {
    let (primary, replica) = replicated("").await;
    let link = Link::to(&replica).await;
    let site = Site::with(primary, 1, Told::default());
    let runtime = site.runtime_at(&link.url()).await;
    let sent = Load::begin(&runtime, &flow_from("Send", "Count", 2), 1);
    until("the task is refused", || reports(&replica, "commandstats", "cmdstat_eval:")).await;
    link.move_to(&site.server);
    sent.more(1).await;
    assert_eq!(sent.end_sent(&site.world).await, 0);
}

/// The former primary gets no data of the new one. Depending on `options` it answers reads from its old data, or refuses them.
async fn readers_leave_a_stale_replica(options: &str) {
    let (primary, replica) = replicated(options).await;
    let link = Link::to(&primary).await;
    let site = Site::with(primary, 0, Told::default());
    let runtime = site.runtime_at(&link.url()).await;
    let fleet = Fleet::connect(&link.url(), "kailash").await.expect("it runs");
    let run = runtime.submit(&flow("Keyed", 2), Params::new()).await.expect("it waits for a worker");
    let mut follower = runtime.attach(run).await.expect("it is known");
    follower.next().await.expect("the run has started");
    until("the replica has the run", || replica.ask(&format!("EXISTS kailash:run:{run}"))).await;
    // What the follower has read must not get lost with the primary.
    let events = |server: &Server| server.ask::<u64>(&format!("XLEN kailash:run:{run}"));
    until("the replica has its events", || events(&replica) == events(&site.server)).await;

    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = silent.local_addr().expect("it has one").port();
    let _: () = site.server.ask(&format!("REPLICAOF 127.0.0.1 {port}"));
    let _: () = replica.ask("REPLICAOF NO ONE");
    link.move_to(&replica);
    let _worker = site.worker_at(&link.url());

    let ended = timeout(RECOVERY, follower.end()).await.expect("the follower sees the end");
    assert_eq!(ended.expect("its results are there").status, RunStatus::Completed);
    let listed = async {
        while !fleet.workers().await.is_ok_and(|workers| workers.len() == 1) {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(RECOVERY, listed).await.expect("the new worker is listed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_leave_a_former_primary_that_serves_stale_data() {
    readers_leave_a_stale_replica("--replica-serve-stale-data yes").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_leave_a_former_primary_that_refuses_reads() {
    readers_leave_a_stale_replica("--replica-serve-stale-data no").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn links_of_flows_connect_again_after_a_failover() {
    let (primary, replica) = replicated("").await;
    let link = Link::to(&primary).await;
    let sockets = RedisSockets::connect(&link.url(), None, "test").await.expect("it runs");
    let mut listener = sockets.listen("node");
    // Calls until the node answers, as the links of a flow do.
    let reach = async || loop {
        match sockets.reach("node").await {
            Ok(wire) => break wire,
            Err(_) => sleep(Duration::from_millis(5)).await,
        }
    };
    let (mut before, _other_end) = tokio::join!(reach(), listener.accept());
    fail_over(&primary, &replica).await;
    link.move_to(&replica);
    let recovering = async {
        assert_eq!(before.read(&mut [0]).await.expect("a pipe"), 0, "the old connection ends");
        let (mut here, there) = tokio::join!(reach(), listener.accept());
        here.write_u8(7).await.expect("it is open");
        here.flush().await.expect("it is open");
        there.expect("a peer connects").read_u8().await.expect("it arrives")
    };
    assert_eq!(timeout(RECOVERY, recovering).await.expect("the link recovers"), 7);
}
