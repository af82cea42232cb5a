//! The folder at which the relative paths of nodes start.

use std::path::PathBuf;

use super::DocumentFolder;
use crate::{Error, Result, node::BuildContext, path_text};

/// The service that sets the base directory for the relative paths of nodes. Without it, they are relative to the
/// working directory of the process.
#[derive(Clone, Debug, Default)]
pub struct WorkDir(pub PathBuf);

impl WorkDir {
    /// Returns the folder at which the paths of a node start: that of its document, or else the host's.
    #[must_use]
    pub fn of(cx: &BuildContext<'_>) -> Self {
        let Self(host) = cx.services.get::<Self>().cloned().unwrap_or_default();
        Self(cx.services.get::<DocumentFolder>().map_or_else(|| host.clone(), |folder| host.join(&folder.0)))
    }

    /// Resolves a `path` from a document. An absolute path is unchanged. Bytes that are not UTF-8 are encoded with
    /// [`path_text`].
    #[must_use]
    pub fn resolve(&self, path: &str) -> PathBuf {
        self.0.join(path_text::decode(path))
    }

    /// Like [`WorkDir::resolve`], but validates that the path can be passed to the file system.
    ///
    /// # Errors
    /// Kind `Invalid`, code `file.path`, if the path is empty or contains a NUL character.
    pub fn checked(&self, path: &str) -> Result<PathBuf> {
        let invalid = |message: &str| Err(Error::invalid("file.path", message).at("file path"));
        match path {
            "" => invalid("the path is empty"),
            path if path.contains('\0') => invalid("the path contains a NUL character"),
            path => Ok(self.resolve(path)),
        }
    }
}
