//! Writes a recording to its folder, up to its bounds.

use std::{
    io::Write,
    path::Path,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Context, Result};
use bytes::Bytes;
use kailash_core::{
    Error,
    log::{Folder, LogSettings, SegmentLog},
};
use kailash_runtime::recording::{BatchIndex, Header};
use kailash_testing::replay::recording::RecordingSummary;
use serde::Serialize;

use super::feed::RecordFeed;
use crate::terminal::term::{TermPainter, err};

/// What the log adds to each record, with its share of the headers of the segments.
const RECORD_OVERHEAD_BYTES: u64 = 32;

pub(super) struct Bounds {
    pub(super) duration: Duration,
    pub(super) bytes: u64,
}

/// Why a recording has ended.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RecordingEnd {
    Duration,
    Size,
    Interrupt,
    FlowEnd,
    FlowStop,
}

pub(super) struct RecordingWriter {
    log: SegmentLog,
    bounds: Bounds,
    bytes: u64,
    /// `None` before the header.
    summary: Option<RecordingSummary>,
}

impl RecordingWriter {
    /// Opens a log in `folder`, which must be new or empty. A refused attempt leaves only a lock file.
    pub(super) fn create(folder: &Path, bounds: Bounds) -> Result<Self, Error> {
        let mut entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
        if entries.any(|entry| entry.file_name() != "lock") {
            let message = format!("the folder `{}` is not empty", folder.display());
            return Err(Error::invalid("recording.exists", message).with_hint("pass a new folder to `--to`"));
        }
        let log = SegmentLog::open(Folder::open(folder)?, LogSettings::default())?;
        Ok(Self { log, bounds, bytes: 0, summary: None })
    }

    pub(super) fn summary(&self) -> Option<&RecordingSummary> {
        self.summary.as_ref()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Stores the batches of `feed`. An idle flow sends empty ones, so bounds and interrupts take effect promptly.
    pub(super) async fn write_all(
        &mut self,
        mut feed: RecordFeed,
        is_interrupted: &AtomicBool,
    ) -> Result<RecordingEnd> {
        let first = feed.next_record().await?.context("the host has sent no recording")?;
        let header = Header::decode(&first)?;
        self.bytes = stored_bytes(std::slice::from_ref(&first));
        self.log.append(vec![first])?.await?;
        let summary = self.summary.insert(RecordingSummary::new(&header));
        writeln!(err(), "recording; Ctrl-C ends it")?;
        while let Some((batch, records)) = next_batch(&mut feed).await? {
            let bytes = self.bytes + stored_bytes(&records);
            if bytes > self.bounds.bytes {
                return Ok(RecordingEnd::Size);
            }
            self.log.append(records)?.await?;
            self.bytes = bytes;
            if batch.skipped > 0 && summary.gaps.is_empty() {
                let label = TermPainter::stderr().yellow("warning");
                writeln!(err(), "{label}: the recording has a gap: items come too fast, or are too large")?;
            }
            summary.add(&header, &batch);
            if !summary.is_cut(&header) {
                return Ok(RecordingEnd::FlowEnd);
            } else if summary.duration() >= self.bounds.duration {
                return Ok(RecordingEnd::Duration);
            } else if is_interrupted.load(Relaxed) {
                return Ok(RecordingEnd::Interrupt);
            }
        }
        Ok(RecordingEnd::FlowStop)
    }
}

/// Returns the next whole batch: its index, and all its records.
async fn next_batch(feed: &mut RecordFeed) -> Result<Option<(BatchIndex, Vec<Bytes>)>> {
    let Some(first) = feed.next_record().await? else { return Ok(None) };
    let batch = BatchIndex::decode(&first)?;
    let mut records = vec![first];
    for _ in &batch.parts {
        let Some(part) = feed.next_record().await? else { return Ok(None) };
        records.push(part);
    }
    Ok(Some((batch, records)))
}

fn stored_bytes(records: &[Bytes]) -> u64 {
    records.iter().map(|record| record.len() as u64 + RECORD_OVERHEAD_BYTES).sum()
}
