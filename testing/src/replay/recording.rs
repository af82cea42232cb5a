//! Reads a recording from its folder, one batch at a time.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{
    Error, Path, Result, Text,
    exec::Timestamp,
    log::{Folder, LogSettings, ReadOnlyFolder, SegmentLog},
    node::Item,
};
use kailash_runtime::recording::{BatchIndex, Header, RecordedItem, StreamKind, decode_part};
use serde::Serialize;

/// A time in which a recording lacks items.
#[derive(Clone, Debug, Serialize)]
pub struct Gap {
    pub from: Timestamp,
    pub until: Timestamp,
    /// The skipped items, and the skipped notes that a node took one.
    pub skipped: u64,
}

/// What the batches of a recording add up to.
#[derive(Clone, Debug, Serialize)]
pub struct RecordingSummary {
    pub started: Timestamp,
    pub until: Timestamp,
    pub items: u64,
    pub gaps: Vec<Gap>,
    /// For each node that has ended, the last time at which it was known to run.
    #[serde(skip)]
    pub(super) ended: HashMap<Text, Timestamp>,
    /// Whether secrets were masked in it.
    #[serde(skip)]
    pub(super) has_masks: bool,
}

impl RecordingSummary {
    pub fn new(header: &Header) -> Self {
        Self {
            started: header.started,
            until: header.started,
            items: 0,
            gaps: Vec::new(),
            ended: HashMap::new(),
            has_masks: false,
        }
    }

    pub fn add(&mut self, header: &Header, batch: &BatchIndex) {
        let is_emitted = |position| {
            header.streams.get::<usize>(position).is_some_and(|stream| stream.kind == StreamKind::Emitted)
        };
        let emitted = batch.parts.iter().filter(|part| is_emitted(part.stream));
        self.items += emitted.map(|part| u64::from(part.items)).sum::<u64>();
        self.ended.extend(batch.ended.iter().map(|node| (node.clone(), self.until)));
        self.has_masks |= batch.has_masks;
        if batch.skipped > 0 {
            let mut gap = Gap { from: self.until, until: batch.skipped_until, skipped: batch.skipped };
            if let Some(previous) = self.gaps.pop_if(|previous| previous.until >= gap.from) {
                gap.from = previous.from;
                gap.skipped += previous.skipped;
            }
            self.gaps.push(gap);
        }
        self.until = batch.until;
    }

    /// Whether the flow went on after the recording, or did not end by itself.
    pub fn is_cut(&self, header: &Header) -> bool {
        self.ended.len() < header.nodes.len()
    }

    pub fn duration(&self) -> Duration {
        self.until.saturating_since(self.started)
    }
}

/// An open recording.
pub struct Recording {
    log: SegmentLog,
    pub(super) header: Header,
    pub(super) summary: RecordingSummary,
    /// The index after the last record of the last whole batch.
    end: u64,
}

impl Recording {
    /// Opens the recording in `folder`. A batch that a crash has cut does not count.
    pub fn open(folder: &std::path::Path) -> Result<Self> {
        let log = SegmentLog::open(ReadOnlyFolder::open(folder)?, LogSettings::default())
            // Only a torn record at the end needs the right to write.
            .or_else(|_| SegmentLog::open(Folder::open(folder)?, LogSettings::default()))?;
        let header = Header::decode(&read(&log, 0)?)?;
        let mut summary = RecordingSummary::new(&header);
        let mut end = 1;
        while let Some(record) = log.read(end)? {
            let batch = BatchIndex::decode(&record)?;
            let next = end + 1 + batch.parts.len() as u64;
            if next > log.next() {
                break;
            }
            summary.add(&header, &batch);
            end = next;
        }
        Ok(Self { log, header, summary, end })
    }

    pub(super) fn is_cut(&self) -> bool {
        self.summary.is_cut(&self.header)
    }

