//! The source of a `DirectoryReader` with `watch: true`. It lists the folder, because network shares send no events.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::Path,
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Text, Value,
    node::{Context, Emit, Item, MAIN_PORT, Progress, Source, StageState},
    path_text, value,
};
use kailash_nodes_kit::{fingerprint, pull::within_pull};
use tokio::time::{Instant, sleep_until};

use super::{reader::Listing, scan::FileEntry};

/// The prefix of the state key of each file that was emitted.
const FILE_PREFIX: &str = "file:";

/// A share that is not mounted looks like an empty folder, so files that are gone are remembered for a week.
const MEMORY_MILLIS: i64 = 7 * 86_400_000;
/// An empty file is usually one whose writer has not begun, so it must be unchanged for this many times as long.
const EMPTY_FILE_FACTOR: u32 = 10;

/// Exceeds a nearly full link, because a listing for each file would take quadratic time.
const MIN_FILES_PER_LISTING: usize = 1000;

/// A checksum covers this many bytes at each end of a file.
const CHECKED_BYTES: u64 = 512 << 10;

/// The times of a watch.
#[derive(Clone, Copy)]
pub(super) struct WatchTimes {
    pub(super) every: Duration,
    pub(super) settle: Duration,
}

pub(super) struct WatchSource {
    listing: Listing,
    times: WatchTimes,
    list_at: Instant,
    /// The files that are not emitted yet, each with its metadata and since when it has that.
    unsettled: HashMap<Text, (Value, Instant)>,
    /// For each file: `version`, its size and time; `changed`; `inode`; `checksum`; and `gone`, since when it is missing.
    state: StageState,
    is_started: bool,
}

fn version_of(file: &FileEntry) -> Value {
    value!([(file.size), (file.modified.map(|time| time.unix_millis()))])
}

/// Returns the checksum of the content of `file`. Blocks.
fn checksum_of(file: &FileEntry) -> io::Result<u64> {
    let mut content = File::open(&file.path)?;
    let mut ends = Vec::new();
    (&content).take(CHECKED_BYTES).read_to_end(&mut ends)?;
    content.seek(SeekFrom::Start(file.size.saturating_sub(CHECKED_BYTES).max(CHECKED_BYTES)))?;
    content.take(CHECKED_BYTES).read_to_end(&mut ends)?;

    let mut checksum = flate2::Crc::new();
    checksum.update(&ends);
    Ok(checksum.sum().into())
}

/// Returns whether `file` differs from the one that was emitted under its name, and is described by `known`.
fn is_new(file: &FileEntry, checksum: Option<u64>, known: &Value) -> bool {
    if known.get("version") != Some(&version_of(file)) {
        return true;
    }
    // A machine without a clock gives each file the same time.
    let known_checksum = known.get("checksum").and_then(Value::as_u64);
    if checksum.is_some() && known_checksum.is_some() && checksum != known_checksum {
        return true;
    }

    // New permissions do not make a file new, nor do the new inodes of a share that is mounted again.
    let is_touched = known.get("changed").and_then(Value::as_i64) != Some(file.changed);
    let is_moved_back = known.get("gone").is_some();
    let is_replaced = known.get("inode").and_then(Value::as_u64).is_some_and(|inode| inode != file.inode);
    let has_unchecked_bytes = checksum.is_none() || file.size > 2 * CHECKED_BYTES;
    is_touched && (is_moved_back || (is_replaced && has_unchecked_bytes))
}

impl WatchSource {
    pub(super) fn new(listing: Listing, times: WatchTimes) -> Self {
        let state = StageState::default();
        Self { listing, times, list_at: Instant::now(), unsettled: HashMap::new(), state, is_started: false }
    }

    /// Returns the `files` that may be new and are complete, oldest first, up to `limit`.
    fn take_ready(
        &mut self,
        folder: &Path,
        files: Vec<FileEntry>,
        limit: usize,
        now: Instant,
        now_millis: i64,
    ) -> Vec<(Text, FileEntry)> {
        let key_of = |file: &FileEntry| {
            let name = file.path.strip_prefix(folder).unwrap_or(&file.path);
            Text::from(format!("{FILE_PREFIX}{}", path_text::encode(name)))
        };
        let files: HashMap<Text, FileEntry> = files.into_iter().map(|file| (key_of(&file), file)).collect();
        self.note_missing(&files, now_millis);
        self.unsettled.retain(|key, _| files.contains_key(key));
        let mut ready: Vec<_> =
            files.into_iter().filter(|(key, file)| self.is_ready(key, file, now)).collect();
        ready.sort_by(|(_, a), (_, b)| (a.modified, &a.path).cmp(&(b.modified, &b.path)));
        if ready.len() > limit {
            ready.truncate(limit);
            self.list_at = now;
        }
        for (key, _) in &ready {
            self.unsettled.remove(key);
        }
        ready
    }

