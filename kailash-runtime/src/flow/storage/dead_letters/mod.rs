//! Dead letters: the items of durable links on which a node has failed for good, and the messages that a source cannot
//! decode.
//!
//! ```text
//! dead-letters/<hash of a node's id>/<id>                    a letter, in MessagePack
//!                                    resend/<id>.<replica>   a letter that the node takes again
//!              ended/                                        see `durable/ended.rs`
//! ```
//! Each letter is a file, so other processes can list, edit and send letters again without a lock, also while the flow
//! is stopped.

pub(in crate::flow) mod files;
mod moving;

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use kailash_core::{
    Error, FormatVersion, Map, Result, RunId, Text, Value,
    exec::Timestamp,
    folders::{rename_durably, sync_parent},
};
use serde::{Deserialize, Serialize};

pub(in crate::flow) use self::moving::{LetterBatch, stage_renamings};
use super::{codec, durable::hash_of};
use crate::journal::StoredError;

pub(in crate::flow) const FORMAT: FormatVersion = FormatVersion::new(1, 0);
pub(in crate::flow) const RESEND_FOLDER: &str = "resend";
const ENDED_FOLDER: &str = "ended";
/// The number of hexadecimal digits in an id.
const ID_DIGITS: usize = 16;

/// The dead letters of one flow. All methods block.
#[derive(Clone, Debug)]
pub struct DeadLetters(PathBuf);

/// A dead letter.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FailedItem {
    /// The id of the letter.
    pub id: Text,
    /// The node that has failed.
    pub node: Text,
    /// The value of the item. For a node that joins several inputs, a map of their values by name.
    pub item: Value,
    /// Why the node has failed.
    pub error: Error,
    /// When it has failed.
    pub failed_at: Timestamp,
}

/// The content of a letter's file.
#[derive(Serialize, Deserialize)]
pub(in crate::flow) struct StoredLetter {
    pub(in crate::flow) format: FormatVersion,
    pub(in crate::flow) node: Text,
    pub(in crate::flow) replica: usize,
    /// The input at which the item arrived, or `None` for the map of a join. That of a source has no name.
    pub(in crate::flow) input: Option<Text>,
    pub(in crate::flow) metadata: codec::ItemMetadata<Map>,
    pub(in crate::flow) item: Value,
    pub(in crate::flow) error: StoredError,
    pub(in crate::flow) failed_at: Timestamp,
}

impl StoredLetter {
    pub(in crate::flow) fn read(path: &Path) -> Result<Self> {
        let bytes = fs::read(path).map_err(|error| Error::io(path, error))?;
        let letter: Self =
            codec::decode(&mut &bytes[..]).map_err(|error| error.at(path.display().to_string()))?;
        FORMAT.check(letter.format).map(|()| letter)
    }

    pub(in crate::flow) fn encode(&self) -> Result<Bytes> {
        let mut bytes = Vec::new();
        codec::check_depth(&self.item)?;
        codec::encode(&mut bytes, self)?;
        Ok(bytes.into())
    }

    /// Writes the file atomically and durably.
    fn write(&self, path: &Path) -> Result<()> {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let suffix = format!("{}.tmp", RunId::generate());
        files::write_all(path.parent().unwrap_or(path), &[(name, self.encode()?)], &suffix)
    }
}

/// Creates the folders above `path` durably.
fn create_parent(path: &Path) -> Result<()> {
    let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty() && !folder.exists())
    else {
        return Ok(());
    };
    create_parent(folder)?;
    fs::create_dir_all(folder).and_then(|()| sync_parent(folder)).map_err(|error| Error::io(folder, error))
}

/// Returns the entries of `folder`, or none if it does not exist.
pub(in crate::flow) fn entries(folder: &Path) -> Result<Vec<fs::DirEntry>> {
    match fs::read_dir(folder).and_then(Iterator::collect) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries.map_err(|error| Error::io(folder, error)),
    }
}

