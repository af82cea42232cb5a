//! A monitor's journal in a folder.

use std::{
    fs,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, Result,
    log::{Folder, LogSettings, SegmentLog, disk_error},
};

use super::{super::Monitor, Flush, Replay};

/// Writes what a monitor wants to survive.
pub struct Kept {
    log: SegmentLog,
    /// The index with which the present round began.
    round: Option<u64>,
}

/// A monitor with its past, and where its future is written.
pub struct Opened {
    /// The monitor; it collects for the journal.
    pub monitor: Monitor,
    /// The journal.
    pub kept: Kept,
    /// What was lost, if anything: a host is watched even if it forgot its past.
    pub damage: Option<Error>,
    /// The time that counts: that of the newest record if the clock is not set.
    pub now: i64,
}

impl Kept {
    /// Restores `monitor`, which is new, from `folder` and goes on there. A damaged journal is put aside as
    /// `<folder>.damaged`, in the place of an earlier one.
    ///
    /// # Errors
    /// Code `log.locked` if another process has the folder; `format.newer`; failing storage.
    pub fn open(folder: &Path, monitor: Monitor, now: i64) -> Result<Opened> {
        Self::open_with(folder, monitor, now, &log_settings())
    }

    pub(super) fn open_with(folder: &Path, monitor: Monitor, now: i64, log: &LogSettings) -> Result<Opened> {
        let open = || SegmentLog::open(Folder::open(folder)?, log.clone());
        let (log, mut damage) = match open() {
            Err(error) if error.code() == "log.damaged" => {
                put_aside(folder)?;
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
            // The others still hold, and all series are written whole again.
            if let Err(error) = applied {
                damage.get_or_insert(error);
            }
        }
        let now = replay.time(now);
        let mut monitor = replay.finish(now);
        monitor.keep_journal();
        Ok(Opened { monitor, kept: Self { log, round: None }, damage, now })
    }

    /// Goes on in `folder` for a monitor that runs, after a write failed so that the log takes nothing more (code
    /// `log.broken`). Drop the old one before.
    ///
    /// # Errors
    /// As [`Kept::open`], with `log.damaged`.
    pub fn resume(folder: &Path) -> Result<Self> {
        Ok(Self { log: SegmentLog::open(Folder::open(folder)?, log_settings())?, round: None })
    }

    /// Writes what [`Monitor::flush`] gave, and frees what is no longer needed. When it returns, that survives the power
    /// going off.
    ///
    /// # Errors
    /// Failing or full storage. Tell the monitor by [`Monitor::flush_failed`].
    pub async fn write(&mut self, flush: Flush) -> Result<()> {
        if flush.records.is_empty() {
            return Ok(());
        }
        let first = self.log.append(flush.records)?.await?;
        if let Some(round) = self.round.filter(|_| flush.done) {
            self.log.purge(round)?.await?;
        }
        if flush.begins {
            self.round = Some(first);
        }
        Ok(())
    }

    /// Whether a write failed so that it takes nothing more.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.log.broken().is_some()
    }

    /// The length of the journal in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.log.segments().iter().map(|(_, bytes)| bytes).sum()
    }
}

/// Small segments, because space is freed by whole ones and a monitor often has less than a megabyte of samples.
fn log_settings() -> LogSettings {
    LogSettings { segment_bytes: 1 << 20, ..LogSettings::default() }
}

fn put_aside(folder: &Path) -> Result<()> {
    let mut aside = folder.as_os_str().to_owned();
    aside.push(".damaged");
    let aside = PathBuf::from(aside);
    let failed = |error| disk_error(&error, "putting a damaged journal aside");
    if aside.exists() {
        fs::remove_dir_all(&aside).map_err(failed)?;
    }
    fs::rename(folder, &aside).map_err(failed)
}
