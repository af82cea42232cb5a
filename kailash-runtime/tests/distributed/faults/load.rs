//! Generates a steady load of runs during faults, and checks the outcome of each.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use kailash_core::{Value, Workflow, workflow::Params};
use kailash_runtime::{DistributedRuntime, Results, RunError};
use kailash_test_support::wait::wait_until;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::effect_log::{EffectLog, FINAL_OUTPUT};

/// A fixed number of loops that each execute runs in sequence.
pub(crate) struct LoadGenerator {
    stop: CancellationToken,
    ended: Arc<AtomicUsize>,
    loops: JoinSet<Vec<Result<Value, RunError>>>,
}

impl LoadGenerator {
    /// Keeps `count` runs of a workflow in progress.
    pub(crate) fn start(runtime: &DistributedRuntime, workflow: &Workflow, count: usize) -> Self {
        let stop = CancellationToken::new();
        let ended = Arc::new(AtomicUsize::new(0));
        let mut loops = JoinSet::new();
        for _ in 0..count {
            let runtime = runtime.clone();
            let workflow = workflow.clone();
            let stop = stop.clone();
            let ended = Arc::clone(&ended);
            loops.spawn(async move {
                let mut outcomes = Vec::new();
                while !stop.is_cancelled() {
                    let outcome = runtime.execute_async(&workflow, Params::new()).await;
                    let final_output = |results: &Results| results.get("last", "out")?.get("n").cloned();
                    outcomes.push(outcome.map(|(results, _)| final_output(&results).unwrap_or_default()));
                    ended.fetch_add(1, Ordering::SeqCst);
                }
                outcomes
            });
        }
        Self { stop, ended, loops }
    }

    /// Waits until `count` more runs have ended.
    pub(crate) async fn wait_for_runs(&self, count: usize) {
        let before = self.ended.load(Ordering::SeqCst);
        wait_until("runs make progress", || self.ended.load(Ordering::SeqCst) >= before + count).await;
    }

    /// Stops starting runs, and returns the outcomes of all runs.
    pub(crate) async fn finish(self) -> Vec<Result<Value, RunError>> {
        self.stop.cancel();
        let ending = tokio::time::timeout(std::time::Duration::from_secs(40), self.loops.join_all());
        ending.await.expect("every run ends").into_iter().flatten().collect()
    }

    /// Finishes runs whose effects honour idempotency keys. Asserts that each run completed and used exactly one key.
    pub(crate) async fn finish_keyed(self, effects: &EffectLog) {
        let outcomes = self.finish().await;
        for outcome in &outcomes {
            assert_eq!(outcome.as_ref().ok(), Some(&Value::from(FINAL_OUTPUT)), "{outcome:?}");
        }
        let counts = effects.effect_counts("Keyed");
        assert_eq!(counts.len(), outcomes.len(), "each run has one key in the effect log");
        let repeated = counts.values().filter(|count| **count > 1).count();
        println!(
            "{} keyed runs, of which {repeated} repeated their effect under the same key",
            outcomes.len()
        );
    }

    /// Finishes runs whose effects have no idempotency key. Asserts that no effect was repeated and that each run
    /// completed or is in doubt. Returns the number in doubt.
    pub(crate) async fn finish_unkeyed(self, effects: &EffectLog) -> usize {
        let outcomes = self.finish().await;
        let mut in_doubt = 0;
        for outcome in &outcomes {
            match outcome {
                Ok(output) => assert_eq!(output, &Value::from(FINAL_OUTPUT)),
                Err(error) => {
                    assert_eq!(code(error), "task.in_doubt", "{error:?}");
                    in_doubt += 1;
                }
            }
        }
        let counts = effects.effect_counts("Send");
        let twice: Vec<_> = counts.iter().filter(|(_, count)| **count > 1).collect();
        assert!(twice.is_empty(), "effects were repeated: {twice:?}");
        let completed = outcomes.len() - in_doubt;
        assert!((completed..=outcomes.len()).contains(&counts.len()), "every completed run had its effect");
        println!("{completed} runs without keys completed, {in_doubt} are in doubt");
        in_doubt
    }
}

/// Returns the code of the error that ended a run.
pub(crate) fn code(error: &RunError) -> &str {
    match error {
        RunError::Unfinished(unfinished) => unfinished.error.code(),
        _ => panic!("expected an unfinished run, got {error:?}"),
    }
}
