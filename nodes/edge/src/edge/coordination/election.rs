//! The operations on the leader of a group, and the check that the cluster has the expected members.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Result, Text, Value, exec::Timestamp};
use kailash_edge::coordination::{Coordinator, GroupLeader};
use kailash_nodes_kit::output_form::OutputForm;

use super::CoordinationOutputs;

/// How long a leader must have held office before the SDK reports it as stable.
const SDK_STABLE_AFTER: Duration = Duration::from_secs(5);

const CLUSTER_HINT: &str = "start each peer with `Host::builder(id).data(folder).members([(\"edge-1\", \"10.0.0.1:8471\"), ...]).start()` \
                            and run the workflow on that host, or give each host a `[cluster]` section in its config";

/// Rejects `peers` that are not members of the cluster. Each of them would elect itself.
pub(super) async fn check_peers(coordinator: &Coordinator, peers: &[Value], candidate: &str) -> Result<()> {
    let mut others = Vec::new();
    for peer in peers {
        let Some(peer) = peer.as_str() else {
            let message = format!("a peer must be the id or the address of a member, not {}", peer.kind());
            return Err(Error::invalid("coordination.peers", message).at("peers"));
        };
        if peer != candidate {
            others.push(peer);
        }
    }

    let missing = coordinator.wait_for_members(&others).await;
    if missing.is_empty() {
        return Ok(());
    }

    let missing = missing.join("`, `");
    let error = if coordinator.accepts_members() {
        let message = format!("the cluster of `{}` lacks the peers `{missing}`", coordinator.host());
        Error::new(ErrorKind::Unavailable, "coordination.peers", message)
    } else {
        let message = format!("this process is not in a cluster with the peers `{missing}`");
        Error::invalid("coordination.peers", message)
    };
    Err(error.at("peers").with_hint(CLUSTER_HINT))
}

pub(super) async fn elect_leader(
    coordinator: &Coordinator,
    group: &str,
    candidate: &Text,
    form: OutputForm,
) -> Result<CoordinationOutputs> {
    let leader = coordinator.campaign(group, candidate).await?;
    Ok(describe(coordinator, Some(leader), candidate, form))
}

pub(super) async fn get_leader(
    coordinator: &Coordinator,
    group: &str,
    candidate: &Text,
    form: OutputForm,
    now: Timestamp,
) -> Result<CoordinationOutputs> {
    let leader = coordinator.leader_of(group).await?;
    let stable = leader.as_ref().is_some_and(|leader| {
        let since = Timestamp::from_unix_millis(i64::try_from(leader.since.millis).unwrap_or(i64::MAX));
        !form.is_sdk() || now.saturating_since(since) > SDK_STABLE_AFTER
    });
    Ok(CoordinationOutputs { stable: Some(stable), ..describe(coordinator, leader, candidate, form) })
}

pub(super) async fn resign(
    coordinator: &Coordinator,
    group: &str,
    candidate: &Text,
) -> Result<CoordinationOutputs> {
    let resigned = coordinator.resign(group, candidate).await?;
    Ok(CoordinationOutputs { success: true, resigned: Some(resigned), ..CoordinationOutputs::default() })
}

/// Returns the outputs that tell `candidate` who leads.
fn describe(
    coordinator: &Coordinator,
    leader: Option<GroupLeader>,
    candidate: &Text,
    form: OutputForm,
) -> CoordinationOutputs {
    let mut outputs = CoordinationOutputs {
        success: true,
        leader: Some(leader.as_ref().map(|leader| leader.name.clone()).into()),
        term: Some(leader.as_ref().map_or(0, |leader| leader.term)),
        ..CoordinationOutputs::default()
    };
    if !form.is_sdk() {
        let own = leader.filter(|leader| leader.name == *candidate && leader.host == coordinator.host());
        outputs.members = Some(coordinator.status().members.len());
        outputs.is_leader = Some(own.is_some());
        outputs.token = own.map(|leader| leader.token.0);
    }
    outputs
}
