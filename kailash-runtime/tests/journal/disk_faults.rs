//! Power losses, full disks and lost journals during runs.

use std::{cell::Cell, pin::pin};

use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, RunStatus, Value, Workflow, WorkflowBuilder,
    exec::{FailurePolicy, TAKEN_OVER},
    testing::SimulatedDisk,
    workflow::{CycleDraft, Params},
};
use kailash_runtime::{RunError, StartOptions, Unfinished};

use super::fixtures::{EffectLog, MIN_POWER_LOSSES, journal, registry, runtimes};

/// Builds a chain with a cycle in the middle: count -> send -> (cycle x 5) -> keyed -> count.
fn workflow(effect_node: &str) -> Workflow {
    let mut builder = WorkflowBuilder::new("journal");
    builder
        .add_node("Count", "first", Value::Null)
        .add_node(effect_node, "act", Value::Null)
        .add_node("Count", "turn", Value::Null)
        .add_node("Keyed", "keyed", Value::Null)
        .add_node("Count", "last", Value::Null);
    builder.connect("first.out", "act.x").connect("act.out", "turn.x");
    builder.connect("turn.out", "turn.x").cycle(CycleDraft::new(5));
    builder.connect("turn.out", "keyed.x").connect("keyed.out", "last.x");
    builder.build(&registry()).expect("the workflow is valid")
}

/// The final output of a run of [`workflow`].
const FINAL_OUTPUT: i64 = 9;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn completed_run_is_recorded_in_the_journal() {
    for runtime_index in 0..2 {
        let effects = EffectLog::default();
        let disk = SimulatedDisk::default();
        let journal = journal(&disk);
        let runtime = &runtimes(&effects, &journal, false)[runtime_index];
        let (results, run) =
            runtime.execute_async(&workflow("Send"), Params::new()).await.expect("the run completes");
        assert_eq!(results.get("last", "out").and_then(Value::as_i64), Some(FINAL_OUTPUT));
        let journaled = journal.load(run).await.expect("the run is in the journal");
        assert_eq!(journaled.end().map(|end| end.status), Some(RunStatus::Completed));
        assert_eq!((journaled.finished_units(), journaled.document().name.as_str()), (9, "journal"));
        let rejected = runtime.resume(&workflow("Send"), journaled).err().expect("it has ended");
        assert_eq!(rejected.kind(), ErrorKind::Conflict);
    }
}

