//! Checks that this user can write to a data folder, before a host fails at some file in it.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

use kailash_core::{Error, Result};
use rustix::{
    fs::{Access, access},
    io::Errno,
    process::geteuid,
};

/// Checks `data`, or the folder in which a host would create it.
pub(crate) fn check_writable(data: &Path) -> Result<()> {
    let data = std::path::absolute(data).map_err(|error| Error::io(data, error))?;
    let existing = data.ancestors().find_map(|folder| Some((folder, fs::metadata(folder).ok()?)));
    // Creating the folder reports a file that is in its way.
    let Some((folder, metadata)) = existing.filter(|(_, metadata)| metadata.is_dir()) else { return Ok(()) };
    let user = geteuid().as_raw();
    let (cause, hint) = match access(folder, Access::WRITE_OK | Access::EXEC_OK) {
        Err(cause @ Errno::ACCESS) => {
            let owner = metadata.uid();
            let repair = format!(
                "`chown -R {user}` it, or set `fsGroup` in Kubernetes, or choose another with `--data`"
            );
            (cause, format!("this is user {user}, and user {owner} owns the folder: {repair}"))
        }
        Err(cause @ Errno::ROFS) => {
            (cause, "mount a volume there, or choose another folder with `--data`".into())
        }
        _ => return Ok(()),
    };
    Err(Error::io(folder, cause.into()).with_hint(hint))
}
