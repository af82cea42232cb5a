//! The ranking of eligible hosts, and the size of score differences.

use kailash_cluster::placement::{Candidate, PlacementRequest, distance_km, explain};
use kailash_core::workflow::{AllocationPolicy, Coordinates, PlacementGoal};

use crate::placement::support::{chosen, host, names, request, running};

/// The default margin below which a workload is not moved.
const MARGIN: f64 = 0.15;

const LONDON: Coordinates = Coordinates { latitude: 51.5074, longitude: -0.1278 };
const PARIS: Coordinates = Coordinates { latitude: 48.8566, longitude: 2.3522 };
const TOKYO: Coordinates = Coordinates { latitude: 35.6762, longitude: 139.6503 };

/// Returns how far the best host is ahead of the second.
fn lead(hosts: &[Candidate], request: &PlacementRequest) -> f64 {
    let ranked = explain(hosts, request).hosts;
    ranked[0].score.unwrap() - ranked[1].score.unwrap()
}

#[test]
fn distance_follows_the_great_circle() {
    assert!((distance_km(LONDON, PARIS) - 343.6).abs() < 0.5);
    let at = |longitude| Coordinates { latitude: 0.0, longitude };
    assert!((distance_km(at(0.0), at(180.0)) - 6371.0 * std::f64::consts::PI).abs() < 1e-6);
    assert!((distance_km(at(179.5), at(-179.5)) - 111.2).abs() < 0.1);
}

#[test]
fn each_goal_chooses_its_own_host() {
    let mut hosts = ["cheap", "close", "data", "fast", "idle"].map(|id| host(id, &[]));
    for host in &mut hosts {
        let id = host.profile.id.clone();
        host.profile.cost_per_hour = Some(if id == "cheap" { 1.0 } else { 2.0 });
        host.profile.location = Some(if id == "close" { PARIS } else { TOKYO });
        host.load.round_trips_ms.insert("peer".into(), if id == "fast" { 2.0 } else { 40.0 });
        host.load.cpu = Some(if id == "idle" { 0.1 } else { 0.7 });
    }
    let mut request = request("w", &[]);
    request.peers = names(&["peer"]);
    request.rules.near = Some(LONDON);
    request.data.insert("data".into(), 1000);
    for (goal, expected) in [
        (PlacementGoal::Cost, "cheap"),
        (PlacementGoal::Geographic, "close"),
        (PlacementGoal::DataLocality, "data"),
        (PlacementGoal::Latency, "fast"),
        (PlacementGoal::Load, "idle"),
    ] {
        request.rules.optimize = Some(goal);
        assert_eq!(chosen(&hosts, &request), expected);
    }
}

#[test]
fn round_trip_noise_stays_below_the_margin_and_a_slow_link_exceeds_it() {
    let mut request = request("w", &[]);
    request.peers = names(&["peer"]);
    request.rules.optimize = Some(PlacementGoal::Latency);
    let hosts = |slower: f64| {
        [("a", slower), ("b", 0.1)].map(|(id, ms)| {
            let mut host = host(id, &[]);
            host.load.round_trips_ms.insert("peer".into(), ms);
            host
        })
    };
    assert_eq!(chosen(&hosts(0.2), &request), "b");
    assert!(lead(&hosts(0.2), &request) < 0.02);
    assert!(lead(&hosts(20.0), &request) > MARGIN);
    assert_eq!(explain(&hosts(0.2), &request).hosts[0].parts[0].reason, "0.1 ms to peer");
}

#[test]
fn preferred_host_leads_by_the_margin_whatever_its_other_scores() {
    let mut hosts = ["a", "b", "c"].map(|id| host(id, &[]));
    hosts[2].load.cpu = Some(0.7);
    hosts[2].profile.cost_per_hour = Some(9.0);
    let mut request = request("w", &[]);
    request.data = [("a".into(), 5), ("b".into(), 5)].into();
    request.rules.optimize = Some(PlacementGoal::DataLocality);
    for prefer in [&["c"][..], &["c", "b"], &["c", "b", "a"], &["gone", "c"]] {
        request.rules.prefer = names(prefer);
        assert_eq!(chosen(&hosts, &request), "c");
        assert!(lead(&hosts, &request) > MARGIN, "{prefer:?}");
    }
}

#[test]
fn equal_hosts_fill_evenly() {
    let mut hosts = ["a", "b", "c"].map(|id| host(id, &[("cpu", 8.0)]));
    for index in 0..9 {
        let request = request(&format!("w{index}"), &[("cpu", 1.0)]);
        let id = chosen(&hosts, &request);
        let host = hosts.iter_mut().find(|host| host.profile.id == id.as_str()).unwrap();
        host.workloads.insert(request.workload, request.rules.resources);
    }
    assert_eq!(hosts.map(|host| host.workloads.len()), [3, 3, 3]);
}

#[test]
fn workload_does_not_flee_from_its_own_load() {
    let mut hosts = [host("a", &[]), running(host("b", &[]), "w", &[])];
    hosts[0].load.cpu = Some(0.05);
    hosts[1].load.cpu = Some(0.9);
    assert_eq!(chosen(&hosts, &request("w", &[])), "b");
}

#[test]
fn policy_decides_between_packing_and_spreading() {
    let hosts = [
        running(host("first", &[("cpu", 8.0)]), "x", &[("cpu", 1.0)]),
        running(host("tight", &[("cpu", 8.0)]), "y", &[("cpu", 6.0)]),
        host("empty", &[("cpu", 8.0)]),
    ];
    let mut request = request("w", &[("cpu", 2.0)]);
    for (policy, expected) in [
        (AllocationPolicy::FirstFit, "first"),
        (AllocationPolicy::BestFit, "tight"),
        (AllocationPolicy::LeastFragmentation, "tight"),
        (AllocationPolicy::RoundRobin, "empty"),
    ] {
        request.rules.policy = Some(policy);
        assert_eq!(chosen(&hosts, &request), expected, "{policy:?}");
    }
}
