//! The journal in the host's data folder: opens it, salvages damage, and measures it against `journal.max_bytes`.
//!
//! ```text
//! 0 ────────────── 5/8 ───────── 3/4 ──────────── 7/8 ────────────── max_bytes
//!     retained runs         after compaction    trimming starts     for preallocated space and new runs
//! ```

use std::{fs, io, path::Path, sync::Arc};

use kailash_core::{
    Error, Result, RunId,
    exec::{Clock, RunLog, SystemClock},
    folders::rename_durably,
    log::{Folder, FolderBlobStore, LogSettings, ReadOnlyFolder, Salvage, SegmentRunLog},
};
use kailash_host_base::{
    config::JournalSection,
    unusable_files::{UnusableFiles, rename_damaged},
};
use kailash_runtime::{Journal, SalvageOutcome};

/// The minimum segment size. Space is freed in whole segments, so a segment is at most a sixteenth of
/// `journal.max_bytes`.
const MIN_SEGMENT_BYTES: u64 = 4 << 10;

/// The log and the blobs of a host's runs.
pub(super) struct LocalJournal {
    log: Arc<SegmentRunLog>,
    blobs: Arc<FolderBlobStore>,
    /// An eighth of `journal.max_bytes`.
    eighth: u64,
}

impl LocalJournal {
    /// Opens the journal in `folder`. Blocks.
    ///
    /// # Errors
    /// An unusable folder; damage that cannot be salvaged, or that the config forbids to salvage.
    pub(super) async fn open(
        folder: &Path,
        section: &JournalSection,
        unusable: &UnusableFiles,
    ) -> Result<Self> {
        let defaults = LogSettings::default();
        let segment_bytes = (section.max_bytes / 16).clamp(MIN_SEGMENT_BYTES, defaults.segment_bytes);
        let open = |path: &Path| {
            SegmentRunLog::open(Folder::open(path)?, LogSettings { segment_bytes, ..defaults.clone() })
        };
        let path = folder.join("log");
        let copy = folder.join("log.salvaged");
        if copy.exists() && !path.exists() {
            // The process crashed between the two renames below.
            rename_durably(&copy, &path)?;
        }
        let blobs = Arc::new(FolderBlobStore::open(folder.join("blobs"))?);
        let log = match open(&path) {
            Err(damage) if section.salvage && matches!(damage.code(), "log.damaged" | "log.io") => {
                let (truncated, lost) = salvage(&path, &copy, open, &blobs).await.map_err(|error| {
                    tracing::error!(target: "kailash::host::runs::local_journal", %error, "cannot salvage the journal");
                    damage.clone()
                })?;
                let original = rename_damaged(&path)?;
                rename_durably(&copy, &path)?;
                let consequence = format!(
                    "it was salvaged; {truncated} runs are marked as failed, at least {lost} are lost, and the original is `{}`",
                    original.display()
                );
                unusable.report(
                    &path,
                    consequence,
                    damage.with_hint("delete the original when it is no longer needed"),
                );
                open(&path)?
            }
            log => log?,
        };
        let runs: Vec<String> = log.runs(None, usize::MAX).await?.iter().map(RunId::to_string).collect();
        // Restoring the original of a salvaged journal needs the values of the runs that the copy lacks.
        let has_original = folder.join("log.damaged").exists();
        match if has_original { Ok(0) } else { blobs.keep_only(runs.iter().map(String::as_str)) } {
            Ok(0) => {}
            Ok(freed) => {
                tracing::info!(
                    target: "kailash::host::runs::local_journal",
                    runs = freed,
                    "freed the large values of deleted runs"
                );
            }
            Err(error) => {
                unusable.report(&folder.join("blobs"), "the values of deleted runs are not freed", error);
            }
        }
        Ok(Self { log: Arc::new(log), blobs, eighth: section.max_bytes / 8 })
    }

    pub(super) fn journal(&self) -> Journal {
        Journal::new(Arc::clone(&self.log) as _, Arc::clone(&self.blobs) as _)
    }

    /// Returns the error that prevents writes until the journal is reopened, if any.
    pub(super) fn fatal_error(&self) -> Option<Error> {
        self.log.broken()
    }

    /// Returns whether the journal needs trimming.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.log.size().0 + self.blob_bytes() > 7 * self.eighth
    }

    /// Returns how many bytes of runs a trim must delete.
    pub(super) fn excess(&self) -> u64 {
        (self.log.live_bytes() + self.blob_bytes()).saturating_sub(5 * self.eighth)
    }

    /// Returns an upper bound of the bytes that deleting `run` frees.
    pub(super) fn bytes_of(&self, run: RunId) -> u64 {
        self.log.bytes_of(run) + self.blobs.size_of(&run.to_string())
    }

    /// Returns the space of deleted runs to the file system.
    pub(super) async fn compact(&self) -> Result<()> {
        self.log.shrink_to((6 * self.eighth).saturating_sub(self.blob_bytes())).await
    }

    fn blob_bytes(&self) -> u64 {
        // A folder that cannot be listed was reported at the start.
        self.blobs.size().unwrap_or(0)
    }
}

/// Copies the intact records of the log in `damaged` to a new log in `copy`. Returns the numbers of truncated and of
/// lost runs.
async fn salvage(
    damaged: &Path,
    copy: &Path,
    open: impl FnOnce(&Path) -> Result<SegmentRunLog>,
    blobs: &Arc<FolderBlobStore>,
) -> Result<(usize, usize)> {
    // Its lock keeps other processes out until the copy is complete.
    let folder = ReadOnlyFolder::open(damaged)?;
    let scan = Salvage::of(&folder)?;
    match fs::remove_dir_all(copy) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(Error::io(copy, error)),
        _ => {}
    }
    let journal = Journal::new(Arc::new(open(copy)?), Arc::clone(blobs) as _);
    let runs = journal.salvage(&scan, &**blobs, SystemClock::default().now()).await?;
    let count = |outcome| runs.iter().filter(|run| run.fate == outcome).count();
    Ok((count(SalvageOutcome::Cut), count(SalvageOutcome::Lost)))
}
