//! Placement benchmark: the time of one decision with 1,213 hosts, while the pool fills to 130 % of its GPUs.
//!
//! Hosts and workloads are synthetic, with the sizes and proportions of a shared GPU cluster. The floor is a first-fit
//! scan of a flat array, which stops at the first host with enough left and rates nothing. The placer is timed on
//! snapshots of the same sequence, with a zone rule.
//!
//! `cargo bench --bench placement`

#![expect(
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a benchmark prints its results and panics on errors"
)]

use std::{
    collections::BTreeMap,
    hint::black_box,
    time::{Duration, Instant},
};

use kailash_core::{
    Text,
    workflow::{AllocationPolicy, ResourceAmounts},
};
use kailash_edge::placement::{Candidate, PlacementRequest, Placer, ResourcePool};
use rand::{RngExt, SeedableRng, rngs::StdRng};

const RESOURCES: [&str; 3] = ["cpu", "memory_mb", "gpu"];

/// The number of hosts of each kind, their resources and their GPU model.
const HOSTS: [(usize, [f64; 3], &str); 5] = [
    (549, [96.0, 393_216.0, 8.0], "G2"),
    (404, [104.0, 524_288.0, 2.0], "T4"),
    (134, [16.0, 122_880.0, 2.0], "P100"),
    (87, [48.0, 262_144.0, 4.0], "V100"),
    (39, [128.0, 786_432.0, 8.0], "G3"),
];

/// The GPU demands, each as likely as the others.
const GPUS: [f64; 16] =
    [0.0, 0.0, 0.16, 0.32, 0.47, 0.47, 0.65, 0.81, 0.81, 1.0, 1.0, 1.0, 1.0, 1.0, 1.0, 2.0];

/// The number of decisions between two snapshots for the placer, and the requests that it answers on each.
const SNAPSHOT_INTERVAL: usize = 100;
const REQUESTS_PER_SNAPSHOT: usize = 10;

fn amounts(values: [f64; 3]) -> ResourceAmounts {
    RESOURCES.into_iter().map(Text::from).zip(values).collect()
}

fn candidates() -> Vec<Candidate> {
    let kinds = HOSTS.iter().flat_map(|(count, capacity, model)| vec![(*capacity, *model); *count]);
    let candidate = |(index, (capacity, model)): (usize, ([f64; 3], &str))| {
        let mut candidate = Candidate::default();
        candidate.profile.id = format!("host-{index:04}").into();
        candidate.profile.capacity = amounts(capacity);
        candidate.profile.gpu_type = Some(model.into());
        candidate.profile.zones.insert("gdpr".into());
        candidate
    };
    kinds.enumerate().map(candidate).collect()
}

fn requests() -> Vec<PlacementRequest> {
    let mut random = StdRng::seed_from_u64(1);
    let mut remaining =
        1.3 * HOSTS.iter().map(|(count, capacity, _)| *count as f64 * capacity[2]).sum::<f64>();
    let mut requests = Vec::new();
    while remaining > 0.0 {
        let gpu = GPUS[random.random_range(0..GPUS.len())];
        let cpu = f64::from(random.random_range(2..=16_u32));
        let mut request = PlacementRequest::default();
        request.workload = format!("pod-{}", requests.len()).into();
        request.rules.resources =
            amounts([cpu, cpu * 1024.0 * f64::from(random.random_range(2..=5_u32)), gpu]);
        request.rules.zones.push("gdpr".into());
        requests.push(request);
        remaining -= gpu;
    }
    requests
}

fn timed<T>(times: &mut Vec<Duration>, work: impl FnOnce() -> T) -> T {
    let start = Instant::now();
    let result = black_box(work());
    times.push(start.elapsed());
    result
}

fn report(name: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let micros = |percent: usize| times[times.len() * percent / 100].as_secs_f64() * 1e6;
    println!("{name:<36}{:>10}{:>10.1}{:>10.1}", times.len(), micros(50), micros(99));
}

fn floor(candidates: &[Candidate], requests: &[PlacementRequest]) {
    let flat = |amounts: &ResourceAmounts| RESOURCES.map(|name| amounts[name]);
    let mut hosts: Vec<_> = candidates.iter().map(|candidate| flat(&candidate.profile.capacity)).collect();
    let mut times = Vec::new();
    for request in requests {
        let needed = flat(&request.rules.resources);
        timed(&mut times, || {
            let host = hosts.iter_mut().find(|free| (0..3).all(|index| free[index] >= needed[index]))?;
            (0..3).for_each(|index| host[index] -= needed[index]);
            Some(())
        });
    }
    report("floor: first-fit scan of an array", times);
}

/// Times the pool under `policy`, and returns the host of each request.
fn pool(
    candidates: &[Candidate],
    requests: &[PlacementRequest],
    policy: AllocationPolicy,
) -> Vec<Option<Text>> {
    let mut pool = ResourcePool::new(candidates.iter().map(|candidate| &candidate.profile));
    let mut times = Vec::new();
    let mut hosts = Vec::new();
    for request in requests {
        let mut rules = request.rules.clone();
        rules.policy = Some(policy);
        let allocation = timed(&mut times, || pool.allocate(&request.workload, &rules));
        hosts.push(allocation.expect("the names are unique").map(|allocation| allocation.host));
    }
    report(&format!("pool: {policy:?}"), times);
    hosts
}

fn placer(mut candidates: Vec<Candidate>, requests: &[PlacementRequest], hosts: &[Option<Text>]) {
    let indices: BTreeMap<_, _> =
        candidates.iter().map(|candidate| candidate.profile.id.clone()).zip(0..).collect();
    let [mut new, mut choose, mut explain] = [(); 3].map(|()| Vec::new());
    for (requests, hosts) in requests.chunks(SNAPSHOT_INTERVAL).zip(hosts.chunks(SNAPSHOT_INTERVAL)) {
        let placer = timed(&mut new, || Placer::new(&candidates));
        for request in requests.iter().take(REQUESTS_PER_SNAPSHOT) {
            timed(&mut choose, || placer.choose(request));
        }
        timed(&mut explain, || placer.explain(&requests[0]));
        for (request, host) in requests.iter().zip(hosts) {
            let Some(host) = host else { continue };
            let candidate: &mut Candidate = &mut candidates[indices[host]];
            candidate.workloads.insert(request.workload.clone(), request.rules.resources.clone());
        }
    }
    report("Placer::choose", choose);
    report("Placer::explain", explain);
    report("Placer::new, once per snapshot", new);
}

fn main() {
    let candidates = candidates();
    let requests = requests();
    println!("{:<36}{:>10}{:>10}{:>10}", format!("{} hosts", candidates.len()), "calls", "p50 µs", "p99 µs");
    floor(&candidates, &requests);
    for policy in [AllocationPolicy::FirstFit, AllocationPolicy::RoundRobin, AllocationPolicy::BestFit] {
        pool(&candidates, &requests, policy);
    }
    let hosts = pool(&candidates, &requests, AllocationPolicy::LeastFragmentation);
    placer(candidates, &requests, &hosts);
}
