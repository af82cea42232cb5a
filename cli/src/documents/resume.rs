//! `kailash resume`: resumes a journaled run after a crash.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use kailash_core::{
    Workflow,
    format::{Syntax, to_text},
    validate::Issue,
    workflow::Dialect,
};

use crate::{
    everyday::run::{RunOptions, RunRequest, execute_and_report, report_refusal},
    local::{
        executor::block_on,
        journal,
        load::{self, change_dir},
    },
    terminal::refusal::{Refusal, source::SourceText},
};

const EXAMPLES: &str = "\
Examples:
  kailash runs --journal runs                 list the runs and their status
  kailash resume last --journal runs
  kailash resume 01a1fe70 --journal runs --json

Finished nodes do not run again. Nodes that were in flight run again with the same idempotency keys. A node
with side effects that does not send its key fails instead, because its outcome is unknown.
Exit status: as for `kailash run`; 2 if the run has already ended.";

/// Resume an interrupted run
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Run id, a prefix or suffix of it, or `last`
    run: String,
    /// Base folder for relative paths in nodes [default: the folder in which the run started]
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    options: RunOptions,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let refused = match prepare(args)? {
        Ok((source, workflow, request)) => {
            match execute_and_report(&args.options, source, &workflow, request)? {
                Ok(code) => return Ok(code),
                Err(refusal) => refusal,
            }
        }
        Err(refusal) => refusal,
    };
    report_refusal(&refused, args.options.json)
}

fn prepare(args: &Args) -> Result<Result<(SourceText, Workflow, RunRequest), Refusal>> {
    let Some(folder) = &args.options.journal else {
        let issue = Issue::error("journal.none", "no journal folder given");
        return Ok(Err(Refusal::from_issue(issue.hint("pass --journal FOLDER, or set KAILASH_JOURNAL"))));
    };
    let journal = match journal::open_existing(folder) {
        Ok(journal) => journal,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let journaled = block_on(async {
        let run = journal::find_run(&journal, &args.run).await?;
        journal.load(run).await.map_err(Refusal::from)
    })?;
    let journaled = match journaled {
        Ok(journaled) => journaled,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let original_dir = journaled
        .labels()
        .get(journal::FOLDER_LABEL)
        .and_then(|folder| folder.as_str())
        .map(kailash_core::path_text::decode);
    if let Some(folder) = args.dir.clone().or(original_dir)
        && let Err(refusal) = change_dir(&folder)
    {
        return Ok(Err(refusal));
    }
    let text = to_text(journaled.document(), Dialect::Own, Syntax::Json)?;
    let source = SourceText::new(format!("run {}", journaled.run()), text, Syntax::Json);
    Ok(match journaled.workflow_builder().build(&load::registry()) {
        Ok(workflow) => {
            Ok((source, workflow, RunRequest::Resume { journaled: Box::new(journaled), journal }))
        }
        Err(issues) => Err(Refusal::in_source(source, issues)),
    })
}
