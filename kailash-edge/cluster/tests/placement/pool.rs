//! The resource pool and its policies.

use kailash_cluster::placement::{Allocation, Candidate, ResourcePool};
use kailash_core::workflow::{AllocationPolicy, PlaceRules};

use crate::placement::support::{host, names, request};

fn pool(hosts: &[Candidate]) -> ResourcePool {
    ResourcePool::new(hosts.iter().map(|host| &host.profile))
}

fn rules(resources: &[(&str, f64)], policy: AllocationPolicy) -> PlaceRules {
    let mut rules = request("", resources).rules;
    rules.policy = Some(policy);
    rules
}

fn allocate(pool: &mut ResourcePool, workload: &str, resources: &[(&str, f64)]) -> Option<Allocation> {
    pool.allocate(&workload.into(), &request("", resources).rules).unwrap()
}

#[test]
fn simple_policies_follow_their_definitions() {
    let hosts = [host("c", &[("cpu", 3.0)]), host("a", &[("cpu", 1.0)]), host("b", &[("cpu", 2.0)])];
    for (policy, expected) in [
        (AllocationPolicy::FirstFit, "cccabb-"),
        (AllocationPolicy::BestFit, "abbccc-"),
        (AllocationPolicy::RoundRobin, "cabcbc-"),
    ] {
        let mut pool = pool(&hosts);
        let rules = rules(&[("cpu", 1.0)], policy);
        let allocations = (0..7).map(|index| pool.allocate(&index.to_string().into(), &rules).unwrap());
        let order: String =
            allocations.map(|found| found.map_or("-".into(), |found| found.host.to_string())).collect();
        assert_eq!(order, expected, "{policy:?}");
    }
}

#[test]
fn every_kind_of_resource_is_exhausted_exactly_and_released() {
    for resource in ["cpu", "memory_mb", "gpu", "storage_mb", "network_mbps", "licences"] {
        let mut pool = pool(&[host("a", &[(resource, 1.0)])]);
        for index in 0..10 {
            assert!(allocate(&mut pool, &index.to_string(), &[(resource, 0.1)]).is_some(), "{resource}");
        }
        assert_eq!(pool.utilization(resource), 1.0);
        assert_eq!(allocate(&mut pool, "late", &[(resource, 1e-9)]), None);
        assert!(pool.release("3") && !pool.release("3"));
        assert!(allocate(&mut pool, "late", &[(resource, 0.1)]).is_some());
    }
}

#[test]
fn second_allocation_of_a_workload_is_refused() {
    let mut pool = pool(&[host("a", &[("cpu", 4.0)])]);
    allocate(&mut pool, "w", &[("cpu", 1.0)]).unwrap();
    assert_eq!(pool.allocate(&"w".into(), &PlaceRules::default()).unwrap_err().code(), "place.allocated");
}

#[test]
fn absurd_amounts_fit_nowhere() {
    let mut pool = pool(&[host("a", &[("cpu", 4.0), ("gpu", 1e18)])]);
    for resources in [("cpu", f64::INFINITY), ("gpu", 1e300), ("unknown", 1.0)] {
        assert_eq!(allocate(&mut pool, "w", &[resources]), None);
    }
}

#[test]
fn fractions_share_a_gpu_and_leave_whole_ones() {
    let mut pool = pool(&[host("a", &[("gpu", 3.0)])]);
    assert_eq!(allocate(&mut pool, "x", &[("gpu", 0.5)]).unwrap().gpus, [0]);
    assert_eq!(allocate(&mut pool, "y", &[("gpu", 0.5)]).unwrap().gpus, [0]);
    assert_eq!(allocate(&mut pool, "z", &[("gpu", 2.0)]).unwrap().gpus, [1, 2]);
}

#[test]
fn default_policy_leaves_the_cpu_that_free_gpus_need() {
    let hosts = [host("gpus", &[("cpu", 16.0), ("gpu", 4.0)]), host("plain", &[("cpu", 64.0)])];
    for (policy, expected) in [(AllocationPolicy::BestFit, "gpus"), (AllocationPolicy::default(), "plain")] {
        let mut pool = pool(&hosts);
        allocate(&mut pool, "training", &[("cpu", 4.0), ("gpu", 1.0)]).unwrap();
        let allocation = pool.allocate(&"batch".into(), &rules(&[("cpu", 12.0)], policy)).unwrap();
        assert_eq!(allocation.unwrap().host, expected);
    }
}

#[test]
fn default_policy_spares_a_model_that_others_insist_on() {
    let mut hosts = [host("a", &[("gpu", 4.0)]), host("b", &[("gpu", 8.0)])];
    hosts[0].profile.gpu_type = Some("A10".into());
    hosts[1].profile.gpu_type = Some("T4".into());
    let mut pool = pool(&hosts);
    let mut picky = request("", &[("gpu", 1.0)]).rules;
    picky.gpu_types = names(&["a10"]);
    assert_eq!(pool.allocate(&"picky".into(), &picky).unwrap().unwrap().host, "a");
    assert_eq!(allocate(&mut pool, "any", &[("gpu", 1.0)]).unwrap().host, "b");
}

#[test]
fn priority_preempts_only_lower_workloads() {
    let mut pool = pool(&[host("a", &[("cpu", 2.0)])]);
    let mut allocate = |workload: &str, priority| {
        let mut rules = rules(&[("cpu", 1.0)], AllocationPolicy::Priority);
        rules.priority = Some(priority);
        pool.allocate(&workload.into(), &rules).unwrap().map(|allocation| allocation.preempted)
    };
    assert_eq!(allocate("three", 3), Some(vec![]));
    assert_eq!(allocate("two", 2), Some(vec![]));
    assert_eq!(allocate("equal", 2), None);
    assert_eq!(allocate("nine", 9), Some(names(&["two"])));
}
