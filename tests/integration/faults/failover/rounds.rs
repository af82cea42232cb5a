//! Seeded rounds of faults on one cluster. `KAILASH_SEED` selects their order, their victims and their timing.

use std::path::Path;

use tokio::time::Instant;

use super::{
    faults::FaultInjector,
    scenario::{FlowScenario, SETTINGS, host_name, spread_over_hosts},
    schedule::schedule,
    small_disks::SmallDisks,
};
use crate::faults::{
    clocks::{set_clock, with_fake_clock},
    harness::{Launcher, TestCluster},
    rounds,
};

/// How often a round is tried until its fault hits the intended phase.
const MAX_ATTEMPTS: u32 = 5;

#[tokio::test(flavor = "multi_thread")]
async fn flow_keeps_one_owner_and_every_tick_through_seeded_faults() {
    let seed = std::env::var("KAILASH_SEED").map_or(1, |seed| seed.parse().expect("a seed"));
    let root = tempfile::tempdir().unwrap();
    let disks = SmallDisks::mount(root.path(), 3).await;
    let clocks: Vec<_> =
        (0..3).map(|index| root.path().join(host_name(index)).with_extension("clock")).collect();
    let launcher = |_: &Path, index: usize| {
        set_clock(&clocks[index], "+0");
        Launcher { wrapper: disks.wrapper(), ..with_fake_clock(&clocks[index]) }
    };
    let scenario = FlowScenario::new(TestCluster::in_folder(root, 3, launcher, &SETTINGS).await, 1).await;
    scenario.deploy(&scenario.document(1, 50_000), &spread_over_hosts()).await;
    let mut parts = scenario.settle().await;
    let mut injector = FaultInjector { scenario, disks, clocks };

    for (number, round) in (1..=rounds(12)).zip(schedule(seed)) {
        for attempt in 1.. {
            println!("seed {seed}, round {number}, attempt {attempt}: {round:?}");
            let started = Instant::now();
            let repeats = injector.scenario.repeats();
            let is_hit = injector.inject(&round, &parts, attempt).await;
            let before = std::mem::replace(&mut parts, injector.scenario.settle().await);
            for (name, part) in &parts {
                let is_fenced = part.epoch > before[name].epoch || part.start() == before[name].start();
                assert!(is_fenced, "`{name}` has another owner only in a later epoch: {before:#?}");
            }
            // An owner that is fenced sends at most the one request that it had begun.
            let interruptions = parts["effect"].epoch - before["effect"].epoch;
            let repeats = injector.scenario.repeats() - repeats;
            assert!(
                repeats <= interruptions,
                "{repeats} effects were repeated in {interruptions} new epochs"
            );
            println!("  hit: {is_hit}; {repeats} effects repeated; settled after {:.1?}", started.elapsed());
            if is_hit {
                break;
            }
            assert!(attempt < MAX_ATTEMPTS, "the fault missed its phase {attempt} times");
        }
    }
    println!("{} ticks arrived in order", injector.scenario.server.history().tick_count());
}
