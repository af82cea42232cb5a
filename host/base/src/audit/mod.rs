//! The audit log: who changed what, and who started which run.
//!
//! ```text
//! workflows, flows, members, keys ──synced before the response──> audit/changes.jsonl
//! runs, signals, entries, rejected requests ──buffered──────────> audit/activity.jsonl
//! ```
//! Each file is rotated separately, so that a busy or hostile client cannot push the changes out of the log.
//!
//! Migrations, artifacts, collections, resumed and deleted runs, enrolments and changes at a hub are changes
//! too, as are schedules if the key has `manage`. Cancellations, settled conflicts, syncs, `POST /placement`,
//! `POST /validate` and the ranges of unfinished uploads are activity. So are the requests of devices that
//! were rejected for their key, code, size or content, up to 100 in a burst and one a second; further ones are
//! only counted. A write to a collection names the key of its entry, and a batch is one line without keys.

mod entry;
mod files;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{Error, Result, locks::MutexExt};
use kailash_runtime::task;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub use self::{
    entry::{AuditEntry, Series},
    files::read,
};
use crate::{
    config::{AuditSection, Config},
    metrics::Metrics,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};

/// How long entries are collected for one write.
const FLUSH_DELAY: Duration = Duration::from_millis(100);
/// The maximum bytes that a series buffers for a slow disk.
const MAX_BUFFER_BYTES: usize = 8 << 20;
/// The minimum file size that is derived from `journal.max_bytes`.
const MIN_FILE_BYTES: u64 = 16 << 10;

/// A handle to the audit log of a data folder.
#[derive(Clone)]
pub struct AuditLog(Arc<Inner>);

struct Inner {
    data: PathBuf,
    section: AuditSection,
    /// The size at which the activity file is rotated.
    activity_file_bytes: u64,
    changes: SeriesWriter,
    activity: SeriesWriter,
    has_entries: Notify,
    lost_entries: Counter,
}

#[derive(Default)]
struct SeriesWriter {
    buffer: Mutex<Vec<u8>>,
    /// Whether the last write failed. Locked while the file is written, which keeps the entries in order.
    is_failing: Mutex<bool>,
}

#[async_trait]
impl HostService for AuditLog {
    fn register_metrics(&self, metrics: &Metrics) {
        let mut registry = metrics.registry();
        registry.register(
            "audit_lost",
            "Audit entries that could not be written",
            self.0.lost_entries.clone(),
        );
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        let audit = self.clone();
        startup.tasks.start("audit", FailurePolicy::Restart, move |stop| audit.clone().write_until(stop));
    }
}

impl AuditLog {
    #[doc(hidden)]
    pub fn new(config: &Config) -> Self {
        let data = &config.host.data;
        let section = &config.audit;
        // Two series of two files each.
        let mut activity_file_bytes = section.max_bytes / 4;
        if section.max_bytes == AuditSection::default().max_bytes {
            // The activity has a line for each run, so a small limit on the history of runs applies to it too.
            activity_file_bytes = (config.journal.max_bytes / 8).clamp(MIN_FILE_BYTES, activity_file_bytes);
        }
        Self(Arc::new(Inner {
            data: data.clone(),
            section: section.clone(),
            activity_file_bytes,
            changes: SeriesWriter::default(),
            activity: SeriesWriter::default(),
            has_entries: Notify::new(),
            lost_entries: Counter::default(),
        }))
    }

    /// Appends a change made outside the host, such as a new key. Blocks until it is on disk.
    ///
    /// # Errors
    /// A file that cannot be written.
    pub fn append_change(data: &Path, entry: &AuditEntry<'_>) -> Result<()> {
        let mut line = Vec::new();
        entry.write_line(&mut line);
        // Only the host knows the size at which to rotate.
        files::append(data, Series::Changes, &line, u64::MAX)
    }

    /// Buffers an entry.
    #[doc(hidden)]
    pub fn record(&self, series: Series, entry: &AuditEntry<'_>) {
        if !self.0.section.enabled {
            return;
        }
        let mut buffer = self.writer(series).buffer.locked();
        if buffer.is_empty() {
            self.0.has_entries.notify_one();
        }
        if buffer.len() < MAX_BUFFER_BYTES {
            entry.write_line(&mut buffer);
        } else {
            self.0.lost_entries.inc();
        }
    }

    /// Writes the buffered entries of a series. A failure is logged and counted; it does not stop the host.
    #[doc(hidden)]
    pub async fn flush(&self, series: Series) {
        let log = self.clone();
        if let Err(error) = task::spawn_blocking(move || log.write(series)).await {
            tracing::error!(target: "kailash::host::audit", %error, "cannot write the audit log");
        }
    }

    /// Writes entries shortly after they are recorded, and the last ones at `stop`.
    pub(crate) async fn write_until(self, stop: CancellationToken) -> Result<(), Error> {
        loop {
            let collected = async {
                self.0.has_entries.notified().await;
                tokio::time::sleep(FLUSH_DELAY).await;
            };
            let is_last = stop.run_until_cancelled(collected).await.is_none();
            self.flush(Series::Activity).await;
            self.flush(Series::Changes).await;
            if is_last {
                return Ok(());
            }
        }
    }

    fn writer(&self, series: Series) -> &SeriesWriter {
        match series {
            Series::Changes => &self.0.changes,
            Series::Activity => &self.0.activity,
        }
    }

    fn write(&self, series: Series) {
        let writer = self.writer(series);
        let mut is_failing = writer.is_failing.locked();
        let lines = std::mem::take(&mut *writer.buffer.locked());
        if lines.is_empty() {
            return;
        }
        let max_bytes = match series {
            Series::Changes => self.0.section.max_bytes / 4,
            Series::Activity => self.0.activity_file_bytes,
        };
        let written = files::append(&self.0.data, series, &lines, max_bytes);
        if let Err(error) = &written {
            self.0.lost_entries.inc_by(lines.split_inclusive(|byte| *byte == b'\n').count() as u64);
            if !*is_failing {
                tracing::error!(target: "kailash::host::audit", %error, "cannot write the audit log, entries are lost");
            }
        }
        *is_failing = written.is_err();
    }
}
