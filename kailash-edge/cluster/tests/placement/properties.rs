//! Properties of the placer and the pool on generated hosts and workloads.

use std::collections::BTreeMap;

use kailash_cluster::placement::{Candidate, PlacementRequest, Placer, ResourcePool, allocate_all, explain};
use kailash_core::{Text, workflow::AllocationPolicy};
use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};

use crate::placement::support::{host, names, request};

const POLICIES: [AllocationPolicy; 6] = [
    AllocationPolicy::LeastFragmentation,
    AllocationPolicy::FirstFit,
    AllocationPolicy::BestFit,
    AllocationPolicy::RoundRobin,
    AllocationPolicy::Priority,
    AllocationPolicy::FairShare,
];

fn hosts() -> impl Strategy<Value = Vec<Candidate>> {
    vec((1..16_u8, 0..5_u8, select(vec!["T4", "A10"]), 0.0..0.79, 0.0..50.0), 1..8).prop_map(|hosts| {
        let build = |(index, (cpu, gpus, model, load, ms)): (usize, (u8, u8, &str, f64, f64))| {
            let mut host = host(&format!("h{index}"), &[("cpu", cpu.into()), ("gpu", gpus.into())]);
            host.profile.gpu_type = Some(model.into());
            host.load.cpu = Some(load);
            host.profile.cost_per_hour = (index % 2 == 0).then_some(ms);
            host.load.round_trips_ms.insert("h0".into(), ms);
            host
        };
        hosts.into_iter().enumerate().map(build).collect()
    })
}

fn requests() -> impl Strategy<Value = Vec<PlacementRequest>> {
    let gpu = select(vec![0.0, 0.125, 0.25, 0.5, 0.75, 1.0, 2.0]);
    vec((0..5_u8, gpu, 1..=10_u8, prop::bool::weighted(0.2)), 1..40).prop_map(|requests| {
        let build = |(index, (cpu, gpu, priority, is_picky)): (usize, (u8, f64, u8, bool))| {
            let mut request = request(&format!("w{index}"), &[("cpu", cpu.into()), ("gpu", gpu)]);
            request.rules.priority = Some(priority);
            request.rules.gpu_types = names(if is_picky { &["T4"] } else { &[] });
            request.peers = names(if index % 3 == 0 { &["h0"] } else { &[] });
            request
        };
        requests.into_iter().enumerate().map(build).collect()
    })
}

/// The request, the host and the GPUs of each placed workload.
type Holdings<'a> = BTreeMap<Text, (&'a PlacementRequest, Text, Vec<u32>)>;

/// Returns the free CPU and the free share of each GPU, computed independently of the pool.
fn free(host: &Candidate, holdings: &Holdings<'_>) -> (f64, Vec<f64>) {
    let capacity = &host.profile.capacity;
    let mut cpu = capacity["cpu"];
    let mut gpus = vec![1.0; capacity["gpu"] as usize];
    for (request, _, indices) in holdings.values().filter(|(_, id, _)| *id == host.profile.id) {
        let needs = &request.rules.resources;
        assert!(has_model(host, request) && indices.len() == needs["gpu"].ceil() as usize);
        cpu -= needs["cpu"];
        indices.iter().for_each(|index| gpus[*index as usize] -= needs["gpu"].min(1.0));
    }
    (cpu, gpus)
}

fn has_model(host: &Candidate, request: &PlacementRequest) -> bool {
    request.rules.gpu_types.iter().all(|model| host.profile.gpu_type.as_ref() == Some(model))
}

fn fits(host: &Candidate, holdings: &Holdings<'_>, request: &PlacementRequest) -> bool {
    let (cpu, gpus) = free(host, holdings);
    let needs = &request.rules.resources;
    let usable = gpus.iter().filter(|free| **free >= needs["gpu"].min(1.0)).count();
    has_model(host, request) && cpu >= needs["cpu"] && usable as f64 >= needs["gpu"].ceil()
}

fn is_within_capacity(hosts: &[Candidate], holdings: &Holdings<'_>) -> bool {
    let mut free = hosts.iter().map(|host| free(host, holdings));
    free.all(|(cpu, gpus)| cpu >= 0.0 && gpus.iter().all(|free| *free >= 0.0))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(7), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn pool_never_oversubscribes_and_never_refuses_what_fits(
        hosts in hosts(), mut requests in requests(), policy in select(&POLICIES[..]), releases in vec(0..80_usize, 40),
    ) {
        requests.iter_mut().for_each(|request| request.rules.policy = Some(policy));
        let mut pool = ResourcePool::new(hosts.iter().map(|host| &host.profile));
        let mut holdings = Holdings::new();
        for (request, released) in requests.iter().zip(releases) {
            let fitted = hosts.iter().any(|host| fits(host, &holdings, request));
            let allocation = pool.allocate(&request.workload, &request.rules).unwrap();
            prop_assert_eq!(fitted, allocation.as_ref().is_some_and(|found| found.preempted.is_empty()));
            if let Some(allocation) = allocation {
                for victim in &allocation.preempted {
                    prop_assert!(holdings.remove(victim).unwrap().0.rules.priority < request.rules.priority);
                }
                holdings.insert(request.workload.clone(), (request, allocation.host, allocation.gpus));
            }
            prop_assert!(is_within_capacity(&hosts, &holdings));
            let released = format!("w{released}");
            prop_assert_eq!(pool.release(&released), holdings.remove(released.as_str()).is_some());
        }
    }

    #[test]
    fn batch_is_deterministic_and_within_capacity(hosts in hosts(), requests in requests(), policy in select(&POLICIES[..])) {
        let batch: Vec<_> = ["t", "u", "v"].into_iter().cycle().map(Text::from).zip(requests.clone()).collect();
        let outcomes = allocate_all(&hosts, &batch, policy);
        prop_assert_eq!(&outcomes, &allocate_all(&hosts, &batch, policy));
        let mut holdings = Holdings::new();
        for (request, outcome) in requests.iter().zip(outcomes) {
            prop_assert_eq!(&outcome.workload, &request.workload);
            prop_assert_eq!(outcome.host.is_none(), outcome.reason.is_some());
            holdings.extend(outcome.host.map(|host| (outcome.workload, (request, host, outcome.gpus))));
        }
        prop_assert!(is_within_capacity(&hosts, &holdings));
    }

    #[test]
    fn explanation_agrees_with_choose_and_ignores_the_order_of_hosts(
        mut hosts in hosts(), requests in requests(), policy in prop::option::of(select(&POLICIES[..])), busy in 0..8_usize,
    ) {
        if let Some(host) = hosts.get_mut(busy) {
            host.load.cpu = Some(0.9);
        }
        for mut request in requests {
            request.rules.policy = policy;
            let explanation = explain(&hosts, &request);
            prop_assert_eq!(Placer::new(&hosts).choose(&request), explanation.chosen.as_ref());
            if policy != Some(AllocationPolicy::FirstFit) {
                hosts.reverse();
                prop_assert_eq!(&explain(&hosts, &request), &explanation);
            }
            for verdict in explanation.hosts.iter().filter(|verdict| verdict.rejections.is_empty()) {
                let total: f64 = verdict.parts.iter().map(|part| part.score * part.weight).sum();
                prop_assert!(verdict.parts.iter().all(|part| (0.0..=1.0).contains(&part.score)));
                prop_assert!((total - verdict.score.unwrap()).abs() < 1e-9);
            }
            if let Some(host) = hosts.iter_mut().find(|host| Some(&host.profile.id) == explanation.chosen.as_ref()) {
                host.workloads.insert(request.workload, request.rules.resources);
            }
        }
    }
}
