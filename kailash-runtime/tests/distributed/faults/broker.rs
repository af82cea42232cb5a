//! A broker that is killed during runs and restarts with or without its data (R2).

use super::{
    effect_log::{chain_workflow, chain_workflow_from},
    environment::{FaultEnv, QUEUE},
    load::LoadGenerator,
    rounds,
};

/// Runs workflows while the broker is killed repeatedly. Some of their values are stored in blobs.
async fn outages(keep_data: bool) {
    let mut env = FaultEnv::with_workers(2);
    let runtime = env.runtime().await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow_from("Large", "Keyed", 20), 12);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 20), 4);
    for _ in 0..rounds(3) {
        keyed.wait_for_runs(20).await;
        env.wait_until_busy(0).await;
        let tasks: u64 = env.server.query(&format!("XLEN {QUEUE}"));
        assert!(tasks > 0, "tasks were in flight");
        env.server.kill();
        env.server.restart(keep_data);
    }
    keyed.wait_for_runs(20).await;
    keyed.finish_keyed(&env.effects).await;
    unkeyed.finish_unkeyed(&env.effects).await;
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broker_restart_with_its_data_loses_nothing() {
    outages(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_are_sent_again_after_a_broker_restart_without_data() {
    outages(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_loss_on_a_running_broker_is_detected() {
    let env = FaultEnv::with_workers(2);
    let runtime = env.runtime().await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow_from("Large", "Keyed", 20), 12);
    keyed.wait_for_runs(20).await;
    env.wait_until_busy(0).await;
    let _: () = env.server.query("FLUSHALL");
    keyed.wait_for_runs(20).await;
    keyed.finish_keyed(&env.effects).await;
    env.assert_clean().await;
}
