//! `kailash run`: runs a workflow and prints what it gave.

#[cfg(feature = "redis")]
mod away;
mod carry;
mod how;
mod inputs;
mod listen;
mod progress;
mod runtime;
mod summary;
mod values;

use std::process::ExitCode;

use anyhow::Result;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use kailash_core::{
    Workflow,
    exec::{FailurePolicy, Priority},
};

#[cfg(feature = "redis")]
pub(super) use self::how::seconds;
pub(super) use self::{
    carry::{Work, out},
    how::How,
};
use super::{
    answer,
    entry::{REFUSED, decided},
    journal,
    load::Runnable,
    refusal::Refusal,
    source::Source,
};

const EXAMPLES: &str = "\
Examples:
  kailash run flow.yaml
  kailash run flow.yaml --inputs           what it takes
  kailash run flow.yaml --param read.file_path=today.csv --param limit=10
  kailash run flow.yaml --params values.json --runtime parallel
  kailash run flow.yaml --runtime distributed --redis redis://10.0.0.5    on workers: `kailash worker`
  kailash run flow.yaml --json | jq .results
  cat flow.json | kailash run - --json --events 2>events.jsonl
  kailash run flow.yaml --journal runs     keep what is done: `kailash resume` goes on after a crash

Parameters: --param goes before --params, which goes before the document's own `parameters`. A value is read as JSON
(42, true, [1, 2], \"text\"), else taken as text.

--json prints one object: run_id, status (completed, failed, cancelled, refused), results by node and output,
errors (node, kind, code, message, retry), skipped, duration_ms. Numbers that JSON does not know (NaN) become null.

Ctrl-C cancels the run: what is done is printed. A second Ctrl-C exits at once. SIGHUP cancels it too, but suspends a
run that has a journal.
Exit status: 0 completed, 1 failed or cancelled, 2 refused: nothing was begun.";

/// Run a workflow
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    #[command(flatten)]
    what: Runnable,
    /// What a failed node means for the rest; goes before the document's
    #[arg(long, value_name = "POLICY")]
    on_failure: Option<OnFailure>,
    /// How urgent its nodes are where they wait for workers, unless they say so themselves
    #[arg(long, default_value = "normal", value_parser = urgency())]
    priority: Priority,
    /// List the inputs that the workflow takes, and run nothing; with --json as a JSON Schema
    #[arg(long)]
    inputs: bool,
    #[command(flatten)]
    how: How,
}

/// Reads a priority.
fn urgency() -> impl TypedValueParser<Value = Priority> {
    let names = PossibleValuesParser::new(Priority::ALL.map(Priority::as_str));
    names.map(|name| Priority::named(&name).unwrap_or_default())
}

/// What a failed node means for the rest of the run. The run is failed in every case.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum OnFailure {
    /// Nothing more is started
    FailFast,
    /// What depends on it is skipped
    SkipDependents,
    /// What depends on it runs wherever its required inputs are there
    Continue,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    if args.inputs {
        return match args.what.prepare(|_| Ok(())) {
            Ok((_, workflow, ..)) => inputs::list(&workflow, args.how.json).map(|()| ExitCode::SUCCESS),
            Err(refusal) => refuse(&refusal, args.how.json),
        };
    }
    let refused = match prepare(args) {
        Ok((source, workflow, work)) => match out(&args.how, source, &workflow, work)? {
            Ok(code) => return Ok(code),
            Err(refusal) => refusal,
        },
        Err(refusal) => refusal,
    };
    refuse(&refused, args.how.json)
}

/// Tells why a run did not begin.
pub(super) fn refuse(refused: &Refusal, json: bool) -> Result<ExitCode> {
    let answered = if json { answer::refused(refused) } else { Ok(()) };
    let printed = answered.and_then(|()| Ok(refused.print()?));
    decided(printed, ExitCode::from(REFUSED))
}

fn prepare(args: &Args) -> Result<(Source, Workflow, Work), Refusal> {
    let (source, workflow, params, journal) = args.what.prepare(|document| {
        if let Some(policy) = args.on_failure {
            document.on_failure = Some(match policy {
                OnFailure::FailFast => FailurePolicy::FailFast,
                OnFailure::SkipDependents => FailurePolicy::SkipDependents,
                OnFailure::Continue => FailurePolicy::Continue,
            });
        }
        if args.how.timeout.is_some() {
            document.timeout_ms = None;
        }
        args.how.journal.as_deref().map(journal::open).transpose()
    })?;
    Ok((source, workflow, Work::Begin { params, priority: args.priority, journal }))
}
