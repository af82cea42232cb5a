//! Rolling upgrades and downgrades while runs are in progress (R9).

use kailash_core::{RunStatus, workflow::Params};
use kailash_runtime::RunHandle;
use kailash_test_support::wait::wait_until;

use super::{
    LEASE,
    effect_log::{FINAL_OUTPUT, chain_workflow},
    environment::{FaultEnv, QUEUE},
    load::LoadGenerator,
    process::{ChildProcess, WorkerOptions},
    rounds,
};

/// The number of runs that a driver keeps in progress.
const CONCURRENT_RUNS: usize = 12;

impl FaultEnv {
    /// Waits until `count` more runs have had their effect.
    async fn wait_for_effects(&self, node: &str, count: usize) {
        let before = self.effects.effect_counts(node).len();
        wait_until("runs make progress", || self.effects.effect_counts(node).len() >= before + count).await;
    }

    /// Finishes every run in the journal, and asserts that none is lost and none repeated its effect.
    async fn assert_all_completed(&self, node: &str) {
        let mut last = self.driver(node, 0);
        wait_until("every run ends", || last.has_exited()).await;
        drop(last);
        let runs = self.runs().await;
        let lost: Vec<_> = runs.iter().filter(|run| run.status() != RunStatus::Completed).collect();
        assert!(lost.is_empty(), "{} of {} runs: {lost:?}", lost.len(), runs.len());
        let counts = self.effects.effect_counts(node);
        assert_eq!(counts.len(), runs.len(), "each run is in the effect log");
        assert!(
            node == "Keyed" || counts.values().all(|count| *count == 1),
            "no effect is repeated: {counts:?}"
        );
        println!("{} runs completed, each with one effect", runs.len());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_survive_a_rolling_upgrade_and_downgrade_of_the_format() {
    let mut env = FaultEnv::with_workers(2);
    let mut driver = env.driver("Send", CONCURRENT_RUNS);
    env.wait_for_effects("Send", 10).await;
    for _ in 0..rounds(1) {
        for major_offset in [1, 0] {
            // Workers must read what the driver writes, so they are upgraded first and downgraded last.
            env.options = WorkerOptions { major_offset, ..env.options };
            for step in if major_offset == 1 { [0, 1, 2] } else { [2, 0, 1] } {
                match step {
                    2 => {
                        driver.stop();
                        driver = env.driver("Send", CONCURRENT_RUNS);
                    }
                    worker => env.replace(worker).stop(),
                }
                env.wait_for_effects("Send", 20).await;
            }
        }
    }
    driver.stop();
    env.assert_all_completed("Send").await;
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_worker_drains_on_newer_tasks_and_resumes_when_it_is_alone() {
    let mut env = FaultEnv::with_workers(1);
    let old_driver = env.runtime().await;
    let keyed = LoadGenerator::start(&old_driver, &chain_workflow("Keyed", 20), 8);
    keyed.wait_for_runs(10).await;
    env.options = WorkerOptions { major_offset: 1, ..env.options };
    env.workers.push(env.worker());
    wait_until("the driver sees both workers", || old_driver.workers().len() == 2).await;
    let new_driver = env.driver("Send", 4);
    env.wait_for_effects("Send", 10).await;
    let old = env.workers[0].pid();
    let effects = env.effects.clone();
    let start_count =
        || effects.records().iter().filter(|record| record.pid == old && record.phase == "begin").count();
    let mut last = usize::MAX;
    let drained = async {
        while last != start_count() {
            last = start_count();
            tokio::time::sleep(LEASE).await;
        }
    };
    tokio::time::timeout(LEASE * 20, drained).await.expect("the old worker stops fetching");
    keyed.wait_for_runs(20).await;
    env.wait_for_effects("Send", 20).await;
    assert_eq!(start_count(), last, "the new worker reads the tasks of both formats");
    new_driver.stop();
    env.assert_all_completed("Send").await;
    env.workers.remove(1).stop();
    wait_until("the old worker works again", || start_count() > last).await;
    keyed.wait_for_runs(10).await;
    keyed.finish_keyed(&env.effects).await;
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_waits_for_a_worker_with_its_original_node_type_versions() {
    let mut env = FaultEnv::with_workers(1);
    let runtime = env.runtime().await;
    wait_until("the driver sees the worker", || !runtime.workers().is_empty()).await;
    let start_run = || -> RunHandle {
        runtime.start(&chain_workflow("Edition", 300), Params::new()).expect("the run starts")
    };
    let handles: Vec<RunHandle> = (0..3).map(|_| start_run()).collect();
    env.wait_until_busy(0).await;
    env.options = WorkerOptions { edition: 2, ..env.options };
    env.replace(0).stop();
    let waiting =
        || env.server.query::<Vec<redis::Value>>(&format!("XPENDING {QUEUE} workers - + 10 nobody")).len();
    wait_until("the tasks are left to others", || waiting() == handles.len()).await;
    tokio::time::sleep(LEASE * 2).await;
    assert_eq!(waiting(), handles.len(), "the tasks are neither failed nor fetched repeatedly");
    env.options = WorkerOptions { edition: 1, ..env.options };
    env.workers.push(env.worker());
    for handle in handles {
        let (results, _) = handle.await.expect("it completes");
        assert_eq!(results.get("last", "out").and_then(|out| out.get("n")?.as_i64()), Some(FINAL_OUTPUT));
    }
    env.workers.drain(..).for_each(ChildProcess::stop);
}
