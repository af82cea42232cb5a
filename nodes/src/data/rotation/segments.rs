//! Finds the files that a file was rotated to, and their order. Everything here blocks.

use std::{
    cmp::Reverse,
    fs::{self, File, Metadata},
    io::{self, Read},
    os::unix::fs::{DirEntryExt, FileExt, MetadataExt},
    path::{Path, PathBuf},
    time::SystemTime,
};

use kailash_core::{Error, Result, path_text};

use crate::{
    data::{files, fingerprint::Fingerprint, table},
    policy::NodePolicy,
};

/// A larger number at the end of a name is a date.
const MAX_COUNTER: u16 = 999;

/// The configured file, or one that it was rotated to.
#[derive(Clone, Debug)]
pub(in crate::data) struct Segment {
    pub(in crate::data) path: PathBuf,
    /// A rotated file is no longer written, so an incomplete last row stays incomplete.
    pub(in crate::data) is_rotated: bool,
    /// Whether it was compressed after its rotation.
    pub(super) is_packed: bool,
    /// `None` where the content cannot be read twice, as of a pipe.
    pub(super) inode: Option<u64>,
}

impl Segment {
    pub(super) fn untracked(path: &Path) -> Self {
        Self { path: path.to_owned(), is_rotated: false, is_packed: false, inode: None }
    }

    /// Its bytes as they were written.
    pub(in crate::data) fn content(&self) -> Result<Box<dyn Read + Send>> {
        match self.is_packed {
            true => table::open_unpacked(&self.path),
            false => Ok(Box::new(files::open(&self.path)?)),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.inode.is_some()
            && self.content().is_ok_and(|mut content| matches!(content.read(&mut [0]), Ok(0)))
    }

    /// Whether its path no longer leads to the file that was listed.
    pub(super) fn has_moved(&self) -> bool {
        self.inode.is_some_and(|inode| !fs::metadata(&self.path).is_ok_and(|now| now.ino() == inode))
    }

    /// The segment if `fingerprint` matches its bytes, or what they unpack to. A file that cannot be read matches nothing.
    fn matching(&self, fingerprint: &Fingerprint) -> Option<Self> {
        if File::open(&self.path).and_then(|file| fingerprint.matches(&file)).ok()? {
            return Some(Self { is_packed: false, ..self.clone() });
        }
        (self.is_packed && fingerprint.matches_stream(self.content().ok()?).ok()?).then(|| self.clone())
    }
}

/// A file beside the configured one.
struct Sibling {
    segment: Segment,
    /// What its name adds to the stem of the configured one, without `.gz` or `.zst`: `.log.1`. `None` if it begins otherwise.
    suffix: Option<String>,
    /// `N` of the name `NAME.N`.
    counter: u16,
    modified: Option<SystemTime>,
}

impl Sibling {
    /// Later files sort later. A counter grows with age, and needs no clock.
    fn order(&self) -> impl Ord + use<'_> {
        (Reverse(self.counter), self.modified, &self.suffix)
    }

    /// The suffix with `#` for each number: it is the same for all files of one rotation scheme.
    fn scheme(&self) -> Option<Vec<char>> {
        let mask = |c: char| if c.is_ascii_digit() { '#' } else { c };
        let mut scheme: Vec<char> = self.suffix.as_ref()?.chars().map(mask).collect();
        scheme.dedup_by(|a, b| (*a, *b) == ('#', '#'));
        Some(scheme)
    }
}

/// The configured file and its siblings, as far as nodes may read them.
pub(super) struct Segments {
    path: PathBuf,
    policy: NodePolicy,
}

impl Segments {
    pub(super) fn new(path: PathBuf, policy: NodePolicy) -> Self {
        Self { path, policy }
    }

    /// The file that has the configured name now.
    pub(super) fn live(&self) -> Result<Segment> {
        self.policy.check_read(&self.path)?;
        let metadata = fs::metadata(&self.path).map_err(|error| Error::io(&self.path, error))?;
        let inode = (metadata.is_file() && !is_generated(&self.path, &metadata)).then(|| metadata.ino());
        Ok(Segment { inode, ..Segment::untracked(&self.path) })
    }

    fn live_if_present(&self) -> Result<Option<Segment>> {
        match self.live() {
            Err(error) if error.code() == "io.not_found" => Ok(None),
            live => live.map(Some),
        }
    }

