//! Tests of the lifecycle state that a host publishes.

use std::time::Duration;

use tokio::{sync::watch, time::timeout};

use super::{TestCluster, TestHost, cluster::TOKEN};
use crate::{
    coordination::{Coordinator, raft::MemberId},
    lifecycle::{Lifecycle, State},
};

/// The timeout for events that must occur.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until the local state of `reader` has `state` for `member`.
async fn wait_for_state(reader: &Coordinator, member: MemberId, state: State) {
    let mut progress = reader.0.machine.progress();
    let seen = timeout(TIMEOUT, async {
        while reader.lifecycle(member).unwrap() != Some(state) {
            progress.changed().await.unwrap();
        }
    });
    seen.await.unwrap_or_else(|_| panic!("the host was never published as {state}"));
}

/// A restarted host is behind in the same way: it replays the `active` of its previous process.
#[tokio::test(flavor = "multi_thread")]
async fn host_that_is_behind_publishes_a_state_that_its_own_copy_already_shows() {
    let cluster = TestCluster::with_voters(1).await;
    let leader = cluster.coordinator(0);
    let lifecycle = watch::Sender::new(Lifecycle::at(State::Active));
    let mut host = TestHost::new();
    host.lifecycle = Some(lifecycle.subscribe());
    host.start(TOKEN).await;

    // A learner starts no election when it hears nothing from its leader.
    let is_voter = false;
    host.coordinator().join(&[cluster.hosts[0].address()], is_voter).await.unwrap();
    let member = host.coordinator().member();
    wait_for_state(host.coordinator(), member, State::Active).await;

    host.cut_incoming();
    lifecycle.send_replace(Lifecycle::at(State::Warming));
    wait_for_state(leader, member, State::Warming).await;
    assert_eq!(host.coordinator().lifecycle(member).unwrap(), Some(State::Active), "the host is behind");

    lifecycle.send_replace(Lifecycle::at(State::Active));
    wait_for_state(leader, member, State::Active).await;
}
