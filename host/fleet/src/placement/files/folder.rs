//! The folder in which a host keeps the progress of one move. All functions that use the disk block.
//!
//! ```text
//! datasets/NAME                            the data set
//! datasets/.moves/MIGRATION/NAME/staging/  the copy that is arriving
//!                                incoming  the receiver's receipt
//!                                outgoing  the sender's receipt
//! ```
//! The folder is beside the data set, because a rename cannot leave a file system.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, Result, Text,
    folders::{readable_paths, sync_folder},
    log::{create_private_folder, disk_error},
};
use kailash_edge::orchestration::Workload;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::manifest::{ManifestDigest, invalid_request};

const DATA_SETS: &str = "datasets";
const MODELS: &str = "models";
const INCOMING: &str = "incoming";
const OUTGOING: &str = "outgoing";

/// No workload has a name that starts with a dot.
const MOVES: &str = ".moves";

/// The name that a folder gets before it is deleted, so that it disappears at once.
pub(super) const TRASH: &str = ".trash";

/// What a receiver has done with a copy.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum IncomingReceipt {
    /// It has given the copy its name, if that name now has this inode. `shared` is from the copy's digest.
    Arrived { inode: u64, shared: Text },
    /// It has other files of that name, which a rollback must leave alone.
    Refused,
}

/// What a sender has sent.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OutgoingReceipt {
    pub(super) digest: ManifestDigest,
    pub(super) progress: SendProgress,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum SendProgress {
    /// The receiver has a complete copy, and may or may not have cut over.
    Synchronized,
    /// The receiver has confirmed the cut-over, and the workload has left this host.
    CutOver,
    /// The same in a rollback. The workload counts as present until it is deleted, so that a rollback that restarts finds it.
    Returned,
}

/// The paths of one workload in one migration.
#[derive(Debug)]
pub(super) struct MoveFolder {
    pub(super) workload: Workload,
    /// The data set or the model.
    pub(super) original: PathBuf,
    pub(super) path: PathBuf,
}

impl MoveFolder {
    pub(super) fn new(data: &Path, migration: &str, workload: &Workload) -> Result<Self> {
        let encoded = utf8_percent_encode(migration, NON_ALPHANUMERIC).to_string();
        if !(1..=255).contains(&encoded.len()) {
            return Err(invalid_request("the id of the migration is empty or too long"));
        }
        let (parent, name) = locate(data, workload)?;
        let path = parent.join(MOVES).join(encoded).join(name);
        Ok(Self { workload: workload.clone(), original: parent.join(name), path })
    }

    /// Returns the path of a workload, and its folders in all migrations.
    pub(super) fn all(data: &Path, workload: &Workload) -> Result<(PathBuf, Vec<Self>)> {
        let (parent, name) = locate(data, workload)?;
        let migrations = readable_paths(&parent.join(MOVES)).filter_map(|path| migration_of(&path));
        let folders = migrations.filter_map(|migration| Self::new(data, &migration, workload).ok());
        Ok((parent.join(name), folders.collect()))
    }

    pub(super) fn incoming(&self) -> Result<Option<IncomingReceipt>> {
        load(&self.path.join(INCOMING))
    }

    pub(super) fn set_incoming(&self, receipt: &IncomingReceipt) -> Result<()> {
        self.store(&self.path.join(INCOMING), receipt)
    }

    pub(super) fn outgoing(&self) -> Result<Option<OutgoingReceipt>> {
        load(&self.path.join(OUTGOING))
    }

    pub(super) fn set_outgoing(&self, receipt: &OutgoingReceipt) -> Result<()> {
        self.store(&self.path.join(OUTGOING), receipt)
    }

    /// Makes the original count as present again, and protects it from the clean-up.
    pub(super) fn keep_original(&self) -> Result<()> {
        match self.outgoing()?.filter(|receipt| receipt.progress != SendProgress::Synchronized) {
            Some(receipt) => {
                self.set_outgoing(&OutgoingReceipt { progress: SendProgress::Synchronized, ..receipt })
            }
            None => Ok(()),
        }
    }

