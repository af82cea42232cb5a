//! Members that are killed while clients write: the leader, each in turn, and all at once (C1, C2).

use std::time::Duration;

use super::{
    harness::{TestCluster, Workload},
    rounds,
};

/// Limit on the time without a write after the leader is killed. The target is 2.5 s.
const MAX_WRITE_GAP: Duration = Duration::from_millis(3 * 2500);
/// Limit on the time until the cluster serves again after all members were killed. The target is 5 s.
const MAX_RESTART_TIME: Duration = Duration::from_secs(3 * 5);

#[tokio::test(flavor = "multi_thread")]
async fn killed_leader_is_replaced_and_no_acknowledged_write_is_lost() {
    let mut cluster = TestCluster::new(3).await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    let mut gaps = Vec::new();
    for _ in 0..rounds(3) {
        clients.wait_for_responses(100).await;
        let leader = cluster.leader().await;
        cluster.hosts[leader].kill().await;
        let gap = clients.time_to_next_write().await;
        assert!(gap <= MAX_WRITE_GAP, "{gap:?} without a write");
        gaps.push(gap);
        cluster.start(leader);
        clients.wait_for_responses(50).await;
        cluster.converge().await;
    }
    gaps.sort_unstable();
    println!("gap p50 {:?}, max {:?}", gaps[gaps.len() / 2], gaps[gaps.len() - 1]);
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_killed_in_turn_and_all_at_once_lose_no_data() {
    let mut cluster = TestCluster::new(3).await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    for _ in 0..rounds(1) {
        for index in 0..3 {
            clients.wait_for_responses(100).await;
            cluster.hosts[index].kill().await;
            clients.time_to_next_write().await;
            cluster.start(index);
            cluster.converge().await;
        }
        clients.wait_for_responses(100).await;
        cluster.kill_all().await;
        for index in 0..3 {
            cluster.start(index);
        }
        let ready = clients.time_to_next_write().await;
        println!("first write {ready:?} after the whole cluster restarted");
        assert!(ready <= MAX_RESTART_TIME);
        clients.wait_for_responses(50).await;
    }
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_leader_transfers_leadership() {
    let mut cluster = TestCluster::new(3).await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    let mut gaps = Vec::new();
    for _ in 0..rounds(2) {
        clients.wait_for_responses(100).await;
        let leader = cluster.leader().await;
        let stopping = cluster.hosts[leader].terminate();
        let ((), gap) = tokio::join!(stopping, clients.longest_gap(Duration::from_secs(3)));
        gaps.push(gap);
        cluster.start(leader);
        cluster.converge().await;
    }
    gaps.sort_unstable();
    println!("longest time without a write while the leader stops: {gaps:?}");
    assert!(gaps[gaps.len() - 1] <= MAX_WRITE_GAP);
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}
