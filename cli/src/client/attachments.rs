//! Sends what a request names by hash to a host, as artifacts: the code of `Python` nodes and functions, and files.

use std::{
    io::Write,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Registry, artifact::ArtifactHash, node::NodeType, path_text, workflow::Document};
use kailash_host_base::artifacts::SigningKey;
use kailash_nodes::code::{Python, is_code_file};
use tempfile::{NamedTempFile, TempPath};

use crate::{
    client::remote::{ClientError, HostClient},
    host::artifact,
    terminal::{
        refusal::Refusal,
        term::{TermPainter, err},
    },
};

/// The files and folders that a request names by their hash.
#[derive(Default)]
pub(crate) struct Attachments {
    paths: Vec<(PathBuf, ArtifactHash)>,
    /// The temporary files among them.
    copies: Vec<TempPath>,
    signing_key: Option<SigningKey>,
}

impl Attachments {
    /// Signs all uploads with the key in `file`, if there is one.
    pub(crate) fn sign_with(&mut self, file: Option<&Path>) -> Result<(), Refusal> {
        self.signing_key = file.map(artifact::keyfile::read).transpose()?;
        Ok(())
    }

    /// Adds a file, or the code in a folder.
    pub(crate) fn add(&mut self, path: &Path) -> Result<ArtifactHash, Error> {
        let hash = artifact::hash_of(path, is_code_file)?;
        self.paths.push((path.to_owned(), hash));
        Ok(hash)
    }

    pub(crate) fn add_text(&mut self, text: &str) -> Result<ArtifactHash, Error> {
        let failed = |error| Error::io(&std::env::temp_dir(), error);
        let mut copy = NamedTempFile::new().map_err(failed)?;
        copy.write_all(text.as_bytes()).map_err(failed)?;
        let hash = self.add(copy.path())?;
        self.copies.push(copy.into_temp_path());
        Ok(hash)
    }

    /// Sets `artifact` in each `Python` node of the document in `file`, and returns whether there was one. A node whose
    /// `path` is not on this machine keeps it, and takes its code from the host.
    pub(crate) fn attach(
        &mut self,
        document: &mut Document,
        file: &Path,
        registry: &Registry,
    ) -> Result<bool, Refusal> {
        let known = self.paths.len();
        let folder = file.parent().filter(|_| document.short_form).unwrap_or(Path::new(""));
        // A program may have a type of its own with this name.
        let is_python =
            |name: &str| registry.get(name).is_ok_and(|of| of.spec().summary == Python::spec().summary);
        for node in document.nodes.iter_mut().filter(|node| is_python(&node.type_name)) {
            let path = node.config.get("path").and_then(|path| path.as_str()).filter(|path| !path.is_empty());
            let path = path.map(|path| folder.join(path_text::decode(path)));
            if let Some(path) = path.filter(|path| path.exists() && !node.config.contains_key("artifact")) {
                node.config.insert("artifact", self.add(&path)?.to_string());
            }
        }
        Ok(self.paths.len() > known)
    }

    /// Uploads what the host lacks.
    pub(crate) async fn upload(&self, client: &HostClient) -> Result<(), ClientError> {
        for (path, hash) in &self.paths {
            if path.join(".venv").is_dir() {
                let label = TermPainter::stderr().yellow("note");
                let note = "is not sent: create it on the host, or the node uses the host's `python3`";
                drop(writeln!(err(), "{label}: `{}/.venv` {note}", path.display()));
            }
            if artifact::put_some(client, path, self.signing_key.as_ref(), is_code_file).await? != *hash {
                let message = format!("`{}` has changed during the deployment", path.display());
                return Err(Error::invalid("artifact.source", message)
                    .with_hint("run the command again")
                    .into());
            }
        }
        Ok(())
    }
}
