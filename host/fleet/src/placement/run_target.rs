//! Chooses the member that takes a run whose `place` this host does not satisfy.

use std::collections::BTreeSet;

use kailash_core::{Error, ErrorKind, Result, Text, Workflow, workflow::PlaceRules};
use kailash_edge::{
    orchestration::candidates,
    placement::{Candidate, PlacementRequest, explain},
};
use kailash_host_runs::runs::{SubmitKey, satisfies_place};

use super::{
    Placement,
    api_streams::{ForwardedClient, MemberStream, OPEN_TIMEOUT},
    client::ClusterClient,
    protocol::StreamRequest,
};

impl Placement {
    /// Opens a stream to the API of the best member that satisfies the `place` of `workflow` and admits `client`.
    /// Returns `None` if there is no such member.
    ///
    /// Pass `key` if only the member that has started a run knows its idempotency key. Each request with that key then
    /// goes to the same member, or fails.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `place.unreachable`, if the members that could take the run do not answer, or
    /// have not described themselves.
    #[doc(hidden)]
    pub async fn open_start_api(
        &self,
        workflow: &Workflow,
        client: ForwardedClient,
        key: Option<SubmitKey>,
    ) -> Result<Option<MemberStream>> {
        let cluster = self.0.cluster()?;
        let eligible = eligible_members(cluster, workflow)?;
        if eligible.is_empty() {
            return Ok(None);
        }

        let wanted = ranking_request(workflow);
        let members = match key {
            Some(key) => by_key(&eligible, &wanted.rules, key),
            None => by_score(eligible, &wanted),
        };
        let mut failure = None;
        if members.is_empty() {
            failure = Some(none_available(workflow));
        }

        let request = StreamRequest::StartApi(client);
        for member in members {
            match cluster.peers.open::<bool>(&member, &request, OPEN_TIMEOUT).await {
                Ok((true, transport)) => return Ok(Some(MemberStream { member, transport })),
                Ok((false, _)) => {}
                // That member may have started the run already, so no other may start it.
                Err(error) if key.is_some() => return Err(error),
                Err(error) => failure = Some(error),
            }
        }
        match failure {
            Some(error) => Err(error),
            None => Ok(None),
        }
    }
}

/// Returns the other members that satisfy the `place` of `workflow`.
pub(super) fn eligible_members(cluster: &ClusterClient, workflow: &Workflow) -> Result<Vec<Candidate>> {
    let view = cluster.view();
    let mut eligible = candidates(&view);
    eligible.retain(|host| host.profile.id != cluster.host && satisfies_place(&host.profile, workflow));
    if !eligible.is_empty() {
        return Ok(eligible);
    }

    // Shortly after a start, the member that satisfies the rules may not have described itself yet.
    let members = cluster.coordinator.status().members;
    let is_described =
        |id: &Text| *id == cluster.host || view.hosts.get(id).is_some_and(|host| host.profile.is_some());
    if members.is_empty() || !members.iter().all(|member| is_described(&member.host)) {
        let message = "a member that could take the run has not published its labels and zones";
        return Err(Error::new(ErrorKind::Unavailable, "place.unreachable", message));
    }
    Ok(eligible)
}

/// Returns every member that may get a run of `workflow` now. The list is empty if none satisfies its `place`.
pub(super) fn available_members(cluster: &ClusterClient, workflow: &Workflow) -> Result<Vec<Text>> {
    let eligible = eligible_members(cluster, workflow)?;
    if eligible.is_empty() {
        return Ok(Vec::new());
    }

    let members = by_score(eligible, &ranking_request(workflow));
    if members.is_empty() { Err(none_available(workflow)) } else { Ok(members) }
}

fn none_available(workflow: &Workflow) -> Error {
    let message = format!("no member that satisfies the `place` of `{}` is available", workflow.name());
    Error::new(ErrorKind::Unavailable, "place.unreachable", message)
}

/// Returns what ranks the members for a run: its node types, and the soft rules of its nodes in document order.
fn ranking_request(workflow: &Workflow) -> PlacementRequest {
    let mut request = PlacementRequest::default();
    request.workload = workflow.name().clone();
    for node in workflow.nodes() {
        request.node_types.extend([Text::from(node.registered.spec().name)]);
        let Some(section) = &workflow.document().place else { continue };
        let rules = PlaceRules::of_node(section, &node.id);
        if request.rules.prefer.is_empty() {
            request.rules.prefer = rules.prefer;
        }
        request.rules.near = request.rules.near.or(rules.near);
        request.rules.optimize = request.rules.optimize.or(rules.optimize);
    }
    request
}

/// Returns the available members, the best first. A busy member is a poor choice, but better than none.
fn by_score(mut hosts: Vec<Candidate>, wanted: &PlacementRequest) -> Vec<Text> {
    let loaded = explain(&hosts, wanted);
    for host in &mut hosts {
        host.load = Default::default();
    }
    let idle = explain(&hosts, wanted);

    let mut seen = BTreeSet::new();
    let mut members = Vec::new();
    for verdict in loaded.hosts.into_iter().chain(idle.hosts) {
        if verdict.rejections.is_empty() && seen.insert(verdict.host.clone()) {
            members.push(verdict.host);
        }
    }
    members
}

/// Returns the members in an order that depends on neither their load nor their health: the preferred ones, and then
/// the others by rendezvous hashing (Thaler and Ravishankar, 1998).
fn by_key(hosts: &[Candidate], rules: &PlaceRules, key: SubmitKey) -> Vec<Text> {
    let mut members: Vec<Text> = hosts.iter().map(|host| host.profile.id.clone()).collect();
    members.sort_by_cached_key(|member| {
        let preference = rules.prefer.iter().position(|preferred| preferred == member).unwrap_or(usize::MAX);
        let hash =
            blake3::Hasher::new().update(&key.scope.to_be_bytes()).update(member.as_bytes()).finalize();
        (preference, *hash.as_bytes())
    });
    members
}
