//! Builders of candidates and requests.

use kailash_cluster::placement::{Candidate, PlacementRequest, explain};
use kailash_core::{Text, workflow::ResourceAmounts};

pub(crate) fn amounts(pairs: &[(&str, f64)]) -> ResourceAmounts {
    pairs.iter().map(|(name, amount)| ((*name).into(), *amount)).collect()
}

pub(crate) fn names(names: &[&str]) -> Vec<Text> {
    names.iter().map(|name| (*name).into()).collect()
}

pub(crate) fn host(id: &str, capacity: &[(&str, f64)]) -> Candidate {
    let mut host = Candidate::default();
    host.profile.id = id.into();
    host.profile.capacity = amounts(capacity);
    host
}

/// Returns `host` with one more workload.
pub(crate) fn running(mut host: Candidate, workload: &str, resources: &[(&str, f64)]) -> Candidate {
    host.workloads.insert(workload.into(), amounts(resources));
    host
}

pub(crate) fn request(workload: &str, resources: &[(&str, f64)]) -> PlacementRequest {
    let mut request = PlacementRequest::default();
    request.workload = workload.into();
    request.rules.resources = amounts(resources);
    request
}

pub(crate) fn chosen(hosts: &[Candidate], request: &PlacementRequest) -> String {
    explain(hosts, request).require().unwrap().to_string()
}
