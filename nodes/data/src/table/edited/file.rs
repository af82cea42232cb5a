//! Decides when a file has settled. Programs save in place, so a table is empty or cut off for a moment.

use std::{
    fs::{self, File},
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use kailash_core::{Error, ErrorKind, Result};
use tokio::time::Instant;

/// How long a file must stay unchanged, unless a node has a setting for it.
pub(crate) const DEFAULT_SETTLE: Duration = Duration::from_secs(2);
/// How many times as long a file must stay unchanged if it looks cut off.
const CUT_FILE_FACTOR: u32 = 5;
/// The number of successive versions that do not settle, after which the file is reported.
const MAX_UNSETTLED_VERSIONS: u32 = 5;
/// FAT rounds the times of files down to two seconds.
const FILE_TIME_STEP: Duration = Duration::from_secs(2);

/// What tells that a file has changed.
#[derive(Clone, Copy, PartialEq)]
struct FileStamp {
    inode: u64,
    length: u64,
    /// Unlike the modification time, this time is also new after `mv` and `cp -p`.
    changed: SystemTime,
}

impl FileStamp {
    /// Returns `None` for a missing file, whose reader reports it, and for a pipe.
    fn of(path: &Path) -> Option<Self> {
        let file = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
        let since_1970 = Duration::new(file.ctime().try_into().ok()?, file.ctime_nsec().try_into().ok()?);
        Some(Self { inode: file.ino(), length: file.len(), changed: UNIX_EPOCH + since_1970 })
    }
}

#[derive(Clone, Copy)]
struct FileVersion {
    stamp: FileStamp,
    ends_with_line_break: bool,
    settles_at: Instant,
    has_known_age: bool,
}

/// The result of [`EditedFile::check`].
#[derive(Debug, PartialEq)]
pub(crate) enum FileState {
    /// The file is the one in use.
    Unchanged,
    Settled,
    /// The file settles after `wait`. Without a known age, it may have been saved long ago.
    Unsettled {
        wait: Duration,
        has_known_age: bool,
    },
}

/// A file that may be saved at any time.
#[derive(Clone)]
pub(crate) struct EditedFile {
    path: PathBuf,
    settle: Duration,
    in_use: Option<FileVersion>,
    latest: Option<FileVersion>,
    checked_at: Option<Instant>,
    unsettled_versions: u32,
}

impl EditedFile {
    /// With a `settle` of zero, every version counts at once, also an empty one.
    pub(crate) fn new(path: PathBuf, settle: Duration) -> Self {
        Self { path, settle, in_use: None, latest: None, checked_at: None, unsettled_versions: 0 }
    }

    /// Returns the same file, without what is known of its versions.
    pub(crate) fn unread(&self) -> Self {
        Self::new(self.path.clone(), self.settle)
    }

    /// Returns whether the file can be read now.
    ///
    /// # Errors
    /// Code `table.stale` for a file that stays empty or keeps changing.
    pub(crate) fn check(&mut self) -> Result<FileState> {
        let now = Instant::now();
        let previous_check = self.checked_at.replace(now);
        let Some(stamp) = FileStamp::of(&self.path) else {
            self.latest = None;
            return Ok(FileState::Settled);
        };
        if self.in_use.is_some_and(|version| version.stamp == stamp) {
            return Ok(FileState::Unchanged);
        }

        let version = match self.latest {
            Some(latest) if latest.stamp == stamp => latest,
            _ => {
                self.unsettled_versions = self.unsettled_versions.saturating_add(1);
                self.new_version(stamp, now, previous_check)
            }
        };
        self.latest = Some(version);

        if now < version.settles_at {
            if self.unsettled_versions > MAX_UNSETTLED_VERSIONS {
                let error = Error::new(ErrorKind::Unavailable, "table.stale", "the file keeps changing");
                return Err(error.at(self.path.display().to_string()));
            }
            let wait = version.settles_at - now;
            return Ok(FileState::Unsettled { wait, has_known_age: version.has_known_age });
        }

        self.unsettled_versions = 0;
        if stamp.length == 0 && !self.settle.is_zero() {
            return Err(Error::invalid("table.stale", "the file is empty")
                .at(self.path.display().to_string())
                .with_hint("save it again; a table without rows needs its header or an empty line"));
        }
        Ok(FileState::Settled)
    }

    fn new_version(&self, stamp: FileStamp, now: Instant, previous_check: Option<Instant>) -> FileVersion {
        // A share has the clock of its server, and a device may start with a wrong one.
        let age = match (stamp.changed.elapsed(), previous_check) {
            (Ok(age), Some(checked)) if age > now - checked + FILE_TIME_STEP => None,
            (Ok(age), _) => Some(age),
            (Err(_), Some(_)) => None,
            // Otherwise every run would wait for a file with a time in the future.
            (Err(_), None) => Some(Duration::MAX),
        };

        let ends_with_line_break = ends_with_line_break(&self.path, stamp.length);
        let looks_cut = !ends_with_line_break
            && self.in_use.is_some_and(|old| old.ends_with_line_break && stamp.length < old.stamp.length);
        let settle = if looks_cut { self.settle * CUT_FILE_FACTOR } else { self.settle };
        let settles_at = now + settle.saturating_sub(age.unwrap_or_default());
        FileVersion { stamp, ends_with_line_break, settles_at, has_known_age: age.is_some() }
    }

    /// Returns whether the file has changed since it was checked, so that what was read from it may be torn.
    pub(crate) fn has_changed(&self) -> bool {
        !self.settle.is_zero() && FileStamp::of(&self.path) != self.latest.map(|version| version.stamp)
    }

    /// Records that the version of the last check is in use.
    pub(crate) fn accept(&mut self) {
        self.in_use = self.latest;
    }
}

fn ends_with_line_break(path: &Path, length: u64) -> bool {
    let mut last = [0];
    let read = File::open(path).and_then(|file| file.read_exact_at(&mut last, length.saturating_sub(1)));
    read.is_ok() && last == *b"\n"
}

/// Waits until the file at `path` has settled, and returns what `read` makes of it. Blocks.
///
/// # Errors
/// Those of `read`; code `table.stale` for a file that stays empty or keeps changing.
pub fn read_settled<T>(path: &Path, read: impl Fn() -> Result<T>) -> Result<T> {
    let mut file = EditedFile::new(path.to_owned(), DEFAULT_SETTLE);
    loop {
        if let FileState::Unsettled { wait, .. } = file.check()? {
            #[expect(
                clippy::disallowed_methods,
                reason = "no event says that a program has finished saving"
            )]
            std::thread::sleep(wait);
            continue;
        }

        let table = read();
        if !file.has_changed() {
            return table;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn file_that_changes_while_it_is_read_is_read_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("scale.csv");
        let is_first = Cell::new(true);

        // The file is missing at first, so the test waits for one version only.
        let text = read_settled(&path, || {
            if is_first.replace(false) {
                fs::write(&path, "0.001\n").unwrap();
                return Ok("0.0".to_owned());
            }
            Ok(fs::read_to_string(&path).unwrap())
        });

        assert_eq!(text.unwrap(), "0.001\n");
    }

    #[tokio::test(start_paused = true)]
    async fn time_of_another_clock_gives_no_age() {
        let file = EditedFile::new("rules.csv".into(), DEFAULT_SETTLE);
        let now = Instant::now();

        for changed in [UNIX_EPOCH, UNIX_EPOCH + Duration::from_secs(1 << 36)] {
            let version = file.new_version(FileStamp { inode: 1, length: 9, changed }, now, Some(now));

            assert!(!version.has_known_age);
            assert_eq!(version.settles_at, now + DEFAULT_SETTLE);
        }
    }
}
