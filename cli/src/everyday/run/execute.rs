//! Starts or resumes a run, waits for it, and prints the outcome.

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
use kailash_nodes::policy::NodePolicy;
use kailash_runtime::{Journal, JournaledRun, RunError, RunHandle, Settings, StartOptions};

use super::{RunOptions, environment, listener::RunListener, runtime::SelectedRuntime, summary};
use crate::{
    local::journal,
    terminal::{
        exit::exit_with,
        json_output,
        refusal::{Refusal, source::SourceText},
        signals,
        term::{TermPainter, err, sanitize},
        warning::warn,
    },
};

/// The time that abandoned tasks get to clean up.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The run to execute.
pub(crate) enum RunRequest {
    /// A new run.
    Start { params: Params, priority: Priority, journal: Option<Journal> },
    /// A run to resume from its journal.
    Resume { journaled: Box<JournaledRun>, journal: Journal },
}

/// Returns the memory limit for the values of a run that has the machine to itself.
fn default_value_limit() -> Option<u64> {
    kailash_edge::monitor::collect::usable_memory().map(|bytes| bytes / 4 * 3)
}

/// Runs `workflow` and prints its results or its errors.
pub(crate) fn execute_and_report(
    options: &RunOptions,
    source: SourceText,
    workflow: &Workflow,
    request: RunRequest,
) -> Result<Result<ExitCode, Refusal>> {
    if let Err(refusal) = options.output.check(workflow) {
        return Ok(Err(refusal));
    }
    let listener = RunListener::new(workflow, options.events, options.json, options.quiet);
    let mut settings = Settings {
        timeout: options.timeout,
        hooks: listener.hooks(),
        ..SelectedRuntime::default_settings(options)
    };
    if let Some(max) = options.max_concurrency {
        settings.max_concurrency = max as usize;
    }
    if let Some(max) = options.max_value_bytes.or_else(default_value_limit) {
        settings.max_value_bytes = max;
    }
    let executor = build_executor(&options.runtime).context("cannot start the async runtime")?;
    let signals = signals::install().context("cannot listen for signals")?;
    let variable_warnings = match &request {
        RunRequest::Start { params, .. } => workflow.variable_warnings(params),
        RunRequest::Resume { .. } => Vec::new(),
    };
    let started = Instant::now();
    let launched = launch(options, &executor, settings, workflow, request);
    let (runtime, handle) = match launched {
        Ok(launched) => launched,
        Err(refusal) => {
            listener.finish()?;
            return Ok(Err(match refusal {
                RunError::Refused(issues) => Refusal::in_source(source, issues),
                _ => Refusal::from_issue(Issue::error("internal", refusal.to_string())),
            }));
        }
    };
    let control = handle.control();
    let on_hang_up = handle.control();
    // A lost terminal does not mean that the run is unwanted, so suspend a journaled run instead of cancelling it.
    signals.on_hang_up(move || on_hang_up.suspend().unwrap_or_else(|_| on_hang_up.cancel()));
    signals.on_cancel(move || control.cancel());
    if !options.quiet && !options.events {
        let denied = environment::warnings(workflow, &options.allow_env);
        print_warnings(workflow.warnings().iter().chain(&variable_warnings).chain(&denied))?;
        runtime.warn_if_no_workers()?;
    }
    let outcome = executor.block_on(handle.into_future());
    let elapsed = started.elapsed();
    executor.block_on(runtime.shutdown(CLEANUP_TIMEOUT));
    let durations = listener.finish()?;
    if let Ok((results, _)) = &outcome {
        // The process ends next, and freeing millions of rows one by one would only delay that.
        std::mem::forget(results.to_map());
    }
    let quiet = options.quiet || options.events;
    let (printed, code) = match (outcome, options.json) {
        (Err(RunError::Refused(issues)), _) => return Ok(Err(Refusal::in_source(source, issues))),
        (Err(RunError::Lost { error, .. }), _) => return Err(error.into()),
        (Err(RunError::Suspended { run, .. }), _) => {
            bail!("run {run} is suspended: `kailash resume` continues it")
        }
        (Ok((results, _)), _) if options.output.is_set() => {
            let sources: Vec<_> = results.outputs().into_iter().chain([results.to_map()]).collect();
            (options.output.print(&sources), ExitCode::SUCCESS)
        }
        (Err(RunError::Unfinished(unfinished)), _) if options.output.is_set() => {
            (summary::print_errors(&unfinished).map_err(Into::into), ExitCode::FAILURE)
        }
        (Ok((results, id)), true) => (
            json_output::print_completed(id, &results, elapsed)
                .and_then(|non_finite| warn_non_finite(non_finite, quiet)),
            ExitCode::SUCCESS,
        ),
        (Err(RunError::Unfinished(unfinished)), true) => {
            let printed = json_output::print_unfinished(&unfinished, elapsed)
                .and_then(|non_finite| warn_non_finite(non_finite, quiet));
            (printed, ExitCode::FAILURE)
        }
        (Ok((results, _)), false) => {
            let printed = summary::print_completed(workflow, &results, &durations, elapsed);
            (printed.map_err(Into::into), ExitCode::SUCCESS)
        }
        (Err(RunError::Unfinished(unfinished)), false) => {
            let printed = summary::print_unfinished(workflow, &unfinished, &durations, elapsed);
            (printed.map_err(Into::into), ExitCode::FAILURE)
        }
    };
    let exit_code = exit_with(printed, code);
    // Let abandoned writers remove their partial files.
    executor.shutdown_timeout(CLEANUP_TIMEOUT);
    Ok(Ok(exit_code?))
}

