//! From a workflow to a run, and from its end to what is printed.

use std::{
    future::IntoFuture,
    io::Write,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use kailash_core::{
    Workflow,
    exec::Priority,
    validate::{Issue, Issues},
    workflow::Params,
};
use kailash_runtime::{Journal, JournaledRun, RunError, RunHandle, Settings, StartOptions};

use super::{How, listen::Listener, runtime::Chosen, summary};
use crate::cli::{
    answer,
    entry::decided,
    journal,
    refusal::Refusal,
    signals,
    source::Source,
    term::{Paint, clean, err},
};

/// How long what was given up may take to clean up after itself.
const GRACE: Duration = Duration::from_secs(1);

/// What is carried out.
pub(in crate::cli) enum Work {
    /// A run that begins.
    Begin { params: Params, priority: Priority, journal: Option<Journal> },
    /// A run that goes on.
    Resume { past: Box<JournaledRun>, journal: Journal },
}

/// The limit for the values of a run that has the machine to itself. Only a build with the monitor can read its memory.
fn machine_limit() -> Option<u64> {
    #[cfg(feature = "edge")]
    let usable = kailash_edge::monitor::collect::usable_memory();
    #[cfg(not(feature = "edge"))]
    let usable: Option<u64> = None;
    usable.map(|bytes| bytes / 4 * 3)
}

/// Runs `workflow`, and prints what it gave or why it did not.
pub(in crate::cli) fn out(
    how: &How,
    source: Source,
    workflow: &Workflow,
    work: Work,
) -> Result<Result<ExitCode, Refusal>> {
    let listener = Listener::new(workflow, how.events, how.json, how.quiet);
    let mut settings = Settings { timeout: how.timeout, hooks: listener.hooks(), ..Chosen::settings(how) };
    if let Some(most) = how.max_concurrency {
        settings.max_concurrency = most as usize;
    }
    if let Some(most) = how.max_value_bytes.or_else(machine_limit) {
        settings.max_value_bytes = most;
    }
    let executor = executor(&how.runtime).context("cannot make an executor")?;
    let signals = signals::install().context("cannot listen for signals")?;
    let started = Instant::now();
    let begun = begin(how, &executor, settings, workflow, work);
    let (chosen, handle) = match begun {
        Ok(begun) => begun,
        Err(refusal) => {
            listener.end()?;
            return Ok(Err(match refusal {
                RunError::Refused(issues) => Refusal::in_source(source, issues),
                _ => Refusal::of(Issue::error("internal", refusal.to_string())),
            }));
        }
    };
    let (control, on_hang_up) = (handle.control(), handle.control());
    // A lost terminal does not mean that the run is unwanted: one with a journal can be resumed.
    signals.hang_up_with(move || on_hang_up.suspend().unwrap_or_else(|_| on_hang_up.cancel()));
    signals.cancel_with(move || control.cancel());
    if !how.quiet && !how.events {
        warn(workflow)?;
        chosen.warn()?;
    }
    let outcome = executor.block_on(handle.into_future());
    let took = started.elapsed();
    executor.block_on(chosen.leave(GRACE));
    let durations = listener.end()?;
    if let Ok((results, _)) = &outcome {
        // The process ends next, and freeing millions of rows one by one would only delay that.
        std::mem::forget(results.to_map());
    }
    let quiet = how.quiet || how.events;
    let (printed, code) = match (outcome, how.json) {
        (Err(RunError::Refused(issues)), _) => return Ok(Err(Refusal::in_source(source, issues))),
        (Err(RunError::Lost { error, .. }), _) => return Err(error.into()),
        (Err(RunError::Suspended { run, .. }), _) => {
            bail!("run {run} is suspended: `kailash resume` continues it")
        }
        (Ok((results, id)), true) => (
            answer::completed(id, &results, took).and_then(|lost| told_of_lost(lost, quiet)),
            ExitCode::SUCCESS,
        ),
        (Err(RunError::Unfinished(unfinished)), true) => {
            let printed = answer::unfinished(&unfinished, took).and_then(|lost| told_of_lost(lost, quiet));
            (printed, ExitCode::FAILURE)
        }
        (Ok((results, _)), false) => {
            let printed = summary::completed(workflow, &results, &durations, took);
            (printed.map_err(Into::into), ExitCode::SUCCESS)
        }
        (Err(RunError::Unfinished(unfinished)), false) => {
            let printed = summary::unfinished(workflow, &unfinished, &durations, took);
            (printed.map_err(Into::into), ExitCode::FAILURE)
        }
    };
    let answered = decided(printed, code);
    // Writers that were given up remove their half-written files.
    executor.shutdown_timeout(GRACE);
    Ok(Ok(answered?))
}

fn begin(
    how: &How,
    executor: &tokio::runtime::Runtime,
    mut settings: Settings,
    workflow: &Workflow,
    work: Work,
) -> Result<(Chosen, RunHandle), RunError> {
    let services = kailash_nodes::default_services().map_err(Issues::from)?;
    let (journal, past, params, priority) = match work {
        Work::Begin { params, priority, journal } => (journal, None, params, priority),
        // It is as urgent as it was.
        Work::Resume { past, journal } => (Some(journal), Some(past), Params::default(), Priority::default()),
    };
    settings.journal = journal;
    let chosen = executor.block_on(Chosen::make(how, services, settings)).map_err(Issues::from)?;
    let _inside = executor.enter();
    let handle = match past {
        Some(past) => chosen.runtime().resume(workflow, *past),
        None => {
            let start = StartOptions { labels: journal::labels(), priority, ..StartOptions::with_events() };
            chosen.runtime().start_with(workflow, params, start)
        }
    }?;
    Ok((chosen, handle))
}

fn executor(runtime: &str) -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = match runtime {
        "parallel" => tokio::runtime::Builder::new_multi_thread(),
        _ => tokio::runtime::Builder::new_current_thread(),
    };
    builder.enable_all().build()
}

fn warn(workflow: &Workflow) -> std::io::Result<()> {
    let paint = Paint::stderr();
    for warning in workflow.warnings() {
        let node = warning.node.as_deref().map(|node| format!("node `{node}`: ")).unwrap_or_default();
        let text = format!("{node}{}", warning.message);
        writeln!(err(), "{}: {}", paint.yellow(format!("warning[{}]", warning.code)), clean(&text))?;
    }
    Ok(())
}

fn told_of_lost(lost: usize, quiet: bool) -> Result<()> {
    if lost > 0 && !quiet {
        let what = if lost == 1 { "number that is" } else { "numbers that are" };
        let head = Paint::stderr().yellow("warning");
        writeln!(
            err(),
            "{head}: {lost} {what} NaN or infinite, for which JSON has no form: written as null"
        )?;
    }
    Ok(())
}
