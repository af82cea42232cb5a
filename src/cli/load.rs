//! From a file's name to a document and a workflow.

use std::path::{Path, PathBuf};

use kailash_core::{
    Registry, Result, Services, Workflow, WorkflowBuilder,
    format::read,
    validate::Issue,
    workflow::{Document, Params},
};
use kailash_nodes::{ServiceOptions, policy::NodePolicy};

use super::{params::ParamArgs, refusal::Refusal, source::Source};

/// The workflow that a command runs, with what it is given.
#[derive(Debug, clap::Args)]
pub(super) struct Runnable {
    /// The document, JSON or YAML; `-` reads stdin
    file: PathBuf,
    #[command(flatten)]
    params: ParamArgs,
    /// The folder that relative paths of nodes start from
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
}

impl Runnable {
    /// Reads files from where the user stands, then goes to `--dir`, where the paths in the document begin. `before` is done there
    /// where the user stands, and may change the document.
    pub(super) fn prepare<T>(
        &self,
        before: impl FnOnce(&mut Document) -> Result<T, Refusal>,
    ) -> Result<(Source, Workflow, Params, T), Refusal> {
        let (source, mut document) = document(&self.file)?;
        let params = self.params.files()?;
        let done = before(&mut document)?;
        if let Some(dir) = &self.dir {
            go_to(dir)?;
        }
        let (source, workflow) = workflow(source, document)?;
        let params = params.of(&workflow)?;
        Ok((source, workflow, params, done))
    }
}

/// Goes to the folder where the paths in a document begin.
pub(super) fn go_to(folder: &Path) -> Result<(), Refusal> {
    std::env::set_current_dir(folder).map_err(|error| {
        let message = format!("cannot go to `{}`: {error}", folder.display());
        Refusal::of(Issue::error("cli.dir", message).hint("name an existing folder"))
    })
}

/// Every node type of this build.
pub(super) fn registry() -> Result<Registry> {
    let mut registry = Registry::new();
    kailash_nodes::register_all(&mut registry)?;
    Ok(registry)
}

/// Every node type of this build and their services, both under `policy`.
pub(super) fn confined(policy: NodePolicy) -> Result<(Registry, Services)> {
    let mut registry = registry()?;
    policy.guard(&mut registry, None)?;
    Ok((registry, kailash_nodes::services(ServiceOptions { policy, ..ServiceOptions::default() })?))
}

/// Reads the document in the file at `path`, or on stdin for `-`.
pub(super) fn document(path: &Path) -> Result<(Source, Document), Refusal> {
    let source = Source::read(path)?;
    match read(&source.text, source.syntax) {
        Ok(document) => Ok((source, document)),
        Err(issues) => Err(Refusal::in_source(source, issues)),
    }
}

/// Validates the document that `source` held.
pub(super) fn workflow(source: Source, document: Document) -> Result<(Source, Workflow), Refusal> {
    match WorkflowBuilder::from(document).build(&registry()?) {
        Ok(workflow) => Ok((source, workflow)),
        Err(issues) => Err(Refusal::in_source(source, issues)),
    }
}
