//! Workers and brokers that are paused for longer than a lease and then continue (R3).

use kailash_test_support::wait::wait_until;
use rustix::process::Signal;

use super::{
    LEASE,
    effect_log::{chain_workflow, now},
    environment::FaultEnv,
    load::LoadGenerator,
    rounds,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_worker_does_not_affect_tasks_that_others_reclaimed() {
    let env = FaultEnv::with_workers(2);
    let runtime = env.runtime().await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 40), 8);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 40), 4);
    let mut reclaimed = 0;
    for _ in 0..rounds(2) {
        keyed.wait_for_runs(10).await;
        env.wait_until_busy(0).await;
        let paused = &env.workers[0];
        paused.signal(Signal::STOP);
        let paused_at = now();
        tokio::time::sleep(LEASE * 2).await;
        let orphaned = env.effects.in_flight(paused.pid());
        let others = || {
            env.effects
                .records()
                .into_iter()
                .filter(|record| record.pid != paused.pid() && record.at > paused_at)
        };
        wait_until("another worker makes progress", || others().count() > 0).await;
        reclaimed +=
            others().filter(|record| record.phase == "begin" && orphaned.contains(&record.unit)).count();
        paused.signal(Signal::CONT);
    }
    keyed.wait_for_runs(10).await;
    keyed.finish_keyed(&env.effects).await;
    unkeyed.finish_unkeyed(&env.effects).await;
    println!("{reclaimed} tasks were reclaimed while their worker was paused");
    assert!(reclaimed > 0);
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_broker_expires_all_leases_but_repeats_no_effect() {
    let env = FaultEnv::with_workers(2);
    let runtime = env.runtime().await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 40), 8);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 40), 4);
    for _ in 0..rounds(2) {
        keyed.wait_for_runs(10).await;
        env.wait_until_busy(0).await;
        env.server.signal(Signal::STOP);
        tokio::time::sleep(LEASE * 2).await;
        env.server.signal(Signal::CONT);
    }
    keyed.wait_for_runs(10).await;
    keyed.finish_keyed(&env.effects).await;
    unkeyed.finish_unkeyed(&env.effects).await;
    env.assert_clean().await;
}
