//! Tests of writes, reads, leases and failover in a Raft group.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use kailash_core::{ErrorKind, Text, Value, exec::FencingToken, value};
use kailash_test_support::wait::Wait;

use super::{TestCluster, TestHost, cluster::TOKEN};
use crate::coordination::{
    Consistency, Coordinator, Settings,
    net::PeerRequest,
    state::{Command, CommandResponse, Encoded, Expect, LeaseGrant, NewEvent},
};

pub(super) fn put(key: &str, value: impl Into<Value>) -> Command {
    let value = Encoded::of(&value.into()).unwrap();
    Command::Put { key: key.into(), value, expect: Expect::Any, ttl: None, fence: None }
}

pub(super) async fn get(coordinator: &Coordinator, key: &str, consistency: Consistency) -> Option<Value> {
    let reading = coordinator.get(key, consistency).await.unwrap();
    assert_eq!(reading.stale, consistency == Consistency::StaleOk);
    reading.value.map(|entry| entry.value.value().unwrap())
}

async fn acquire(coordinator: &Coordinator, holder: &str, ttl: u64) -> LeaseGrant {
    let command = Command::Acquire { lease: "l".into(), holder: holder.into(), ttl };
    match coordinator.propose(command).await.unwrap().answer {
        CommandResponse::Held(granted) => granted,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn single_member_cluster_serves_writes_and_reads() {
    let cluster = TestCluster::with_voters(1).await;
    let coordinator = cluster.coordinator(0);
    coordinator.propose(put("k", value!(1))).await.unwrap();
    assert_eq!(get(coordinator, "k", Consistency::Linearizable).await, Some(value!(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_are_readable_right_after_a_restart() {
    for members in [1, 3] {
        let mut cluster = TestCluster::with_voters(members).await;
        for n in 0..300 {
            cluster.coordinator(0).propose(put("k", value!(n))).await.unwrap();
        }
        let stopping = cluster.hosts.iter_mut().map(TestHost::crash);
        futures_util::future::join_all(stopping).await;
        for host in &mut cluster.hosts {
            host.start(TOKEN).await;
        }
        let reads = cluster.hosts.iter().map(|host| get(host.coordinator(), "k", Consistency::Linearizable));
        for read in futures_util::future::join_all(reads).await {
            assert_eq!(read, Some(value!(299)), "{members} members");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_redials_a_dead_member_at_a_bounded_rate() {
    let mut cluster = TestCluster::with_voters(3).await;
    let leader = cluster.leader().await;
    cluster.hosts[(leader + 1) % 3].crash().await;
    let before = cluster.hosts[leader].dial_count();
    let deadline = tokio::time::Instant::now() + Duration::from_secs(1);
    while tokio::time::Instant::now() < deadline {
        cluster.coordinator(leader).propose(put("k", value!(1))).await.unwrap();
    }
    // Each second has ten heartbeats and five replication attempts.
    let attempts = cluster.hosts[leader].dial_count() - before;
    assert!((5..=3 * 15).contains(&attempts), "{attempts} attempts in a second");
}

#[tokio::test]
async fn single_member_cluster_grows_to_three_without_data_loss() {
    let mut cluster = TestCluster::with_voters(1).await;
    for n in 0..50 {
        cluster.coordinator(0).propose(put(&format!("k{n}"), value!(n))).await.unwrap();
    }
    cluster.hosts[0].stop().await;
    cluster.hosts[0].start(TOKEN).await;
    for _ in 0..2 {
        let mut host = TestHost::new();
        host.start(TOKEN).await;
        host.coordinator().join(&[cluster.hosts[0].address()], true).await.unwrap();
        cluster.hosts.push(host);
    }
    for host in &cluster.hosts {
        for n in 0..50 {
            let found = get(host.coordinator(), &format!("k{n}"), Consistency::Linearizable).await;
            assert_eq!(found, Some(value!(n)));
        }
    }
    let voters: Vec<_> = cluster.coordinator(2).metrics().membership_config.voter_ids().collect();
    assert_eq!(voters.len(), 3);
}

#[tokio::test]
async fn restarted_leader_needs_a_new_election() {
    let mut cluster = TestCluster::with_voters(1).await;
    cluster.coordinator(0).propose(put("k", value!(1))).await.unwrap();
    for n in 2..5 {
        let term = cluster.coordinator(0).metrics().current_term;
        cluster.hosts[0].stop().await;
        cluster.hosts[0].start(TOKEN).await;
        assert_eq!(get(cluster.coordinator(0), "k", Consistency::Linearizable).await, Some(value!(n - 1)));
        assert!(
            cluster.coordinator(0).metrics().current_term > term,
            "a new term ensures that all acknowledged writes are applied"
        );
        cluster.coordinator(0).propose(put("k", value!(n))).await.unwrap();
    }
}

#[tokio::test]
async fn write_is_immediately_visible_on_every_host() {
    let cluster = TestCluster::with_voters(3).await;
    for n in 0..30 {
        let writer = cluster.coordinator(n % 3);
        writer.propose(put("k", value!(n))).await.unwrap();
        let reader = cluster.coordinator((n + 1) % 3);
        assert_eq!(get(reader, "k", Consistency::Linearizable).await, Some(value!(n)));
    }
    get(cluster.coordinator(0), "k", Consistency::StaleOk).await;
}

#[tokio::test]
async fn new_leader_has_all_acknowledged_writes() {
    let mut cluster = TestCluster::with_voters(3).await;
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    for n in 0..20 {
        cluster.coordinator(other).propose(put(&format!("k{n}"), value!(n))).await.unwrap();
    }
    cluster.hosts[leader].stop().await;
    cluster.coordinator(other).propose(put("after", value!(1))).await.unwrap();
    for n in 0..20 {
        let found = get(cluster.coordinator(other), &format!("k{n}"), Consistency::Linearizable).await;
        assert_eq!(found, Some(value!(n)));
    }
    cluster.hosts[leader].start(TOKEN).await;
    assert_eq!(get(cluster.coordinator(leader), "after", Consistency::Linearizable).await, Some(value!(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_switches_from_a_partitioned_leader_to_its_successor() {
    let cluster = TestCluster::with_voters(3).await;
    let leader = cluster.leader().await;
    let other = cluster.coordinator((leader + 1) % 3);
    other.propose(put("k", 1)).await.unwrap();
    cluster.hosts[leader].partition();
    let started = tokio::time::Instant::now();
    other.propose(put("k", 2)).await.unwrap();
    let gap = started.elapsed();
    println!("the next write after {gap:?}");
    assert!(gap < Duration::from_millis(3 * 1200), "{gap:?}");
    assert_eq!(get(other, "k", Consistency::Linearizable).await, Some(value!(2)));
    let old = cluster.coordinator(leader);
    let (written, read) = tokio::join!(old.propose(put("k", 3)), old.get("k", Consistency::Linearizable));
    assert_eq!(written.unwrap_err().code(), "coordinate.no_quorum");
    assert_eq!(
        read.unwrap_err().code(),
        "coordinate.no_quorum",
        "the old leader serves no stale linearizable read"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn election_ends_although_each_vote_outlasts_the_election_timeout() {
    let cluster = TestCluster::with_voters(3).await;
    let leader = cluster.coordinator(cluster.leader().await);
    let first_term = leader.status().term;
    for host in &cluster.hosts {
        host.disk.set_sync_delay(Settings::default().election.1 + Duration::from_millis(100));
    }

    // A transfer starts the election. It may report a timeout, but only a conflict means that it has not begun.
    let begin_transfer = async || match leader.step_down().await {
        Ok(()) => true,
        Err(error) => error.kind() != ErrorKind::Conflict,
    };
    Wait::new("a successor").until(begin_transfer).await;

    let has_next_leader = async || {
        let status = leader.status();
        assert!(status.term <= first_term + 3, "the members keep interrupting each other's elections");
        status.term > first_term && status.quorum
    };
    Wait::new("the next leader").until(has_next_leader).await;
}

#[tokio::test]
async fn writes_and_linearizable_reads_fail_without_a_majority() {
    let mut cluster = TestCluster::with_voters(3).await;
    let leader = cluster.leader().await;
    for at in (0..3).filter(|at| *at != leader) {
        cluster.hosts[at].stop().await;
    }
    let coordinator = cluster.coordinator(leader);
    let (written, read) =
        tokio::join!(coordinator.propose(put("k", 1)), coordinator.get("k", Consistency::Linearizable));
    assert_eq!(written.unwrap_err().code(), "coordinate.no_quorum");
    assert_eq!(read.unwrap_err().code(), "coordinate.no_quorum");
    assert!(coordinator.get("k", Consistency::StaleOk).await.unwrap().stale);
}

#[tokio::test]
async fn request_without_a_leader_is_retried_at_a_bounded_rate() {
    let mut cluster = TestCluster::with_voters(3).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    for at in (0..3).filter(|at| *at != follower) {
        cluster.hosts[at].stop().await;
    }
    let attempts = AtomicU32::new(0);
    let make_request = || {
        attempts.fetch_add(1, Ordering::Relaxed);
        PeerRequest::ReadIndex
    };
    let error = cluster.coordinator(follower).send_to_leader(make_request).await.unwrap_err();
    assert_eq!(error.code(), "coordinate.no_quorum");
    let attempts = attempts.into_inner();
    // If leadership was transferred to this member, each attempt waits 2 s for a majority.
    assert!((2..700).contains(&attempts), "{attempts} attempts in 5 s, with delays of 20 ms");
}

#[tokio::test]
async fn unrenewed_lease_expires_under_a_new_leader() {
    let mut cluster = TestCluster::with_voters(3).await;
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    let first = acquire(cluster.coordinator(other), "a", 300).await;
    let lease = Command::Acquire { lease: "l".into(), holder: "b".into(), ttl: 300 };
    assert_eq!(cluster.coordinator(other).propose(lease).await.unwrap_err().code(), "lease.held");
    cluster.hosts[leader].stop().await;
    let deadline = tokio::time::Instant::now() + Duration::from_secs(10);
    let second = loop {
        let lease = Command::Acquire { lease: "l".into(), holder: "b".into(), ttl: 300 };
        match cluster.coordinator(other).propose(lease).await {
            Ok(applied) => break applied.answer,
            Err(error) => assert_eq!(error.code(), "lease.held"),
        }
        assert!(tokio::time::Instant::now() < deadline, "the lease never expired");
        cluster.coordinator(other).catch_up().await.unwrap();
    };
    let CommandResponse::Held(second) = second else { panic!("{second:?}") };
    assert!(second.token > first.token);
    let stale =
        Command::Renew { grants: vec![("l".into(), first.token), ("l".into(), FencingToken(0))], ttl: 100 };
    let response = cluster.coordinator(other).propose(stale).await.unwrap().answer;
    assert_eq!(response, CommandResponse::Renewed(vec![false, false]));
}

#[tokio::test]
async fn member_behind_the_purged_log_receives_a_snapshot() {
    let mut cluster = TestCluster::with_voters(3).await;
    let leader = cluster.leader().await;
    let offline = (leader + 1) % 3;
    cluster.hosts[offline].stop().await;
    let large: Text = "x".repeat(4000).into();
    for first in (0..2500).step_by(50) {
        let puts = (first..first + 50).map(|n| put(&format!("k{}", n % 700), value!([n, (large.clone())])));
        futures_util::future::try_join_all(puts.map(|put| cluster.coordinator(leader).propose(put)))
            .await
            .unwrap();
    }
    let metrics = cluster.coordinator(leader).metrics();
    assert!(metrics.snapshot.is_some(), "a snapshot was due");
    cluster.hosts[offline].start(TOKEN).await;
    let found = get(cluster.coordinator(offline), "k5", Consistency::Linearizable).await.unwrap();
    assert_eq!(found.as_list().unwrap()[0], value!(2105));
    let listed = cluster.coordinator(offline).list("k", "", 1000, Consistency::StaleOk).await.unwrap();
    assert_eq!(listed.value.len(), 700);
    let digest = cluster.coordinator(leader).digest().unwrap();
    assert_eq!(
        cluster.coordinator(offline).digest().unwrap(),
        digest,
        "the installed state equals the leader's"
    );
    cluster.coordinator(leader).propose(put("k5", value!(1))).await.unwrap();
    assert_ne!(cluster.coordinator(leader).digest().unwrap().1, digest.1);
}

#[tokio::test]
async fn events_from_several_hosts_are_totally_ordered() {
    let cluster = TestCluster::with_voters(3).await;
    let propose = |at: usize| {
        let coordinator = cluster.coordinator(at).clone();
        async move {
            for n in 0..20 {
                let event = NewEvent {
                    id: Some(format!("{}", n / 2).into()),
                    after: Vec::new(),
                    data: Encoded::of(&value!(at)).unwrap(),
                };
                coordinator.propose(Command::Order { group: "g".into(), events: vec![event] }).await.unwrap();
            }
        }
    };
    tokio::join!(propose(0), propose(1), propose(2));
    let last =
        NewEvent { id: Some("last".into()), after: vec!["9".into()], data: Encoded::of(&value!(1)).unwrap() };
    let applied =
        cluster.coordinator(0).propose(Command::Order { group: "g".into(), events: vec![last] }).await;
    let CommandResponse::Ordered { events, .. } = applied.unwrap().answer else { panic!("not ordered") };
    assert_eq!(events[0].place, 10, "each id has one position");
}
