//! The files that the sub-flows of a document were read from, so that an issue can name its own file and line.

use std::{collections::BTreeMap, path::PathBuf};

use super::prefixes_of;
use crate::format::SourceText;

/// The files of the sub-flows of a document.
#[derive(Clone, Debug, Default)]
pub struct SubflowFiles {
    /// The text of each document, by the name of its file.
    pub(super) texts: BTreeMap<String, SourceText>,
    /// Where the nodes of each group are written, by its id.
    pub(super) origins: BTreeMap<String, Origin>,
    /// All documents and tables, with their links resolved.
    pub(super) paths: Vec<PathBuf>,
}

/// Where a document is written.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    /// The name of its file, unless that is the one of the outermost document.
    pub(super) file: Option<String>,
    /// What precedes its own places there, such as `nodes.press.config.document.` for one that is written inline.
    pub(super) path: String,
}

impl Origin {
    /// Returns a `place` of the document as [`SubflowFiles::resolve`] takes it.
    pub(super) fn place(&self, place: &str) -> String {
        match &self.file {
            Some(file) => format!("{file}, {}{place}", self.path),
            None => format!("{}{place}", self.path),
        }
    }
}

impl SubflowFiles {
    /// Returns whether no file was read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Returns the files that were read as sub-flows or as tables, with their links resolved.
    #[must_use]
    pub fn paths(&self) -> &[PathBuf] {
        &self.paths
    }

    /// Returns the text that holds `place`, unless that is the outermost one, and the place within that text.
    pub(crate) fn resolve(&self, place: &str) -> (Option<&SourceText>, String) {
        let place = self.before_expansion(place).unwrap_or_else(|| place.to_owned());
        for (name, text) in &self.texts {
            if let Some(inner) = place.strip_prefix(name.as_str()).and_then(|rest| rest.strip_prefix(", ")) {
                return (Some(text), inner.to_owned());
            }
        }
        (None, place)
    }

    /// Returns where a place in a node of a sub-flow is written.
    fn before_expansion(&self, place: &str) -> Option<String> {
        let path = place.strip_prefix("nodes.")?;
        let (group, origin) = prefixes_of(path).rev().find_map(|id| self.origins.get_key_value(id))?;

        let inner = &path[group.len() + 1..];
        // A node has the vars that its document declares.
        match inner.split_once('.') {
            Some((_, var)) if var.starts_with("vars.") => Some(origin.place(var)),
            _ => Some(origin.place(&format!("nodes.{inner}"))),
        }
    }
}
