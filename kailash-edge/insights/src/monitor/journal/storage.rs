//! Stores the monitor's journal in a folder.

use std::{
    fs,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, Result,
    log::{Folder, LogSettings, SegmentLog, disk_error},
};

use super::{
    super::{Monitor, saved_detectors},
    Flush, Replay,
};

/// The on-disk log of a monitor's journal.
pub struct JournalStorage {
    log: SegmentLog,
    /// Log index at which the current round started.
    round_start: Option<u64>,
}

/// A restored monitor and its journal.
pub struct RestoredMonitor {
    /// The monitor, with journaling enabled.
    pub monitor: Monitor,
    /// The journal.
    pub kept: JournalStorage,
    /// The first damage found, if any. Monitoring continues even if history was lost.
    pub damage: Option<Error>,
    /// The effective time: that of the newest record if the clock is not set.
    pub now: i64,
}

impl JournalStorage {
    /// Restores the empty `monitor` from `folder` and opens the journal for appending. Renames a damaged journal to
    /// `<folder>.damaged`, replacing any earlier one.
    ///
    /// # Errors
    /// Code `log.locked` if another process holds the folder; `format.newer`; a storage failure.
    pub fn open(folder: &Path, monitor: Monitor, now: i64) -> Result<RestoredMonitor> {
        Self::open_with(folder, monitor, now, &log_settings())
    }

    pub(super) fn open_with(
        folder: &Path,
        monitor: Monitor,
        now: i64,
        log: &LogSettings,
    ) -> Result<RestoredMonitor> {
        let open = || SegmentLog::open(Folder::open(folder)?, log.clone());
        let (log, mut damage) = match open() {
            Err(error) if error.code() == "log.damaged" => {
                rename_damaged(folder)?;
                (open()?, Some(error))
            }
            log => (log?, None),
        };
        let mut replay = Replay::new(monitor);
        for index in log.first()..log.next() {
            let applied = match log.read(index) {
                Ok(None) => Ok(()),
                Ok(Some(record)) => replay.apply(&record).map_err(|error| {
                    Error::invalid("monitor.journal", format!("record {index}: {error}")).with_source(error)
                }),
                Err(error) => Err(error),
            };
            // The other records remain valid, and the next round snapshots every series again.
            if let Err(error) = applied {
                damage.get_or_insert(error);
            }
        }
        let now = replay.time(now);
        let mut monitor = replay.finish(now);
        let damage = damage.or(saved_detectors::restore(&mut monitor, folder).err());
        monitor.keep_journal();
        Ok(RestoredMonitor { monitor, kept: Self { log, round_start: None }, damage, now })
    }

    /// Reopens `folder` for a running monitor after a failed write has broken the log (code `log.broken`). Drop the old
    /// instance first.
    ///
    /// # Errors
    /// Those of [`JournalStorage::open`], and `log.damaged`.
    pub fn resume(folder: &Path) -> Result<Self> {
        Ok(Self { log: SegmentLog::open(Folder::open(folder)?, log_settings())?, round_start: None })
    }

    /// Appends the output of [`Monitor::flush`] and purges obsolete records. The data is durable when the call returns.
    ///
    /// # Errors
    /// A storage failure or a full disk. The caller must then call [`Monitor::flush_failed`].
    pub async fn write(&mut self, flush: Flush) -> Result<()> {
        if flush.records.is_empty() {
            return Ok(());
        }
        let first = self.log.append(flush.records)?.await?;
        if let Some(round_start) = self.round_start.filter(|_| flush.done) {
            self.log.purge(round_start)?.await?;
        }
        if flush.begins {
            self.round_start = Some(first);
        }
        Ok(())
    }

    /// Returns whether the log rejects writes after a failure.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.log.broken().is_some()
    }

    /// Returns the size of the journal in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.log.segments().iter().map(|(_, bytes)| bytes).sum()
    }
}

/// Uses small segments, because the log frees only whole segments and a monitor often has less than a megabyte of
/// samples.
fn log_settings() -> LogSettings {
    LogSettings { segment_bytes: 1 << 20, ..LogSettings::default() }
}

/// Renames the `folder` of a damaged log to `<folder>.damaged`, replacing any earlier one.
///
/// # Errors
/// A storage failure.
pub fn rename_damaged(folder: &Path) -> Result<()> {
    let mut damaged = folder.as_os_str().to_owned();
    damaged.push(".damaged");
    let damaged = PathBuf::from(damaged);
    let failed = |error| disk_error(&error, "renaming a damaged journal");
    if damaged.exists() {
        fs::remove_dir_all(&damaged).map_err(failed)?;
    }
    fs::rename(folder, &damaged).map_err(failed)
}
