//! `kailash schema`: the JSON Schema of workflow documents, of one node type's config, or of one workflow's inputs.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;

use super::{file, load, refusal::Refusal};

const EXAMPLES: &str = "\
Examples:
  kailash schema > kailash.schema.json              enable completion and validation in an editor
  kailash schema --node CSVReader                   the config schema of one node type
  kailash schema --inputs flow.yaml                 the input schema of one workflow

In an editor with the YAML language server, start a document with
  # yaml-language-server: $schema=kailash.schema.json";

/// Print the JSON Schema of workflow documents
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Print the config schema of this node type instead
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Print the input schema of the workflow in this file instead
    #[arg(long, value_name = "FILE", conflicts_with = "node")]
    inputs: Option<PathBuf>,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let schema = match (&args.node, &args.inputs) {
        (Some(name), _) => load::registry()?.get(name).map_err(Refusal::from)?.schema().clone(),
        (None, Some(path)) => {
            let (source, document) = load::document(path)?;
            load::workflow(source, document)?.1.input_schema()
        }
        (None, None) => kailash_core::format::schema(),
    };
    file::write(None, &format!("{schema:#}\n"))?;
    Ok(ExitCode::SUCCESS)
}
