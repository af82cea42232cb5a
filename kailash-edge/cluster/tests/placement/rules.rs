//! The hard rules, and the errors that report them.

use kailash_cluster::placement::{Candidate, PlacementRequest, explain};
use kailash_core::ErrorKind;

use crate::placement::support::{host, names, request, running};

/// Returns the broken rules as `rule: reason`.
fn rejections(host: Candidate, request: &PlacementRequest) -> Vec<String> {
    let verdict = explain(&[host], request).hosts.remove(0);
    assert_eq!(verdict.score.is_some(), verdict.rejections.is_empty());
    verdict.rejections.iter().map(|rejection| format!("{}: {}", rejection.rule, rejection.reason)).collect()
}

#[test]
fn health_and_load_limits_are_exact() {
    for (cpu, memory, errors, failed, expected) in [
        (0.79, 0.95, 0.1, 3, vec![]),
        (0.8, 0.0, 0.0, 0, vec!["load"]),
        (0.95, 0.0, 0.0, 0, vec!["load"]),
        (0.96, 0.0, 0.0, 0, vec!["health", "load"]),
        (0.0, 0.96, 0.0, 0, vec!["health"]),
        (0.0, 0.0, 0.11, 0, vec!["health"]),
        (0.0, 0.0, 0.0, 4, vec!["health"]),
    ] {
        let mut host = host("a", &[]);
        host.load.cpu = Some(cpu);
        host.load.memory = Some(memory);
        host.load.error_rate = Some(errors);
        host.load.failed_checks = failed;
        let found = rejections(host, &request("w", &[]));
        let rules: Vec<_> = found.iter().map(|line| line.split(':').next().unwrap()).collect();
        assert_eq!(rules, expected, "{found:?}");
    }
}

#[test]
fn every_broken_rule_is_listed_with_its_reason() {
    let mut host = running(host("a", &[("cpu", 2.0)]), "other", &[("cpu", 1.5)]);
    host.unavailable = Some("draining".into());
    host.profile.maintenance = true;
    host.profile.region = Some("us-east".into());
    host.profile.gpu_type = Some("T4".into());
    host.profile.node_types.insert("Filter".into());
    host.profile.labels.insert("site".into(), "paris".into());
    let mut request = request("w", &[("cpu", 1.0), ("fpga", 1.0), ("gpu", 2.0)]);
    request.node_types.insert("Counter".into());
    let rules = &mut request.rules;
    rules.hosts = names(&["b", "c"]);
    rules.zones = names(&["gdpr"]);
    rules.regions = names(&["eu-west"]);
    rules.capabilities = names(&["tpm"]);
    rules.gpu_types = names(&["A10"]);
    rules.apart_from = names(&["other"]);
    rules.labels.insert("site".into(), "berlin".into());
    assert_eq!(
        rejections(host, &request),
        [
            "availability: it is draining",
            "maintenance: it is in maintenance",
            "hosts: it is not `b` or `c`",
            "zones: it is not in the zone `gdpr`",
            "regions: its region is us-east, not `eu-west`",
            "capabilities: it lacks the capability `tpm`",
            "node_types: its program lacks the node type `Counter`",
            "labels: its label `site` is `paris`, not `berlin`",
            "gpu_types: its GPU type is T4, not `A10`",
            "apart_from: it runs `other`",
            "capacity: it has 0.5 `cpu` free, less than 1",
            "capacity: it has 0 `fpga` free, less than 1",
            "capacity: it has 0 whole `gpu` free, less than 2",
        ]
    );
}

#[test]
fn zones_ignore_case_and_unknown_node_types_pass() {
    let mut host = host("a", &[]);
    let mut request = request("w", &[]);
    host.profile.zones.insert("gdpr".into());
    request.rules.zones = names(&["GDPR"]);
    request.node_types.insert("Counter".into());
    assert!(rejections(host, &request).is_empty());
}

#[test]
fn gpu_fraction_must_fit_on_one_device() {
    let host = running(running(host("a", &[("gpu", 2.0)]), "x", &[("gpu", 0.6)]), "y", &[("gpu", 0.6)]);
    assert!(rejections(host.clone(), &request("w", &[("gpu", 0.4)])).is_empty());
    assert_eq!(
        rejections(host, &request("w", &[("gpu", 0.5)])),
        ["capacity: it has at most 0.4 of one `gpu` free, less than 0.5"]
    );
}

#[test]
fn workload_is_not_rejected_for_its_own_reservation_or_load() {
    let mut host = running(host("a", &[("cpu", 1.0), ("gpu", 1.0)]), "w", &[("cpu", 1.0), ("gpu", 1.0)]);
    host.load.cpu = Some(0.9);
    assert!(rejections(host.clone(), &request("w", &[("cpu", 1.0), ("gpu", 1.0)])).is_empty());
    assert_eq!(rejections(host, &request("new", &[("cpu", 1.0), ("gpu", 1.0)])).len(), 3);
}

#[test]
fn errors_name_the_hosts_and_their_reasons() {
    let hosts = [host("a", &[("cpu", 1.0)]), host("b", &[("cpu", 4.0)])];
    let explanation = explain(&hosts, &request("w", &[("cpu", 2.0)]));
    explanation.check("b").unwrap();
    let rejected = explanation.check("a").unwrap_err();
    assert_eq!((rejected.kind(), rejected.code()), (ErrorKind::Conflict, "place.rejected"));
    assert_eq!(rejected.message(), "host `a` cannot take `w`: it has 1 `cpu` free, less than 2 (capacity)");
    let unknown = explanation.check("z").unwrap_err();
    assert_eq!((unknown.kind(), unknown.code()), (ErrorKind::Missing, "place.host"));

    let many: Vec<_> = (0..20).map(|index| host(&format!("h{index:02}"), &[])).collect();
    let error = explain(&many, &request("w", &[("cpu", 2.0)])).require().unwrap_err();
    assert_eq!(error.code(), "place.unsatisfiable");
    assert!(
        error.message().contains("`h00`: it has 0") && error.message().ends_with("and 12 more"),
        "{error}"
    );
    let error = explain(&[], &request("w", &[])).require().unwrap_err();
    assert_eq!(error.message(), "no host can take `w`: there are no hosts");
}
