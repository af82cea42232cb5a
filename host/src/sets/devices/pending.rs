//! `downloads.json`: the artifacts that a device has fetched, whole or in part, for versions that it has not applied.
//!
//! The store also holds what local users have uploaded. This list tells what the device may delete when it gives a
//! version up, also after a power loss.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use kailash_core::{Error, FormatVersion, Result, Text, artifact::ArtifactHash};
use kailash_host_base::{
    artifacts::Artifacts,
    files::{remove_if_present, write_atomically},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

const FORMAT: FormatVersion = FormatVersion::new(1, 0);

type ArtifactsBySet = BTreeMap<Text, BTreeSet<ArtifactHash>>;

#[derive(Serialize, Deserialize)]
struct StoredDownloads {
    format: FormatVersion,
    sets: ArtifactsBySet,
}

/// A handle to the list. Its methods block.
#[derive(Clone)]
pub(super) struct PendingDownloads {
    file: PathBuf,
    artifacts: Artifacts,
}

impl PendingDownloads {
    pub(super) fn new(data: &Path, artifacts: &Artifacts) -> Self {
        Self { file: data.join("downloads.json"), artifacts: artifacts.clone() }
    }

    pub(super) fn sets(&self) -> Result<Vec<Text>> {
        Ok(self.read()?.into_keys().collect())
    }

    /// Lists `hashes` before their downloads start.
    pub(super) fn add(&self, set: &Text, hashes: impl IntoIterator<Item = ArtifactHash>) -> Result<()> {
        let mut sets = self.read()?;
        sets.entry(set.clone()).or_default().extend(hashes);
        self.write(sets)
    }

    /// Takes `code` off the list for good, because an applied version loads it.
    pub(super) fn keep(&self, code: &BTreeSet<ArtifactHash>) -> Result<()> {
        let mut sets = self.read()?;
        for hashes in sets.values_mut() {
            hashes.retain(|hash| !code.contains(hash));
        }
        self.write(sets)
    }

    /// Deletes the listed artifacts of `set` that are not `needed`.
    pub(super) fn discard(&self, set: &Text, needed: &BTreeSet<ArtifactHash>) -> Result<()> {
        let mut sets = self.read()?;
        let Some(hashes) = sets.get_mut(set) else { return Ok(()) };

        // The artifacts go first, which also makes room for the list on a full disk.
        for hash in hashes.difference(needed) {
            self.artifacts.store()?.remove(hash)?;
        }
        hashes.retain(|hash| needed.contains(hash));
        self.write(sets)
    }

    /// A damaged file counts as empty, since it must not block a device that is out of reach.
    fn read(&self) -> Result<ArtifactsBySet> {
        match fs::read(&self.file).map(|text| serde_json::from_slice(&text)) {
            Ok(Ok(StoredDownloads { format, sets })) => FORMAT.check(format).map(|()| sets),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(&self.file, error)),
            _ => Ok(BTreeMap::new()),
        }
    }

    fn write(&self, mut sets: ArtifactsBySet) -> Result<()> {
        sets.retain(|_, hashes| !hashes.is_empty());
        if sets.is_empty() {
            return remove_if_present(&self.file).map_err(|error| Error::io(&self.file, error));
        }
        // A stalled download is repeated every few seconds, which must not wear out the flash.
        if sets == self.read()? {
            return Ok(());
        }
        write_atomically(&self.file, json!(StoredDownloads { format: FORMAT, sets }).to_string().as_bytes())
    }
}