fn launch(
    options: &RunOptions,
    executor: &tokio::runtime::Runtime,
    mut settings: Settings,
    workflow: &Workflow,
    request: RunRequest,
) -> Result<(SelectedRuntime, RunHandle), RunError> {
    let services = crate::local::load::services(NodePolicy::default()).map_err(Issues::from)?;
    environment::allow(&services, workflow, &options.allow_env);
    let (journal, journaled, params, priority) = match request {
        RunRequest::Start { params, priority, journal } => (journal, None, params, priority),
        // The journal restores the original priority.
        RunRequest::Resume { journaled, journal } => {
            (Some(journal), Some(journaled), Params::default(), Priority::default())
        }
    };
    settings.journal = journal;
    let runtime =
        executor.block_on(SelectedRuntime::create(options, services, settings)).map_err(Issues::from)?;
    let _guard = executor.enter();
    let handle = match journaled {
        Some(journaled) => runtime.runtime().resume(workflow, *journaled),
        None => {
            let start =
                StartOptions { labels: journal::run_labels(), priority, ..StartOptions::with_events() };
            runtime.runtime().start_with(workflow, params, start)
        }
    }?;
    Ok((runtime, handle))
}

fn build_executor(runtime: &str) -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = match runtime {
        "parallel" => tokio::runtime::Builder::new_multi_thread(),
        _ => tokio::runtime::Builder::new_current_thread(),
    };
    builder.enable_all().build()
}

pub(crate) fn print_warnings<'w>(warnings: impl Iterator<Item = &'w Issue>) -> std::io::Result<()> {
    let paint = TermPainter::stderr();
    for warning in warnings {
        let node = warning.node.as_deref().map(|node| format!("node `{node}`: ")).unwrap_or_default();
        let suggestion = warning.hint.as_deref().filter(|hint| hint.starts_with("did you mean"));
        let suggestion = suggestion.map(|hint| format!("; {hint}")).unwrap_or_default();
        let text = format!("{node}{}{suggestion}", warning.message);
        writeln!(err(), "{}: {}", paint.yellow(format!("warning[{}]", warning.code)), sanitize(&text))?;
    }
    Ok(())
}

fn warn_non_finite(non_finite: usize, quiet: bool) -> Result<()> {
    if non_finite > 0 && !quiet {
        let subject = if non_finite == 1 { "number that is" } else { "numbers that are" };
        warn(&format!(
            "{non_finite} {subject} NaN or infinite, which JSON cannot represent: written as null"
        ))?;
    }
    Ok(())
}
