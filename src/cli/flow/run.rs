//! `kailash flow run`: runs a flow until its sources end or it is stopped.

use std::{
    cell::Cell,
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use crate::json::Lenient;
use anyhow::{Context, Result};
use kailash_core::{
    Error, Map, Value, Workflow, expr::UNKNOWN_NAME, node::BoxFuture, validate::Issues, workflow::Params,
};
use kailash_nodes::policy::NodePolicy;
use kailash_runtime::{FlowCompletion, FlowRuntime, NodeStats};
use serde_json::json;

use super::{
    IsolationMode,
    launch::RunningFlow,
    live::{LiveTable, REFRESH_INTERVAL},
    table,
};
use crate::cli::{
    entry::exit_with,
    load::WorkflowArgs,
    refusal::Refusal,
    run::{print_warnings, report_refusal, write_given_values},
    signals,
    source::SourceText,
    term::{TermPainter, err, one_line, out, sanitize, width},
};

const EXAMPLES: &str = "\
Examples:
  kailash flow run camera.yaml
  kailash flow run readings.yaml --param read.file_path=today.jsonl --json
  kailash flow run camera.yaml --isolate process     restart a crashed node without affecting the others

`stream` sets the delivery of a connection: `durable` (every item, stored on disk until processed), `true`
(every item), `balanced` (the newest items), `realtime` (only the newest item).

Ctrl-C, SIGTERM or SIGHUP stops the sources; items in flight are delivered or stay on disk for the next start.
A second Ctrl-C exits immediately.
Exit status: 0 ended or stopped, 1 failed, 2 refused before anything started.";

/// Run a flow until its sources end or it is stopped
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    #[command(flatten)]
    workflow: WorkflowArgs,
    /// Folder that stores the durable links [default: `kailash-flows/NAME`]
    #[arg(long, value_name = "FOLDER")]
    keep: Option<PathBuf>,
    /// Run each node in its own process, which is restarted if it dies
    #[arg(long, value_enum, value_name = "MODE")]
    isolate: Option<IsolationMode>,
    /// Print one JSON object at the end
    #[arg(long)]
    json: bool,
    /// Do not show progress on stderr
    #[arg(short, long)]
    quiet: bool,
}

/// Runs the command.
pub(super) fn main(args: &Args, verbose: u8) -> Result<ExitCode> {
    let prepared = args.workflow.prepare(|document| {
        let state_dir = args.keep.clone().unwrap_or_else(|| default_state_dir(&document.name));
        // Resolve against the current directory, before `--dir` changes it.
        std::path::absolute(&state_dir).map_err(|error| Refusal::from(Error::io(&state_dir, error)))
    });
    let refused = match prepared {
        Ok((source, workflow, params, state_dir)) => {
            if workflow.document().place.is_some() && !args.quiet {
                let label = TermPainter::stderr().yellow("note");
                writeln!(
                    err(),
                    "{label}: `place` is ignored: all nodes run here; `kailash flow deploy` places them"
                )?;
            }
            if !args.quiet {
                print_warnings(workflow.warnings().iter().filter(|warning| warning.code == UNKNOWN_NAME))?;
            }
            match execute(args, verbose, source, (&workflow, &params), &state_dir)? {
                Ok(code) => return Ok(code),
                Err(refused) => refused,
            }
        }
        Err(refused) => refused,
    };
    report_refusal(&refused, args.json)
}

fn execute(
    args: &Args,
    verbose: u8,
    source: SourceText,
    (workflow, params): (&Workflow, &Params),
    state_dir: &Path,
) -> Result<Result<ExitCode, Refusal>> {
    match FlowCompletion::find(state_dir, workflow, params) {
        Ok(None) => {}
        Ok(Some(completion)) => {
            if !args.quiet {
                writeln!(
                    err(),
                    "the flow had ended when its last process was killed; these are its results"
                )?;
            }
            let printed = report(args, &Ok(completion.results().clone()), &[], Duration::ZERO);
            return exit_after(&completion, printed).map(Ok);
        }
        Err(error) => return Ok(Err(Refusal::in_source(source, error.into()))),
    }
    let executor = tokio::runtime::Runtime::new().context("cannot start the async runtime")?;
    let signals = signals::install().context("cannot listen for signals")?;
    let started = Instant::now();
    let flow = {
        let _guard = executor.enter();
        let services = crate::cli::load::services(NodePolicy::default()).map_err(Issues::from);
        services.and_then(|services| {
            let runtime = FlowRuntime::new(services).in_folder(state_dir).retain_ledgers();
            match args.isolate {
                None => RunningFlow::in_process(&runtime, workflow, params),
                Some(IsolationMode::Process) => RunningFlow::isolated(runtime, workflow, params, verbose),
            }
        })
    };
    let RunningFlow { finished, stats, stop, has_ended } = match flow {
        Ok(flow) => flow,
        Err(issues) => return Ok(Err(Refusal::in_source(source, issues))),
    };
    signals.on_cancel(move || stop());
    let result = executor.block_on(wait_with_progress(finished, &*stats, !args.quiet && !args.json));
    let elapsed = started.elapsed();
    let mut completion = None;
    let result = result.and_then(|results| {
        if has_ended() {
            completion = FlowCompletion::record(state_dir, workflow, params, &results)?;
        }
        Ok(results)
    });
    let printed = report(args, &result, &stats(), elapsed);
    executor.shutdown_timeout(REFRESH_INTERVAL);
    match completion {
        Some(completion) => exit_after(&completion, printed).map(Ok),
        None => {
            exit_with(printed, if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }).map(Ok)
        }
    }
}

