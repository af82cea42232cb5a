//! Finds the rotated copies of a file and orders them by age. All functions block.

use std::{
    cmp::Reverse,
    fs::{self, File, Metadata},
    io::{self, Read},
    os::unix::fs::{DirEntryExt, FileExt, MetadataExt},
    path::{Path, PathBuf},
    time::SystemTime,
};

use kailash_core::{Error, Result, path_text};
use kailash_nodes_kit::{files, fingerprint::Fingerprint, policy::NodePolicy};

use super::claims::FileClaims;
use crate::{
    growth::Growth,
    table::{self, FormerHeader},
};

/// A larger numeric suffix is treated as a date.
const MAX_ROTATION_COUNTER: u16 = 999;

/// The configured file or one of its rotated copies.
#[derive(Clone, Debug)]
pub(crate) struct FileSegment {
    pub(crate) path: PathBuf,
    /// A rotated file is no longer written, so an incomplete last row stays incomplete.
    pub(crate) is_rotated: bool,
    /// Whether the file was compressed after rotation.
    pub(super) is_compressed: bool,
    /// `None` if the content cannot be read twice, as with a pipe.
    pub(crate) inode: Option<u64>,
    /// Set if the file is followed while it grows.
    pub(crate) growth: Option<Growth>,
    /// Whether a followed file is opened after its first rows were read.
    pub(crate) is_reopened: bool,
    /// Whether a CR alone ends a line.
    pub(crate) has_cr_endings: bool,
    pub(crate) former_header: FormerHeader,
}

impl FileSegment {
    pub(super) fn untracked(path: &Path) -> Self {
        let path = path.to_owned();
        Self {
            path,
            is_rotated: false,
            is_compressed: false,
            inode: None,
            growth: None,
            is_reopened: false,
            has_cr_endings: false,
            former_header: FormerHeader::Unused,
        }
    }

    /// Opens the file for a reader of lines.
    pub(crate) fn open(&self) -> Result<Box<dyn Read + Send>> {
        match &self.growth {
            Some(growth) => growth.open(&self.path),
            None => table::open_decompressed(&self.path, u64::MAX),
        }
    }

    /// Returns whether a last line without a line break may be all that its writer has written so far.
    pub(crate) fn may_end_early(&self) -> bool {
        !self.is_rotated && self.growth.is_none()
    }

    /// Opens the content for reading, decompressing it if needed.
    pub(super) fn content(&self) -> Result<Box<dyn Read + Send>> {
        match self.is_compressed {
            true => table::open_decompressed(&self.path, u64::MAX),
            false => Ok(Box::new(files::open(&self.path)?)),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.inode.is_some()
            && self.content().is_ok_and(|mut content| matches!(content.read(&mut [0]), Ok(0)))
    }

    /// Returns whether the path no longer refers to the file that was listed.
    pub(super) fn has_moved(&self) -> bool {
        self.inode.is_some_and(|inode| !fs::metadata(&self.path).is_ok_and(|current| current.ino() == inode))
    }

    /// Returns the segment if `fingerprint` matches its raw or decompressed bytes. An unreadable file never matches.
    pub(super) fn matching(&self, fingerprint: &Fingerprint) -> Option<Self> {
        if File::open(&self.path).and_then(|file| fingerprint.matches(&file)).ok()? {
            return Some(Self { is_compressed: false, ..self.clone() });
        }
        (self.is_compressed && fingerprint.matches_stream(self.content().ok()?).ok()?).then(|| self.clone())
    }
}

/// A file in the same directory as the configured file.
struct SiblingFile {
    segment: FileSegment,
    /// The part of its name after the configured file's stem, without `.gz` or `.zst`, such as `.log.1`. `None` if the
    /// name does not start with that stem.
    suffix: Option<String>,
    /// The `N` in a name of the form `NAME.N`.
    counter: u16,
    modified: Option<SystemTime>,
}

impl SiblingFile {
    /// Returns a sort key that puts newer files last. The counter grows with age and does not depend on a clock.
    fn order(&self) -> impl Ord + use<'_> {
        (Reverse(self.counter), self.modified, &self.suffix)
    }

    /// Returns the suffix with each number replaced by `#`. All files of one rotation scheme share it.
    fn scheme(&self) -> Option<Vec<char>> {
        let mask = |c: char| if c.is_ascii_digit() { '#' } else { c };
        let mut scheme: Vec<char> = self.suffix.as_ref()?.chars().map(mask).collect();
        scheme.dedup_by(|a, b| (*a, *b) == ('#', '#'));
        Some(scheme)
    }
}

/// Locates the configured file and its siblings, within the limits of the read policy.
pub(super) struct SegmentFinder {
    pub(super) path: PathBuf,
    policy: NodePolicy,
    /// Set if the file is followed. The files that are read under other names are left out.
    pub(super) claims: Option<FileClaims>,
}

