//! Workers and drivers that keep running while they are partitioned from the broker (R3).

use std::time::Duration;

use kailash_core::workflow::Params;
use kailash_runtime::Fleet;
use kailash_test_support::{redis::RedisServer, wait::wait_until};

use super::{
    LEASE,
    effect_log::{chain_workflow, chain_workflow_from},
    environment::FaultEnv,
    load::LoadGenerator,
    proxy::FaultProxy,
    rounds,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_of_a_worker_partitioned_past_its_lease_are_discarded() {
    let mut env = FaultEnv::with_workers(1);
    let proxy = FaultProxy::to(&env.server).await;
    env.workers.push(env.worker_at(&proxy.url()));
    let runtime = env.runtime().await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 40), 8);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 40), 4);
    let mut stale = 0;
    let pid = env.workers[1].pid();
    for _ in 0..rounds(2) {
        for node in ["Keyed", "Send"] {
            keyed.wait_for_runs(5).await;
            // Tasks that were cancelled when the partition healed never log an end.
            let cancelled = env.effects.in_flight_of_type(pid, node);
            let running = || &env.effects.in_flight_of_type(pid, node) - &cancelled;
            let orphaned = loop {
                wait_until("the worker runs a task with a side effect", || !running().is_empty()).await;
                proxy.partition();
                let orphaned = running();
                if !orphaned.is_empty() {
                    break orphaned;
                }
                // The task has just finished.
                proxy.heal();
            };
            tokio::time::sleep(LEASE * 2).await;
            wait_until("the partitioned worker finishes its tasks", || orphaned.is_disjoint(&running()))
                .await;
            let others = || {
                env.effects
                    .records()
                    .into_iter()
                    .filter(|record| record.pid != pid && orphaned.contains(&record.unit))
            };
            match node {
                "Keyed" => {
                    wait_until("other workers repeat the task", || {
                        others().any(|record| record.phase == "end")
                    })
                    .await;
                }
                _ => assert_eq!(others().count(), 0, "a task without an idempotency key is not repeated"),
            }
            stale += orphaned.len();
            assert!(proxy.heal() > 0, "replies were held back");
        }
    }
    keyed.wait_for_runs(10).await;
    keyed.finish_keyed(&env.effects).await;
    let in_doubt = unkeyed.finish_unkeyed(&env.effects).await;
    println!("{stale} nodes ran during a partition");
    assert!(in_doubt > 0, "a stale reply changes nothing");
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_partitioned_past_the_lease_continues_with_the_stored_replies() {
    let env = FaultEnv::with_workers(2);
    let proxy = FaultProxy::to(&env.server).await;
    let runtime = env.runtime_at(&proxy.url()).await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 40), 8);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 40), 4);
    for _ in 0..rounds(2) {
        keyed.wait_for_runs(10).await;
        env.wait_until_busy(0).await;
        proxy.partition();
        wait_until("the workers finish their tasks", || {
            env.workers.iter().all(|worker| env.effects.in_flight(worker.pid()).is_empty())
        })
        .await;
        tokio::time::sleep(LEASE * 2).await;
        assert!(proxy.heal() > 0, "some traffic was held back");
    }
    keyed.wait_for_runs(10).await;
    keyed.finish_keyed(&env.effects).await;
    assert_eq!(unkeyed.finish_unkeyed(&env.effects).await, 0, "every reply was stored for the driver");
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_complete_without_repeated_effects_on_a_slow_link_with_resets() {
    let mut env = FaultEnv::with_workers(1);
    let [to_worker, to_driver] = [FaultProxy::to(&env.server).await, FaultProxy::to(&env.server).await];
    env.workers.push(env.worker_at(&to_worker.url()));
    let runtime = env.runtime_at(&to_driver.url()).await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 20), 8);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 20), 4);
    for proxy in [&to_worker, &to_driver] {
        proxy.delay(Duration::from_millis(20));
    }
    for _ in 0..rounds(5) {
        keyed.wait_for_runs(5).await;
        env.wait_until_busy(1).await;
        to_worker.reset();
        keyed.wait_for_runs(5).await;
        to_driver.reset();
    }
    keyed.wait_for_runs(10).await;
    let ended = [&to_worker, &to_driver].map(FaultProxy::reset_count);
    println!(
        "{ended:?} connections were reset, {:?} bytes were delayed",
        [to_worker.heal(), to_driver.heal()]
    );
    assert!(ended.iter().all(|ended| *ended > 0));
    keyed.finish_keyed(&env.effects).await;
    unkeyed.finish_unkeyed(&env.effects).await;
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_cross_a_low_bandwidth_link_without_losing_a_lease() {
    /// In bytes per second. One value takes three lease periods.
    const BANDWIDTH: f64 = 1e6;
    let mut env = FaultEnv::with_workers(0);
    let proxies = [FaultProxy::to(&env.server).await, FaultProxy::to(&env.server).await];
    for proxy in &proxies {
        proxy.limit_bandwidth(BANDWIDTH);
        env.workers.push(env.worker_at(&proxy.url()));
    }
    let runtime = env.runtime().await;
    let started = std::time::Instant::now();
    for _ in 0..rounds(1) {
        let ran = runtime.execute_async(&chain_workflow_from("Huge", "Keyed", 20), Params::new()).await;
        ran.expect("the run completes");
    }
    println!("{} runs with values of 3 MB took {:?} at {BANDWIDTH} bytes/s", rounds(1), started.elapsed());
    let start_count = |node: &str| {
        env.effects
            .records()
            .into_iter()
            .filter(|record| record.node == node && record.phase == "begin")
            .count()
    };
    let expected = rounds(1) as usize;
    assert_eq!((start_count("Huge"), start_count("Keyed")), (expected, expected), "no task was reclaimed");
}

#[tokio::test]
async fn fleet_recovers_from_a_timeout_on_a_new_connection() {
    let server = RedisServer::start();
    let proxy = FaultProxy::to(&server).await;
    let fleet = Fleet::connect(&proxy.url(), "kailash").await.expect("the broker");
    proxy.blackhole();
    let list_workers = async |timeout| tokio::time::timeout(timeout, fleet.workers()).await;
    assert!(list_workers(Duration::from_millis(200)).await.is_err(), "the connection drops all traffic");
    fleet.reset_connection().await;
    assert_eq!(list_workers(Duration::from_secs(5)).await.expect("in time").expect("a reply"), []);
}
