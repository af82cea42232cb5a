//! Seeded fuzzing of the messages between members: real members, connections in memory and simulated time.
//!
//! ```text
//! KAILASH_FUZZ_SEED=7        the seed of the first case [1]
//! KAILASH_FUZZ_SECONDS=600   how long each test runs [a fixed number of cases]
//! ```
//! No case may panic, stop a member or exceed the memory limit. Members dial only in memory, so an address in a mutated message
//! reaches nothing.

mod crashes;
mod findings;
mod handshake;
mod member;
mod messages;
mod mutate;
mod peer;
mod requests;
mod responses;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Once,
    time::{Duration, Instant},
};

use kailash_cluster::coordination::raft::with_seed;

use self::mutate::Mutator;

/// Maximum resident memory of the test process, in KiB.
const MAX_MEMORY_KIB: u64 = 512 << 10;
/// Maximum simulated time of one case.
const MAX_CASE_TIME: Duration = Duration::from_secs(600);
/// A test stops after this many different findings.
const MAX_FINDINGS: usize = 12;

thread_local! {
    /// The panics of the case on this thread, including those that the executor catches.
    static PANICS: RefCell<Option<Vec<(String, String)>>> = const { RefCell::new(None) };
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("the variable is a number"))
}

/// Runs `cases` cases, or as many as fit into `KAILASH_FUZZ_SECONDS`, and fails with the first seed of each finding.
#[expect(clippy::needless_pass_by_value, reason = "callers write the closure in place")]
fn fuzz(cases: u64, case: impl AsyncFn(&mut Mutator)) {
    let first = variable("KAILASH_FUZZ_SEED").unwrap_or(1);
    let seconds = variable("KAILASH_FUZZ_SECONDS");
    let started = Instant::now();
    let mut completed = 0;
    let mut findings = BTreeMap::new();
    while seconds.map_or(completed < cases, |seconds| started.elapsed().as_secs() < seconds)
        && findings.len() < MAX_FINDINGS
    {
        let seed = first.wrapping_add(completed);
        if let Some((location, message)) = run(seed, &case) {
            findings.entry(location).or_insert_with(|| format!("KAILASH_FUZZ_SEED={seed}: {message:.600}"));
        }
        let peak = peak_memory_kib();
        assert!(peak < MAX_MEMORY_KIB, "KAILASH_FUZZ_SEED={seed}: {peak} KiB of memory");
        completed += 1;
    }
    println!(
        "{completed} cases from seed {first} in {:.1?}, {} KiB at most",
        started.elapsed(),
        peak_memory_kib()
    );
    assert!(findings.is_empty(), "{findings:#?}");
}

/// Runs one fixed case.
fn once(case: impl AsyncFn()) {
    assert_eq!(run(1, &async |_: &mut Mutator| case().await), None);
}

/// Runs a case on a new executor. Returns the location and message of its first panic.
fn run(seed: u64, case: &impl AsyncFn(&mut Mutator)) -> Option<(String, String)> {
    record_panics();
    PANICS.set(Some(Vec::new()));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("an executor starts");
    let limited = async {
        let ended = tokio::time::timeout(MAX_CASE_TIME, case(&mut Mutator::new(seed))).await;
        ended.expect("the case ends in time");
    };
    drop(catch_unwind(AssertUnwindSafe(|| with_seed(seed, || runtime.block_on(limited)))));
    drop(runtime);
    PANICS.take().into_iter().flatten().next()
}

/// Makes panics during a case go to [`PANICS`]; all others are printed as usual.
fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let default_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let location = panic.location().map(ToString::to_string).unwrap_or_default();
            let message = panic.payload_as_str().unwrap_or_default().to_owned();
            let recorded =
                PANICS.with_borrow_mut(|all| all.as_mut().map(|all| all.push((location, message))));
            if recorded.is_none() {
                default_hook(panic);
            }
        }));
    });
}

/// The peak resident memory of this process; 0 where the system does not report it.
fn peak_memory_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    peak.and_then(|peak| peak.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}
