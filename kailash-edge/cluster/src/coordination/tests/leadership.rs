//! Tests of the leaders of groups, and of the tasks that they run.

use std::{future::pending, sync::Arc, time::Duration};

use kailash_core::{ErrorKind, Result, exec::FencingToken};
use tokio::{
    sync::{Notify, mpsc},
    task::JoinHandle,
    time::{Instant, timeout},
};

use super::{TestCluster, TestHost, cluster::TOKEN};
use crate::coordination::{
    Consistency, Coordinator,
    state::{ChangeKind, Command},
};

const GROUP: &str = "invoices";

/// Less than the 3.4 s that a lease lasts at least after its holder has stopped renewing it.
const BEFORE_EXPIRY: Duration = Duration::from_secs(3);

#[derive(Debug, PartialEq)]
enum TaskEvent {
    Started { candidate: usize, token: FencingToken },
    Dropped { candidate: usize },
}

/// Reports that the task of a candidate was dropped.
struct DropReport(usize, mpsc::UnboundedSender<TaskEvent>);

impl Drop for DropReport {
    fn drop(&mut self) {
        drop(self.1.send(TaskEvent::Dropped { candidate: self.0 }));
    }
}

/// Candidates whose endless tasks report their starts and drops in one order.
struct Candidates {
    sender: mpsc::UnboundedSender<TaskEvent>,
    events: mpsc::UnboundedReceiver<TaskEvent>,
    calls: Vec<JoinHandle<Result<Option<()>>>>,
}

impl Candidates {
    /// Makes the host `first` the leader, as candidate 0, and then adds a candidate on each of `others`.
    async fn led_by(cluster: &TestCluster, first: usize, others: &[usize]) -> (Self, FencingToken) {
        let (sender, events) = mpsc::unbounded_channel();
        let mut candidates = Self { sender, events, calls: Vec::new() };
        candidates.add(cluster.coordinator(first).clone());
        let (_, token) = candidates.next_start().await;

        for other in others {
            candidates.add(cluster.coordinator(*other).clone());
        }
        (candidates, token)
    }

    fn add(&mut self, coordinator: Coordinator) {
        let candidate = self.calls.len();
        let sender = self.sender.clone();
        let task = move |token| {
            let sender = sender.clone();
            async move {
                sender.send(TaskEvent::Started { candidate, token }).unwrap();
                let _report = DropReport(candidate, sender);
                pending::<()>().await;
            }
        };
        self.calls.push(tokio::spawn(async move { coordinator.while_leader(GROUP, task).await }));
    }

    async fn next(&mut self) -> TaskEvent {
        timeout(Duration::from_secs(30), self.events.recv()).await.unwrap().unwrap()
    }

    async fn next_start(&mut self) -> (usize, FencingToken) {
        match self.next().await {
            TaskEvent::Started { candidate, token } => (candidate, token),
            other => panic!("{other:?}"),
        }
    }

