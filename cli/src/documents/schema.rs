//! `kailash schema`: the JSON Schema of workflow documents, of one node type's config, or of one workflow's inputs
//! or outputs.

mod aliases;
mod config;
mod document;
mod subschemas;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use kailash_core::Workflow;

use crate::{
    local::load,
    terminal::{file, refusal::Refusal},
};

const EXAMPLES: &str = "\
Examples:
  kailash schema > kailash.schema.json              enable completion and validation in an editor
  kailash schema --node CSVReader                   the config schema of one node type
  kailash schema --inputs flow.yaml                 the input schema of one workflow
  kailash schema --outputs flow.yaml                the output schema of one workflow

In an editor with the YAML language server, start a document with
  # yaml-language-server: $schema=kailash.schema.json";

/// Print the JSON Schema of workflow documents, with every node type and its config
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Print the config schema of this node type instead
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Print the input schema of the workflow in this file instead
    #[arg(long, value_name = "FILE", conflicts_with = "node")]
    inputs: Option<PathBuf>,
    /// Print the output schema of the workflow in this file instead
    #[arg(long, value_name = "FILE", conflicts_with_all = ["node", "inputs"])]
    outputs: Option<PathBuf>,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let schema = match (&args.node, &args.inputs, &args.outputs) {
        (Some(name), ..) => load::registry().get(name).map_err(Refusal::from)?.schema().clone(),
        (_, Some(path), _) => workflow(path)?.input_schema(),
        (.., Some(path)) => workflow(path)?.output_schema(),
        (None, None, None) => document::schema(&load::registry()),
    };
    file::write(None, &format!("{schema:#}\n"))?;
    Ok(ExitCode::SUCCESS)
}

fn workflow(path: &Path) -> Result<Workflow, Refusal> {
    let (source, document) = load::local_document(path)?;
    Ok(load::workflow(source, document)?.1)
}
