//! A broker that runs out of memory and later recovers.

use kailash_test_support::wait::wait_until;

use super::{
    effect_log::{chain_workflow, chain_workflow_from},
    environment::{FaultEnv, QUEUE},
    load::LoadGenerator,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_broker_accepts_replies_and_runs_wait() {
    let env = FaultEnv::with_workers(2);
    let runtime = env.runtime().await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 20), 8);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 20), 8);
    keyed.wait_for_runs(10).await;
    env.wait_until_busy(0).await;
    let _: () = env.server.query("CONFIG SET maxmemory 1");
    wait_until("a write is rejected", || {
        env.server.query::<String>("INFO errorstats").contains("errorstat_OOM")
    })
    .await;
    wait_until("the tasks in flight complete", || env.server.query::<u64>(&format!("XLEN {QUEUE}")) == 0)
        .await;
    let _: () = env.server.query("CONFIG SET maxmemory 0");
    keyed.wait_for_runs(20).await;
    keyed.finish_keyed(&env.effects).await;
    assert_eq!(unkeyed.finish_unkeyed(&env.effects).await, 0, "nothing is in doubt");
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_reply_does_not_block_small_ones_on_a_full_broker() {
    /// The number of concurrent runs with large replies, and with small ones.
    const CONCURRENT_RUNS: (usize, usize) = (2, 12);
    let env = FaultEnv::with_workers(1);
    let runtime = env.runtime().await;
    let large = LoadGenerator::start(&runtime, &chain_workflow_from("Large", "Count", 40), CONCURRENT_RUNS.0);
    let small = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 40), CONCURRENT_RUNS.1);
    for _ in 0..super::rounds(3) {
        small.wait_for_runs(CONCURRENT_RUNS.1).await;
        // The large reply is then sent after the broker has become full.
        wait_until("a task with a large reply is running", || {
            !env.effects.in_flight_of_type(env.workers[0].pid(), "Large").is_empty()
        })
        .await;
        let _: () = env.server.query("CONFIG SET maxmemory 1");
        let length = || env.server.query::<usize>(&format!("XLEN {QUEUE}"));
        wait_until("the small tasks complete", || length() <= CONCURRENT_RUNS.0).await;
        let _: () = env.server.query("CONFIG SET maxmemory 0");
    }
    small.wait_for_runs(CONCURRENT_RUNS.1).await;
    for outcome in large.finish().await {
        outcome.expect("every run completes");
    }
    small.finish_keyed(&env.effects).await;
    env.assert_clean().await;
}
