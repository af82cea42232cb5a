//! An audit log file: opening, repair of a torn last line, appending and syncing. All operations block.

use std::{
    collections::VecDeque,
    fs::{File, OpenOptions},
    io::{BufRead, BufReader, Read, Seek, SeekFrom, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, Value, folders::sync_parent};

use super::chain::ChainTip;

/// The number of recent record keys that are retained for deduplication.
pub(super) const MAX_RECENT_KEYS: usize = 10_000;
/// The maximum length of a line.
pub(super) const MAX_LINE_BYTES: usize = 1 << 20;

/// An audit log file that is open for appending.
pub(super) struct AuditFile {
    path: PathBuf,
    file: File,
    tip: ChainTip,
    bytes: u64,
    /// The keys of the most recent records with their number and hash, oldest first.
    keys: VecDeque<(Text, ChainTip)>,
    /// Whether a write failed, which prevents further appends.
    failed: bool,
}

/// The result of verifying a whole chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct VerifyResult {
    /// The end of the chain.
    pub(super) tip: ChainTip,
    /// Whether the chain contains the expected hash, or no hash was expected.
    pub(super) has_expected: bool,
}

/// The result of an append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AppendResult {
    pub(super) tip: ChainTip,
    /// Whether the record already existed.
    pub(super) repeated: bool,
}

impl Drop for AuditFile {
    /// Closing is not enough: a child process shares the lock between its fork and its exec.
    fn drop(&mut self) {
        drop(self.file.unlock());
    }
}

impl AuditFile {
    /// Opens or creates the file at `path`, verifies its chain and truncates an incomplete last line.
    ///
    /// # Errors
    /// Kind `Invalid`, code `audit.broken`; kind `Conflict`, code `audit.locked`, if another process holds the lock; an
    /// I/O error.
    pub(super) fn open(path: &Path) -> Result<Self> {
        let fail = |error| Error::io(path, error);
        let mut options = OpenOptions::new();
        options.read(true).append(true).create(true).mode(0o600);
        let is_new = !path.exists();
        let mut file = options.open(path).map_err(fail)?;
        if let Err(error) = file.try_lock() {
            return Err(match error {
                std::fs::TryLockError::Error(error) => fail(error),
                std::fs::TryLockError::WouldBlock => {
                    let message = format!("{} is locked by another process", path.display());
                    Error::new(ErrorKind::Conflict, "audit.locked", message)
                        .with_hint("use a separate log for each process")
                }
            });
        }
        if is_new {
            sync_parent(path).map_err(fail)?;
        }
        let mut keys = VecDeque::new();
        let scan = scan_chain(&mut file, path, |tip, record| {
            if let Some(key) = record.get("key").and_then(Value::as_str) {
                record_key(&mut keys, key.into(), tip.clone());
            }
        })?;
        if scan.torn {
            tracing::warn!(path = %path.display(), "truncating the incomplete last line of an audit log");
            file.set_len(scan.bytes).map_err(fail)?;
            file.sync_all().map_err(fail)?;
        }
        Ok(Self { path: path.to_owned(), file, tip: scan.tip, bytes: scan.bytes, keys, failed: false })
    }

    /// Appends `record` and syncs, unless a recent record has the same `key`.
    ///
    /// # Errors
    /// Kind `Limit`, code `audit.too_large`; an I/O error.
    pub(super) fn append(&mut self, record: &Map, key: &Text) -> Result<AppendResult> {
        if let Some((_, tip)) = self.keys.iter().rev().find(|(recent, _)| recent == key) {
            return Ok(AppendResult { tip: tip.clone(), repeated: true });
        }
        if self.failed {
            let message = format!("an earlier write to {} failed", self.path.display());
            return Err(Error::new(ErrorKind::Unavailable, "audit.failed", message));
        }
        let mut line = self.tip.encode_line(record)?.into_bytes();
        if line.len() > MAX_LINE_BYTES {
            let message =
                format!("the record has {} bytes, more than the limit of {MAX_LINE_BYTES}", line.len());
            return Err(Error::new(ErrorKind::Limit, "audit.too_large", message)
                .with_retry(Retry::Never)
                .with_fixed_limit("shorten `details`"));
        }
        let tip = self.tip.advance(&line);
        line.push(b'\n');
        if let Err(error) = self.file.write_all(&line).and_then(|()| self.file.sync_data()) {
            // After a failed sync the content on disk is unknown until the file is reopened.
            self.failed = true;
            if let Err(error) = self.file.set_len(self.bytes) {
                tracing::warn!(path = %self.path.display(), %error, "cannot truncate an audit log");
            }
            return Err(Error::io(&self.path, error));
        }
        self.bytes += line.len() as u64;
        self.tip = tip.clone();
        record_key(&mut self.keys, key.clone(), tip.clone());
        Ok(AppendResult { tip, repeated: false })
    }

