//! Writes many small files durably, with as many syncs as one takes. All functions block.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use kailash_core::{Error, Result};

use super::create_parent;

/// Creates or replaces `files` in `folder`, each by its name. Each appears whole or not at all, also after a crash.
///
/// Until then their names end with `suffix`, which no other writer of the same files may use meanwhile.
pub(in crate::flow) fn write_all(folder: &Path, files: &[(String, Bytes)], suffix: &str) -> Result<()> {
    let temporary: Vec<PathBuf> =
        files.iter().map(|(name, _)| folder.join(format!("{name}.{suffix}"))).collect();
    let Some(first) = temporary.first() else { return Ok(()) };
    create_parent(first)?;

    let write = || {
        let opened = File::open(folder)?;
        for (path, (_, bytes)) in temporary.iter().zip(files) {
            fs::write(path, bytes)?;
        }
        sync_all(&opened, &temporary)?;

        for (path, (name, _)) in temporary.iter().zip(files) {
            fs::rename(path, folder.join(name))?;
        }
        opened.sync_all()
    };
    write().map_err(|error| {
        for path in &temporary {
            drop(fs::remove_file(path));
        }
        Error::io(folder, error)
    })
}

/// Syncs `paths`, which are on the file system of `folder`.
///
/// Only a sync of the whole file system covers several files. It also waits for what other programs have written, so a
/// single file does without it.
#[cfg(feature = "compression")]
fn sync_all(folder: &File, paths: &[PathBuf]) -> io::Result<()> {
    if paths.len() > 1 { Ok(rustix::fs::syncfs(folder)?) } else { sync_each(paths) }
}

/// The smallest build of this crate cannot sync a file system.
#[cfg(not(feature = "compression"))]
fn sync_all(_: &File, paths: &[PathBuf]) -> io::Result<()> {
    sync_each(paths)
}

fn sync_each(paths: &[PathBuf]) -> io::Result<()> {
    paths.iter().try_for_each(|path| File::open(path)?.sync_all())
}
