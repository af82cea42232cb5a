//! The lines that a `JSONLinesLog` has cut from its file, in `NUMBER.OFFSET.ID.cut` beside it.
//!
//! After a crash they are all delivered again, perhaps in another order, and that file is deleted. After a restore some
//! never are, and it stays.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
};

use kailash_core::{RunId, folders::sync_parent};

/// The size above which a file stays in any case. It bounds the memory for its lines.
const MAX_TRACKED_BYTES: u64 = 16 << 20;

/// The files of cut lines that may still become redundant.
#[derive(Default)]
pub(super) struct CutLines(Vec<CutFile>);

struct CutFile {
    path: PathBuf,
    /// How often the log lacks each line.
    missing: HashMap<Vec<u8>, usize>,
}

impl CutLines {
    /// Finds what was cut from the file `log`, whose first `length` bytes are checkpointed.
    pub(super) fn of(log: &Path, length: u64) -> io::Result<Self> {
        let mut cuts = Self::default();
        for entry in fs::read_dir(folder_of(log))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if let [number, offset, _, "cut"] = name.split('.').collect::<Vec<_>>()[..]
                && log.file_stem().is_some_and(|stem| stem == number)
                && let Ok(offset) = offset.parse()
                && entry.file_type()?.is_file()
            {
                let later = open_at(log, offset)?.take(length.saturating_sub(offset));
                cuts.track(entry.path(), later)?;
            }
        }
        Ok(cuts)
    }

    /// Copies the bytes of `log` from `offset` on to a durable file, so that the caller can truncate it.
    pub(super) fn set_aside(&mut self, log: &Path, offset: u64) -> io::Result<()> {
        let path = log.with_extension(format!("{offset}.{}.cut", RunId::generate()));
        let mut surplus = open_at(log, offset)?;
        let mut copy = File::create_new(&path)?;
        // On a full disk, each attempt would leave a part.
        io::copy(&mut surplus, &mut copy)
            .and_then(|_| copy.sync_all())
            .inspect_err(|_| drop(fs::remove_file(&path)))?;
        sync_parent(log)?;
        tracing::warn!(
            target: "kailash::data",
            path = %path.display(),
            "lines after the last checkpoint are set aside until they come again"
        );
        self.track(path, io::empty())
    }

    /// Records that the log has synced `lines`, and deletes each file that holds nothing else.
    pub(super) fn record_written(&mut self, lines: &[u8]) {
        self.0.retain_mut(|cut| {
            lines.split(|byte| *byte == b'\n').for_each(|line| cut.record_line(line));
            !cut.missing.is_empty() || fs::remove_file(&cut.path).is_err()
        });
    }

    /// Tracks the file `path`, after whose cut the log got the lines `later`.
    fn track(&mut self, path: PathBuf, later: impl Read) -> io::Result<()> {
        if fs::metadata(&path)?.len() > MAX_TRACKED_BYTES {
            return Ok(());
        }
        let mut cut = CutFile { path, missing: HashMap::new() };
        // What follows the last line break is a torn write.
        for line in fs::read(&cut.path)?.rsplit(|byte| *byte == b'\n').skip(1) {
            *cut.missing.entry(line.to_vec()).or_default() += 1;
        }
        for line in BufReader::new(later).split(b'\n') {
            cut.record_line(&line?);
        }
        self.0.push(cut);
        Ok(())
    }
}

impl CutFile {
    fn record_line(&mut self, line: &[u8]) {
        match self.missing.get_mut(line) {
            Some(1) => drop(self.missing.remove(line)),
            Some(count) => *count -= 1,
            None => {}
        }
    }
}

fn folder_of(log: &Path) -> &Path {
    log.parent().unwrap_or(log)
}

fn open_at(path: &Path, offset: u64) -> io::Result<File> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(offset))?;
    Ok(file)
}
