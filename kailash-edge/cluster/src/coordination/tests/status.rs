//! Tests of the group's status, its events and leadership transfer.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use kailash_test_support::wait::Wait;

use super::{TestCluster, cluster::TOKEN};
use crate::coordination::{Coordinator, GroupEvent, Observer, Role, Status};

/// Waits until the status of `coordinator` satisfies `predicate`.
pub(super) async fn wait_for_status(
    coordinator: &Coordinator,
    predicate: impl Fn(&Status) -> bool,
) -> Status {
    Wait::new("a status").value(async || coordinator.full_status().await, predicate).await
}

/// Records events, and counts commits and syncs.
#[derive(Default)]
pub(super) struct RecordingObserver(pub(super) Mutex<Vec<GroupEvent>>, pub(super) Mutex<[u64; 2]>);

impl Observer for RecordingObserver {
    fn committed(&self, _: Duration) {
        self.1.lock().unwrap()[0] += 1;
    }

    fn synced(&self, _: Duration) {
        self.1.lock().unwrap()[1] += 1;
    }

    fn happened(&self, event: &GroupEvent) {
        self.0.lock().unwrap().push(event.clone());
    }
}

#[tokio::test]
async fn single_member_is_its_own_quorum() {
    let cluster = TestCluster::with_voters(1).await;
    let status = wait_for_status(cluster.coordinator(0), |status| status.quorum).await;
    assert_eq!((status.role, status.leader), (Role::Leader, Some(status.member)));
    assert_eq!(status.members.len(), 1);
    assert_eq!((status.members[0].lag, status.members[0].silent_ms), (Some(0), None));
    assert_eq!(
        cluster.coordinator(0).step_down().await.expect_err("there is no other voter").code(),
        "coordinate.no_successor"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_reports_the_group_status_and_detects_its_own_partition() {
    let observer = Arc::new(RecordingObserver::default());
    let mut cluster = TestCluster::with_observer(3, observer.clone()).await;
    let leader = cluster.leader().await;
    let one = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    for at in [leader, one, other] {
        let all = |status: &Status| {
            status.quorum
                && status.members.iter().filter(|member| member.voter && member.lag == Some(0)).count() == 3
        };
        let status = wait_for_status(cluster.coordinator(at), all).await;
        assert_eq!(status.leader, Some(cluster.coordinator(leader).member()));
    }
    cluster.hosts[other].partition();
    wait_for_status(cluster.coordinator(other), |status| !status.quorum).await;
    // The leader reports the first event, and the partitioned member the second.
    let lost = [GroupEvent::PeerLost { host: cluster.coordinator(other).host() }, GroupEvent::QuorumLost];
    let started = Instant::now();
    while !lost.iter().all(|lost| observer.0.lock().unwrap().contains(lost)) {
        assert!(started.elapsed().as_secs() < 10, "{:?}", observer.0);
        tokio::task::yield_now().await;
    }
    assert!(
        wait_for_status(cluster.coordinator(leader), |_| true).await.quorum,
        "two of three are a majority"
    );
    let [committed, synced] = *observer.1.lock().unwrap();
    assert!(synced > 0 && committed == 0, "{synced} syncs");
    cluster.hosts[one].stop().await;
    wait_for_status(cluster.coordinator(leader), |status| !status.quorum).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_steps_down_on_request_and_before_shutdown() {
    let mut cluster = TestCluster::with_voters(3).await;
    let first = cluster.leader().await;
    let started = Instant::now();
    cluster.coordinator((first + 1) % 3).step_down().await.unwrap();
    let second = cluster.leader().await;
    println!("new leader after {:?}", started.elapsed());
    assert_ne!(first, second);
    let term = cluster.coordinator(second).status().term;
    let started = Instant::now();
    cluster.hosts[second].stop().await;
    let third = cluster.leader().await;
    let elapsed = started.elapsed();
    println!("new leader {elapsed:?} after the shutdown started");
    assert_ne!(second, third);
    assert_eq!(
        cluster.coordinator(third).status().term,
        term + 1,
        "the old leader triggered exactly one election"
    );
}

#[tokio::test]
async fn follower_has_a_quorum_only_while_its_leader_has_one() {
    let mut cluster = TestCluster::with_voters(4).await;
    let leader = cluster.leader().await;
    let follower = cluster.coordinator((leader + 1) % 4).clone();
    wait_for_status(&follower, |status| status.quorum).await;
    for other in [2, 3] {
        cluster.hosts[(leader + other) % 4].crash().await;
    }
    wait_for_status(&follower, |status| !status.quorum).await;
    cluster.hosts[(leader + 2) % 4].start(TOKEN).await;
    wait_for_status(&follower, |status| status.quorum).await;
}