/// Acknowledges the end of a flow whose results were `printed`, and exits. Returns only errors.
fn exit_after(completion: &FlowCompletion, printed: Result<()>) -> Result<ExitCode> {
    exit_with(printed, ExitCode::SUCCESS)?;
    completion.acknowledge()?;
    // Skip destructors to exit promptly. A process killed from here on appears to have failed, yet its next start is
    // from scratch.
    std::process::exit(0)
}

fn report(
    args: &Args,
    result: &kailash_core::Result<Map>,
    stats: &[NodeStats],
    elapsed: Duration,
) -> Result<()> {
    if args.json { print_json(result, stats, elapsed) } else { print(result, stats, elapsed) }
}

/// Returns the default folder for the durable links of a workflow.
fn default_state_dir(name: &str) -> PathBuf {
    let c = |c: char| if c.is_alphanumeric() || matches!(c, '-' | '_') { c } else { '_' };
    let name: String = name.chars().take(100).map(c).collect();
    PathBuf::from("kailash-flows").join(if name.is_empty() { "flow" } else { &name })
}

/// Waits for the flow to end. Shows live statistics meanwhile if `show_progress` is set and stderr is a terminal.
async fn wait_with_progress(
    mut finished: BoxFuture<'static, kailash_core::Result<Map>>,
    stats: &(dyn Fn() -> Vec<NodeStats> + Send + Sync),
    show_progress: bool,
) -> kailash_core::Result<Map> {
    let mut live = LiveTable::new().filter(|_| show_progress);
    loop {
        tokio::select! {
            result = &mut finished => return result,
            () = tokio::time::sleep(REFRESH_INTERVAL), if live.is_some() => {}
        }
        if let Some(live) = &mut live {
            live.show(stats(), "");
        }
    }
}

/// Prints the statistics table, the results, and the error that ended the flow, if any.
fn print(result: &kailash_core::Result<Map>, stats: &[NodeStats], elapsed: Duration) -> Result<()> {
    let mut out = out();
    for line in table::lines(stats, &[], elapsed, TermPainter::stdout(), width()) {
        writeln!(out, "{line}")?;
    }
    for (node, outputs) in result.iter().flatten() {
        let text = serde_json::to_string(&Lenient(outputs, &Cell::new(0)))?;
        writeln!(out, "{}", one_line(&format!("{node}: {text}"), width()))?;
    }
    out.flush()?;
    result.as_ref().map_or_else(print_error, |_| Ok(()))?;
    Ok(())
}

fn print_error(error: &Error) -> std::io::Result<()> {
    let mut err = err();
    let paint = TermPainter::stderr();
    let place = error.place().map(|place| format!("{place}: ")).unwrap_or_default();
    let text = format!("{place}{}", error.message());
    writeln!(err, "{}: {}", paint.red(format!("error[{}]", error.code())), sanitize(&text))?;
    write_given_values(&mut err, paint, error)?;
    match error.hint() {
        Some(hint) => writeln!(err, "   {} {}: {}", paint.cyan("="), paint.green("help"), sanitize(hint)),
        None => Ok(()),
    }
}

/// Prints one object: `{status, results, nodes, error?, duration_ms}`.
fn print_json(result: &kailash_core::Result<Map>, stats: &[NodeStats], elapsed: Duration) -> Result<()> {
    let error_json = |error: &Error| {
        let mut json = json!({"kind": error.kind().as_str(), "code": error.code(),
        "message": error.message(), "place": error.place()});
        if let Some(item) = error.item() {
            json["item"] = json!(item);
        }
        json
    };
    let nodes = stats.iter().map(|node| {
        json!({
            "node": node.node, "taken": node.taken, "given": node.given, "missed": node.missed,
            "failed": node.failed, "waiting": node.waiting,
            "age_ms": node.age.map(|age| age.as_secs_f64() * 1e3), "error": node.error.as_ref().map(error_json),
        })
    });
    let results = Value::from(result.as_ref().ok().cloned().unwrap_or_default());
    let output = json!({
        "status": if result.is_ok() { "ended" } else { "failed" },
        "results": serde_json::to_value(Lenient(&results, &Cell::new(0)))?,
        "nodes": nodes.collect::<Vec<_>>(),
        "error": result.as_ref().err().map(error_json),
        "duration_ms": (elapsed.as_secs_f64() * 1e6).round() / 1e3,
    });
    let mut out = out();
    writeln!(out, "{output}")?;
    Ok(out.flush()?)
}
