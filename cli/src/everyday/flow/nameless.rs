//! Keeps two documents without a name from sharing their default folder, and with it the positions of their sources.

use std::{
    ffi::OsStr,
    fs, io,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result, workflow::Document};

use super::run::{default_state_dir, state_dir_of};

/// The file in the folder of a flow without a name that holds the name of its document's file.
const OWNER_FILE: &str = "document";

/// Names `document` after its `file`, as a host does, if the folder for flows without a name belongs to another file.
pub(super) fn name_after_file(document: &mut Document, file: &Path) {
    if !document.name.is_empty() {
        return;
    }

    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let shared = default_state_dir(document);
    let own = shared.with_file_name(state_dir_of(&stem).file_name().unwrap_or_default());
    // An owner that is gone may have been renamed to `file`.
    let is_taken = owner_of(&shared, file).is_some_and(|owner| owner != file && owner.exists());
    if is_taken || own != shared && owner_of(&own, file).is_some_and(|owner| owner == file) {
        document.name = stem.as_ref().into();
    }
}

/// Returns the owner of `folder`, which lies beside `file`.
fn owner_of(folder: &Path, file: &Path) -> Option<PathBuf> {
    Some(file.with_file_name(OsStr::from_bytes(&fs::read(folder.join(OWNER_FILE)).ok()?)))
}

/// Records that `folder` belongs to the document in `file`, or to none. A flow without durable links has no folder.
pub(super) fn set_owner(folder: &Path, file: Option<&Path>) -> Result<()> {
    let note = folder.join(OWNER_FILE);
    let written = match file.and_then(Path::file_name) {
        Some(name) => fs::write(&note, name.as_bytes()),
        None => fs::remove_file(&note),
    };
    match written {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(&note, error)),
        _ => Ok(()),
    }
}
