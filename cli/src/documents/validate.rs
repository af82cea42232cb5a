//! `kailash validate`: reports the issues that `run` or `flow run` would report, without running anything.

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use anyhow::Result;
use kailash_core::{
    expr::UNKNOWN_NAME,
    validate::{Issue, Issues, Severity},
    workflow::{Edge, Qos},
};
use kailash_runtime::{FlowRuntime, LocalRuntime, RunError, Runtime};
use serde::Serialize;

use crate::{
    local::load,
    terminal::{
        exit::{EXIT_REFUSED, exit_with},
        params,
        refusal::{
            Refusal,
            diagnostics::{self, plural},
            source::SourceText,
        },
        term::{TermPainter, out},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash validate flow.yaml
  kailash validate flow.yaml --param read.file_path=today.csv
  kailash validate camera.yaml --flow
  kailash validate flow.json --json | jq '.issues[] | select(.severity == \"error\")'

A document is valid if `kailash run` or `kailash flow run` accepts it, and its expressions call no unknown name.
All problems are reported together, with line, column and hint. Warnings do not make a document invalid.
A variable that an Expression or Template always needs and no --param sets is a warning. If the document
declares inputs or outputs it is an error, except with --flow. A declared input needs no value.
Free variables in Python code can only be checked at run time.
Exit status: 0 valid, 2 invalid.";

/// The maximum number of issues whose line and column are looked up for the JSON output.
const MAX_LOCATED_ISSUES: usize = 200;

/// Check a workflow without running it
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Workflow document, JSON or YAML; `-` reads stdin
    file: PathBuf,
    #[command(flatten)]
    params: params::ParamArgs,
    /// Check the document as a flow, even if `kailash run` accepts it
    #[arg(long)]
    flow: bool,
    /// Print one JSON object: `{"valid", "issues": [{"severity", "code", "node", "message", "hint", "place", "line",
    /// "column"}]}`
    #[arg(long)]
    json: bool,
}

/// A document that can run, with its warnings.
struct ValidDocument {
    source: SourceText,
    nodes: usize,
    connections: usize,
    /// Whether it was accepted as a flow, not as a run.
    is_flow: bool,
    warnings: Vec<Issue>,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let (mut refusal, mut valid) = match check(args) {
        Ok(valid) => {
            let ValidDocument { source, nodes, connections, is_flow, warnings } = valid;
            let suffix = if is_flow { "; for `kailash flow run`" } else { "" };
            let summary = format!("{}, {}{suffix}", plural(nodes, "node"), plural(connections, "connection"));
            (Refusal::in_source(source, Issues(warnings)), Some(summary))
        }
        Err(refusal) => (refusal, None),
    };
    // A run only warns, because it may never reach the name.
    for issue in refusal.issues.iter_mut().filter(|issue| issue.code == UNKNOWN_NAME) {
        issue.severity = Severity::Error;
        valid = None;
    }
    let code = if valid.is_some() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_REFUSED) };
    let printed =
        if args.json { print_json(&refusal, valid.as_deref()) } else { print(&refusal, valid.as_deref()) };
    exit_with(printed, code)
}

fn print(refusal: &Refusal, valid: Option<&str>) -> Result<()> {
    refusal.print()?;
    if let Some(summary) = valid {
        let name = refusal.name().unwrap_or_default();
        let mut out = out();
        writeln!(out, "{name}: {} ({summary})", TermPainter::stdout().green("valid"))?;
        out.flush()?;
    }
    Ok(())
}

