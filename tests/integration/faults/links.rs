//! Network partitions, latency and packet loss (C3, C10).

use std::time::Duration;

use reqwest::RequestBuilder;
use serde_json::json;
use tokio::time::Instant;

use super::{
    harness::{HostProcess, LinkFault, TestCluster, Workload},
    rounds,
};
use crate::http_client;

/// Limit on the time to converge after a partition heals. The target is 5 s.
const MAX_CONVERGENCE_TIME: Duration = Duration::from_secs(3 * 5);
const PARTITION_DURATION: Duration = Duration::from_secs(3);

/// A slow link: every byte arrives 200 ms late.
const HIGH_LATENCY: LinkFault = LinkFault { cut: false, delay: Duration::from_millis(200), loss: 0.0 };
/// Limit on the response time over slow links: three round trips, with a margin.
const MAX_SLOW_RESPONSE_TIME: Duration = Duration::from_millis(3 * 3 * 400);
/// Limit on the time without a write over slow links after the leader is killed.
const MAX_SLOW_WRITE_GAP: Duration = Duration::from_secs(3 * 5);

/// Returns both directions between each host of `left` and each host of `right`.
fn between(left: &[usize], right: &[usize]) -> Vec<(usize, usize)> {
    left.iter().flat_map(|a| right.iter().flat_map(move |b| [(*a, *b), (*b, *a)])).collect()
}

/// All directions between three hosts.
fn all_directions() -> Vec<(usize, usize)> {
    [0, 1, 2].map(|index| between(&[index], &[(index + 1) % 3])).concat()
}

