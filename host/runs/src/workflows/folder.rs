//! Loads the documents in `workflows.folder`, which a host registers at startup.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, Registry, Result, Text, Value, Workflow, WorkflowBuilder,
    subflow::{self, SubflowFiles},
    workflow::Document,
};
use kailash_host_base::unusable_files::UnusableFiles;
use kailash_nodes_pipeline::is_pipeline;

use super::{name, store};

/// The reported consequence for a document that cannot be registered.
pub(super) const SKIPPED: &str = "the document is skipped; previously registered versions remain";

/// The name of the manifest of `kailash apply`, without its extension.
pub const MANIFEST_STEM: &str = "kailash";

/// Builds the workflows in `folder`, each paired with its file. A document without a name gets the file's stem. Blocks.
pub(super) fn workflows(
    folder: &Path,
    registry: &Registry,
    unusable: &UnusableFiles,
) -> Vec<(PathBuf, Workflow)> {
    let mut workflows = Vec::new();
    for (name, documents) in documents_by_name(folder, registry, unusable) {
        let files: Vec<String> = documents.iter().map(|(file, _)| format!("`{}`", file.display())).collect();
        for (file, document) in documents {
            // Skip all duplicates: otherwise each would become a new version of the others at every start.
            let built = if files.len() > 1 {
                let message = format!("{} have the same name `{name}`", files.join(" and "));
                Err(Error::invalid("workflow.twice", message)
                    .with_hint("remove or rename all but one of them"))
            } else {
                name::check(&name).and_then(|()| Ok(WorkflowBuilder::from(document).build(registry)?))
            };
            match built {
                Ok(workflow) => workflows.push((file, workflow)),
                Err(error) => unusable.report(&file, SKIPPED, error),
            }
        }
    }
    workflows
}

fn is_abstract_pipeline(file: &Path) -> bool {
    let document = store::read_text(file).and_then(|text| Value::from_json(&text));
    document.is_ok_and(|document| {
        is_pipeline(&document) && document.get("abstract").is_some_and(Value::is_truthy_in_python)
    })
}

/// Reads the document in `file` with the nodes of its sub-flows, and adds the files of those to `parts`.
fn read_expanded(file: &Path, registry: &Registry, parts: &mut Vec<PathBuf>) -> Result<Document> {
    let mut document = store::read_document(file)?;

    let mut files = SubflowFiles::default();
    let expanded = subflow::expand(&mut document, file, registry, &mut files);
    // A file among its own parts is in a cycle, which must be reported.
    if !file.canonicalize().is_ok_and(|file| files.paths().contains(&file)) {
        parts.extend_from_slice(files.paths());
    }
    expanded?;
    Ok(document)
}

fn documents_by_name(
    folder: &Path,
    registry: &Registry,
    unusable: &UnusableFiles,
) -> BTreeMap<Text, Vec<(PathBuf, Document)>> {
    let files = store::list_entries(folder).unwrap_or_else(|error| {
        unusable.report(folder, "the documents in it are skipped", error);
        Vec::new()
    });
    let is_document =
        |path: &PathBuf| matches!(path.extension().and_then(OsStr::to_str), Some("json" | "yaml" | "yml"));

    let mut parts = Vec::new();
    let mut documents = Vec::new();
    for file in files.into_iter().filter(is_document) {
        documents.push((read_expanded(&file, registry, &mut parts), file));
    }

    let mut by_name: BTreeMap<Text, Vec<_>> = BTreeMap::new();
    for (document, file) in documents {
        match document {
            // A sub-flow or a table is no workflow of its own.
            _ if file.canonicalize().is_ok_and(|file| parts.contains(&file)) => {}
            Ok(mut document) => {
                document.set_file(&file);
                if document.name.is_empty() {
                    document.name = file.file_stem().unwrap_or_default().to_string_lossy().as_ref().into();
                }
                by_name.entry(document.name.clone()).or_default().push((file, document));
            }
            // The cases of `kailash test` are stored beside their document.
            Err(_) if file.file_stem().is_some_and(|stem| stem.as_encoded_bytes().ends_with(b".test")) => {}
            // So are the pipelines that exist only to be extended.
            Err(_) if is_abstract_pipeline(&file) => {}
            Err(error) => unusable.report(&file, SKIPPED, error),
        }
    }
    by_name
}
