//! Sagas under power losses: each action uses one idempotency key, compensations run in reverse order, and a saga never
//! both completes and compensates.

#![expect(clippy::print_stdout, reason = "the tests print the number of power losses")]

use std::{cell::Cell, sync::Arc};

use kailash::{
    Error, Journal, LocalRuntime, ParallelRuntime, Params, Results, RunError, RunStatus, Runtime, Settings,
    Value, Workflow,
    exec::MemoryBlobStore,
    log::{LogSettings, SegmentRunLog},
    value,
};
use kailash_core::testing::SimulatedDisk;

use super::action_log::{ActionLog, action_config, booking, saga};

/// The minimum number of power losses that a test simulates on each runtime.
const MIN_POWER_LOSSES: u32 = 60;

fn journal(disk: &SimulatedDisk) -> Journal {
    let log = SegmentRunLog::open(disk.clone(), LogSettings::default()).expect("the log opens");
    Journal::new(Arc::new(log), Arc::new(MemoryBlobStore::default()))
}

fn runtime(runtime_index: usize, world: &ActionLog, journal: &Journal) -> Arc<dyn Runtime> {
    let settings = Settings { journal: Some(journal.clone()), ..Settings::default() };
    if runtime_index == 0 {
        Arc::new(LocalRuntime::with_settings(world.services(), settings).expect("settings"))
    } else {
        Arc::new(ParallelRuntime::with_settings(world.services(), settings).expect("settings"))
    }
}

/// The outcome of a run that went through power losses.
struct PowerLossRun {
    /// The results or the error; `None` if the start of the run was never durable.
    outcome: Option<Result<Results, Error>>,
    losses: u32,
}

/// Simulates a power loss after each count of syncs in `sync_counts`, and resumes the run from the surviving disk on a
/// new runtime.
async fn with_power_losses(
    runtime_index: usize,
    workflow: &Workflow,
    world: &ActionLog,
    sync_counts: &[u64],
    seed: u64,
) -> PowerLossRun {
    let to_outcome = |outcome: Result<(Results, kailash::RunId), RunError>| match outcome {
        Ok((results, _)) => Some(Ok(results)),
        Err(RunError::Unfinished(unfinished)) if unfinished.status == RunStatus::Failed => {
            Some(Err(unfinished.error))
        }
        Err(error) => panic!("seed {seed}: the run must complete or fail: {error}"),
    };
    let mut disk = SimulatedDisk::default();
    let mut run_journal = journal(&disk);
    let mut handle =
        runtime(runtime_index, world, &run_journal).start(workflow, Params::new()).expect("the run starts");
    let run = handle.id();
    let mut losses = 0;
    for (n, syncs) in sync_counts.iter().enumerate() {
        let mut events = handle.events().expect("the event stream is available");
        let control = handle.control();
        let mut outcome = std::pin::pin!(handle.into_future());
        let before = disk.syncs();
        let finished = loop {
            if disk.syncs() >= before + syncs {
                break None;
            }
            tokio::select! {
                outcome = &mut outcome => break Some(outcome),
                event = events.next() => drop(event),
            }
        };
        if let Some(outcome) = finished {
            return PowerLossRun { outcome: to_outcome(outcome), losses };
        }
        losses += 1;
        disk = disk.cut_power(seed.wrapping_add(n as u64));
        control.terminate();
        drop(outcome.await);
        run_journal = journal(&disk);
        match run_journal.load(run).await {
            Ok(stored) if stored.end().is_none() => {
                handle = runtime(runtime_index, world, &run_journal)
                    .resume(workflow, stored)
                    .expect("the run resumes");
            }
            Ok(stored) => {
                let end = stored.end().expect("the run has ended").clone();
                let outcome = if end.status == RunStatus::Completed {
                    Ok(runtime(runtime_index, world, &run_journal)
                        .recall(workflow, stored)
                        .expect("the results are replayed"))
                } else {
                    assert_eq!(end.status, RunStatus::Failed, "seed {seed}");
                    Err(end.error.expect("a failure has a reason"))
                };
                return PowerLossRun { outcome: Some(outcome), losses };
            }
            Err(error) => {
                assert_eq!(error.code(), "run.unknown", "only a run that was never durable is unknown");
                return PowerLossRun { outcome: None, losses };
            }
        }
    }
    PowerLossRun { outcome: to_outcome(handle.await), losses }
}