/// Cuts these directions while clients are active, then heals them.
async fn partition(
    name: &str,
    cluster: &mut TestCluster,
    clients: &Workload,
    directions: Vec<(usize, usize)>,
) {
    clients.wait_for_responses(100).await;
    cluster.links.set(LinkFault::CUT, directions);
    tokio::time::sleep(PARTITION_DURATION).await;
    // A connected majority keeps serving.
    let gap = clients.time_to_next_write().await;
    let affected = cluster.links.heal();
    assert!(affected > 0, "{name}: the partition blocked traffic");
    let healed = cluster.converge().await;
    println!(
        "{name}: {affected} bytes blocked, a write took {gap:?} after {PARTITION_DURATION:?}, converged {healed:?} after healing"
    );
    assert!(healed <= MAX_CONVERGENCE_TIME, "{name}: {healed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn history_stays_linearizable_across_partitions() {
    let mut cluster = TestCluster::new(3).await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    for _ in 0..rounds(1) {
        let leader = cluster.leader().await;
        let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
        partition("the leader is isolated", &mut cluster, &clients, between(&[leader], &others)).await;

        let leader = cluster.leader().await;
        let follower = (leader + 1) % 3;
        let others: Vec<usize> = (0..3).filter(|index| *index != follower).collect();
        partition("a follower is isolated", &mut cluster, &clients, between(&[follower], &others)).await;

        let leader = cluster.leader().await;
        let others = (0..3).filter(|index| *index != leader);
        partition(
            "the leader cannot receive",
            &mut cluster,
            &clients,
            others.map(|index| (index, leader)).collect(),
        )
        .await;

        let leader = cluster.leader().await;
        let others = (0..3).filter(|index| *index != leader);
        partition(
            "the leader cannot send",
            &mut cluster,
            &clients,
            others.map(|index| (leader, index)).collect(),
        )
        .await;

        let leader = cluster.leader().await;
        let follower = (leader + 1) % 3;
        let bridge = (leader + 2) % 3;
        let name = format!("only host {bridge} reaches both others");
        partition(&name, &mut cluster, &clients, between(&[leader], &[follower])).await;
    }
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_leader_rejects_linearizable_reads() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    let http = http_client::with_timeout(super::harness::REQUEST_TIMEOUT);
    let url = |host: usize, query: &str| format!("{}/cluster/map/k{query}", cluster.hosts[host].url);
    let put = |host, value: u32| http.put(url(host, "")).json(&json!({ "value": value })).send();
    put(leader, 1).await.unwrap().error_for_status().unwrap();
    cluster.links.set(LinkFault::CUT, between(&[leader], &others));
    put(others[0], 2).await.unwrap().error_for_status().unwrap();
    let refused = http.get(url(leader, "")).send().await.unwrap();
    assert_eq!(refused.status(), 503, "the old leader has no quorum");
    let refused: serde_json::Value = refused.json().await.unwrap();
    assert_eq!(refused["code"], "coordinate.no_quorum", "{refused}");
    let old: serde_json::Value =
        http.get(url(leader, "?stale_ok=true")).send().await.unwrap().json().await.unwrap();
    assert_eq!((&old["value"], &old["stale"]), (&1.into(), &true.into()), "a stale read is marked as stale");
    assert_eq!(put(leader, 3).await.unwrap().status(), 503, "the old leader accepts no write");
    assert!(cluster.links.heal() > 0);
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_and_lossy_links_cause_no_elections() {
    let mut cluster = TestCluster::new(3).await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    clients.wait_for_responses(50).await;
    let leader = cluster.leader().await;
    let (before, _) = cluster.hosts[leader].wait_for_status("a term", |status| status["term"].is_u64()).await;
    for (name, fault) in
        [("200 ms late", HIGH_LATENCY), ("5 % lost", LinkFault { loss: 0.05, ..LinkFault::default() })]
    {
        cluster.links.set(fault, all_directions());
        tokio::time::sleep(Duration::from_secs(u64::from(rounds(6)))).await;
        clients.wait_for_responses(20).await;
        let affected = cluster.links.heal();
        assert!(affected > 0, "{name}: the fault affected traffic");
        let (after, _) =
            cluster.hosts[leader].wait_for_status("a term", |status| status["term"].is_u64()).await;
        println!("{name}: {affected} bytes, term {} before, {} after", before["term"], after["term"]);
        assert_eq!(before["term"], after["term"], "{name}: no election took place");
    }
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn over_slow_links_an_idle_cluster_serves_and_another_leader_is_elected() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    cluster.links.set(HIGH_LATENCY, all_directions());
    for _ in 0..rounds(1) {
        // Longer than a leader can rely on its leadership without a response, so only heartbeats can confirm it.
        tokio::time::sleep(Duration::from_secs(2)).await;
        for host in &cluster.hosts {
            let elapsed = time_write(host).await;
            let read_time = time_read(host).await;
            println!("{}: a write in {elapsed:?}, a read in {read_time:?}", host.name);
            assert!(elapsed.max(read_time) <= MAX_SLOW_RESPONSE_TIME, "{elapsed:?}, {read_time:?}");
        }
    }
    cluster.hosts[leader].kill().await;
    let elapsed = time_write(&cluster.hosts[(leader + 1) % 3]).await;
    println!("a write {elapsed:?} after the leader was killed");
    assert!(elapsed <= MAX_SLOW_WRITE_GAP, "{elapsed:?}");
    assert!(cluster.links.heal() > 0, "the links were slow");
}

/// Writes an entry through `host`. Returns how long that took.
async fn time_write(host: &HostProcess) -> Duration {
    time_until_success(|| {
        http_client::new().put(format!("{}/cluster/map/slow", host.url)).json(&json!({ "value": 1 }))
    })
    .await
}

/// Reads that entry through `host` with a linearizable read. Returns how long that took.
async fn time_read(host: &HostProcess) -> Duration {
    time_until_success(|| http_client::new().get(format!("{}/cluster/map/slow", host.url))).await
}

/// Repeats a request until it succeeds. Returns how long that took.
async fn time_until_success(request: impl Fn() -> RequestBuilder) -> Duration {
    let started = Instant::now();
    loop {
        let status = request().send().await.unwrap().status();
        if status.is_success() {
            return started.elapsed();
        }
        assert_eq!(status, 503, "a request may fail only because there is no leader");
        assert!(started.elapsed().as_secs() < 60, "timed out waiting for a successful response");
    }
}
