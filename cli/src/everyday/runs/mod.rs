//! `kailash runs`: lists, shows and controls the runs of a host, and inspects those in a journal.

mod control;
mod list;
mod outcome;
mod prune;
mod report;
mod retry;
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

pub(crate) use self::{
    list::search,
    outcome::{EXIT_TIMED_OUT, RunReport, WaitOptions, print_started},
    retry::end_text,
};
use crate::{
    client::remote::HostOptions,
    local::{executor::block_on, journal},
    terminal::{
        exit::exit_with,
        refusal::Refusal,
        term::{TermPainter, out, sanitize},
        warning::warn,
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash runs list --status failed --since 2h       on a host
  kailash runs show last --values
  kailash runs retry last
  kailash runs watch                                 follow its runs live
  kailash runs --journal runs                        in the journal of `kailash run --journal runs`
  kailash runs --journal runs show last
  kailash runs --journal runs prune --ended-days 30
  kailash runs --journal runs salvage --to saved     recover runs from a damaged journal

In a journal, an `open` run has not ended: it is running in another process, or was interrupted, and
`kailash resume` resumes it. A `suspended` run waits for a time or for a signal.";

/// List, show, retry and control the runs of a host, or inspect those of a journal
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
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
    List(list::Args),
    Show(show::Args),
    Watch(watch::Args),
    Wait(control::WaitArgs),
    Retry(Box<retry::Args>),
    Signal(control::SignalArgs),
    Cancel(control::CancelArgs),
    /// Resume a run that a host quarantined after repeated crashes
    Resume(control::Args),
    /// Delete a run of a host that has ended
    #[command(alias = "rm", alias = "delete")]
    Remove(control::Args),
    /// Print the history of a run in a journal, one JSON object per line
    Events {
        /// Run id, a prefix or suffix of it, or `last`
        run: String,
    },
    Prune(prune::Args),
    Salvage(salvage::Args),
}

impl Args {
    /// Returns whether a command that works on both means the host. Naming a host outweighs `KAILASH_JOURNAL`.
    fn means_host(&self, host: &HostOptions) -> bool {
        self.journal.is_none() || !host.arguments().is_empty()
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let as_json = args.json;
    match &args.command {
        Some(RunsCommand::List(list)) if args.means_host(&list.host) => block_on(list::main(list, as_json))?,
        Some(RunsCommand::Show(show)) if args.means_host(&show.host) => {
            block_on(show::from_host(show, as_json))?
        }
        Some(RunsCommand::Watch(watch)) => watch::main(watch, as_json),
        Some(RunsCommand::Wait(wait)) => block_on(control::wait(wait, as_json))?,
        Some(RunsCommand::Retry(retry)) => block_on(retry::main(retry, as_json))?,
        Some(RunsCommand::Signal(signal)) => block_on(control::signal(signal))?,
        Some(RunsCommand::Cancel(run)) => block_on(control::cancel(run, as_json))?,
        Some(RunsCommand::Resume(run)) => block_on(control::post(run, "resume", as_json))?,
        Some(RunsCommand::Remove(run)) => block_on(control::remove(run))?,
        _ => in_journal(args),
    }
}

fn in_journal(args: &Args) -> Result<ExitCode> {
    let Some(folder) = &args.journal else {
        let issue = Issue::error("journal.none", "no journal folder given");
        let hint = "pass --journal FOLDER, or set KAILASH_JOURNAL; `kailash runs list` asks a host";
        return Err(Refusal::from_issue(issue.hint(hint)).into());
    };
    let needs_host = match &args.command {
        Some(RunsCommand::List(list)) => !list.filters.query().is_empty(),
        Some(RunsCommand::Show(show)) => show.values,
        _ => false,
    };
    if needs_host {
        let issue = Issue::error("cli.usage", "filters and --values work on a host, not on a journal");
        return Err(Refusal::from_issue(issue.hint("omit --journal and unset KAILASH_JOURNAL")).into());
    }
    journal::ensure_exists(folder)?;
    if let Some(RunsCommand::Salvage(salvage)) = &args.command {
        return salvage::main(folder, salvage, args.json);
    }
    let journal = journal::open(folder)?;
    let printed = block_on(async {
        match &args.command {
            Some(RunsCommand::Show(show)) => show::from_journal(&journal, show, args.json).await,
            Some(RunsCommand::Events { run }) => show::events(&journal, run).await,
            Some(RunsCommand::Prune(prune)) => prune::main(&journal, prune, args.json).await,
            _ => list_journal(&journal, args.json).await,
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

async fn list_journal(journal: &Journal, as_json: bool) -> Result<()> {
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