impl SegmentFinder {
    pub(super) fn new(path: PathBuf, policy: NodePolicy, claims: Option<FileClaims>) -> Self {
        Self { path, policy, claims }
    }

    fn is_free(&self, segment: &FileSegment) -> bool {
        !self.claims.as_ref().is_some_and(|claims| claims.is_held_by_another(&self.path, segment))
    }

    /// Returns whether the file with the configured name is still being read under its former name.
    pub(super) fn is_live_held(&self) -> bool {
        self.live().is_ok_and(|live| !self.is_free(&live))
    }

    /// Returns the file that currently has the configured name.
    pub(super) fn live(&self) -> Result<FileSegment> {
        self.policy.check_read(&self.path)?;
        let metadata = fs::metadata(&self.path).map_err(|error| Error::io(&self.path, error))?;
        let inode = (metadata.is_file() && !is_generated(&self.path, &metadata)).then(|| metadata.ino());
        Ok(FileSegment { inode, ..FileSegment::untracked(&self.path) })
    }

    fn live_if_present(&self) -> Result<Option<FileSegment>> {
        match self.live() {
            Err(error) if error.code() == "io.not_found" => Ok(None),
            live => live.map(|live| Some(live).filter(|live| self.is_free(live))),
        }
    }

    /// Returns the file with the configured name if it matches `fingerprint`.
    fn matching_live(&self, fingerprint: &Fingerprint) -> Result<Option<FileSegment>> {
        let mut live = self.live_if_present()?.filter(|live| live.inode.is_some());
        if let Some(path) = live.as_ref().map(|live| &live.path) {
            // A failed read must not be mistaken for different content.
            let matches = match File::open(path).and_then(|file| fingerprint.matches(&file)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                matches => matches.map_err(|error| Error::io(path, error))?,
            };
            live = live.filter(|_| matches);
        }
        Ok(live)
    }

    /// Finds the file that `fingerprint` was computed from, or a copy of it.
    pub(super) fn find(&self, fingerprint: &Fingerprint) -> Result<Option<FileSegment>> {
        let live = self.matching_live(fingerprint)?;
        let is_original = |segment: &FileSegment| segment.inode == Some(fingerprint.inode);
        if live.as_ref().is_some_and(is_original) {
            return Ok(live);
        }
        let siblings = self.siblings(Some(fingerprint.inode));
        let newest_first = || siblings.iter().rev().map(|sibling| &sibling.segment);
        let matching = |segment: &FileSegment| segment.matching(fingerprint);
        // Prefer a renamed file, because its successor may start with the same rows.
        let renamed = newest_first().filter(|segment| is_original(segment)).find_map(matching);
        Ok(renamed.or(live).or_else(|| newest_first().find_map(matching)))
    }

    /// Like [`SegmentFinder::find`], for a file that had no row at the time `since`. A copy comes before the configured
    /// file, which may have been truncated and have got the same header again.
    pub(super) fn find_empty(
        &self,
        fingerprint: &Fingerprint,
        since: SystemTime,
    ) -> Result<Option<FileSegment>> {
        let live = self.matching_live(fingerprint)?;
        let siblings = self.siblings(Some(fingerprint.inode));

        let renamed = siblings.iter().filter(|sibling| sibling.segment.inode == Some(fingerprint.inode));
        let copies =
            siblings.iter().filter(|sibling| self.is_rotation(sibling) && sibling.modified > Some(since));
        Ok(renamed.chain(copies).find_map(|sibling| sibling.segment.matching(fingerprint)).or(live))
    }

    /// Returns when a rotated file was last modified.
    pub(super) fn last_rotated_change(&self) -> Option<SystemTime> {
        let rotated = self.siblings(None).into_iter().filter(|sibling| self.is_rotation(sibling));
        rotated.filter_map(|sibling| sibling.modified).max()
    }

    /// Returns the rotated file that has `inode`, whatever its content is.
    pub(super) fn renamed(&self, inode: u64) -> Option<FileSegment> {
        self.rotated().find(|segment| segment.inode == Some(inode) && !segment.is_compressed)
    }

    /// Returns the oldest non-empty file that is newer than `rotated`. Without `rotated`, only the configured file is
    /// considered.
    pub(super) fn after(&self, rotated: Option<&FileSegment>) -> Result<Option<FileSegment>> {
        // Do this first, so that a rotation during the listing is detected when the file is opened.
        let live = self.live_if_present()?;
        let siblings = rotated.map(|rotated| self.siblings(rotated.inode)).unwrap_or_default();
        let index = siblings
            .iter()
            .rposition(|sibling| sibling.segment.inode == rotated.and_then(|segment| segment.inode));
        let mut later = siblings.iter().skip(index.unwrap_or(siblings.len()));
        let scheme = later.next().and_then(SiblingFile::scheme);
        let later = later.filter(|sibling| scheme.is_some() && sibling.scheme() == scheme);
        Ok(later.map(|sibling| sibling.segment.clone()).chain(live).find(|segment| !segment.is_empty()))
    }

