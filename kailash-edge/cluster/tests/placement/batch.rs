//! Batches, pre-emption and fair shares.

use kailash_cluster::placement::{
    AllocationOutcome, PlacementRequest, allocate_all, dominant_share, preemption,
};
use kailash_core::{Text, workflow::AllocationPolicy};

use crate::placement::support::{host, names, request, running};

fn ranked(workload: &str, cpu: f64, priority: u8) -> PlacementRequest {
    let mut request = request(workload, &[("cpu", cpu)]);
    request.rules.priority = Some(priority);
    request
}

/// Reads the priority from the last character of a name.
fn priority_of(workload: &Text) -> u8 {
    workload[workload.len() - 1..].parse().unwrap()
}

fn hosts_of(outcomes: &[AllocationOutcome]) -> Vec<&str> {
    outcomes.iter().map(|outcome| outcome.host.as_deref().unwrap_or("-")).collect()
}

#[test]
fn preemption_takes_the_lowest_and_then_the_fewest_victims() {
    let full = |id, workloads: &[(&str, f64)]| {
        workloads
            .iter()
            .fold(host(id, &[("cpu", 4.0)]), |host, (name, cpu)| running(host, name, &[("cpu", *cpu)]))
    };
    let hosts = [
        full("a", &[("one-4", 4.0)]),
        full("b", &[("small-1", 1.0), ("tiny-1", 1.0), ("high-9", 2.0)]),
        full("c", &[("x-1", 1.0), ("y-1", 1.0), ("large-1", 2.0)]),
    ];
    let victims =
        |count: usize, priority| preemption(&hosts[..count], &ranked("w", 2.0, priority), priority_of);
    assert_eq!(victims(3, 5), Some(("c".into(), names(&["large-1"]))));
    assert_eq!(victims(2, 5), Some(("b".into(), names(&["small-1", "tiny-1"]))));
    assert_eq!(victims(1, 5), Some(("a".into(), names(&["one-4"]))));
    assert_eq!(victims(3, 1), None);
}

#[test]
fn preemption_keeps_the_other_rules_and_spares_all_if_the_request_fits() {
    let mut hosts =
        [running(host("a", &[("cpu", 1.0)]), "low-1", &[("cpu", 1.0)]), host("b", &[("cpu", 1.0)])];
    let request = ranked("w", 1.0, 9);
    assert_eq!(preemption(&hosts, &request, priority_of), Some(("b".into(), vec![])));
    hosts[0].load.cpu = Some(0.9);
    hosts[1].profile.maintenance = true;
    assert_eq!(preemption(&hosts, &request, priority_of), Some(("a".into(), names(&["low-1"]))));
    hosts[0].unavailable = Some("offline".into());
    assert_eq!(preemption(&hosts, &request, priority_of), None);
}

#[test]
fn dominant_share_is_the_largest_share_of_any_resource() {
    let capacity = [("cpu", 4.0), ("memory_mb", 1000.0)];
    let hosts = [
        running(host("a", &capacity), "t/x", &[("cpu", 1.0), ("memory_mb", 800.0)]),
        running(running(host("b", &capacity), "t/y", &[("memory_mb", 200.0)]), "u/z", &[("cpu", 2.0)]),
    ];
    let share = |tenant| dominant_share(&hosts, |workload| workload.starts_with(tenant));
    assert_eq!([share("t/"), share("u/"), share("v/")], [0.5, 0.25, 0.0]);
}

/// The example in section 4.1 of Ghodsi et al., "Dominant Resource Fairness".
#[test]
fn fair_share_equalises_dominant_shares() {
    let hosts = [host("a", &[("cpu", 9.0), ("memory_mb", 18.0)])];
    let tasks = |tenant: &'static str, cpu, memory| {
        let resources = [("cpu", cpu), ("memory_mb", memory)];
        (0..5).map(move |index| (Text::from(tenant), request(&format!("{tenant}{index}"), &resources)))
    };
    let requests: Vec<_> = tasks("A", 1.0, 4.0).chain(tasks("B", 3.0, 1.0)).collect();
    let placed = |policy| hosts_of(&allocate_all(&hosts, &requests, policy)).concat();
    assert_eq!(placed(AllocationPolicy::FairShare), "aaa--aa---");
    assert_eq!(placed(AllocationPolicy::FirstFit), "aaaa-a----");
}

#[test]
fn preempted_workload_moves_if_it_can_and_else_names_the_winner() {
    let hosts = [host("a", &[("cpu", 2.0)]), host("b", &[("cpu", 1.0)])];
    let mut movable = ranked("movable", 1.0, 3);
    movable.rules.prefer = names(&["a"]);
    let requests = [movable, ranked("lowest", 1.0, 1), ranked("urgent", 2.0, 9)];
    let outcomes =
        allocate_all(&hosts, &requests.map(|request| ("t".into(), request)), AllocationPolicy::Priority);
    assert_eq!(hosts_of(&outcomes), ["b", "-", "a"]);
    assert_eq!(outcomes[0].preempted_by, None);
    assert!(outcomes[1].preempted_by.is_some() && outcomes[1].reason.is_some(), "{outcomes:?}");
}

#[test]
fn batch_keeps_workloads_apart_and_explains_each_refusal() {
    let hosts = [host("a", &[("cpu", 4.0)]), host("b", &[("cpu", 4.0)])];
    let mut first = ranked("first", 1.0, 5);
    first.rules.apart_from = names(&["second"]);
    let requests = [first, ranked("second", 1.0, 5), ranked("second", 1.0, 5), ranked("huge", 9.0, 5)];
    let outcomes =
        allocate_all(&hosts, &requests.map(|request| ("t".into(), request)), AllocationPolicy::FirstFit);
    assert_eq!(hosts_of(&outcomes), ["a", "b", "-", "-"]);
    assert_eq!(outcomes[2].reason.as_deref(), Some("an earlier request is also named `second`"));
    assert!(outcomes[3].reason.as_ref().unwrap().contains("`a`: it has 3 `cpu` free, less than 9"));
}