fn is_id(name: &str) -> bool {
    name.len() == ID_DIGITS && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the letters in the `folder` of a node.
pub(in crate::flow) fn letter_files(folder: &Path) -> Result<Vec<fs::DirEntry>> {
    let mut files = entries(folder)?;
    files.retain(|file| file.file_name().to_str().is_some_and(is_id));
    Ok(files)
}

impl DeadLetters {
    /// Returns those of the flow that stores its links [in `folder`](crate::FlowRuntime::in_folder).
    #[must_use]
    pub fn in_folder(folder: &Path) -> Self {
        Self(folder.join("dead-letters"))
    }

    pub(in crate::flow) fn node_folder(&self, node: &str) -> PathBuf {
        self.0.join(hash_of(node))
    }

    /// Returns the folder that keeps the ledgers of the flow after its end.
    pub(super) fn ended_folder(&self) -> PathBuf {
        self.0.join(ENDED_FOLDER)
    }

    /// Returns whether letters were sent to `node` again, and wait for it.
    pub(in crate::flow) fn has_resent(&self, node: &str) -> Result<bool> {
        Ok(!entries(&self.node_folder(node).join(RESEND_FOLDER))?.is_empty())
    }

    /// Returns whether no node has a letter, not even one that was sent again.
    pub(in crate::flow) fn is_empty(&self) -> Result<bool> {
        for node in entries(&self.0)?.iter().map(fs::DirEntry::path).filter(|node| node.is_dir()) {
            if !letter_files(&node)?.is_empty() || !entries(&node.join(RESEND_FOLDER))?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the ids of all letters. Those of one node are in the order of their failure.
    ///
    /// # Errors
    /// Storage errors.
    pub fn ids(&self) -> Result<Vec<Text>> {
        let mut files = Vec::new();
        for node in entries(&self.0)?.iter().filter(|node| node.path().is_dir()) {
            files.extend(letter_files(&node.path())?);
        }
        let mut ids: Vec<Text> =
            files.iter().map(|file| file.file_name().to_string_lossy().as_ref().into()).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    fn path(&self, id: &str) -> Result<PathBuf> {
        let nodes = if is_id(id) { entries(&self.0)? } else { Vec::new() };
        let path = nodes.iter().map(|node| node.path().join(id)).find(|path| path.exists());
        path.ok_or_else(|| Error::missing("dead_letter.unknown", format!("there is no dead letter `{id}`")))
    }

    /// Reads the letter `id`.
    ///
    /// # Errors
    /// Code `dead_letter.unknown`; a damaged file.
    pub fn get(&self, id: &str) -> Result<FailedItem> {
        let StoredLetter { node, item, error, failed_at, .. } = StoredLetter::read(&self.path(id)?)?;
        Ok(FailedItem { id: id.into(), node, item, error: error.into(), failed_at })
    }

    /// Replaces the item of the letter `id`.
    ///
    /// # Errors
    /// As [`DeadLetters::get`]; code `dead_letter.item` unless the item of a join keeps its names.
    pub fn edit(&self, id: &str, item: Value) -> Result<()> {
        let path = self.path(id)?;
        let letter = StoredLetter::read(&path)?;
        let names = |item: &Value| {
            item.as_map().map(|map| map.keys().cloned().collect::<std::collections::BTreeSet<_>>())
        };
        if letter.input.is_none() && names(&item) != names(&letter.item) {
            return Err(Error::invalid(
                "dead_letter.item",
                "the node joins several inputs, so the item must keep their names",
            ));
        }
        StoredLetter { item, ..letter }.write(&path)
    }

    /// Sends the letter `id` to its node again, which takes it within a second, or at its next start. If it fails
    /// again, it becomes a new letter.
    ///
    /// # Errors
    /// As [`DeadLetters::get`].
    pub fn resend(&self, id: &str) -> Result<()> {
        let path = self.path(id)?;
        let replica = StoredLetter::read(&path)?.replica;
        let queued = path.with_file_name(RESEND_FOLDER).join(format!("{id}.{replica}"));
        create_parent(&queued)?;
        rename_durably(&path, &queued)?;
        sync_parent(&path).map_err(|error| Error::io(&path, error))
    }

    /// Deletes the letter `id`.
    ///
    /// # Errors
    /// Code `dead_letter.unknown`; storage errors.
    pub fn remove(&self, id: &str) -> Result<()> {
        let path = self.path(id)?;
        fs::remove_file(&path).map_err(|error| Error::io(&path, error))
    }
}