    /// The file that `fingerprint` was computed from, or a copy of it.
    pub(super) fn find(&self, fingerprint: &Fingerprint) -> Result<Option<Segment>> {
        let mut live = self.live_if_present()?.filter(|live| live.inode.is_some());
        if let Some(path) = live.as_ref().map(|live| &live.path) {
            // A failed read must not pass for other content.
            let matches = match File::open(path).and_then(|file| fingerprint.matches(&file)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                matches => matches.map_err(|error| Error::io(path, error))?,
            };
            live = live.filter(|_| matches);
        }
        let is_original = |segment: &Segment| segment.inode == Some(fingerprint.inode);
        if live.as_ref().is_some_and(is_original) {
            return Ok(live);
        }
        let siblings = self.siblings(Some(fingerprint.inode));
        let newest_first = || siblings.iter().rev().map(|sibling| &sibling.segment);
        let matching = |segment: &Segment| segment.matching(fingerprint);
        // A renamed file comes first: its successor may begin with the same rows.
        let renamed = newest_first().filter(|segment| is_original(segment)).find_map(matching);
        Ok(renamed.or(live).or_else(|| newest_first().find_map(matching)))
    }

    /// The oldest file with content that is newer than `rotated`; without that, only the configured file is looked at.
    pub(super) fn after(&self, rotated: Option<&Segment>) -> Result<Option<Segment>> {
        // First, so that a rotation during the listing shows when the file is opened.
        let live = self.live_if_present()?;
        let siblings = rotated.map(|rotated| self.siblings(rotated.inode)).unwrap_or_default();
        let at =
            siblings.iter().rposition(|sibling| sibling.segment.inode == rotated.and_then(|own| own.inode));
        let mut later = siblings.iter().skip(at.unwrap_or(siblings.len()));
        let scheme = later.next().and_then(Sibling::scheme);
        let later = later.filter(|sibling| scheme.is_some() && sibling.scheme() == scheme);
        Ok(later.map(|sibling| sibling.segment.clone()).chain(live).find(|segment| !segment.is_empty()))
    }

    /// The files beside the configured one whose name begins like its own, or that have `inode`; the oldest first.
    fn siblings(&self, inode: Option<u64>) -> Vec<Sibling> {
        let path = fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let own_name = path_text::encode(path.file_name().unwrap_or_default());
        let stem = path_text::encode(path.file_stem().unwrap_or_default());
        let sibling = |entry: fs::DirEntry| {
            let name = path_text::encode(&entry.file_name()).into_owned();
            let plain_name = name.strip_suffix(".gz").or_else(|| name.strip_suffix(".zst")).unwrap_or(&name);
            let (suffix, is_packed) = (plain_name.strip_prefix(&*stem), plain_name != name);
            if name == own_name || (suffix.is_none() && Some(entry.ino()) != inode) {
                return None;
            }
            // It is still being compressed.
            if is_packed && plain_name != own_name && folder.join(path_text::decode(plain_name)).exists() {
                return None;
            }
            let path = entry.path();
            self.policy.check_read(&path).ok()?;
            let metadata = entry.metadata().ok().filter(Metadata::is_file)?;
            let counter =
                plain_name.strip_prefix(&*own_name).and_then(|rest| rest.strip_prefix('.')?.parse().ok());
            Some(Sibling {
                segment: Segment { path, is_rotated: true, is_packed, inode: Some(metadata.ino()) },
                suffix: suffix.map(str::to_owned),
                counter: counter.filter(|counter| *counter <= MAX_COUNTER).unwrap_or(0),
                modified: metadata.modified().ok(),
            })
        };
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let mut siblings: Vec<Sibling> = entries.filter_map(sibling).collect();
        siblings.sort_by(|a, b| a.order().cmp(&b.order()));
        let numbered: Vec<_> = siblings.iter().filter(|sibling| sibling.counter > 0).collect();
        // Log4j numbers upwards by default. Times that fall all the way could also come from a clock that was set back.
        if numbered.len() > 1 && numbered.is_sorted_by(|a, b| a.modified > b.modified) {
            tracing::warn!(
                path = %self.path.display(),
                "rotated files with higher numbers are newer, but are taken as older: rows may be skipped or repeated; \
                 let the newest rotated file have the number 1"
            );
        }
        siblings
    }
}

/// Whether the kernel makes up the content at each read, as in `/sys`. Such a file is shorter than it claims to be.
fn is_generated(path: &Path, metadata: &Metadata) -> bool {
    let Some(last) = metadata.len().checked_sub(1) else { return false };
    File::open(path).is_ok_and(|file| {
        matches!(file.read_at(&mut [0], last), Ok(0)) && file.metadata().is_ok_and(|now| now.len() > last)
    })
}
