//! Marks new data folders, in which the first API key also ends keyless loopback access.
//!
//! Folders of release 0.1.0 have no marker.

use std::{io, path::Path};

use kailash_core::Result;

use crate::{
    files::{private_folder, write_atomically},
    formats,
};

const MARKER: &str = "keys-required";
const MARKER_TEXT: &[u8] =
    b"Once this folder has an API key, every caller needs one, on a loopback address too.\n";

/// A data folder that a host has used has at least one of these. Folders that users create beforehand, such as `workflows`,
/// do not count.
const SIGNS_OF_USE: [&str; 3] = ["host-id", "journal/log", "monitor"];

/// Creates the data folder if it is missing, and marks it if it is new. Blocks.
pub(crate) fn prepare_folder(data: &Path) -> Result<()> {
    formats::check(data)?;
    private_folder(data)?;
    if is_legacy_folder(data) || has_marker(data) {
        return Ok(());
    }
    write_atomically(&data.join(MARKER), MARKER_TEXT)
}

/// Returns whether a host has started in the folder. Blocks.
pub(super) fn was_used_by_host(data: &Path) -> bool {
    SIGNS_OF_USE.iter().any(|name| data.join(name).exists())
}

/// Returns whether an earlier release created the folder. Blocks.
pub(super) fn is_legacy_folder(data: &Path) -> bool {
    // In this order, because another process may be writing the marker and then the first key.
    (was_used_by_host(data) || data.join("keys.json").exists()) && !has_marker(data)
}

/// Returns whether the marker exists. A damaged or unreadable marker counts, because the loopback address would be open
/// otherwise.
fn has_marker(data: &Path) -> bool {
    let is_absent =
        |error: io::Error| matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
    !data.join(MARKER).symlink_metadata().is_err_and(is_absent)
}