    /// Checks that candidate 0 is dropped before another one starts with a higher token.
    async fn assert_succession(&mut self, former: FencingToken) {
        assert_eq!(self.next().await, TaskEvent::Dropped { candidate: 0 });
        let (candidate, token) = self.next_start().await;
        assert_ne!(candidate, 0);
        assert!(token > former);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn orderly_stop_passes_the_leadership_on_at_once() {
    for leads_raft in [true, false] {
        let mut cluster = TestCluster::with_voters(3).await;
        let first = (cluster.leader().await + usize::from(!leads_raft)) % 3;
        let (mut candidates, token) =
            Candidates::led_by(&cluster, first, &[(first + 1) % 3, (first + 2) % 3]).await;
        cluster.coordinator(first).catch_up().await.unwrap();

        let began = Instant::now();
        let succession = async {
            candidates.assert_succession(token).await;
            began.elapsed()
        };
        let ((), pause) = tokio::join!(cluster.hosts[first].stop(), succession);

        println!("a new leader after {pause:?}; the former one led Raft: {leads_raft}");
        assert!(pause < BEFORE_EXPIRY, "{pause:?}");
        assert_eq!(candidates.calls.remove(0).await.unwrap().unwrap(), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_that_is_cut_off_drops_its_task_before_another_starts() {
    let cluster = TestCluster::with_voters(3).await;
    // Its lease expires earliest if the Raft leader stays.
    let first = (cluster.leader().await + 1) % 3;
    let (mut candidates, token) =
        Candidates::led_by(&cluster, first, &[(first + 1) % 3, (first + 2) % 3]).await;

    cluster.hosts[first].partition();

    let cut_off = cluster.coordinator(first);
    let host = cut_off.host();
    let (election, ()) = tokio::join!(cut_off.campaign(GROUP, &host), candidates.assert_succession(token));
    assert_eq!(election.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test(flavor = "multi_thread")]
async fn task_outlives_the_time_to_live_of_its_lease() {
    let cluster = TestCluster::with_voters(1).await;
    let (mut candidates, _) = Candidates::led_by(&cluster, 0, &[]).await;

    let event = timeout(Duration::from_secs(6), candidates.next()).await;

    assert!(event.is_err(), "{event:?}");
}

#[tokio::test]
async fn task_is_not_polled_after_a_suspension_and_starts_again() {
    let cluster = TestCluster::with_voters(1).await;
    let mut tokens = Vec::new();
    let task = |token| {
        tokens.push(token);
        let is_first = tokens.len() == 1;
        let clock = Arc::clone(&cluster.hosts[0].clock);
        async move {
            if is_first {
                // A renewal would prove that the lease is still held, so the task is woken before one can complete.
                clock.suspend_for(60);
                let mut polls = 0;
                std::future::poll_fn(|cx| {
                    polls += 1;
                    assert_eq!(polls, 1, "the task was polled without a valid lease");
                    cx.waker().wake_by_ref();
                    std::task::Poll::<()>::Pending
                })
                .await;
            }
        }
    };

    let output = cluster.coordinator(0).while_leader(GROUP, task).await.unwrap();

    assert_eq!(output, Some(()));
    assert_eq!(tokens.len(), 2);
    assert!(tokens[1] > tokens[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_future_resigns_and_one_host_runs_one_task() {
    let cluster = TestCluster::with_voters(1).await;
    let (mut candidates, token) = Candidates::led_by(&cluster, 0, &[0]).await;
    cluster.coordinator(0).catch_up().await.unwrap();

    candidates.calls[0].abort();
    candidates.assert_succession(token).await;

    let now = cluster.coordinator(0).holder("group/invoices", Consistency::Linearizable).await.unwrap().index;
    let mut changes = cluster.coordinator(0).watch(now);
    candidates.calls[1].abort();
    let change = changes.next().await.unwrap().what;
    assert!(matches!(change, ChangeKind::Freed { lapsed: false, .. }), "{change:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn task_that_returns_has_resigned_and_shares_its_lease_with_elections() {
    let cluster = TestCluster::with_voters(1).await;
    let coordinator = cluster.coordinator(0);
    let host = coordinator.host();
    let elected = coordinator.campaign(GROUP, &host).await.unwrap();

    let task = async |token| (token, coordinator.campaign(GROUP, "rival").await.unwrap());
    let (token, leader) = coordinator.while_leader(GROUP, task).await.unwrap().unwrap();

    assert!(token > elected.token);
    assert_eq!(leader.name, host);
    assert_eq!(leader.token, token);
    assert_eq!(coordinator.leader_of(GROUP).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn resigning_drops_the_task_and_lets_another_member_lead() {
    let cluster = TestCluster::with_voters(2).await;
    let (mut candidates, token) = Candidates::led_by(&cluster, 0, &[1]).await;
    let [leader, follower] = [0, 1].map(|index| cluster.coordinator(index));

    assert!(!follower.resign(GROUP, &follower.host()).await.unwrap());
    assert!(leader.resign(GROUP, &leader.host()).await.unwrap());

    candidates.assert_succession(token).await;
    assert!(!candidates.calls[0].is_finished());
}

#[tokio::test(flavor = "multi_thread")]
async fn reported_leadership_outlasts_the_tasks_and_ends_with_the_member() {
    let mut cluster = TestCluster::with_voters(3).await;
    let (mut candidates, _) = Candidates::led_by(&cluster, 0, &[]).await;
    let leader = cluster.coordinator(0);
    let elected = leader.campaign(GROUP, &leader.host()).await.unwrap();

    leader.end_leader_tasks().await;
    assert_eq!(candidates.next().await, TaskEvent::Dropped { candidate: 0 });
    assert_eq!(cluster.coordinator(1).leader_of(GROUP).await.unwrap(), Some(elected));

    cluster.hosts[0].stop().await;
    assert_eq!(cluster.coordinator(1).leader_of(GROUP).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_of_a_task_that_does_not_stop_is_not_released() {
    let mut cluster = TestCluster::with_voters(3).await;
    let leader = cluster.coordinator(0).clone();
    let started = Notify::new();
    let mut call = Box::pin(leader.while_leader(GROUP, |_| {
        started.notify_one();
        pending::<()>()
    }));
    tokio::select! {
        _ = &mut call => panic!("the call has ended"),
        () = started.notified() => {}
    }
    let mut changes = cluster.coordinator(1).watch(leader.status().applied.unwrap() + 1);

    cluster.hosts[0].stop().await;

    loop {
        if let ChangeKind::Freed { lapsed, .. } = changes.next().await.unwrap().what {
            assert!(lapsed);
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_members_never_win_under_one_name() {
    let cluster = TestCluster::with_voters(2).await;
    let [first, second] = [0, 1].map(|index| cluster.coordinator(index));

    let leader = first.campaign(GROUP, "pump@north").await.unwrap();
    assert_eq!(&*leader.name, "pump@north");
    assert_eq!(leader.host, first.host());

    let taken = second.campaign(GROUP, "pump@north").await.unwrap_err();
    assert_eq!(taken.kind(), ErrorKind::Conflict);
    assert!(!second.resign(GROUP, "pump@north").await.unwrap());

    let borrowed = first.campaign("another group", &second.host()).await.unwrap_err();
    assert_eq!(borrowed.code(), "coordinate.candidate");
    assert_eq!(borrowed.kind(), ErrorKind::Invalid);
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_that_is_about_to_join_is_awaited() {
    let cluster = TestCluster::with_voters(1).await;
    let mut late = TestHost::new();
    late.start(TOKEN).await;
    let id = late.coordinator().host();
    let seeds = [cluster.hosts[0].address()];
    let names = [&*id, &*seeds[0], "stranger"];

    let (missing, joined) =
        tokio::join!(cluster.coordinator(0).wait_for_members(&names), late.coordinator().join(&seeds, true));

    joined.unwrap();
    assert_eq!(missing, ["stranger"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_member_continues_a_stored_leadership_that_names_no_host() {
    let cluster = TestCluster::with_voters(1).await;
    let coordinator = cluster.coordinator(0);
    let stored =
        Command::Campaign { lease: "group/invoices".into(), candidate: "gatehouse".into(), ttl: 60_000 };
    coordinator.propose(stored).await.unwrap();

    let leader = coordinator.campaign(GROUP, "gatehouse").await.unwrap();

    assert_eq!(&*leader.name, "gatehouse");
    assert_eq!(leader.host, coordinator.host());
}
