//! Power losses in runs that are suspended while they wait for a signal.

use std::cell::Cell;

use kailash_core::{Value, WorkflowBuilder, testing::SimulatedDisk, workflow::Params};
use kailash_runtime::RunError;

use super::fixtures::{EffectLog, MIN_POWER_LOSSES, journal, registry, runtimes};

/// Starts a run that waits for a signal and sends that signal, with a power loss after each of `sync_counts` log syncs.
///
/// An acknowledged signal is never sent again. Returns the effect log, the output of the run and the number of power
/// losses.
async fn signalled_with_power_losses(
    runtime_index: usize,
    sync_counts: &[u64],
    seed: u64,
) -> (EffectLog, Option<Value>, u32) {
    let mut builder = WorkflowBuilder::new("signalled");
    builder.add_node("Count", "first", Value::Null).add_node("Pause", "pause", Value::Null);
    let workflow = builder.connect("first.out", "pause.x").build(&registry()).expect("the workflow is valid");
    let effects = EffectLog::default();
    let mut disk = SimulatedDisk::default();
    let mut current_journal = journal(&disk);
    let mut handle = runtimes(&effects, &current_journal, true)[runtime_index]
        .start(&workflow, Params::new())
        .expect("the run starts");
    let run = handle.id();
    let mut sync_counts = sync_counts.iter();
    let mut losses = 0;
    let mut acknowledged = false;
    let mut until = sync_counts.next().map(|sync_count| disk.syncs() + sync_count);
    loop {
        let mut events = handle.events().expect("the events are available");
        let control = handle.control();
        let skip_signal = acknowledged;
        let signal =
            async { if skip_signal { std::future::pending().await } else { control.signal("go", 7).await } };
        let mut outcome = std::pin::pin!(handle.into_future());
        let mut signal = std::pin::pin!(signal);
        let mut sending = true;
        let ended = loop {
            if until.is_some_and(|until| disk.syncs() >= until) {
                break None;
            }
            tokio::select! {
                biased;
                sent = &mut signal, if sending => {
                    sending = false;
                    acknowledged |= sent.is_ok();
                }
                outcome = &mut outcome => break Some(outcome),
                event = events.next() => drop(event),
            }
        };
        match ended {
            Some(Err(RunError::Suspended { .. })) => {}
            Some(outcome) => {
                return (
                    effects,
                    outcome.ok().and_then(|(results, _)| results.get("pause", "out").cloned()),
                    losses,
                );
            }
            None => {
                losses += 1;
                disk = disk.cut_power(seed + u64::from(losses));
                control.cancel();
                drop(outcome.await);
                current_journal = journal(&disk);
                until = sync_counts.next().map(|sync_count| disk.syncs() + sync_count);
            }
        }
        let Ok(journaled) = current_journal.load(run).await else {
            assert!(!acknowledged, "seed {seed}: a run whose signal was acknowledged is in the journal");
            return (effects, None, losses);
        };
        if journaled.end().is_some() {
            return (effects, Some(7.into()), losses);
        }
        handle = runtimes(&effects, &current_journal, true)[runtime_index]
            .resume(&workflow, journaled)
            .expect("the run resumes");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_signal_survives_power_losses_and_wakes_its_node_once() {
    for runtime_index in 0..2 {
        let losses = Cell::new(0);
        for seed in (0..5000_u64).take_while(|seed| *seed < 60 || losses.get() < MIN_POWER_LOSSES) {
            let sync_counts = [1 + seed % 5, 1 + seed / 5 % 3, 1 + seed / 15 % 2];
            let (effects, output, lost) =
                signalled_with_power_losses(runtime_index, &sync_counts, seed).await;
            losses.set(losses.get() + lost);
            assert!(output.is_none() || output == Some(7.into()), "seed {seed}: {output:?}");
            assert_eq!(effects.keys(), usize::from(output.is_some()), "seed {seed}: the effect used one key");
        }
        println!("{} power losses", losses.get());
        assert!(
            losses.get() >= MIN_POWER_LOSSES,
            "{} power losses are too few for a meaningful test",
            losses.get()
        );
    }
}
