//! Sends the code of `Python` nodes to a host with their document, as artifacts.

use std::{
    io::Write,
    path::{Path, PathBuf},
};

use kailash_core::{Error, artifact::ArtifactHash, node::NodeType, path_text, workflow::Document};
use kailash_nodes::code::{Python, is_code_file};

use super::{
    artifact,
    load::registry,
    refusal::Refusal,
    remote::{ClientError, HostClient},
    term::{TermPainter, err},
};

/// The files and folders that documents name by their hash.
#[derive(Default)]
pub(super) struct NodeCode(Vec<(PathBuf, ArtifactHash)>);

impl NodeCode {
    /// Sets `artifact` in each `Python` node of the document in `file`, and returns whether there was one. A node whose
    /// `path` is not on this machine keeps it, and takes its code from the host.
    pub(super) fn attach(&mut self, document: &mut Document, file: &Path) -> Result<bool, Refusal> {
        let known = self.0.len();
        let folder = file.parent().filter(|_| document.short_form).unwrap_or(Path::new(""));
        let registry = registry();
        // A program may have a type of its own with this name.
        let is_python =
            |name: &str| registry.get(name).is_ok_and(|of| of.spec().summary == Python::spec().summary);
        for node in document.nodes.iter_mut().filter(|node| is_python(&node.type_name)) {
            let path = node.config.get("path").and_then(|path| path.as_str()).filter(|path| !path.is_empty());
            let path = path.map(|path| folder.join(path_text::decode(path)));
            if let Some(path) = path.filter(|path| path.exists() && !node.config.contains_key("artifact")) {
                let hash = artifact::hash_of(&path, is_code_file)?;
                node.config.insert("artifact", hash.to_string());
                self.0.push((path, hash));
            }
        }
        Ok(self.0.len() > known)
    }

    /// Uploads what the host lacks.
    pub(super) async fn upload(&self, client: &HostClient) -> Result<(), ClientError> {
        for (path, hash) in &self.0 {
            if path.join(".venv").is_dir() {
                let label = TermPainter::stderr().yellow("note");
                let note = "is not sent: create it on the host, or the node uses the host's `python3`";
                drop(writeln!(err(), "{label}: `{}/.venv` {note}", path.display()));
            }
            if artifact::put_some(client, path, is_code_file).await? != *hash {
                let message = format!("`{}` has changed during the deployment", path.display());
                return Err(Error::invalid("artifact.source", message)
                    .with_hint("run the command again")
                    .into());
            }
        }
        Ok(())
    }
}
