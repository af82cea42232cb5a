//! `kailash flow run`: a flow until its sources end or it is stopped.

use std::{
    cell::Cell,
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use kailash::json::Lenient;
use kailash_core::{Error, Map, Value, Workflow, node::BoxFuture, validate::Issues, workflow::Params};
use kailash_runtime::{FlowCompletion, FlowRuntime, NodeStats};
use serde_json::json;

use super::{
    Isolate,
    live::{Live, TICK},
    started::Started,
    table,
};
use crate::cli::{
    entry::decided,
    load::Runnable,
    refusal::Refusal,
    run::refuse,
    signals,
    source::Source,
    term::{Paint, clean, err, one_line, out, width},
};

const EXAMPLES: &str = "\
Examples:
  kailash flow run camera.yaml
  kailash flow run readings.yaml --param read.file_path=today.jsonl --json
  kailash flow run camera.yaml --isolate process     what crashes is started again, and takes nothing with it

Connections say how items travel: `stream: durable` (every item, kept on disk until it was processed), `true` (every
item), `balanced` (the newest ones), `realtime` (the newest one).

Ctrl-C, SIGTERM or SIGHUP stops the sources; items in flight arrive, or wait on disk for the next start. A second
Ctrl-C exits at once.
Exit status: 0 ended or stopped, 1 failed, 2 refused: nothing was begun.";

/// Run a flow until its sources end or it is stopped
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    #[command(flatten)]
    what: Runnable,
    /// Where durable links lie; by default `kailash-flows/NAME`
    #[arg(long, value_name = "FOLDER")]
    keep: Option<PathBuf>,
    /// Have each node work in a process of its own, which is started again if it dies
    #[arg(long, value_enum, value_name = "HOW")]
    isolate: Option<Isolate>,
    /// Print one JSON object at the end
    #[arg(long)]
    json: bool,
    /// Nothing on stderr while it runs
    #[arg(short, long)]
    quiet: bool,
}

/// Runs the command.
pub(super) fn main(args: &Args, verbose: u8) -> Result<ExitCode> {
    let prepared = args.what.prepare(|document| {
        let keep = args.keep.clone().unwrap_or_else(|| kept_of(&document.name));
        // From here, wherever the paths in the document begin.
        std::path::absolute(&keep).map_err(|error| Refusal::from(Error::io(&keep, error)))
    });
    let refused = match prepared {
        Ok((source, workflow, params, keep)) => {
            match carry(args, verbose, source, (&workflow, &params), &keep)? {
                Ok(code) => return Ok(code),
                Err(refused) => refused,
            }
        }
        Err(refused) => refused,
    };
    refuse(&refused, args.json)
}

fn carry(
    args: &Args,
    verbose: u8,
    source: Source,
    (workflow, params): (&Workflow, &Params),
    keep: &Path,
) -> Result<Result<ExitCode, Refusal>> {
    match FlowCompletion::find(keep, workflow, params) {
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
    let executor = tokio::runtime::Runtime::new().context("cannot make an executor")?;
    let signals = signals::install().context("cannot listen for signals")?;
    let began = Instant::now();
    let flow = {
        let _inside = executor.enter();
        let services = kailash_nodes::default_services().map_err(Issues::from);
        services.and_then(|services| {
            let runtime = FlowRuntime::new(services).in_folder(keep).retain_ledgers();
            match args.isolate {
                None => Started::here(&runtime, workflow, params),
                Some(Isolate::Process) => Started::isolated(runtime, workflow, params, verbose),
            }
        })
    };
    let Started { ended, figures, stop, has_ended } = match flow {
        Ok(flow) => flow,
        Err(issues) => return Ok(Err(Refusal::in_source(source, issues))),
    };
    signals.cancel_with(move || stop());
    let ended = executor.block_on(watched(ended, &*figures, !args.quiet && !args.json));
    let took = began.elapsed();
    let mut completion = None;
    let ended = ended.and_then(|results| {
        if has_ended() {
            completion = FlowCompletion::record(keep, workflow, params, &results)?;
        }
        Ok(results)
    });
    let printed = report(args, &ended, &figures(), took);
    executor.shutdown_timeout(TICK);
    match completion {
        Some(completion) => exit_after(&completion, printed).map(Ok),
        None => decided(printed, if ended.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }).map(Ok),
    }
}