    /// If this migration has brought the original here, returns the shared digest with which it arrived.
    pub(super) fn arrival(&self) -> Result<Option<Text>> {
        Ok(match self.incoming()? {
            Some(IncomingReceipt::Arrived { inode, shared }) if inode_of(&self.original)? == Some(inode) => {
                Some(shared)
            }
            _ => None,
        })
    }

    /// Takes the name from the original, durably.
    pub(super) fn discard_original(&self) -> Result<()> {
        let trash = self.path.join(TRASH);
        remove(&trash)?;
        rename(&self.original, &trash)?;
        self.original.parent().map_or(Ok(()), sync)
    }

    /// Replaces a file within this folder atomically and durably.
    pub(super) fn store(&self, path: &Path, value: &impl Serialize) -> Result<()> {
        let temporary = path.with_extension("new");
        let write = || {
            path.parent().map_or(Ok(()), create_private_folder)?;
            let mut file = File::create(&temporary)?;
            file.write_all(&serde_json::to_vec(value)?)?;
            file.sync_all()?;
            fs::rename(&temporary, path)
        };
        write().map_err(|error| file_error("write", path, &error))?;
        // Each folder below the data folder may be new.
        let data = self.original.ancestors().nth(2).unwrap_or(&self.path);
        let folders = path.ancestors().skip(1).take_while(|folder| folder.starts_with(data));
        folders.filter(|folder| !folder.as_os_str().is_empty()).try_for_each(sync)
    }
}

/// Returns the folder that contains a workload, and the workload's name in it.
fn locate<'w>(data: &Path, workload: &'w Workload) -> Result<(PathBuf, &'w str)> {
    // Only parsing checks that the name is a single component.
    workload.to_string().parse::<Workload>()?;
    match workload {
        Workload::DataSet(name) => Ok((data.join(DATA_SETS), name.as_str())),
        Workload::Model(name) => Ok((data.join(MODELS), name.as_str())),
        _ => Err(invalid_request(&format!("`{workload}` is neither a data set nor a model"))),
    }
}

/// Returns the folders that have a subfolder for each migration.
pub(super) fn moves_folders(data: &Path) -> [PathBuf; 2] {
    [DATA_SETS, MODELS].map(|parent| data.join(parent).join(MOVES))
}

/// Returns the id of the migration that such a subfolder belongs to.
pub(super) fn migration_of(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_str().filter(|name| *name != TRASH)?;
    Some(percent_decode_str(name).decode_utf8().ok()?.into_owned())
}

/// Reads a file that [`MoveFolder::store`] has written.
pub(super) fn load<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let read = fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    if_found(read).map_err(|error| file_error("read", path, &error))
}

/// Returns the inode of `path` without following a link, or `None` if the name is free.
pub(super) fn inode_of(path: &Path) -> Result<Option<u64>> {
    let metadata = if_found(path.symlink_metadata()).map_err(|error| file_error("read", path, &error))?;
    Ok(metadata.map(|metadata| metadata.ino()))
}

/// Deletes a file or a folder, if it exists.
pub(super) fn remove(path: &Path) -> Result<()> {
    let removed = path
        .symlink_metadata()
        .and_then(|found| if found.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) });
    if_found(removed).map(drop).map_err(|error| file_error("delete", path, &error))
}

pub(super) fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).map_err(|error| file_error("rename", from, &error))
}

pub(super) fn sync(path: &Path) -> Result<()> {
    sync_folder(path).map_err(|error| file_error("sync", path, &error))
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}

pub(super) fn file_error(action: &str, path: &Path, error: &io::Error) -> Error {
    let error = disk_error(error, &format!("cannot {action} `{}`", path.display()));
    if error.code() == "log.full" {
        error.with_hint("free some disk space, or choose another host")
    } else {
        error
    }
}