    /// Returns whether no write has failed and the path still refers to this file, at the expected length. Otherwise
    /// the file must be reopened.
    pub(super) fn is_current(&self) -> bool {
        let on_disk = std::fs::metadata(&self.path);
        !self.failed
            && on_disk.and_then(|on_disk| Ok((on_disk, self.file.metadata()?))).is_ok_and(
                |(on_disk, opened)| {
                    (on_disk.dev(), on_disk.ino(), on_disk.len()) == (opened.dev(), opened.ino(), self.bytes)
                },
            )
    }

    /// Verifies the whole chain on disk and searches for the line with the hash `expected`.
    ///
    /// # Errors
    /// As [`verify`]; kind `Invalid`, code `audit.broken`, if the file does not end with the last appended record.
    pub(super) fn verify(&self, expected: Option<&Text>) -> Result<VerifyResult> {
        let verified = verify(&self.path, expected)?;
        if verified.tip != self.tip {
            let message = format!("the log ends with line {}, not {}", verified.tip.seq, self.tip.seq);
            return Err(Error::invalid("audit.broken", message).at(self.path.display().to_string()));
        }
        Ok(verified)
    }
}

/// Verifies the chain of the file at `path` and searches for the line with the hash `expected`.
///
/// # Errors
/// Kind `Invalid`, code `audit.broken`; a file that cannot be read.
pub(super) fn verify(path: &Path, expected: Option<&Text>) -> Result<VerifyResult> {
    let mut file = File::open(path).map_err(|error| Error::io(path, error))?;
    let is_expected = |tip: &ChainTip| expected.is_none_or(|hash| *hash == tip.hash);
    let mut has_expected = is_expected(&ChainTip::empty());
    let scan = scan_chain(&mut file, path, |tip, _| has_expected |= is_expected(tip))?;
    if scan.torn {
        let message = format!("the last line, {}, is incomplete", scan.tip.seq + 1);
        return Err(Error::invalid("audit.broken", message).at(path.display().to_string()));
    }
    Ok(VerifyResult { tip: scan.tip, has_expected })
}

/// The result of scanning a file.
struct ScanResult {
    tip: ChainTip,
    /// The total length of the complete lines.
    bytes: u64,
    /// Whether an incomplete line follows them.
    torn: bool,
}

/// Verifies the chain of `file` and calls `visit` for each record.
fn scan_chain(file: &mut File, path: &Path, mut visit: impl FnMut(&ChainTip, &Value)) -> Result<ScanResult> {
    let fail = |error| Error::io(path, error);
    file.seek(SeekFrom::Start(0)).map_err(fail)?;
    let mut reader = BufReader::new(file);
    let mut tip = ChainTip::empty();
    let mut bytes = 0;
    let mut line = Vec::new();
    loop {
        line.clear();
        let max_bytes = MAX_LINE_BYTES as u64 + 2;
        let count = reader.by_ref().take(max_bytes).read_until(b'\n', &mut line).map_err(fail)?;
        if count == 0 {
            return Ok(ScanResult { tip, bytes, torn: false });
        }
        if line.pop_if(|last| *last == b'\n').is_none() {
            if line.len() > MAX_LINE_BYTES {
                let message = format!("line {} exceeds the maximum record size", tip.seq + 1);
                return Err(Error::invalid("audit.broken", message).at(path.display().to_string()));
            }
            return Ok(ScanResult { tip, bytes, torn: true });
        }
        let (next, record) = tip.verify_next(&line).map_err(|error| error.at(path.display().to_string()))?;
        visit(&next, &record);
        tip = next;
        bytes += count as u64;
    }
}

fn record_key(keys: &mut VecDeque<(Text, ChainTip)>, key: Text, tip: ChainTip) {
    if keys.len() >= MAX_RECENT_KEYS {
        keys.pop_front();
    }
    keys.push_back((key, tip));
}
