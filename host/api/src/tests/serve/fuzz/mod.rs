//! Seeded fuzzing of the HTTP API: raw bytes to a real host on loopback, for every operation of its OpenAPI document.
//!
//! ```text
//! KAILASH_FUZZ_SEED=7        the seed of the first round [1]
//! KAILASH_FUZZ_SECONDS=600   how long the test runs [two rounds]
//! ```
//! Each round has a new host. No request may cause status 500 or a panic, `/health` must respond, and memory stays
//! below a limit.

mod bodies;
mod host;
mod mutate;
mod requests;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use rand::{SeedableRng, rngs::StdRng};

use self::{host::FuzzedHost, requests::ApiModel};

/// How often a round sends each operation.
const PASSES: usize = 8;
/// Limit on the resident memory of the test process with its host, in KiB.
const MAX_MEMORY_KIB: u64 = 1 << 20;
/// The test stops after this many different findings.
const MAX_FINDINGS: usize = 12;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("the variable is a number"))
}

/// The peak resident memory of this process; 0 where the system does not report it.
fn peak_memory_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    peak.and_then(|peak| peak.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

/// The results of all rounds.
#[derive(Default)]
struct FuzzReport {
    /// The number of responses by status; 0 stands for no response.
    statuses: BTreeMap<u16, usize>,
    /// The operations that succeeded at least once.
    succeeded: BTreeSet<String>,
    /// The first example of each fault.
    findings: BTreeMap<String, String>,
}

fn round(seed: u64, report: &mut FuzzReport) {
    let host = FuzzedHost::start();
    let mut rng = StdRng::seed_from_u64(seed);
    let api = ApiModel::discover(&host);
    for _ in 0..PASSES {
        for operation in api.operations(&mut rng) {
            let request = api.request(&operation, &mut rng);
            let (status, response) = host.send(&request.bytes, request.is_complete);
            *report.statuses.entry(status).or_default() += 1;
            if (200..300).contains(&status) {
                report.succeeded.insert(operation.to_string());
            }
            let internal = (status == 500).then(|| (format!("500 from {operation}"), response));
            for (fault, details) in host::take_panics().into_iter().chain(internal) {
                let sent = request.bytes.escape_ascii().to_string();
                let example = format!("KAILASH_FUZZ_SEED={seed}: {sent:.900} => {details:.600}");
                report.findings.entry(fault).or_insert(example);
            }
        }
        assert_eq!(host.send_valid("GET /health", "").0, 200, "KAILASH_FUZZ_SEED={seed}");
        let peak = peak_memory_kib();
        assert!(peak < MAX_MEMORY_KIB, "KAILASH_FUZZ_SEED={seed}: {peak} KiB of memory");
    }
    // A stopped cluster member responds with 503, which the loop accepts.
    let (status, response) = host.send_valid("PUT /cluster/map/probe", r#"{"value": 1}"#);
    assert!((200..300).contains(&status), "KAILASH_FUZZ_SEED={seed}: {response}");
    host.stop();
    report.findings.extend(host::take_panics());
}

#[test]
fn mutated_requests_cause_no_internal_error() {
    let first = env_number("KAILASH_FUZZ_SEED").unwrap_or(1);
    let seconds = env_number("KAILASH_FUZZ_SECONDS");
    let started = Instant::now();
    let mut rounds = 0;
    let mut report = FuzzReport::default();
    while (rounds < 2 || seconds.is_some_and(|seconds| started.elapsed().as_secs() < seconds))
        && report.findings.len() < MAX_FINDINGS
    {
        round(first.wrapping_add(rounds), &mut report);
        rounds += 1;
    }
    let FuzzReport { statuses, succeeded, findings } = report;
    let requests = statuses.values().sum::<usize>();
    let peak = peak_memory_kib();
    println!("{requests} requests in {rounds} rounds from seed {first}, peak memory {peak} KiB");
    println!("{} operations succeeded; statuses: {statuses:?}", succeeded.len());
    assert!(findings.is_empty(), "{findings:#?}");
    assert!(succeeded.len() >= 30, "too few requests reach their handlers: {succeeded:?}");
}
