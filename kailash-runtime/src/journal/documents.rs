//! The documents with which a run began, as its first record stores them.

use std::collections::BTreeMap;

use bytes::Bytes;
use kailash_core::{
    Result, Text, Value, Workflow,
    exec::BlobStore,
    format::{document_of, write},
    workflow::{Dialect, DocumentFiles},
};

use super::Payload;

/// The documents of a workflow in the journal's encoding.
pub(crate) struct EncodedDocuments {
    /// The workflow's own document.
    pub(crate) outermost: Bytes,
    /// The documents that its nodes have read from files, if there are any.
    pub(crate) files: Option<Bytes>,
}

impl EncodedDocuments {
    pub(crate) fn of(workflow: &Workflow) -> Result<Self> {
        let outermost = Payload::encode_value(&write(workflow.document(), Dialect::Own)?)?;
        if workflow.files().is_empty() {
            return Ok(Self { outermost, files: None });
        }

        let mut files = BTreeMap::new();
        for (path, document) in workflow.files() {
            // Such a document is not translated yet, so only its own dialect keeps its meaning.
            files.insert(path, write(document, document.dialect)?);
        }
        Ok(Self { outermost, files: Some(Payload::encode_value(&files)?) })
    }
}

/// Decodes [`EncodedDocuments::files`].
pub(super) async fn decode_files(stored: Payload, blobs: &dyn BlobStore) -> Result<DocumentFiles> {
    let written: BTreeMap<Text, Value> = stored.decode(blobs).await?;
    written.into_iter().map(|(path, document)| Ok((path, document_of(&document)?))).collect()
}