    /// Returns the oldest rotated file that is not empty.
    pub(super) fn oldest(&self) -> Option<FileSegment> {
        self.rotated().find(|segment| !segment.is_empty())
    }

    /// Lists the rotated files, oldest first.
    fn rotated(&self) -> impl Iterator<Item = FileSegment> {
        self.siblings(None)
            .into_iter()
            .filter(|sibling| self.is_rotation(sibling))
            .map(|sibling| sibling.segment)
    }

    /// Returns whether the name of `sibling` is the configured one with the number or date of a rotation.
    fn is_rotation(&self, sibling: &SiblingFile) -> bool {
        let name = |path: &Path| path_text::encode(path.file_name().unwrap_or_default()).into_owned();
        name(&sibling.segment.path).strip_prefix(&name(&self.path)).is_some_and(is_rotation_suffix)
    }

    /// Lists the siblings whose name starts with the configured file's stem, or that have `inode`, oldest first.
    fn siblings(&self, inode: Option<u64>) -> Vec<SiblingFile> {
        let path = fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let live_name = path_text::encode(path.file_name().unwrap_or_default());
        let stem = path_text::encode(path.file_stem().unwrap_or_default());
        let sibling = |entry: fs::DirEntry| {
            let name = path_text::encode(&entry.file_name()).into_owned();
            let plain_name = name.strip_suffix(".gz").or_else(|| name.strip_suffix(".zst")).unwrap_or(&name);
            let suffix = plain_name.strip_prefix(&*stem);
            let is_compressed = plain_name != name;
            if name == live_name || (suffix.is_none() && Some(entry.ino()) != inode) {
                return None;
            }
            // Compression is still in progress.
            if is_compressed && plain_name != live_name && folder.join(path_text::decode(plain_name)).exists()
            {
                return None;
            }
            let path = entry.path();
            self.policy.check_read(&path).ok()?;
            let metadata = entry.metadata().ok().filter(Metadata::is_file)?;
            let counter =
                plain_name.strip_prefix(&*live_name).and_then(|rest| rest.strip_prefix('.')?.parse().ok());
            let inode = Some(metadata.ino());
            let segment =
                FileSegment { is_rotated: true, is_compressed, inode, ..FileSegment::untracked(&path) };
            Some(SiblingFile {
                segment: Some(segment).filter(|segment| self.is_free(segment))?,
                suffix: suffix.map(str::to_owned),
                counter: counter.filter(|counter| *counter <= MAX_ROTATION_COUNTER).unwrap_or(0),
                modified: metadata.modified().ok(),
            })
        };
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let mut siblings: Vec<SiblingFile> = entries.filter_map(sibling).collect();
        siblings.sort_by(|a, b| a.order().cmp(&b.order()));
        let numbered: Vec<_> = siblings.iter().filter(|sibling| sibling.counter > 0).collect();
        // Log4j gives newer files higher numbers by default. But decreasing times could also come from a clock that was
        // set back.
        if numbered.len() > 1 && numbered.is_sorted_by(|a, b| a.modified > b.modified) {
            tracing::warn!(
                target: "kailash_nodes::data::rotation::segments",
                path = %self.path.display(),
                "rotated files with higher numbers are newer but are treated as older, so rows may \
                 be skipped or repeated; configure the rotation to give the newest file the number 1"
            );
        }
        siblings
    }
}

/// Returns whether rotation appends such a `suffix` to a name: `.1`, `.2.gz`, `.old`, `-20260302` or `.2026-03-02_08`.
pub(super) fn is_rotation_suffix(suffix: &str) -> bool {
    let plain = suffix.strip_suffix(".gz").or_else(|| suffix.strip_suffix(".zst")).unwrap_or(suffix);
    let digits = plain.bytes().filter(u8::is_ascii_digit).count();
    // `sensor-2` is not a rotation of `sensor`.
    let min_digits = if plain.starts_with('.') { 1 } else { "20260302".len() };
    let is_number = plain.bytes().all(|byte| byte.is_ascii_digit() || b".-_T".contains(&byte));
    plain == ".old" || plain.starts_with(['.', '-', '_']) && is_number && digits >= min_digits
}

/// Returns whether the kernel generates the content on each read, as in `/sys`. Such a file is shorter than its
/// reported size.
fn is_generated(path: &Path, metadata: &Metadata) -> bool {
    let Some(last) = metadata.len().checked_sub(1) else { return false };
    File::open(path).is_ok_and(|file| {
        matches!(file.read_at(&mut [0], last), Ok(0))
            && file.metadata().is_ok_and(|current| current.len() > last)
    })
}
