//! Prepares the data folder for API keys.

use std::path::Path;

use kailash_core::Result;

use crate::{
    files::{private_folder, write_atomically},
    formats,
};

/// The previous release serves every caller on loopback in a folder without this file, so a rollback depends on it.
const MARKER: &str = "keys-required";
const MARKER_TEXT: &[u8] =
    b"Once this folder has an API key, every caller needs one, on a loopback address too.\n";

/// A data folder that a host has used has at least one of these. Folders that users create beforehand, such as `workflows`,
/// do not count.
const SIGNS_OF_USE: [&str; 3] = ["host-id", "journal/log", "monitor"];

/// Creates the data folder and its marker, if they are missing. Blocks.
pub(crate) fn prepare_folder(data: &Path) -> Result<()> {
    formats::check(data)?;
    private_folder(data)?;

    let marker = data.join(MARKER);
    if marker.symlink_metadata().is_ok() {
        return Ok(());
    }
    write_atomically(&marker, MARKER_TEXT)
}

/// Returns whether a host has started in the folder. Blocks.
pub(super) fn was_used_by_host(data: &Path) -> bool {
    SIGNS_OF_USE.iter().any(|name| data.join(name).exists())
}