/// Runs a saga with power losses at varying points, with as many seeds as it takes to reach enough losses.
async fn check(workflow: &Workflow, assert_outcome: impl Fn(&Result<Results, Error>, &[&str], u64)) {
    for runtime_index in 0..2 {
        let losses = Cell::new(0);
        for seed in (0..5000_u64).take_while(|seed| *seed < 60 || losses.get() < MIN_POWER_LOSSES) {
            let world = ActionLog::default();
            let sync_counts = [1 + seed % 9, 1 + seed / 9 % 5, 1 + seed / 45 % 3];
            let end = with_power_losses(runtime_index, workflow, &world, &sync_counts, seed).await;
            losses.set(losses.get() + end.losses);
            let key_counts = world.key_counts();
            let Some(outcome) = end.outcome else {
                assert!(key_counts.is_empty(), "a run that was never durable has no side effects");
                continue;
            };
            for (action, keys) in &key_counts {
                assert_eq!(*keys, 1, "seed {seed}: `{action}` must use one idempotency key");
            }
            let actions: Vec<&str> = key_counts.iter().map(|(action, _)| action.as_str()).collect();
            assert_outcome(&outcome, &actions, seed);
        }
        let losses = losses.get();
        println!("{losses} power losses");
        assert!(losses >= MIN_POWER_LOSSES, "only {losses} power losses were simulated");
    }
}

/// Returns the results of a run that must have completed, through either branch of the saga.
fn completed_results(outcome: &Result<Results, Error>, seed: u64) -> &Results {
    outcome.as_ref().unwrap_or_else(|error| panic!("seed {seed}: a branch is taken: {error}"))
}

fn compensated(results: &Results) -> Option<&Value> {
    results.get("ill", "result").and_then(|result| result.get("compensated"))
}

const COMPENSATED_ACTIONS: [&str; 6] =
    ["car", "hotel", "bus", "cancel of \"bus\"", "cancel of \"hotel\"", "cancel of \"car\""];

fn pay(action: Value) -> Value {
    value!({"id": "pay", "action": action})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn saga_completes_each_step_once_across_power_losses() {
    let workflow = saga(vec![booking("car"), booking("hotel"), pay(action_config("pay"))], "branch");
    check(&workflow, |outcome, actions, seed| {
        let results = completed_results(outcome, seed);
        assert_eq!(actions, ["car", "hotel", "pay"], "seed {seed}");
        assert!(results.get("well", "result").is_some() && compensated(results).is_none(), "seed {seed}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn saga_compensates_once_in_reverse_order_across_power_losses() {
    let failing = super::action_log::failing_action("pay");
    let workflow = saga(vec![booking("car"), booking("hotel"), booking("bus"), pay(failing)], "branch");
    check(&workflow, |outcome, actions, seed| {
        let results = completed_results(outcome, seed);
        assert_eq!(actions, COMPENSATED_ACTIONS, "seed {seed}");
        assert_eq!(compensated(results), Some(&value!(["bus", "hotel", "car"])), "seed {seed}");
        assert!(results.get("well", "result").is_none(), "seed {seed}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn saga_has_one_outcome_even_if_a_step_changes_its_result_after_a_loss() {
    let flaky = value!({"type": "Deed", "config": {"what": "pay", "whim": true}});
    let workflow = saga(vec![booking("car"), booking("hotel"), booking("bus"), pay(flaky)], "branch");
    let outcomes = Cell::new((0, 0));
    check(&workflow, |outcome, actions, seed| {
        let results = completed_results(outcome, seed);
        let (completed, rolled_back) = outcomes.get();
        if let Some(compensated) = compensated(results) {
            outcomes.set((completed, rolled_back + 1));
            assert!(results.get("well", "result").is_none(), "seed {seed}");
            assert_eq!(*compensated, value!(["bus", "hotel", "car"]), "seed {seed}");
            assert_eq!(actions, COMPENSATED_ACTIONS, "seed {seed}: nothing was paid");
        } else {
            outcomes.set((completed + 1, rolled_back));
            assert!(results.get("well", "result").is_some(), "seed {seed}");
            assert_eq!(actions, ["car", "hotel", "bus", "pay"], "seed {seed}: nothing was compensated");
        }
    })
    .await;
    let (completed, rolled_back) = outcomes.get();
    println!("{completed} completed, {rolled_back} compensated");
    assert!(rolled_back > 0, "some sagas are compensated");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_action_without_idempotency_is_not_repeated_and_leaves_the_saga_in_doubt() {
    let unkeyed = value!({"type": "Deed", "config": {"what": "pay", "keyed": false}});
    let workflow = saga(vec![booking("car"), pay(unkeyed)], "branch");
    let in_doubt = Cell::new(0);
    check(&workflow, |outcome, actions, seed| {
        let Err(error) = outcome else {
            assert_eq!(actions, ["car", "pay"], "seed {seed}");
            return;
        };
        in_doubt.set(in_doubt.get() + 1);
        assert_eq!(error.code(), "saga.in_doubt", "seed {seed}: {error}");
        assert!(error.message().contains("step `pay`"), "seed {seed}: {error}");
        assert_eq!(actions.last(), Some(&"cancel of \"car\""), "seed {seed}: {actions:?}");
    })
    .await;
    println!("{} in doubt", in_doubt.get());
    assert!(in_doubt.get() > 0, "no power loss interrupted the action");
}
