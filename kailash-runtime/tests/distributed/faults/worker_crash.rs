//! Workers that are killed while they run tasks (R1).

use std::time::Duration;

use kailash_test_support::wait::wait_until;

use super::{
    LEASE,
    effect_log::{chain_workflow, now},
    environment::FaultEnv,
    load::LoadGenerator,
    rounds,
};

/// The longest accepted delay until the task of a lost worker restarts. The target is the lease plus 1 s.
const MAX_REDELIVERY_DELAY: Duration = Duration::from_secs(3 * (LEASE.as_secs() + 1));

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_of_killed_workers_are_reclaimed_and_repeat_no_effect() {
    let mut env = FaultEnv::with_workers(3);
    let runtime = env.runtime().await;
    // Twice the capacity of the workers: orphaned tasks must not wait behind new ones.
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 40), 16);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 40), 8);
    let mut redeliveries = Vec::new();
    for round in 0..rounds(4) {
        keyed.wait_for_runs(10).await;
        let worker = round as usize % env.workers.len();
        env.wait_until_busy(worker).await;
        let killed = env.replace(worker);
        let pid = killed.pid();
        killed.kill();
        let killed_at = now();
        let orphaned = env.effects.in_flight(pid);
        println!("round {round}: {} tasks were in flight", orphaned.len());
        let others = || {
            env.effects.records().into_iter().filter(|record| record.pid != pid && record.phase == "begin")
        };
        let is_pure = |unit: &String| {
            !env.effects.records().iter().any(|record| &record.unit == unit && record.node == "Send")
        };
        for unit in orphaned.iter().filter(|unit| is_pure(unit)) {
            wait_until("another worker starts the task", || others().any(|record| &record.unit == unit))
                .await;
            let restart = others().find(|record| &record.unit == unit).expect("the record exists");
            redeliveries.push(restart.at.saturating_sub(killed_at));
        }
    }
    keyed.finish_keyed(&env.effects).await;
    unkeyed.finish_unkeyed(&env.effects).await;
    redeliveries.sort_unstable();
    let longest = redeliveries.last().expect("a worker was killed during a task");
    println!("{} tasks were restarted, after at most {longest:?}", redeliveries.len());
    assert!(*longest <= MAX_REDELIVERY_DELAY);
    env.assert_clean().await;
}
