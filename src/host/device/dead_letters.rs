//! The dead letters: records that the hub has rejected, one file each, until they are sent again or deleted.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Mutex,
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Retry, RunId, Text, exec::Timestamp};
use serde::{Deserialize, Serialize};

use super::{Device, lock};
use crate::host::{
    private_folder,
    unusable_files::UnusableFiles,
    uplink::{DeviceRecord, MAX_RECORD_BYTES, RecordContent, RecordKind},
    write_atomically,
};

/// The code of the error for a letter that does not fit.
pub(super) const FULL: &str = "outbox.dead_letters";

/// How long a retry waits for the disk. It holds up the sync that could free a full one.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

const MAX_LETTERS: usize = 10_000;
const MAX_REASON_CHARS: usize = 1000;

/// A record that the hub has rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The id of the record; for a result, that of its run.
    pub id: RunId,
    /// The kind of the record.
    pub kind: RecordKind,
    /// The pipeline of a result.
    pub pipeline: Option<Text>,
    /// When the record was made.
    pub created_at: Timestamp,
    /// Its size in bytes.
    pub bytes: usize,
    /// The hub's reason.
    pub reason: String,
}

#[derive(Serialize, Deserialize)]
struct LetterFile {
    reason: String,
    record: Bytes,
}

pub(super) struct DeadLetters {
    folder: PathBuf,
    max_bytes: u64,
    /// The size of each file.
    files: Mutex<BTreeMap<RunId, u64>>,
}

impl DeadLetters {
    /// Lists the dead letters of the device in `folder`. Blocks.
    pub(super) fn open(folder: &Path, max_bytes: u64, unusable: &UnusableFiles) -> Self {
        let folder = folder.join("dead-letters");
        let listed = fs::read_dir(&folder).inspect_err(|error| {
            if folder.exists() {
                unusable.report(
                    &folder,
                    "no dead letters are listed",
                    Error::io(&folder, error.kind().into()),
                );
            }
        });
        let files =
            listed.into_iter().flatten().flatten().filter_map(|file| {
                Some((file.file_name().to_str()?.parse().ok()?, file.metadata().ok()?.len()))
            });
        Self {
            max_bytes: max_bytes.max(2 * MAX_RECORD_BYTES as u64),
            files: Mutex::new(files.collect()),
            folder,
        }
    }

    /// Stores an encoded record durably. Blocks.
    ///
    /// # Errors
    /// Code [`FULL`] at the limit; a storage failure.
    pub(super) fn add(&self, record: &[u8], reason: &str) -> Result<()> {
        let (id, ..) = DeviceRecord::peek(record)?;
        let (count, bytes) = {
            let files = lock(&self.files);
            let others = files.iter().filter(|(other, _)| **other != id);
            others.fold((0, 0), |(count, bytes), (_, size)| (count + 1, bytes + size))
        };
        let reason: String = reason.chars().take(MAX_REASON_CHARS).collect();
        if count >= MAX_LETTERS || bytes + record.len() as u64 > self.max_bytes {
            let message =
                format!("the hub rejects another record ({reason}), and {count} fill the dead letters");
            return Err(Error::new(ErrorKind::Limit, FULL, message)
                .with_retry(Retry::Never)
                .with_hint("remove the cause at the hub, then run `kailash edge sync --retry-rejected`"));
        }
        tracing::warn!(%id, reason, "the hub rejected a record; it is kept in the dead letters");
        let file = LetterFile { reason, record: Bytes::copy_from_slice(record) };
        let content = rmp_serde::to_vec_named(&file).map_err(|error| Error::internal(error.to_string()))?;
        private_folder(&self.folder)?;
        write_atomically(&self.path(id), &content)?;
        lock(&self.files).insert(id, content.len() as u64);
        Ok(())
    }

    pub(super) fn len(&self) -> usize {
        lock(&self.files).len()
    }

    pub(super) fn contains(&self, id: RunId) -> bool {
        lock(&self.files).contains_key(&id)
    }

    fn ids(&self) -> Vec<RunId> {
        lock(&self.files).keys().copied().collect()
    }

    fn path(&self, id: RunId) -> PathBuf {
        self.folder.join(id.to_string())
    }

    /// Reads a letter. Returns `None` if someone has deleted its file.
    fn read(&self, id: RunId) -> Result<Option<LetterFile>> {
        let path = self.path(id);
        match fs::read(&path) {
            Ok(content) => rmp_serde::from_slice(&content).map(Some).map_err(|error| {
                Error::invalid("outbox.damaged", format!("the dead letter is damaged: {error}"))
                    .at(path.display().to_string())
                    .with_hint("delete the file")
            }),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                lock(&self.files).remove(&id);
                Ok(None)
            }
            Err(error) => Err(Error::io(&path, error)),
        }
    }

    fn remove(&self, id: RunId) -> Result<()> {
        fs::remove_file(self.path(id)).map_err(|error| Error::io(&self.path(id), error))?;
        lock(&self.files).remove(&id);
        Ok(())
    }
}

impl Device {
    /// Returns the records that the hub has rejected, oldest first.
    ///
    /// # Errors
    /// A storage failure; code `outbox.damaged`.
    pub async fn dead_letters(&self) -> Result<Vec<DeadLetter>> {
        self.blocking(|device| {
            let mut letters = Vec::new();
            for id in device.0.dead_letters.ids() {
                let Some(LetterFile { reason, record }) = device.0.dead_letters.read(id)? else { continue };
                let DeviceRecord { at: created_at, content, .. } = DeviceRecord::decode(&record)?;
                let kind = content.kind();
                let pipeline =
                    if let RecordContent::Result(result) = content { Some(result.pipeline) } else { None };
                letters.push(DeadLetter { id, kind, pipeline, created_at, bytes: record.len(), reason });
            }
            Ok(letters)
        })
        .await
    }

    /// Puts the dead letters back into the outbox, and returns their number.
    ///
    /// # Errors
    /// A storage failure; code `outbox.damaged`.
    pub async fn retry_dead_letters(&self) -> Result<usize> {
        // A sync could reject a record again before its file is removed.
        let _session = self.0.session.lock().await;
        let mut count = 0;
        for id in self.0.dead_letters.ids() {
            let Some(letter) = self.blocking(move |device| device.0.dead_letters.read(id)).await? else {
                continue;
            };
            let appended = tokio::time::timeout(RETRY_TIMEOUT, self.0.log.append(&letter.record, true)).await;
            appended.map_err(|_| Error::io(&self.0.folder, std::io::ErrorKind::StorageFull.into()))??;
            self.blocking(move |device| device.0.dead_letters.remove(id)).await?;
            count += 1;
        }
        Ok(count)
    }
}
