//! The disk operations of every resumable transfer: of artifacts, of model downloads and of moves between hosts.
//!
//! A move does not send artifacts: those need their hash beforehand, which earlier hosts do not send.

use std::{
    borrow::Borrow,
    fs::{File, TryLockError},
    io::{self, Read},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
};

/// The interval of syncs. It bounds what a crash loses, and the dirty pages, which would delay the syncs of journals.
pub(super) const CHECKPOINT_BYTES: u64 = 16 << 20;
const READ_BYTES: usize = 256 << 10;

/// A file that grows until it has all of some content. The caller names it, and checks the finished content.
pub struct PartFile<F = LockedFile> {
    pub(super) file: F,
    offset: u64,
    /// The offset at the last sync, or at the resume.
    pub(super) synced: u64,
}

impl<F: Borrow<File>> PartFile<F> {
    /// Continues `file` at its end.
    pub fn resume(file: F) -> io::Result<Self> {
        let offset = file.borrow().metadata()?.len();
        Ok(Self { file, offset, synced: offset })
    }

    /// Returns the offset of the next byte.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Keeps at most `len` bytes.
    pub fn truncate(&mut self, len: u64) -> io::Result<()> {
        self.offset = self.offset.min(len);
        self.synced = self.synced.min(len);
        self.file.borrow().set_len(self.offset)
    }

    /// Appends `bytes`. After an error, continue at [`Self::offset`], which may have decreased.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        // What a failed write leaves behind is overwritten by the next one.
        self.file.borrow().write_all_at(bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        if self.offset / CHECKPOINT_BYTES > self.synced / CHECKPOINT_BYTES { self.sync() } else { Ok(()) }
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        // After a failure, the unsynced bytes may be lost even if a later sync succeeds, so they must be written again.
        self.file.borrow().sync_data().inspect_err(|_| self.offset = self.synced)?;
        self.synced = self.offset;
        Ok(())
    }
}

/// A file with a lock, which also binds other processes.
#[derive(Debug)]
pub struct LockedFile(pub(crate) File);

impl LockedFile {
    fn open(path: &Path) -> io::Result<File> {
        File::options().create(true).truncate(false).read(true).write(true).mode(0o600).open(path)
    }

    /// Creates `path` if necessary, and waits for its lock.
    pub fn lock(path: &Path) -> io::Result<Self> {
        Self::open(path).and_then(|file| file.lock().map(|()| Self(file)))
    }

    /// Like [`Self::lock`], but returns `None` instead of waiting.
    pub fn try_lock(path: &Path) -> io::Result<Option<Self>> {
        let file = Self::open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Marks `path` as in use, with a shared lock. Returns `None` if it cannot be opened.
    pub fn pin(path: &Path) -> Option<Self> {
        let file = File::open(path).ok()?;
        file.lock_shared().ok().map(|()| Self(file))
    }

    /// Returns whether any process has a [pin](Self::pin) on `path`.
    pub fn is_pinned(path: &Path) -> bool {
        File::open(path).is_ok_and(|file| matches!(Self(file).0.try_lock(), Err(TryLockError::WouldBlock)))
    }
}

impl Borrow<File> for LockedFile {
    fn borrow(&self) -> &File {
        &self.0
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        // Closing is not enough: a child process shares the lock between its fork and its exec.
        drop(self.0.unlock());
    }
}

/// Returns the content of `reader` in chunks of a bounded size.
pub fn file_chunks(mut reader: impl Read) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    std::iter::from_fn(move || {
        let mut chunk = Vec::with_capacity(READ_BYTES);
        let read = reader.by_ref().take(READ_BYTES as u64).read_to_end(&mut chunk);
        read.map(|count| (count > 0).then_some(chunk)).transpose()
    })
}
