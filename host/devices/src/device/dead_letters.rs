//! The dead letters: records that the hub has rejected, one file each, until they are sent again or deleted.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Retry, RunId, Text, exec::Timestamp, locks::MutexExt};
use kailash_host_base::{
    files::{private_folder, write_atomically},
    unusable_files::UnusableFiles,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{blocking, result_log::ResultLog};
use crate::uplink::{DeviceRecord, MAX_RECORD_BYTES, RecordContent, RecordKind};

/// The code of the error for a letter that does not fit.
pub(super) const FULL: &str = "outbox.dead_letters";

/// How long a retry waits for the disk. It holds up the sync that could free a full one.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

const MAX_LETTERS: usize = 10_000;
const MAX_REASON_CHARS: usize = 1000;

/// A record that the hub has rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
    /// The hub's reason, or else why the letter cannot be read.
    pub reason: String,
}

#[derive(Serialize, Deserialize)]
struct LetterFile {
    reason: String,
    record: Bytes,
}

impl LetterFile {
    fn describe(self, id: RunId) -> DeadLetter {
        let unknown = (id, RecordKind::Result, Timestamp::from_unix_millis(0));
        let (_, kind, created_at) = DeviceRecord::peek(&self.record).unwrap_or(unknown);
        let pipeline = match DeviceRecord::decode(&self.record).map(|record| record.content) {
            Ok(RecordContent::Result(result)) => Some(result.pipeline),
            _ => None,
        };
        DeadLetter { id, kind, pipeline, created_at, bytes: self.record.len(), reason: self.reason }
    }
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
            let files = self.files.locked();
            let others = files.iter().filter(|(other, _)| **other != id);
            others.fold((0, 0), |(count, bytes), (_, size)| (count + 1, bytes + size))
        };
        let reason: String = reason.chars().take(MAX_REASON_CHARS).collect();
        if count >= MAX_LETTERS || bytes + record.len() as u64 > self.max_bytes {
            let message =
                format!("the hub rejects another record ({reason}), and {count} fill the dead letters");
            return Err(Error::new(ErrorKind::Limit, FULL, message).with_retry(Retry::Never).with_hint(
                "remove the cause at the hub, then run `kailash edge sync --retry-rejected`; \
                     `edge.outbox_mb` raises their space, and their number is fixed",
            ));
        }
        tracing::warn!(
            target: "kailash::host::device::dead_letters",
            %id,
            reason,
            "the hub rejected a record; it is kept in the dead letters"
        );
        let file = LetterFile { reason, record: Bytes::copy_from_slice(record) };
        let content = rmp_serde::to_vec_named(&file).map_err(|error| Error::internal(error.to_string()))?;
        private_folder(&self.folder)?;
        write_atomically(&self.path(id), &content)?;
        self.files.locked().insert(id, content.len() as u64);
        Ok(())
    }

    pub(super) fn len(&self) -> usize {
        self.files.locked().len()
    }

    pub(super) fn contains(&self, id: RunId) -> bool {
        self.files.locked().contains_key(&id)
    }

    fn ids(&self) -> Vec<RunId> {
        self.files.locked().keys().copied().collect()
    }

    fn path(&self, id: RunId) -> PathBuf {
        self.folder.join(id.to_string())
    }

    /// Reads a letter. Returns `None` if someone has deleted its file.
    fn read(&self, id: RunId) -> Result<Option<LetterFile>> {
        let path = self.path(id);
        let damaged = |cause: String| {
            Error::invalid("outbox.damaged", format!("the dead letter is damaged: {cause}"))
                .at(path.display().to_string())
                .with_hint("delete the file")
        };
        match fs::read(&path) {
            Ok(content) => {
                let file: LetterFile =
                    rmp_serde::from_slice(&content).map_err(|error| damaged(error.to_string()))?;
                DeviceRecord::peek(&file.record).map_err(|error| damaged(error.message().to_owned()))?;
                Ok(Some(file))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                self.files.locked().remove(&id);
                Ok(None)
            }
            Err(error) => Err(Error::io(&path, error)),
        }
    }

    fn remove(&self, id: RunId) -> Result<()> {
        fs::remove_file(self.path(id)).map_err(|error| Error::io(&self.path(id), error))?;
        self.files.locked().remove(&id);
        Ok(())
    }

    pub(super) async fn list(self: &Arc<Self>) -> Result<Vec<DeadLetter>> {
        blocking(self, |store| {
            let mut letters = Vec::new();
            for id in store.ids() {
                let damaged =
                    |error: Error| Some(LetterFile { reason: error.to_string(), record: Bytes::new() });
                let file = store.read(id).unwrap_or_else(damaged);
                letters.extend(file.map(|file| file.describe(id)));
            }
            Ok(letters)
        })
        .await
    }

    /// Moves the readable letters to `log`, and returns their number.
    pub(super) async fn requeue(self: &Arc<Self>, log: &Arc<ResultLog>) -> Result<usize> {
        let mut count = 0;
        for id in self.ids() {
            let Ok(Some(letter)) = blocking(self, move |store| store.read(id)).await else {
                continue;
            };
            let appended = tokio::time::timeout(RETRY_TIMEOUT, log.append(&letter.record, true)).await;
            appended.map_err(|_| Error::io(&log.cursor_folder, std::io::ErrorKind::StorageFull.into()))??;
            blocking(self, move |store| store.remove(id)).await?;
            count += 1;
        }
        Ok(count)
    }
}
