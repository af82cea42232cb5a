//! Tells new data folders, where the first key also closes the loopback address, from those of release 0.1.0.

use std::{io, path::Path};

use kailash_core::Result;

use crate::host::{formats, private_folder, whole_file};

const MARKER: &str = "keys-required";
const MARKER_TEXT: &[u8] =
    b"Once this folder has an API key, every caller needs one, on a loopback address too.\n";

/// A data folder that was in use has at least one of these. Folders that people make beforehand, such as `workflows`, do not count.
const SIGNS_OF_USE: [&str; 4] = ["host-id", "keys.json", "journal/log", "monitor"];

/// Makes the data folder if it is missing, and marks it if it is new. Blocks.
pub(in crate::host) fn prepare_folder(data: &Path) -> Result<()> {
    formats::check(data)?;
    private_folder(data)?;
    if is_legacy_folder(data) || has_marker(data) {
        return Ok(());
    }
    whole_file(&data.join(MARKER), MARKER_TEXT)
}

/// Whether an earlier release made the folder. Blocks.
pub(super) fn is_legacy_folder(data: &Path) -> bool {
    // In this order, because another process may be writing the marker and then the first key.
    SIGNS_OF_USE.iter().any(|name| data.join(name).exists()) && !has_marker(data)
}

/// A marker that is damaged or cannot be read counts: without it the loopback address would be open.
fn has_marker(data: &Path) -> bool {
    let is_absent =
        |error: io::Error| matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
    !data.join(MARKER).symlink_metadata().is_err_and(is_absent)
}
