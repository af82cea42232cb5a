//! Makes the read-only files of a deployment appear as `files` in the host's folder, where nodes also write.

use std::{
    env, fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result};

/// The name of the folder, both beside the documents and on the host.
pub(crate) const FILES: &str = "files";

/// Links `files` in `folder` to the folder that `KAILASH_FILES` names, if that is set.
pub(crate) fn link(folder: Option<&Path>) -> Result<()> {
    let Some(target) = env::var_os("KAILASH_FILES").map(PathBuf::from) else { return Ok(()) };
    let link = folder.unwrap_or(Path::new("")).join(FILES);
    if fs::read_link(&link).is_ok_and(|linked| linked == target) {
        return Ok(());
    }
    symlink(&target, &link).map_err(|error| {
        Error::io(&link, error).with_hint("move it away, or remove the variable KAILASH_FILES")
    })
}
