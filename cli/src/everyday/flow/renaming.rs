//! Moves the default folder of a flow whose name changes, also when that change is undone.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, Result,
    folders::{list_paths, rename_durably},
    log::Folder,
    workflow::Document,
};

use super::run::state_dir_of;

/// The file that holds the name of a folder before its renaming, for as long as the document states its former name.
const FORMER_NAME_FILE: &str = "former-name";

/// Returns the folder that the flow takes over, if it has no `folder` of its own yet.
pub(super) fn former_folder(document: &Document, folder: &Path) -> Option<PathBuf> {
    if folder.exists() {
        return None;
    }
    if let Some(former_name) = document.former_name() {
        let stated = folder.with_file_name(state_dir_of(former_name).file_name()?);
        if stated.is_dir() {
            return Some(stated);
        }
    }

    // The document that undoes a renaming does not know the later name.
    let name = folder.file_name()?.as_encoded_bytes();
    let had_name =
        |other: &PathBuf| fs::read(other.join(FORMER_NAME_FILE)).is_ok_and(|former| former == name);
    list_paths(folder.parent()?).ok()?.into_iter().find(had_name)
}

/// Renames the `former` folder to `folder`, and keeps its note of the former name in line with `document`.
pub(super) fn take_over(document: &Document, former: Option<&Path>, folder: &Path) -> Result<()> {
    if let Some(former) = former {
        // The lock shows that no process still runs the flow under its former name.
        let _lock = Folder::open(former)?;
        let note = former.join(FORMER_NAME_FILE);
        fs::write(&note, former.file_name().unwrap_or_default().as_encoded_bytes())
            .map_err(|error| Error::io(&note, error))?;
        rename_durably(former, folder)?;
    }

    if document.former_name().is_some() {
        return Ok(());
    }
    let note = folder.join(FORMER_NAME_FILE);
    match fs::remove_file(&note) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(&note, error)),
        _ => Ok(()),
    }
}
