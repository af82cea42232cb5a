//! `kailash flow run`: runs a flow until its sources end or it is stopped.

use std::{
    cell::Cell,
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use kailash_core::json::Lenient;
use kailash_core::{
    Error, Services, Value, Workflow,
    expr::UNKNOWN_NAME,
    validate::Issues,
    workflow::{Document, Params},
};
use kailash_edge::{
    coordination::Coordination,
    data::{DataHost, DataService},
    directory::HostProfile,
    plant::history::History,
};
use kailash_host_api::flows::FlowPlan;
use kailash_nodes::{code::WatchCode, plant::HISTORY_TYPE, policy::NodePolicy};
use kailash_runtime::{FlowCompletion, FlowRuntime, NodeHealth, NodeStats};
use serde_json::json;

use super::{
    IsolationMode,
    launch::RunningFlow,
    live::REFRESH_INTERVAL,
    nameless, plan, renaming, table,
    watch::{FlowOutcome, watch, write_error},
};
use crate::{
    everyday::run::{print_warnings, report_refusal},
    local::load::WorkflowArgs,
    terminal::{
        exit::exit_with,
        refusal::{Refusal, source::SourceText},
        signals,
        term::{TermPainter, err, one_line, out, width},
        time_argument,
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash flow run camera.yaml
  kailash flow run readings.yaml --param read.file_path=today.jsonl --json
  kailash flow run camera.yaml --isolate process     restart a crashed node without affecting the others

A document that has changed since the last start continues with the state and the waiting items of that start.

`stream` sets the delivery of a connection: `durable` (every item, stored on disk until processed), `true`
(every item), `balanced` (the newest items), `realtime` (only the newest item).

Ctrl-C, SIGTERM or SIGHUP stops the sources; items in flight are delivered or stay on disk for the next start.
After five seconds without progress, it gives up the items in memory. A second Ctrl-C exits immediately.
Exit status: 0 ended or stopped; 1 failed, a node failed on all of its items, or items were given up; 2 refused
before anything started.";

/// Run a flow until its sources end or it is stopped
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    #[command(flatten)]
    workflow: WorkflowArgs,
    /// Folder that stores the durable links; in format 2.0 the default is beside the document [default: `kailash-flows/NAME`]
    #[arg(long, visible_alias = "data", value_name = "FOLDER")]
    keep: Option<PathBuf>,
    /// Run each node in its own process, which is restarted if it dies
    #[arg(long, value_enum, value_name = "MODE")]
    isolate: Option<IsolationMode>,
    /// Sync the disk at most once in this time, such as `1s`; side effects and acknowledgements wait for the next sync
    #[arg(long, value_name = "DURATION", value_parser = sync_interval, conflicts_with = "isolate")]
    sync_interval: Option<Duration>,
    /// Reload the code of `Python` and `Program` nodes whenever it changes; their state stays
    #[arg(long)]
    watch: bool,
    /// Show what would happen to each node of the stored flow, and run nothing
    #[arg(long, conflicts_with = "json")]
    dry_run: bool,
    /// Print one JSON object at the end
    #[arg(long)]
    json: bool,
    /// Do not show progress on stderr
    #[arg(short, long)]
    quiet: bool,
}

fn sync_interval(text: &str) -> Result<Duration, String> {
    let interval = time_argument::duration(text)?;
    if interval > FlowRuntime::MAX_SYNC_INTERVAL {
        return Err(format!("expected at most {} s", FlowRuntime::MAX_SYNC_INTERVAL.as_secs()));
    }
    Ok(interval)
}

/// Runs the command.
pub(super) fn main(args: &Args, verbose: u8) -> Result<ExitCode> {
    let start_dir = std::env::current_dir().unwrap_or_default();
    let mut owner = None;
    let prepared = args.workflow.prepare(|document| {
        if args.keep.is_none() && document.name.is_empty() {
            owner = Some(args.workflow.file.as_path());
            nameless::name_after_file(document, &args.workflow.file);
        }
        let state_dir = args.keep.clone().unwrap_or_else(|| default_state_dir(document));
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
                print_warnings(FlowRuntime::warnings(&workflow).iter())?;
            }
            match execute(args, verbose, source, (&workflow, &params), (&state_dir, owner), &start_dir)? {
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
    (state_dir, owner): (&Path, Option<&Path>),
    start_dir: &Path,
) -> Result<Result<ExitCode, Refusal>> {
    if !state_dir.exists()
        && let Err(issues) =
            Issues::check_new(workflow.warnings().iter().chain(&FlowRuntime::warnings(workflow)))
    {
        return Ok(Err(Refusal::in_source(source, issues)));
    }

    let executor = tokio::runtime::Runtime::new().context("cannot start the async runtime")?;
    let planned = {
        let _guard = executor.enter();
        plan_start(args, workflow, params, state_dir)
    };
    let (runtime, services, plan) = match planned {
        Ok(planned) => planned,
        Err(issues) => return Ok(Err(Refusal::in_source(source, issues))),
    };
    if args.dry_run {
        plan::print_dry_run(&plan)?;
        return Ok(Ok(ExitCode::SUCCESS));
    }

    match FlowCompletion::find(state_dir, workflow, params) {
        Ok(None) => {}
        Ok(Some(completion)) => {
            if !args.quiet {
                writeln!(
                    err(),
                    "the flow had ended when its last process was killed; these are its results"
                )?;
            }
            let outcome = FlowOutcome::from_record(completion.results().clone());
            let printed = report(args, &outcome, &[], &[], Duration::ZERO);
            return exit_after(&completion, printed, outcome.error.is_some().into()).map(Ok);
        }
        Err(error) => return Ok(Err(Refusal::in_source(source, error.into()))),
    }

    if !args.quiet {
        plan::print_if_notable(&plan)?;
    }
    if let Err(error) = executor.block_on(open_collections(&services, state_dir)) {
        return Ok(Err(Refusal::in_source(source, error.into())));
    }
    let signals = signals::install().context("cannot listen for signals")?;
    let started = Instant::now();
    let flow = match args.isolate {
        None => executor.block_on(RunningFlow::in_process(&runtime, workflow, params)),
        Some(IsolationMode::Process) => {
            executor.block_on(RunningFlow::isolated(runtime, workflow, params, verbose))
        }
    };
    let (flow, finished) = match flow {
        Ok(flow) => flow,
        Err(issues) => return Ok(Err(Refusal::in_source(source, issues))),
    };
    if owner.is_some() {
        nameless::set_owner(state_dir, owner)?;
    }
    plan::print_outcome(&flow.change.outcome())?;

    let is_stopping = Arc::new(AtomicBool::new(false));
    let stop = Arc::clone(&flow.stop);
    let signalled = Arc::clone(&is_stopping);
    signals.on_cancel(move || {
        signalled.store(true, Ordering::Relaxed);
        stop();
    });
    let mut outcome = executor.block_on(watch(&flow, finished, &is_stopping, !args.quiet && !args.json))?;
    let elapsed = started.elapsed();
    if let Some(data) = services.get::<DataService>() {
        executor.block_on(data.close());
    }
    let mut completion = None;
    if outcome.has_ended {
        if owner.is_some() {
            nameless::set_owner(state_dir, None)?;
        }
        match FlowCompletion::record(state_dir, workflow, params, &outcome.to_record()) {
            Ok(recorded) => completion = recorded,
            Err(error) => outcome.error = Some(error),
        }
    }
    let health = (flow.health)();
    let stats = (flow.stats)();
    let printed = report(args, &outcome, &stats, &health, elapsed);
    let durable = stats.iter().filter(|node| !flow.memory_linked.contains(&node.node));
    let kept: usize = durable.map(|node| node.waiting).sum();
    if kept > 0 && !args.quiet && !args.json {
        let label = TermPainter::stderr().yellow("note");
        writeln!(err(), "{label}: {kept} item(s) stay on disk for the next start")?;
    }
    print_dead_letters(&health, state_dir, start_dir)?;
    executor.shutdown_timeout(REFRESH_INTERVAL);
    let status = u8::from(outcome.error.is_some());
    match completion {
        Some(completion) => exit_after(&completion, printed, status).map(Ok),
        None => exit_with(printed, ExitCode::from(status)).map(Ok),
    }
}

/// Returns the runtime for the flow in `state_dir`, its services, and what the start does to the flow. A renamed flow gets
/// its folder first.
fn plan_start(
    args: &Args,
    workflow: &Workflow,
    params: &Params,
    state_dir: &Path,
) -> Result<(FlowRuntime, Services, FlowPlan), Issues> {
    let services = crate::local::load::services(NodePolicy::default())?;
    let services = if args.watch { services.overlaid(WatchCode) } else { services };
    let runtime_in = |folder: &Path| FlowRuntime::new(services.clone()).in_folder(folder).retain_ledgers();

    let former_dir = renaming::former_folder(workflow.document(), state_dir).filter(|_| args.keep.is_none());
    let mut change = runtime_in(former_dir.as_deref().unwrap_or(state_dir)).plan_change(workflow, params)?;
    change.former_name =
        former_dir.as_deref().and_then(Path::file_name).map(|name| name.to_string_lossy().as_ref().into());

    if args.keep.is_none() && !args.dry_run {
        renaming::take_over(workflow.document(), former_dir.as_deref(), state_dir)?;
    }

    if let Some(history) = services.get::<History>().filter(|_| !args.dry_run) {
        rescue_samples(history, state_dir)?;
    }
    let runtime = runtime_in(state_dir).syncing_every(args.sync_interval.unwrap_or_default());
    Ok((runtime, services, FlowPlan::from(&change)))
}

/// Keeps the entries of `EdgeData` in `state_dir`, because the sources that have led to them keep their positions there.
async fn open_collections(services: &Services, state_dir: &Path) -> kailash_core::Result<()> {
    let Some((data, coordination)) = services.get::<DataService>().zip(services.get::<Coordination>()) else {
        return Ok(());
    };

    let mut profile = HostProfile::default();
    profile.id = data.host();
    let mut host = DataHost::new(profile, coordination.clone());
    host.folder = Some(state_dir.join("collections"));
    data.attach(host).await
}

/// Seals the samples that a crash has left in the flow in `state_dir`, whose start may remove their node, and in the flows
/// beside it, whose samples it may correct.
fn rescue_samples(history: &History, state_dir: &Path) -> kailash_core::Result<()> {
    history.rescue(|names| {
        let mut folders = vec![state_dir.to_owned()];
        for name in names {
            let folder = state_dir.with_file_name(state_dir_of(&name).file_name().unwrap_or_default());
            if folder != state_dir {
                folders.push(folder);
            }
        }

        let states_in =
            |folder| FlowRuntime::new(Services::default()).in_folder(folder).saved_states(HISTORY_TYPE);
        folders.into_iter().map(states_in)
    })
}

/// Acknowledges the end of a flow whose results were `printed`, and exits with `status`. Returns only errors.
fn exit_after(completion: &FlowCompletion, printed: Result<()>, status: u8) -> Result<ExitCode> {
    exit_with(printed, ExitCode::SUCCESS)?;
    completion.acknowledge()?;
    // Skip destructors to exit promptly. A process killed from here on appears to have failed, yet its next start is
    // from scratch.
    std::process::exit(status.into())
}

fn report(
    args: &Args,
    outcome: &FlowOutcome,
    stats: &[NodeStats],
    health: &[NodeHealth],
    elapsed: Duration,
) -> Result<()> {
    if args.json {
        print_json(outcome, stats, health, elapsed)
    } else {
        print(outcome, stats, health, elapsed)
    }
}

/// Returns the default folder for the durable links of a workflow.
pub(super) fn default_state_dir(document: &Document) -> PathBuf {
    let base = document.folder_service().filter(|_| document.short_form).map(|folder| folder.0);
    base.unwrap_or_default().join(state_dir_of(&document.name))
}

/// Returns the default folder of the flow `name`, relative to its document or the current folder.
pub(crate) fn state_dir_of(name: &str) -> PathBuf {
    let harmless = |c: char| if c.is_alphanumeric() || matches!(c, '-' | '_') { c } else { '_' };
    let name: String = name.chars().take(100).map(harmless).collect();
    Path::new("kailash-flows").join(if name.is_empty() { "flow" } else { &name })
}

/// Prints the number of dead letters, and the command that lists them in `start_dir`.
fn print_dead_letters(health: &[NodeHealth], state_dir: &Path, start_dir: &Path) -> std::io::Result<()> {
    let count: u64 = health.iter().map(|node| node.dead_letters).sum();
    if count == 0 {
        return Ok(());
    }
    let label = TermPainter::stderr().yellow("note");
    let is_default = state_dir.parent() == Some(start_dir.join("kailash-flows").as_path());
    // With a URL, `--flow` means a flow of that host.
    let has_url = std::env::var_os("KAILASH_URL").is_some();
    let option = match state_dir.file_name().filter(|_| is_default && !has_url) {
        Some(name) => format!("--flow {}", name.to_string_lossy()),
        None => format!("--keep {}", state_dir.display()),
    };
    writeln!(err(), "{label}: the flow has {count} dead letter(s); see `kailash dlq list {option}`")
}

/// Prints the statistics table, the results, and the error that ended the flow, if any.
fn print(outcome: &FlowOutcome, stats: &[NodeStats], health: &[NodeHealth], elapsed: Duration) -> Result<()> {
    let mut out = out();
    for line in table::with_health(stats, health, &[], elapsed, TermPainter::stdout(), None) {
        writeln!(out, "{line}")?;
    }
    for (node, outputs) in outcome.results.iter() {
        let text = serde_json::to_string(&Lenient(outputs, &Cell::new(0)))?;
        writeln!(out, "{}", one_line(&format!("{node}: {text}"), width()))?;
    }
    out.flush()?;
    Ok(outcome.error.iter().try_for_each(|error| write_error(&mut err(), error))?)
}

/// Prints one object: `{status, results, nodes, error?, duration_ms}`.
fn print_json(
    outcome: &FlowOutcome,
    stats: &[NodeStats],
    health: &[NodeHealth],
    elapsed: Duration,
) -> Result<()> {
    let error_json = |error: &Error| {
        let mut json = json!({"kind": error.kind().as_str(), "code": error.code(),
        "message": error.message(), "place": error.place()});
        if let Some(item) = error.item() {
            json["item"] = json!(item);
        }
        json
    };
    let nodes = stats.iter().zip(health).map(|(node, health)| {
        json!({
            "node": node.node, "taken": node.taken, "given": node.given, "missed": node.missed,
            "failed": node.failed, "waiting": node.waiting,
            "health": table::health_name(health), "dead_letters": health.dead_letters,
            "age_ms": node.age.map(|age| age.as_secs_f64() * 1e3), "error": node.error.as_ref().map(error_json),
        })
    });
    let results = Value::from(outcome.results.clone());
    let output = json!({
        "status": if outcome.error.is_none() { "ended" } else { "failed" },
        "results": serde_json::to_value(Lenient(&results, &Cell::new(0)))?,
        "nodes": nodes.collect::<Vec<_>>(),
        "error": outcome.error.as_ref().map(error_json),
        "duration_ms": (elapsed.as_secs_f64() * 1e6).round() / 1e3,
    });
    let mut out = out();
    writeln!(out, "{output}")?;
    Ok(out.flush()?)
}
