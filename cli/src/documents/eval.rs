//! `kailash eval`: evaluates an expression or a template outside of a workflow.

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::Result;
use kailash_core::{
    Map,
    data_warnings::DataWarnings,
    exec::{Clock, SystemClock, Timestamp},
    expr::{EvaluationTime, Expr, Template},
    validate::Issue,
};

use crate::terminal::{params, refusal::Refusal, term::out, warning::warn};

const EXAMPLES: &str = "\
Examples:
  kailash eval \"topic.split('/')[1]\" --param topic=tele/plug7/SENSOR
  kailash eval 'readings|average|round(1)' --params item.json
  kailash eval --template 'Report of {{ now().date() }}' --now 2026-03-02T12:30:00Z

The value of an expression is printed as JSON, and a template as text.
Exit status: 0 evaluated, 2 invalid or failed.";

/// Try an expression or a template
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Expression in Jinja2 syntax, without `{{ }}`
    #[arg(allow_hyphen_values = true)]
    expression: String,
    /// Value of a variable. Parsed as JSON, or else used as text
    #[arg(long, value_name = "NAME=VALUE")]
    param: Vec<String>,
    /// JSON or YAML file with a map of variables; `-` reads stdin
    #[arg(long, value_name = "FILE")]
    params: Option<PathBuf>,
    /// Render EXPRESSION as a template
    #[arg(long)]
    template: bool,
    /// Result of `now()`, in RFC 3339 [default: the current time]
    #[arg(long, value_name = "TIME")]
    now: Option<jiff::Timestamp>,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let variables = params::read_variables(args.params.as_deref(), &args.param)?;
    let now = args.now.map(|now| Timestamp::from_unix_micros(now.as_microsecond()));
    let _now = EvaluationTime::set(now.unwrap_or_else(|| SystemClock::default().now()));
    let mut data_warnings = DataWarnings::default();
    let (text, warnings) = data_warnings.collect(|| evaluate(args, variables)).map_err(Refusal::from)?;
    for warning in warnings.into_iter().chain(data_warnings.examples().map(Issue::from_error)) {
        let hint = warning.hint.map(|hint| format!("; {hint}")).unwrap_or_default();
        warn(&format!("{}{hint}", warning.message))?;
    }
    let mut out = out();
    writeln!(out, "{text}")?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the text to print, and the warnings about the source.
fn evaluate(args: &Args, variables: Map) -> kailash_core::Result<(String, Vec<Issue>)> {
    if args.template {
        let template = Template::compile(&args.expression)?;
        return Ok((template.render(variables)?, template.warnings("template").collect()));
    }
    let expression = Expr::compile(&args.expression)?;
    Ok((expression.eval(variables)?.to_json()?, expression.warnings("expression").collect()))
}
