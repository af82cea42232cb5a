//! The owner of a data folder, who must be able to write to all of it.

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
    let Some((folder, metadata)) = nearest_folder(&data) else { return Ok(()) };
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

/// Under `sudo`, gives the files that this thread creates from now on to the owner of `data`, or of the folder in which
/// it will be created. The host runs as that user, and cannot read the private files of root.
pub(crate) fn write_as_owner(data: &Path) -> Result<()> {
    let data = std::path::absolute(data).map_err(|error| Error::io(data, error))?;
    let Some((folder, metadata)) = nearest_folder(&data) else { return Ok(()) };
    if !geteuid().is_root() || metadata.uid() == 0 {
        return Ok(());
    }

    become_owner(&metadata).map_err(|cause| {
        let hint = format!("run this as the owner of the folder: `sudo -u '#{}'`", metadata.uid());
        Error::io(folder, cause.into()).with_hint(hint)
    })
}

#[cfg(target_os = "linux")]
fn become_owner(folder: &fs::Metadata) -> Result<(), Errno> {
    use rustix::thread::{Gid, Uid, capabilities, set_capabilities, set_thread_res_gid, set_thread_res_uid};

    let rights = capabilities(None)?;
    set_thread_res_gid(None, Gid::from_raw(folder.gid()), None)?;
    set_thread_res_uid(None, Uid::from_raw(folder.uid()), None)?;
    // The thread keeps its rights, because only root can reach a volume of Docker or a folder in `/var/lib/private`.
    set_capabilities(None, rights)
}

/// Only Linux lets a thread have a user of its own.
#[cfg(not(target_os = "linux"))]
fn become_owner(_: &fs::Metadata) -> Result<(), Errno> {
    Err(Errno::NOTSUP)
}

/// Returns `data` or its nearest ancestor that exists. Creating the folder reports a file that is in its way.
fn nearest_folder(data: &Path) -> Option<(&Path, fs::Metadata)> {
    let existing = data.ancestors().find_map(|folder| Some((folder, fs::metadata(folder).ok()?)));
    existing.filter(|(_, metadata)| metadata.is_dir())
}
