//! `kailash runs`: inspects the runs in a journal, and watches or controls the runs of a host.

mod control;
mod prune;
mod report;
mod salvage;
mod show;
mod timeline;
mod watch;

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::Subcommand;
use kailash_core::{RunStatus, validate::Issue};
use kailash_host_runs::runs::RunOrigin;
use kailash_runtime::{Journal, Summary};
use serde_json::{Value as Json, json};

use super::{
    entry::exit_with,
    journal,
    refusal::Refusal,
    term::{TermPainter, out, sanitize},
    warning::warn,
};

const EXAMPLES: &str = "\
Examples:
  kailash runs --journal runs
  kailash runs --journal runs --json | jq '.[] | select(.status == \"open\") | .run_id'
  kailash runs --journal runs show last
  kailash runs --journal runs events last
  kailash runs --journal runs prune --ended-days 30
  kailash runs --journal runs salvage --to saved     recover runs from a damaged journal
  kailash runs watch                                 watch the runs of a running host

An `open` run has not ended: it is running in another process, or was interrupted. `kailash resume` resumes
an interrupted run. A `suspended` run waits for a time or for a signal.";

/// List, show and delete the runs of a journal, or watch, resume and cancel those of a host
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Folder of the journal
    #[arg(long, value_name = "FOLDER", env = "KAILASH_JOURNAL", global = true)]
    journal: Option<PathBuf>,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Option<RunsCommand>,
}

#[derive(Debug, Subcommand)]
enum RunsCommand {
    #[command(flatten)]
    Journal(JournalCommand),
    Salvage(salvage::Args),
    Watch(watch::Args),
    /// Resume a run that a host quarantined after repeated crashes
    Resume(control::Args),
    /// Cancel a run of a host
    Cancel(control::Args),
}

/// The commands that need an undamaged journal.
#[derive(Debug, Subcommand)]
enum JournalCommand {
    /// Show the times, outcome and history of one run
    Show {
        /// Run id, a prefix or suffix of it, or `last`
        run: String,
    },
    /// Print the journaled history of a run, one JSON object per line
    Events {
        /// Run id, a prefix or suffix of it, or `last`
        run: String,
    },
    Prune(prune::Args),
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    // These commands send requests to a host and do not open its journal.
    match &args.command {
        Some(RunsCommand::Watch(watch)) => return watch::main(watch, args.json),
        Some(RunsCommand::Resume(run)) => return control::main(run, "resume", args.json),
        Some(RunsCommand::Cancel(run)) => return control::main(run, "cancel", args.json),
        _ => {}
    }
    let Some(folder) = &args.journal else {
        let issue = Issue::error("journal.none", "no journal folder given");
        return Err(Refusal::from_issue(issue.hint("pass --journal FOLDER, or set KAILASH_JOURNAL")).into());
    };
    journal::ensure_exists(folder)?;
    let command = match &args.command {
        Some(RunsCommand::Salvage(salvage)) => return salvage::main(folder, salvage, args.json),
        Some(RunsCommand::Journal(command)) => Some(command),
        _ => None,
    };
    let journal = journal::open(folder)?;
    let printed = journal::block_on(async {
        match command {
            None => list(&journal, args.json).await,
            Some(JournalCommand::Show { run }) => show::show(&journal, run, args.json).await,
            Some(JournalCommand::Events { run }) => show::events(&journal, run).await,
            Some(JournalCommand::Prune(prune)) => prune::main(&journal, prune, args.json).await,
        }
    })?;
    exit_with(printed, ExitCode::SUCCESS)
}

/// Returns the status of a run, which is `open` until it ends or is suspended.
fn status_name(run: &Summary) -> &'static str {
    match run.status() {
        RunStatus::Running => "open",
        status => status.as_str(),
    }
}

fn summary_json(run: &Summary) -> Json {
    json!({
        "run_id": run.run.to_string(),
        "workflow": run.workflow.as_str(),
        "status": status_name(run),
        "began": run.began,
        "ended": run.end.as_ref().map(|end| end.at),
        "records": run.records,
        "waits": run.wait,
        "started_by": RunOrigin::from_labels(&run.labels),
        "error": run.end.as_ref().and_then(|end| end.error.as_ref()).map(|error| json!({
            "kind": error.kind().as_str(), "code": error.code(), "message": error.to_string(), "hint": error.hint(),
        })),
    })
}

/// Returns the runs in start order, and warns of each that cannot be read.
async fn readable_runs(journal: &Journal) -> Result<Vec<Summary>> {
    let mut summaries = Vec::new();
    for run in journal::list_runs(journal).await? {
        match journal.summary(run).await {
            Ok(summary) => summaries.push(summary),
            Err(error) => warn(&format!("cannot read the run {run}: {error}"))?,
        }
    }
    Ok(summaries)
}

async fn list(journal: &Journal, as_json: bool) -> Result<()> {
    let summaries = readable_runs(journal).await?;
    let mut out = out();
    if as_json {
        writeln!(out, "{:#}", Json::from(summaries.iter().map(summary_json).collect::<Vec<_>>()))?;
        return Ok(out.flush()?);
    }
    let paint = TermPainter::stdout();
    for run in &summaries {
        let status = status_name(run);
        let painted = match status {
            "completed" => paint.green(format!("{status:<9}")),
            "open" | "suspended" => paint.yellow(format!("{status:<9}")),
            _ => paint.red(format!("{status:<9}")),
        };
        let name = sanitize(&run.workflow).into_owned();
        writeln!(out, "{}  {painted}  {}  {:>6} records  {name}", run.run, run.began, run.records)?;
    }
    Ok(out.flush()?)
}
