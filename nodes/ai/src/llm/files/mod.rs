//! Model files: a cache of artifacts with names, filled from a Hugging Face hub or from local files.
//!
//! ```text
//! hub ──HEAD: size, checksum──> GET, resumable ──> downloads/ ──verify, evict, rename──> store/ <── index/ (names)
//! ```

mod cache;
mod checksum;
mod download;
mod folder;
mod hub;
mod index;
mod model;
mod part;
mod request;
pub(super) mod split;
#[cfg(test)]
pub(super) mod tests;

use std::{fs, io, path::Path};

pub use cache::ModelCache;
use kailash_core::{Error, Result};
pub use model::CachedModel;
pub use request::{DownloadProgress, ModelDownload};

/// Converts the `result` of an operation on `path`, with `None` for a missing file.
fn if_exists<T>(path: &Path, result: io::Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some).map_err(|error| Error::io(path, error)),
    }
}

/// Returns the names in `folder` that consist of a hash, a dot and a suffix. The cache creates no others.
fn own_file_names(folder: &Path) -> Result<Vec<String>> {
    let is_own = |name: &String| name.split_once('.').is_some_and(|(hash, _)| checksum::is_hex(hash, 64));
    let mut names = Vec::new();
    for entry in if_exists(folder, fs::read_dir(folder))?.into_iter().flatten() {
        let entry = entry.map_err(|error| Error::io(folder, error))?;
        names.extend(entry.file_name().into_string().ok().filter(is_own));
    }
    Ok(names)
}
