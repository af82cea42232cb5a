//! Workers and drivers that are all killed repeatedly (R7).

use std::time::{Duration, Instant};

use kailash_core::RunStatus;
use kailash_test_support::wait::wait_until;

use super::{effect_log::chain_workflow, env_number, environment::FaultEnv, load::LoadGenerator, rounds};

/// The interval between kills in a long-running storm.
const KILL_INTERVAL: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_complete_and_leak_nothing_while_all_workers_are_killed_repeatedly() {
    let mut env = FaultEnv::with_workers(3);
    let runtime = env.runtime().await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 20), 12);
    let mut interrupted = 0;
    for _ in 0..rounds(4) {
        keyed.wait_for_runs(10).await;
        env.wait_until_busy(0).await;
        for worker in 0..env.workers.len() {
            let killed = env.replace(worker);
            let pid = killed.pid();
            killed.kill();
            interrupted += env.effects.in_flight(pid).len();
        }
    }
    println!("{interrupted} tasks were interrupted");
    assert!(interrupted > 0);
    keyed.wait_for_runs(10).await;
    keyed.finish_keyed(&env.effects).await;
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_of_workers_puts_no_task_in_doubt() {
    let mut env = FaultEnv::with_workers(2);
    let runtime = env.runtime().await;
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 20), 12);
    for round in 0..rounds(4) {
        unkeyed.wait_for_runs(10).await;
        let worker = round as usize % env.workers.len();
        env.wait_until_busy(worker).await;
        env.replace(worker).stop();
    }
    unkeyed.wait_for_runs(10).await;
    let in_doubt = unkeyed.finish_unkeyed(&env.effects).await;
    assert_eq!(in_doubt, 0, "a worker finishes the tasks that it has started");
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_journaled_run_completes_while_driver_and_workers_are_killed() {
    let seconds = env_number("KAILASH_STORM_SECONDS").map(|seconds| Duration::from_secs(seconds.into()));
    let mut env = FaultEnv::with_workers(3);
    let started = Instant::now();
    let mut kills = 0_u32;
    while seconds.map_or(kills < 3, |seconds| started.elapsed() < seconds) {
        let driver = env.driver("Keyed", 12);
        let round_start = Instant::now();
        let effects_before = env.effects.effect_counts("Keyed").len();
        wait_until("runs make progress", || env.effects.effect_counts("Keyed").len() >= effects_before + 20)
            .await;
        if seconds.is_some() {
            tokio::time::sleep(KILL_INTERVAL.saturating_sub(round_start.elapsed())).await;
        }
        driver.kill();
        for worker in 0..env.workers.len() {
            env.replace(worker).kill();
        }
        kills += 1;
    }
    let mut last = env.driver("Keyed", 0);
    wait_until("every run ends", || last.has_exited()).await;
    let runs = env.runs().await;
    let counts = env.effects.effect_counts("Keyed");
    let lost: Vec<_> = runs.iter().filter(|run| run.status() != RunStatus::Completed).collect();
    assert!(lost.is_empty(), "{} of {} runs: {lost:?}", lost.len(), runs.len());
    assert_eq!(counts.len(), runs.len(), "each run has one key in the effect log");
    let repeated = counts.values().filter(|count| **count > 1).count();
    println!(
        "{kills} kills of all processes in {:?}: {} runs, {repeated} repeated their effect",
        started.elapsed(),
        runs.len()
    );
    env.assert_clean().await;
}
