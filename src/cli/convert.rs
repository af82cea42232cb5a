//! `kailash convert`: lossless conversion of a document to another form.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use kailash_core::{
    format::{Syntax, to_text},
    import::translate,
    validate::{Issues, Severity},
    workflow::Dialect,
};

use super::{file, load, refusal::Refusal};

const EXAMPLES: &str = "\
Examples:
  kailash convert export.json --to own --yaml -o flow.yaml
  kailash convert flow.yaml --to export > export.json
  kailash convert order.pipeline.json --yaml      the workflow that a FlowMason pipeline runs as

Forms:
  own      Kailash's native form (see `kailash schema`)
  export   the export format of the Kailash SDK for Python
  builder  nodes as {id, type, config}, connections as {from_node, from_output, to_node, to_input}

Fields that a form does not support are stored under `extra`, so converting back restores the document.";

/// Convert a document to another form
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Workflow document in JSON or YAML, or a FlowMason pipeline; `-` reads stdin
    file: PathBuf,
    /// Form to convert to
    #[arg(long, value_name = "FORM", default_value = "own")]
    to: OutputDialect,
    /// Write YAML; implied by an output file that ends in .yaml or .yml
    #[arg(long)]
    yaml: bool,
    /// Output file [default: stdout]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum OutputDialect {
    Own,
    Export,
    Builder,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let (source, mut document) = load::document(&args.file)?;
    let dialect = match args.to {
        OutputDialect::Own => Dialect::Own,
        OutputDialect::Export => Dialect::Export,
        OutputDialect::Builder => Dialect::Builder,
    };
    let syntax = match &args.output {
        _ if args.yaml => Syntax::Yaml,
        Some(path) => Syntax::of_path(path),
        None => Syntax::Json,
    };
    if dialect == Dialect::Own {
        // Untranslatable parts stay in the document so that nothing is lost. `kailash run` rejects them.
        let mut issues = translate(&mut document, &load::registry());
        issues.iter_mut().for_each(|issue| issue.severity = Severity::Warning);
        if !issues.is_empty() {
            Refusal::in_source(source, Issues(issues)).print()?;
        }
    }
    let text = to_text(&document, dialect, syntax).map_err(Refusal::from)?;
    file::write(args.output.as_deref(), &text)?;
    Ok(ExitCode::SUCCESS)
}
