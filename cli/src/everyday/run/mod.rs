//! `kailash run`: runs a workflow and prints its results.

mod environment;
mod execute;
mod inputs;
mod listener;
mod options;
mod progress;
#[cfg(feature = "redis")]
mod remote;
mod runtime;
mod summary;
mod values;

use std::process::ExitCode;

use anyhow::Result;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use kailash_core::{
    Workflow,
    exec::{FailurePolicy, Priority},
    validate::Issues,
};

#[cfg(feature = "redis")]
pub(crate) use self::options::parse_seconds;
pub(crate) use self::{
    execute::{RunRequest, execute_and_report, print_warnings},
    options::RunOptions,
    summary::{format_millis, write_given_values, write_outputs, write_value},
};
use crate::{
    local::{journal, load::WorkflowArgs},
    terminal::{
        exit::{EXIT_REFUSED, exit_with},
        json_output,
        refusal::{Refusal, source::SourceText},
        warning::warn,
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash run flow.yaml
  kailash run flow.yaml --inputs           list its inputs
  kailash run flow.yaml --param read.file_path=today.csv --param limit=10
  kailash run flow.yaml --var limit=80     set one of its vars
  kailash run flow.yaml --params values.json --runtime parallel
  kailash run flow.yaml --runtime distributed --redis redis://10.0.0.5    on workers: `kailash worker`
  kailash run flow.yaml --output count.result     print one output alone
  cat flow.json | kailash run - --json --events 2>events.jsonl
  kailash run flow.yaml --journal runs     journal the run, so that `kailash resume` can continue it
  kailash run order.pipeline.json --params inputs.json    a FlowMason pipeline; without inputs, its sample_input

Parameters: --param overrides --params, which overrides the document's `parameters`. A value is parsed as JSON
(42, true, [1, 2], \"text\"), or else used as text.

--json prints one object: run_id, status (completed, failed, cancelled, refused), results by node and output,
outputs (if the document declares any), output (of a pipeline), errors (node, kind, code, message, retry,
item, inputs), warnings (if any: the same, with a count), skipped, duration_ms. Non-finite numbers (NaN)
become null.

Ctrl-C cancels the run and prints the partial results. A second Ctrl-C exits immediately. SIGHUP suspends a
run that has a journal, and cancels any other run.
Exit status: 0 completed, 1 failed or cancelled, 2 refused before anything started.";

/// Run a workflow
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    workflow: WorkflowArgs,
    /// Effect of a failed node on the rest of the run; overrides the document
    #[arg(long, value_name = "POLICY")]
    on_failure: Option<FailurePolicyArg>,
    /// Priority of the run's tasks in worker queues; a node can override it
    #[arg(long, default_value = "normal", value_parser = priority_parser())]
    priority: Priority,
    /// List the inputs of the workflow instead of running it; with --json, print them as a JSON Schema
    #[arg(long)]
    inputs: bool,
    #[command(flatten)]
    options: RunOptions,
}

/// Returns the parser for `--priority`.
fn priority_parser() -> impl TypedValueParser<Value = Priority> {
    let names = PossibleValuesParser::new(Priority::ALL.map(Priority::as_str));
    names.map(|name| Priority::named(&name).unwrap_or_default())
}

/// The effect of a failed node on the rest of the run. The run fails in every case.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum FailurePolicyArg {
    /// Start no further nodes
    FailFast,
    /// Skip the nodes that depend on the failed node
    SkipDependents,
    /// Run dependent nodes whose required inputs are available
    Continue,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    if args.inputs {
        return match args.workflow.prepare(|_| Ok(())) {
            Ok((_, workflow, ..)) => inputs::list(&workflow, args.options.json).map(|()| ExitCode::SUCCESS),
            Err(refusal) => report_refusal(&refusal, args.options.json),
        };
    }
    let refused = match prepare(args) {
        Ok((source, workflow, request)) => {
            match execute_and_report(&args.options, source, &workflow, request)? {
                Ok(code) => {
                    if code != ExitCode::SUCCESS
                        && !args.options.json
                        && !args.options.events
                        && let Some(hint) = args.workflow.folder_hint(workflow.document())
                    {
                        // A closed stderr must not change the exit status.
                        drop(warn(&hint));
                    }
                    return Ok(code);
                }
                Err(refusal) => refusal,
            }
        }
        Err(refusal) => refusal,
    };
    report_refusal(&refused, args.options.json)
}

/// Reports why a run was refused, and returns the exit status.
pub(crate) fn report_refusal(refusal: &Refusal, json: bool) -> Result<ExitCode> {
    let json_printed = if json { json_output::print_refused(refusal) } else { Ok(()) };
    let printed = json_printed.and_then(|()| Ok(refusal.print()?));
    exit_with(printed, ExitCode::from(EXIT_REFUSED))
}

fn prepare(args: &Args) -> Result<(SourceText, Workflow, RunRequest), Refusal> {
    let (source, workflow, params, journal) = args.workflow.prepare(|document| {
        if let Some(policy) = args.on_failure {
            document.on_failure = Some(match policy {
                FailurePolicyArg::FailFast => FailurePolicy::FailFast,
                FailurePolicyArg::SkipDependents => FailurePolicy::SkipDependents,
                FailurePolicyArg::Continue => FailurePolicy::Continue,
            });
        }
        if args.options.timeout.is_some() {
            document.timeout_ms = None;
        }
        args.options.journal.as_deref().map(journal::open).transpose()
    })?;
    if let Err(issues) = Issues::check_new(workflow.warnings()) {
        return Err(Refusal::in_source(source, issues));
    }
    Ok((source, workflow, RunRequest::Start { params, priority: args.priority, journal }))
}
