//! Tests of selection and rebalancing.

use std::collections::BTreeMap;

use kailash_core::Text;

use super::{FleetHost, FleetHostStatus, HostSelector, rebalance, select};

fn host(id: &str, functions: &[&str]) -> FleetHost {
    FleetHost { functions: functions.iter().copied().map(Text::from).collect(), ..FleetHost::new(id) }
}

fn replicas(count: usize) -> HostSelector {
    HostSelector { replicas: Some(count), ..HostSelector::default() }
}

#[test]
fn selection_keeps_current_hosts_and_adds_the_least_loaded() {
    let mut hosts = [host("a", &["x"]), host("b", &["f", "x"]), host("c", &[]), host("d", &[])];
    assert_eq!(select(&hosts, &replicas(2), &["b".into()]), ["b", "c"]);
    hosts[1].status = FleetHostStatus::Offline;
    hosts[2].is_overloaded = true;
    assert_eq!(select(&hosts, &replicas(2), &["b".into()]), ["a", "d"]);
}

#[test]
fn draining_host_stays_until_another_takes_its_replica() {
    let mut hosts = [FleetHost { is_draining: true, ..host("a", &["f"]) }, host("b", &[])];
    assert_eq!(select(&hosts, &HostSelector::default(), &[]), ["b"]);
    assert_eq!(select(&hosts, &replicas(1), &["a".into()]), ["b"]);
    hosts[1].max_functions = Some(0);
    assert_eq!(select(&hosts, &replicas(1), &["a".into()]), ["a"]);
}

#[test]
fn selector_requires_each_label_and_capability() {
    let selector: HostSelector =
        serde_json::from_str(r#"{"labels": {"site": "mill"}, "capabilities": ["gpu"]}"#).unwrap();
    let hosts: Vec<FleetHost> = serde_json::from_str(
        r#"[{"id": "a", "labels": {"site": "mill"}},
            {"id": "b", "labels": {"site": "dock"}, "capabilities": ["gpu"]},
            {"id": "c", "labels": {"site": "mill"}, "capabilities": ["gpu"]}]"#,
    )
    .unwrap();
    assert_eq!(select(&hosts, &selector, &["a".into()]), ["c"]);
}

#[test]
fn rebalancing_respects_room_and_never_merges_replicas() {
    let hosts = [
        FleetHost { is_overloaded: true, ..host("a", &["f", "g", "h"]) },
        FleetHost { max_functions: Some(2), ..host("b", &["f"]) },
    ];
    let selectors = BTreeMap::from(["f", "g", "h"].map(|name| (Text::from(name), HostSelector::default())));
    let moved: Vec<_> = rebalance(&hosts, &selectors, &[]).into_iter().map(|moved| moved.function).collect();
    assert_eq!(moved, ["g"]);
}
