//! The index of a model cache: one file for each name. All functions block.
//!
//! A record is written once, atomically, so readers need no lock, and damage on disk costs one name. Its last use is
//! the modification time of its file, so a use rewrites nothing.

use std::{
    fs::{self, File},
    io::{Read, Write},
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use kailash_core::{
    Error, FormatVersion, Result,
    artifact::ArtifactHash,
    exec::{Clock, SystemClock, Timestamp},
    folders::sync_folder,
    path_text,
};
use kailash_nodes_kit::atomic::AtomicFile;
use serde::{Deserialize, Serialize};

use super::{checksum::Checksum, if_exists, own_file_names};

const FORMAT: FormatVersion = FormatVersion::new(1, 0);
const MAX_RECORD_BYTES: u64 = 64 << 10;

/// The name and the source of a file that is being added.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ModelLabel {
    pub(super) name: String,
    pub(super) filename: String,
    /// The repository, revision and file of a download.
    pub(super) origin: Option<String>,
    pub(super) source_url: Option<String>,
}

/// A file with its checksums. Several names can share one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ModelContent {
    pub(super) location: ContentLocation,
    pub(super) len: u64,
    pub(super) sha256: String,
    pub(super) git_blob: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ContentLocation {
    Artifact(ArtifactHash),
    /// A file of the user. No code of the cache writes to this path or removes it.
    UserFile(#[serde(with = "path_text")] PathBuf),
}

impl ModelContent {
    pub(super) fn artifact(&self) -> Option<ArtifactHash> {
        match self.location {
            ContentLocation::Artifact(hash) => Some(hash),
            ContentLocation::UserFile(_) => None,
        }
    }

    pub(super) fn has(&self, checksum: &Checksum) -> bool {
        match checksum {
            Checksum::Sha256(digits) => self.sha256 == *digits,
            Checksum::GitBlob(digits) => self.git_blob.as_ref() == Some(digits),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ModelRecord {
    format: FormatVersion,
    pub(super) label: ModelLabel,
    pub(super) content: ModelContent,
    pub(super) cached_at: Timestamp,
    #[serde(skip, default = "epoch")]
    pub(super) last_used: SystemTime,
}

/// The field that a record of any version has.
#[derive(Deserialize)]
struct RecordHeader {
    format: FormatVersion,
}

const fn epoch() -> SystemTime {
    UNIX_EPOCH
}

#[derive(Debug)]
pub(super) struct ModelIndex {
    pub(super) folder: PathBuf,
}

impl ModelIndex {
    /// A name is never part of a path.
    fn path(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{}.json", ArtifactHash::of(name.as_bytes())))
    }

    fn paths(&self) -> Result<Vec<PathBuf>> {
        let names = own_file_names(&self.folder)?.into_iter().filter(|name| name.ends_with(".json"));
        Ok(names.map(|name| self.folder.join(name)).collect())
    }

    pub(super) fn get(&self, name: &str) -> Result<Option<ModelRecord>> {
        self.read(&self.path(name))
    }

    pub(super) fn records(&self) -> Result<Vec<ModelRecord>> {
        self.paths()?.iter().filter_map(|path| self.read(path).transpose()).collect()
    }

    fn read(&self, path: &Path) -> Result<Option<ModelRecord>> {
        let mut json = Vec::new();
        let read = File::open(path).and_then(|file| {
            (&file).take(MAX_RECORD_BYTES).read_to_end(&mut json)?;
            file.metadata()?.modified()
        });
        let Some(last_used) = if_exists(path, read)? else { return Ok(None) };
        if let Ok(RecordHeader { format }) = serde_json::from_slice(&json) {
            FORMAT.check(format).map_err(|error| error.at(path.display().to_string()))?;
        }
        let record = serde_json::from_slice::<ModelRecord>(&json).ok();
        let record = record.filter(|record| self.path(&record.label.name) == path);
        if record.is_none() {
            tracing::warn!(
                target: "kailash_nodes::llm::files::index",
                file = %path.display(),
                "skipping a damaged record of the model cache"
            );
        }
        Ok(record.map(|record| ModelRecord { last_used, ..record }))
    }

    /// Stores a record durably, in place of an earlier one of that name.
    pub(super) fn insert(&self, label: ModelLabel, content: ModelContent) -> Result<ModelRecord> {
        let path = self.path(&label.name);
        let cached_at = SystemClock::default().now();
        let record = ModelRecord { format: FORMAT, label, content, cached_at, last_used: epoch() };
        let mut file = AtomicFile::private(&path)?;
        let written = serde_json::to_vec(&record).map_err(Into::into).and_then(|json| file.write_all(&json));
        written.map_err(|error| Error::io(&path, error))?;
        file.commit()?;
        Ok(self.touch(record))
    }

    /// Makes `record` the most recently used one. A read-only disk must not prevent the use, so this cannot fail.
    pub(super) fn touch(&self, record: ModelRecord) -> ModelRecord {
        let now = epoch() + SystemClock::default().now().saturating_since(Timestamp::from_unix_millis(0));
        // Keeps the order of uses after the clock was set back.
        let paths = self.paths().unwrap_or_default();
        let latest = paths.iter().filter_map(|path| fs::metadata(path).ok()?.modified().ok()).max();
        let last_used = latest.map_or(now, |latest| now.max(latest + Duration::from_micros(1)));
        if let Err(error) =
            File::open(self.path(&record.label.name)).and_then(|file| file.set_modified(last_used))
        {
            tracing::debug!(
                target: "kailash_nodes::llm::files::index",
                model = record.label.name,
                %error,
                "cannot record the use of a model"
            );
        }
        ModelRecord { last_used, ..record }
    }

    /// Removes the record `name`, even if it is damaged. Returns whether it existed.
    pub(super) fn remove(&self, name: &str) -> Result<bool> {
        let path = self.path(name);
        let existed = if_exists(&path, fs::remove_file(&path))?.is_some();
        self.sync().map(|()| existed)
    }

    /// Removes all records, and returns their number.
    pub(super) fn clear(&self) -> Result<usize> {
        let paths = self.paths()?;
        paths.iter().try_for_each(|path| if_exists(path, fs::remove_file(path)).map(drop))?;
        self.sync().map(|()| paths.len())
    }

    fn sync(&self) -> Result<()> {
        if_exists(&self.folder, sync_folder(&self.folder)).map(drop)
    }
}