fn check(args: &Args) -> Result<ValidDocument, Refusal> {
    let (source, mut document) = load::local_document(&args.file)?;
    args.params.set_vars(&mut document)?;
    let params = args.params.load_files()?;
    load::enter_folder(&document)?;
    let (source, workflow) = load::workflow(source, document)?;
    let params = params.resolve(&workflow)?;
    let services = kailash_nodes::default_services()?;
    // No folder has an empty path, so the result does not depend on the stored state of an earlier start.
    let flows = FlowRuntime::new(services.clone()).in_folder("");
    let as_flow =
        || without_caller_inputs(flows.check(&workflow, &params).map_err(RunError::Refused)).map(|()| true);
    let needs_flow = |edge: &Edge| edge.stream.is_some_and(|link| link.qos != Qos::Reliable);
    let checked = if args.flow || workflow.edges().iter().any(needs_flow) {
        as_flow()
    } else {
        let as_run = without_caller_inputs(LocalRuntime::new(services).check(&workflow, &params));
        match as_run {
            // A run of an endless source would never deliver a result.
            Ok(()) if workflow.endless_source().is_some() => Ok(as_flow().is_ok()),
            Ok(()) => {
                let suggests_flow = workflow.node_for_flows().is_some() && !workflow.has_signature();
                Ok(suggests_flow && as_flow().is_ok())
            }
            // A flow would start without the variable, and then fail on every item.
            Err(RunError::Refused(issues))
                if workflow.has_signature() && issues.errors().any(|issue| issue.code == "input.missing") =>
            {
                Err(RunError::Refused(issues))
            }
            Err(refused) => as_flow().or(Err(refused)),
        }
    };
    match checked {
        Ok(is_flow) => {
            let nodes = workflow.nodes().len();
            let connections = workflow.edges().len();
            let mut warnings = [workflow.warnings(), &workflow.variable_warnings(&params)].concat();
            if is_flow {
                warnings.extend(FlowRuntime::warnings(&workflow));
            }
            if let Err(issues) = Issues::check_new(&warnings) {
                return Err(Refusal::in_source(source, issues));
            }
            Ok(ValidDocument { source, nodes, connections, is_flow, warnings })
        }
        Err(RunError::Refused(Issues(mut issues))) => {
            issues.extend_from_slice(workflow.warnings());
            Err(Refusal::in_source(source, Issues(issues)))
        }
        Err(RunError::Unfinished(unfinished)) => Err(unfinished.error.into()),
        Err(RunError::Lost { error, .. }) => Err(error.into()),
        Err(suspended @ RunError::Suspended { .. }) => {
            Err(Refusal::from_issue(Issue::error("internal", suspended.to_string())))
        }
    }
}

/// Removes the issues about declared inputs that have no value. Those come from the caller of each run.
fn without_caller_inputs(checked: Result<(), RunError>) -> Result<(), RunError> {
    let Err(RunError::Refused(mut issues)) = checked else { return checked };
    let is_declared = |issue: &Issue| issue.place.as_ref().is_some_and(|place| place.starts_with("inputs."));
    issues.0.retain(|issue| issue.code != "input.missing" || !is_declared(issue));

    if issues.errors().next().is_none() { Ok(()) } else { Err(RunError::Refused(issues)) }
}

#[derive(Serialize)]
struct ValidationJson<'a> {
    valid: bool,
    issues: Vec<IssueJson<'a>>,
}

#[derive(Serialize)]
struct IssueJson<'a> {
    severity: Severity,
    code: &'a str,
    node: Option<&'a str>,
    message: &'a str,
    hint: Option<&'a str>,
    place: Option<String>,
    /// The file of the sub-flow that `place`, `line` and `column` refer to.
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<&'a str>,
    line: Option<usize>,
    column: Option<usize>,
}

/// Prints the JSON object. `valid` is `Some` for a document that can run.
pub(crate) fn print_json(refusal: &Refusal, valid: Option<&str>) -> Result<()> {
    let issues = refusal.issues.iter().enumerate().map(|(index, issue)| {
        let source = refusal.source.as_deref().filter(|_| index < MAX_LOCATED_ISSUES);
        let position = diagnostics::position(issue, source);
        let (text, place) = diagnostics::resolve(issue, refusal.source.as_deref());
        IssueJson {
            severity: issue.severity,
            code: &issue.code,
            node: issue.node.as_deref(),
            message: &issue.message,
            hint: issue.hint.as_deref(),
            place,
            file: text.map(|text| text.name.as_str()).filter(|name| Some(*name) != refusal.name()),
            line: position.map(|at| at.line),
            column: position.map(|at| at.column),
        }
    });
    let output = ValidationJson { valid: valid.is_some(), issues: issues.collect() };
    let mut out = out();
    serde_json::to_writer(&mut out, &output).map_err(io::Error::from)?;
    out.write_all(b"\n")?;
    Ok(out.flush()?)
}
