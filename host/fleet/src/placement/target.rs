//! Chooses the target of a migration, and checks it against the placement rules.

use kailash_core::{Error, Result, Text, Value, from_value, nearest, workflow::PlaceRules};
use kailash_edge::{
    orchestration::{Assignment, ClusterView, MigrationRequest, Workload, candidates, part_request},
    placement::{Candidate, PlacementRequest, explain},
};

use super::{conflict, measure::measure_hosts, peers::PeerStreams};

/// The keys of `constraints` that are placement rules.
const RULE_KEYS: [&str; 7] =
    ["hosts", "zones", "regions", "capabilities", "labels", "resources", "gpu_types"];

/// Returns the best host for the first workload that also takes the others.
pub(super) async fn choose_target(
    peers: &PeerStreams,
    view: &ClusterView,
    request: &MigrationRequest,
    size: u64,
) -> Result<Text> {
    let mut hosts = candidates(view);
    let loads = measure_hosts(peers, view).await;
    hosts.retain(|host| host.profile.id != request.source);
    let mut first = placement_request(view, request, &request.workloads[0])?;
    // A standby has the state already.
    let standbys = assignment_of(view, &request.workloads[0]).into_iter().flat_map(|part| part.in_sync());
    first.data.extend(standbys.map(|host| (host.clone(), size.max(1))));
    let idle = explain(&hosts, &first);
    idle.require()?;
    for host in &mut hosts {
        host.load = loads.get(&host.profile.id).cloned().unwrap_or_default();
    }
    // A busy host is a poor choice, but better than none.
    let ranked = explain(&hosts, &first)
        .hosts
        .into_iter()
        .chain(idle.hosts)
        .filter(|verdict| verdict.rejections.is_empty());
    let mut errors = Vec::new();
    for verdict in ranked {
        let mut request = request.clone();
        request.target = verdict.host;
        match check_target(view, &request) {
            Ok(()) => return Ok(request.target),
            Err(error) => errors.push(error),
        }
    }
    Err(errors
        .into_iter()
        .next()
        .unwrap_or_else(|| conflict("place.unsatisfiable", "the cluster has no other host")))
}

/// Checks that the target satisfies the hard rules of all workloads together. Its load is the user's decision.
pub(super) fn check_target(view: &ClusterView, request: &MigrationRequest) -> Result<()> {
    let target = &request.target;
    check_member(view, target)?;
    if view.hosts[target].profile.is_none() {
        let message = format!("`{target}` runs a release that cannot receive workloads");
        return Err(conflict("migration.version", message)
            .with_hint(format!("upgrade it to {}", env!("CARGO_PKG_VERSION"))));
    }
    if !view.is_available(target) {
        return Err(gone("target", target));
    }
    let mut hosts: Vec<Candidate> = candidates(view);
    for workload in &request.workloads {
        let wanted = placement_request(view, request, workload)?;
        explain(&hosts, &wanted).check(target)?;
        for host in &mut hosts {
            host.workloads.remove(&wanted.workload);
            if host.profile.id == *target {
                host.workloads.insert(wanted.workload.clone(), wanted.rules.resources.clone());
            }
        }
    }
    Ok(())
}

/// Returns what the placer must know about `workload`: its own rules, and those among the constraints.
fn placement_request(
    view: &ClusterView,
    request: &MigrationRequest,
    workload: &Workload,
) -> Result<PlacementRequest> {
    let rules = request.constraints.iter().filter(|(key, _)| RULE_KEYS.contains(&key.as_str()));
    let rules: kailash_core::Map = rules.map(|(key, value)| (key.clone(), value.clone())).collect();
    let rules: PlaceRules = from_value(&Value::from(rules))
        .map_err(|error| Error::invalid("migration.request", error.message().to_owned()).at("constraints"))?;
    rules.validate()?;
    let part = workload.flow().zip(match workload {
        Workload::Node { node, .. } => Some(node),
        _ => None,
    });
    let mut wanted =
        part.and_then(|(flow, node)| part_request(view, &view.part_of(flow, node)?)).unwrap_or_default();
    wanted.workload = workload.to_string().into();
    // Constraints add to the workload's rules, and cannot lift one.
    let section = [("own".into(), wanted.rules), ("constraints".into(), rules)].into();
    wanted.rules = PlaceRules::of_group(&section, &["own".into(), "constraints".into()])?;
    Ok(wanted)
}

pub(super) fn assignment_of<'v>(view: &'v ClusterView, workload: &Workload) -> Option<&'v Assignment> {
    let Workload::Node { flow, node } = workload else { return None };
    Some(&view.parts.get(&view.part_of(flow, node)?)?.value)
}

pub(super) fn check_member(view: &ClusterView, host: &str) -> Result<()> {
    if view.hosts.contains_key(host) {
        return Ok(());
    }
    let hint = match nearest(host, view.hosts.keys().map(Text::as_str)) {
        Some(similar) => format!("did you mean `{similar}`?"),
        None => "`kailash place hosts` lists them".to_owned(),
    };
    Err(Error::missing("place.host", format!("the cluster has no host `{host}`")).with_hint(hint))
}

pub(super) fn gone(role: &str, host: &str) -> Error {
    conflict("migration.host_gone", format!("the {role} `{host}` is gone"))
}