/// Acknowledges the end of a flow whose results were `printed`, and exits. Returns only errors.
fn exit_after(completion: &FlowCompletion, printed: Result<()>) -> Result<ExitCode> {
    decided(printed, ExitCode::SUCCESS)?;
    completion.acknowledge()?;
    // No destructors: a process that is killed from here on looks as if it had failed, yet its next start is from scratch.
    std::process::exit(0)
}

fn report(
    args: &Args,
    ended: &kailash_core::Result<Map>,
    figures: &[NodeStats],
    took: Duration,
) -> Result<()> {
    if args.json { print_json(ended, figures, took) } else { print(ended, figures, took) }
}

/// Where the durable links of a workflow lie unless somebody says otherwise.
fn kept_of(name: &str) -> PathBuf {
    let sign = |sign: char| if sign.is_alphanumeric() || matches!(sign, '-' | '_') { sign } else { '_' };
    let name: String = name.chars().take(100).map(sign).collect();
    PathBuf::from("kailash-flows").join(if name.is_empty() { "flow" } else { &name })
}

/// Waits for the end, and shows meanwhile how it stands if somebody looks on.
async fn watched(
    mut ended: BoxFuture<'static, kailash_core::Result<Map>>,
    figures: &(dyn Fn() -> Vec<NodeStats> + Send + Sync),
    shown: bool,
) -> kailash_core::Result<Map> {
    let mut live = Live::new().filter(|_| shown);
    loop {
        tokio::select! {
            ended = &mut ended => return ended,
            () = tokio::time::sleep(TICK), if live.is_some() => {}
        }
        if let Some(live) = &mut live {
            live.show(figures(), "");
        }
    }
}

/// Prints how it went: a table, the results, and what ended it.
fn print(ended: &kailash_core::Result<Map>, figures: &[NodeStats], took: Duration) -> Result<()> {
    let mut out = out();
    for line in table::lines(figures, &[], took, Paint::stdout(), width()) {
        writeln!(out, "{line}")?;
    }
    for (node, outputs) in ended.iter().flatten() {
        let shown = serde_json::to_string(&Lenient(outputs, &Cell::new(0)))?;
        writeln!(out, "{}", one_line(&format!("{node}: {shown}"), width()))?;
    }
    out.flush()?;
    ended.as_ref().map_or_else(tell, |_| Ok(()))?;
    Ok(())
}

fn tell(error: &Error) -> std::io::Result<()> {
    let (mut err, paint) = (err(), Paint::stderr());
    let place = error.place().map(|place| format!("{place}: ")).unwrap_or_default();
    let text = format!("{place}{}", error.message());
    writeln!(err, "{}: {}", paint.red(format!("error[{}]", error.code())), clean(&text))?;
    match error.hint() {
        Some(hint) => writeln!(err, "   {} {}: {}", paint.cyan("="), paint.green("help"), clean(hint)),
        None => Ok(()),
    }
}

/// Prints one object: `{status, results, nodes, error?, duration_ms}`.
fn print_json(ended: &kailash_core::Result<Map>, figures: &[NodeStats], took: Duration) -> Result<()> {
    let failure = |error: &Error| {
        json!({"kind": error.kind().as_str(), "code": error.code(),
        "message": error.message(), "place": error.place()})
    };
    let nodes = figures.iter().map(|node| {
        json!({
            "node": node.node, "taken": node.taken, "given": node.given, "missed": node.missed,
            "failed": node.failed, "waiting": node.waiting,
            "age_ms": node.age.map(|age| age.as_secs_f64() * 1e3), "error": node.error.as_ref().map(failure),
        })
    });
    let results = Value::from(ended.as_ref().ok().cloned().unwrap_or_default());
    let answer = json!({
        "status": if ended.is_ok() { "ended" } else { "failed" },
        "results": serde_json::to_value(Lenient(&results, &Cell::new(0)))?,
        "nodes": nodes.collect::<Vec<_>>(),
        "error": ended.as_ref().err().map(failure),
        "duration_ms": (took.as_secs_f64() * 1e6).round() / 1e3,
    });
    let mut out = out();
    writeln!(out, "{answer}")?;
    Ok(out.flush()?)
}