    /// Returns the time at which the clock of a replay starts. Its timers count whole milliseconds.
    pub(super) fn clock_start(&self) -> Timestamp {
        Timestamp::from_unix_millis(self.header.started.unix_millis())
    }

    /// Returns the time on that clock for `micros` since 1970. Rounding down keeps an item in its window.
    pub(super) fn clock_time(&self, micros: i64) -> Duration {
        let millis = micros.div_euclid(1000) - self.header.started.unix_millis();
        Duration::from_millis(millis.try_into().unwrap_or(0))
    }
}

fn read(log: &SegmentLog, index: u64) -> Result<Bytes> {
    log.read(index)?.ok_or_else(|| {
        Error::invalid("recording.invalid", "the folder holds no recording of a flow")
            .with_hint("pass a folder that `kailash flow record` has written")
    })
}

/// The time of an origin in microseconds, and its id.
pub(super) type OriginKey = (i64, u64);

pub(super) fn origin_key(item: &Item) -> Option<OriginKey> {
    item.origin.map(|origin| (origin.at.unix_micros(), origin.id))
}

/// An item that a cursor has read.
pub(super) struct Entry {
    pub(super) stream: usize,
    /// When it passed its port, in microseconds.
    pub(super) at: i64,
    /// Orders the entries of one time.
    pub(super) number: u64,
    pub(super) key: OriginKey,
    pub(super) item: Item,
}

/// Reads some streams of a recording in the order of time.
pub(super) struct Cursor {
    recording: Arc<Recording>,
    /// The position of each stream, and the part of its values to read.
    streams: Vec<(usize, Path)>,
    next_record: u64,
    entries_read: u64,
    entries: VecDeque<Entry>,
}

impl Cursor {
    pub(super) fn new(recording: &Arc<Recording>, streams: impl IntoIterator<Item = usize>) -> Self {
        Self::with_paths(recording, streams.into_iter().map(|stream| (stream, Path::new([]))).collect())
    }

    pub(super) fn with_paths(recording: &Arc<Recording>, streams: Vec<(usize, Path)>) -> Self {
        let next_record = if streams.is_empty() { recording.end } else { 1 };
        Self {
            recording: Arc::clone(recording),
            streams,
            next_record,
            entries_read: 0,
            entries: VecDeque::new(),
        }
    }

    pub(super) fn peek(&mut self) -> Result<Option<&Entry>> {
        while self.entries.is_empty() && self.next_record < self.recording.end {
            self.read_batch()?;
        }
        Ok(self.entries.front())
    }

    pub(super) fn next_if(&mut self, is_wanted: impl FnOnce(&Entry) -> bool) -> Result<Option<Entry>> {
        Ok(if self.peek()?.is_some_and(is_wanted) { self.entries.pop_front() } else { None })
    }

    pub(super) fn next_entry(&mut self) -> Result<Option<Entry>> {
        self.next_if(|_| true)
    }

    fn read_batch(&mut self) -> Result<()> {
        let log = &self.recording.log;
        let batch = BatchIndex::decode(&read(log, self.next_record)?)?;
        for (record, part) in (self.next_record + 1..).zip(&batch.parts) {
            for (stream, path) in self.streams.iter().filter(|(stream, _)| *stream == part.stream) {
                for RecordedItem { at, mut item, .. } in decode_part(&read(log, record)?)? {
                    // A link drops the items that lack its part.
                    let Ok(value) = path.resolve(&item.value) else { continue };
                    item.value = value;
                    let at = at.unix_micros();
                    let key = origin_key(&item).unwrap_or((at, 0));
                    self.entries_read += 1;
                    self.entries.push_back(Entry {
                        stream: *stream,
                        at,
                        number: self.entries_read,
                        key,
                        item,
                    });
                }
            }
        }
        self.next_record += 1 + batch.parts.len() as u64;
        self.entries.make_contiguous().sort_by_key(|entry| entry.at);
        Ok(())
    }
}