    /// Counts the `ready` files as emitted, and returns the descriptions of those that are new.
    async fn take_new(&mut self, ready: Vec<(Text, FileEntry)>, cx: &Context) -> Result<Vec<Value>> {
        let task_cx = cx.clone();
        let check = move || {
            let mut checked = Vec::with_capacity(ready.len());
            for (key, file) in ready {
                task_cx.check()?;
                // The node that reads the file reports why that fails.
                checked.push((key, checksum_of(&file).ok(), file));
            }
            Ok(checked)
        };

        let mut new_files = Vec::new();
        for (key, checksum, file) in cx.blocking(check).await? {
            let is_new = self.state.get(&key).is_none_or(|known| is_new(&file, checksum, known));
            self.remember(key, &file, checksum);
            if is_new {
                new_files.push(file.info);
            }
        }
        Ok(new_files)
    }

    fn remember(&mut self, key: Text, file: &FileEntry, checksum: Option<u64>) {
        let known = value!({
            "version": (version_of(file)),
            "changed": (file.changed),
            "inode": (file.inode),
            "checksum": checksum,
        });
        self.state.set(key, known);
    }

    fn is_ready(&mut self, key: &Text, file: &FileEntry, now: Instant) -> bool {
        if let Some(known) = self.state.get(key)
            && known.get("version") == Some(&version_of(file))
            && known.get("changed").and_then(Value::as_i64) == Some(file.changed)
            && known.get("inode").and_then(Value::as_u64) == Some(file.inode)
        {
            if known.get("gone").is_some() {
                let checksum = known.get("checksum").and_then(Value::as_u64);
                self.remember(key.clone(), file, checksum);
            }
            return false;
        }

        let metadata = value!([(version_of(file)), (file.changed)]);
        let unsettled = self.unsettled.entry(key.clone()).or_insert_with(|| (metadata.clone(), now));
        if unsettled.0 != metadata {
            *unsettled = (metadata, now);
        }
        let settle = self.times.settle * if file.size == 0 { EMPTY_FILE_FACTOR } else { 1 };
        now.duration_since(unsettled.1) >= settle
    }

    /// Marks the emitted files that are not `present`, and forgets those that have been gone for longest.
    fn note_missing(&mut self, present: &HashMap<Text, FileEntry>, now_millis: i64) {
        let missing =
            self.state.iter().filter(|(key, _)| key.starts_with(FILE_PREFIX) && !present.contains_key(*key));
        let mut missing: Vec<_> =
            missing.map(|(key, known)| (known.get("gone").and_then(Value::as_i64), key.clone())).collect();
        let excess = missing.len().saturating_sub(self.listing.query.max_files);
        if excess > 0 {
            missing.sort_by_key(|(gone, _)| gone.unwrap_or(i64::MAX));
        }
        for (index, (gone, key)) in missing.into_iter().enumerate() {
            if index < excess || gone.is_some_and(|gone| now_millis - gone > MEMORY_MILLIS) {
                self.state.remove(&key);
            } else if gone.is_none() {
                let mut known =
                    self.state.remove(&key).and_then(|known| known.into_map().ok()).unwrap_or_default();
                known.insert("gone", now_millis);
                self.state.set(key, known);
            }
        }
    }
}

#[async_trait]
impl Source for WatchSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        // A checkpoint has the last changes by now, and a flow without checkpoints would collect them for ever.
        self.state.forget_changes();
        if !std::mem::replace(&mut self.is_started, true) {
            fingerprint::adopt_state(&mut self.state)?;
        }
        within_pull(out, sleep_until(self.list_at)).await;
        let now = Instant::now();
        if now < self.list_at {
            return Ok(Progress::More);
        }
        self.list_at = now + self.times.every;
        match self.listing.clone().list(cx).await {
            Ok((folder, files)) => {
                let limit = out.room().max(MIN_FILES_PER_LISTING);
                let ready = self.take_ready(&folder, files, limit, now, cx.clock().now().unix_millis());
                let new_files = self.take_new(ready, cx).await?;
                out.emit(MAIN_PORT, Item::all(new_files)).await?;
            }
            Err(error) if error.kind() == ErrorKind::Cancelled => return Err(error),
            // The source stays open, because without a durable link it would forget what it has emitted.
            Err(error) => out.leave_out(Item::default(), unlisted_error(error)).await?,
        }
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

fn unlisted_error(error: Error) -> Error {
    if error.code() == "io.not_found" {
        error.with_hint("create or mount the folder; the node keeps trying")
    } else {
        error
    }
}

#[cfg(test)]
mod tests;