#[tokio::test]
async fn run_that_is_given_up_before_its_end_is_stored_does_not_complete() {
    let [runtime, _] = runtimes(&EffectLog::default(), &journal(&SimulatedDisk::default()), false);
    let mut builder = WorkflowBuilder::new("lost");
    builder.add_node("Count", "count", Value::Null);
    let workflow = builder.build(&registry()).expect("the workflow is valid");
    let prepared = runtime.prepare(&workflow, Params::new(), StartOptions::default()).expect("it starts");
    let control = prepared.control();

    // On this one thread, the task that writes the journal has not got the end when the loop is over.
    let mut outcome = pin!(prepared.drive());
    while control.ended().is_none() {
        tokio::task::yield_now().await;
        assert!(outcome.as_mut().now_or_never().is_none());
    }
    control.give_up(Error::new(ErrorKind::Conflict, TAKEN_OVER, "another host has the run"));

    assert!(matches!(outcome.await, Err(RunError::Lost { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failure_is_stored_and_read_back() {
    let effects = EffectLog::default();
    let disk = SimulatedDisk::default();
    let journal = journal(&disk);
    let mut builder = WorkflowBuilder::new("broken");
    builder.add_node("Broken", "broken", Value::Null).on_failure(FailurePolicy::Continue);
    let workflow = builder.build(&registry()).expect("the workflow is valid");
    let ended = runtimes(&effects, &journal, false)[0].execute_async(&workflow, Params::new()).await;
    let Err(RunError::Unfinished(ended)) = ended else { panic!("the run fails") };
    let Unfinished { run, .. } = *ended;
    let end = journal.load(run).await.expect("known").end().cloned().expect("ended");
    assert_eq!(end.status, RunStatus::Failed);
    let error = end.error.expect("the error is stored");
    assert_eq!((error.code(), error.hint()), ("test.broken", Some("fix it")));
}

/// Runs the workflow with a simulated power loss after each of `sync_counts` log syncs.
///
/// After each loss, a new runtime resumes from what is left on the disk. Returns the effect log, the final output and
/// the number of losses.
async fn with_power_losses(
    runtime_index: usize,
    effect_node: &str,
    sync_counts: &[u64],
    seed: u64,
) -> (EffectLog, Option<Value>, u32) {
    let effects = EffectLog::default();
    let workflow = workflow(effect_node);
    let mut disk = SimulatedDisk::default();
    let mut current_journal = journal(&disk);
    let mut handle = runtimes(&effects, &current_journal, false)[runtime_index]
        .start(&workflow, Params::new())
        .expect("the run starts");
    let run = handle.id();
    let mut losses = 0;
    for (n, sync_count) in sync_counts.iter().enumerate() {
        let mut events = handle.events().expect("the events are available");
        let control = handle.control();
        let mut outcome = std::pin::pin!(handle.into_future());
        let before = disk.syncs();
        let ended = loop {
            if disk.syncs() >= before + sync_count {
                break None;
            }
            tokio::select! {
                outcome = &mut outcome => break Some(outcome),
                event = events.next() => drop(event),
            }
        };
        if let Some(outcome) = ended {
            return (
                effects,
                outcome.ok().and_then(|(results, _)| results.get("last", "out").cloned()),
                losses,
            );
        }
        losses += 1;
        disk = disk.cut_power(seed.wrapping_add(n as u64));
        control.cancel();
        drop(outcome.await);
        current_journal = journal(&disk);
        let journaled = match current_journal.load(run).await {
            Ok(journaled) if journaled.end().is_none() => journaled,
            Ok(journaled) => {
                let completed = journaled.end().is_some_and(|end| end.status == RunStatus::Completed);
                return (effects, completed.then(|| Value::from(FINAL_OUTPUT)), losses);
            }
            Err(error) => {
                assert_eq!(error.code(), "run.unknown", "only a run that was never durable is unknown");
                return (effects, None, losses);
            }
        };
        handle = runtimes(&effects, &current_journal, false)[runtime_index]
            .resume(&workflow, journaled)
            .expect("the run resumes");
    }
    let outcome = handle.await;
    (effects, outcome.ok().and_then(|(results, _)| results.get("last", "out").cloned()), losses)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keyed_effects_happen_once_and_the_run_completes_across_power_losses() {
    // The number of losses per run depends on the machine, so runs repeat until there are enough.
    for runtime_index in 0..2 {
        let losses = Cell::new(0);
        for seed in (0..5000_u64).take_while(|seed| *seed < 60 || losses.get() < MIN_POWER_LOSSES) {
            let sync_counts = [1 + seed % 6, 1 + seed / 6 % 3, 1 + seed / 18 % 2];
            let (effects, output, lost) = with_power_losses(runtime_index, "Keyed", &sync_counts, seed).await;
            losses.set(losses.get() + lost);
            if output.is_none() {
                assert_eq!(effects.keys(), 0, "a run that was never durable had no effect");
                continue;
            }
            assert_eq!(output, Some(Value::from(FINAL_OUTPUT)), "seed {seed}");
            assert_eq!(effects.keys(), 2, "each of the two keyed nodes used one key, seed {seed}");
        }
        println!("{} power losses", losses.get());
        assert!(
            losses.get() >= MIN_POWER_LOSSES,
            "{} power losses are too few for a meaningful test",
            losses.get()
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn effect_in_doubt_is_never_repeated() {
    let in_doubt = Cell::new(0);
    for seed in (0..5000_u64).take_while(|seed| *seed < 40 || in_doubt.get() < 3) {
        let sync_counts = [1 + seed % 5, 1 + seed / 5 % 3];
        let (effects, output, _) = with_power_losses(0, "Send", &sync_counts, seed).await;
        let calls = effects.calls();
        in_doubt.set(in_doubt.get() + u32::from(output.is_none() && calls.contains_key("act")));
        assert!(calls.get("act").copied().unwrap_or(0) <= 1, "seed {seed}: {calls:?}");
    }
    println!("{} runs ended in doubt", in_doubt.get());
    assert!(in_doubt.get() >= 3, "too few power losses happened during an effect");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_waits_on_a_full_disk_and_continues_when_space_is_free() {
    for runtime_index in 0..2 {
        let effects = EffectLog::default();
        let disk = SimulatedDisk::default();
        let journal = journal(&disk);
        let runtime = &runtimes(&effects, &journal, false)[runtime_index];
        disk.set_capacity(Some(64));
        let handle = runtime.start(&workflow("Send"), Params::new()).expect("the run starts");
        let run = handle.id();
        while journal.load(run).await.is_ok() || !effects.calls().contains_key("first") {
            tokio::task::yield_now().await;
        }
        assert!(!effects.calls().contains_key("act"), "no effect starts before the journal has recorded it");
        while !journal.is_blocked() {
            tokio::task::yield_now().await;
        }
        disk.set_capacity(None);
        let (results, _) = handle.await.expect("the run completes without being started again");
        assert_eq!(results.get("last", "out").and_then(Value::as_i64), Some(FINAL_OUTPUT));
        assert_eq!(journal.load(run).await.expect("known").finished_units(), 9);
        assert!(!journal.is_blocked(), "no run is blocked any more");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broken_journal_fails_its_runs() {
    let effects = EffectLog::default();
    let disk = SimulatedDisk::default();
    let journal = journal(&disk);
    disk.set_sync_fails(true);
    let runtime = &runtimes(&effects, &journal, false)[0];
    let ended = runtime.execute_async(&workflow("Send"), Params::new()).await;
    let Err(RunError::Unfinished(ended)) = ended else { panic!("no success without a journal: {ended:?}") };
    assert_eq!((ended.status, ended.error.code()), (RunStatus::Failed, "log.broken"));
    assert!(!effects.calls().contains_key("act"), "no effect happened");
}
