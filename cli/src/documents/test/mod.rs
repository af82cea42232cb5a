//! `kailash test`: runs the test cases that are stored beside workflow documents.

mod cases;
mod diff;
mod discovery;
mod expectation;
mod report;
mod snapshot_file;
mod suite;

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use kailash_core::validate::Issue;

use self::{
    report::TestReport,
    suite::{SuiteFiles, TestSuite},
};
use crate::{
    everyday::run::report_refusal,
    local::load::change_dir,
    terminal::{exit::exit_with, refusal::Refusal},
};

const EXAMPLES: &str = "\
Examples:
  kailash test                             all NAME.test.yaml in and below this folder
  kailash test order.yaml                  the cases in order.test.yaml
  kailash test order.yaml --filter retry   those with `retry` in their name
  kailash test order.yaml --update         write the snapshots to order.test.snap

A file of cases:
  cases:
    - name: adds the tax
      inputs: {read.file_path: orders.csv}
      fakes: {rate: {result: 0.2}}
      expect: {values: {total.result: 120}}
    - name: a flow raises the alarm
      items: {presses: [{at: 0, item: {payload: stopped}}]}
      until: 10m
      expect: {items: {standing.raised: [{seconds: 300}]}}

Nodes without a fake run their real code, with all their side effects.
Exit status: 0 all cases passed, 1 a case failed, 2 refused before any case ran.";

/// Run the test cases of workflows
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Workflow document, its NAME.test.yaml, or a folder to search
    #[arg(value_name = "FILE", default_value = ".")]
    files: Vec<PathBuf>,
    /// Text that the name of a case must contain
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,
    /// Write the snapshots instead of comparing them
    #[arg(long)]
    update: bool,
    /// Base folder for relative paths in nodes
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
    /// Print the results as one JSON object
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let suites = match prepare(args) {
        Ok(suites) => suites,
        Err(refusal) => return report_refusal(&refusal, args.json),
    };
    let mut report = TestReport::new(args.json);
    for suite in suites {
        suite.run(args.filter.as_deref(), args.update, &mut report)?;
    }
    let code = if report.has_failures() { ExitCode::FAILURE } else { ExitCode::SUCCESS };
    exit_with(report.finish(), code)
}

/// Reads the files relative to the current directory, then changes to `--dir` and checks every case.
fn prepare(args: &Args) -> Result<Vec<TestSuite>, Refusal> {
    let paths = discovery::find(&args.files)?;
    let files = paths.iter().map(|path| SuiteFiles::read(path, args.dir.is_some()));
    let files = files.collect::<Result<Vec<_>, _>>()?;
    if let Some(dir) = &args.dir {
        change_dir(dir)?;
    }
    let suites = files.into_iter().map(TestSuite::build).collect::<Result<Vec<_>, _>>()?;
    if let Some(filter) = &args.filter
        && !suites.iter().any(|suite| suite.has_case_with(filter))
    {
        let issue = Issue::error("test.none", format!("no case has `{filter}` in its name"));
        return Err(Refusal::from_issue(issue.hint("run without `--filter` to see all cases")));
    }
    Ok(suites)
}
