//! Temporary files and folders that do not pile up when their process is killed. Everything here blocks.
//!
//! Each is called `.kailash-RANDOM.tmp`, and its creator holds a lock on it (`flock`). The kernel releases the lock when the
//! process ends, so one that can be locked is abandoned. Making one removes the abandoned ones beside it.

use std::{
    collections::VecDeque,
    fs::{self, File, FileType, Permissions},
    io,
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use kailash_core::{Error, Result};
use tempfile::{Builder, NamedTempFile, TempDir};

const PREFIX: &str = ".kailash-";
const SUFFIX: &str = ".tmp";
/// So many that no name which a person chose has this form.
const RANDOM_CHARACTERS: usize = 20;

/// A folder with more entries is listed once in [`SWEEP_INTERVAL`], so that filling it does not take quadratic time.
const LARGE_FOLDER_ENTRIES: usize = 256;
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
const MAX_LARGE_FOLDERS: usize = 256;

/// The large folders that were swept lately, the oldest first. Only a cache: writers have no service to keep it in.
static LARGE_FOLDERS: Mutex<VecDeque<(PathBuf, Instant)>> = Mutex::new(VecDeque::new());

/// A folder for its owner alone, which is removed when it is dropped.
#[derive(Debug)]
pub struct TemporaryFolder {
    folder: TempDir,
    _lock: File,
}

impl TemporaryFolder {
    /// Makes a folder in `parent`.
    ///
    /// # Errors
    /// A parent that is missing or cannot be written.
    pub fn new_in(parent: &Path) -> Result<Self> {
        Self::remove_abandoned(parent);
        let make = || loop {
            let folder = builder(0o700).tempdir_in(parent)?;
            match File::open(folder.path()) {
                Ok(lock) if claim(&lock, folder.path()) => return Ok(Self { folder, _lock: lock }),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        };
        make().map_err(|error| Error::io(parent, error))
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Removes the temporary folders in `parent` whose process has ended.
    pub fn remove_abandoned(parent: &Path) {
        sweep(parent, FileType::is_dir, |path| fs::remove_dir_all(path));
    }
}

/// Makes a temporary file in `folder`.
pub(super) fn create_file(folder: &Path, mode: u32) -> io::Result<NamedTempFile> {
    let large_folders = || LARGE_FOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
    let was_swept = large_folders().iter().any(|(path, at)| path == folder && at.elapsed() < SWEEP_INTERVAL);
    if !was_swept && remove_abandoned_files(folder) > LARGE_FOLDER_ENTRIES {
        let mut large_folders = large_folders();
        if large_folders.len() >= MAX_LARGE_FOLDERS {
            large_folders.pop_front();
        }
        large_folders.push_back((folder.to_owned(), Instant::now()));
    }
    loop {
        let file = builder(mode).tempfile_in(folder)?;
        if claim(file.as_file(), file.path()) {
            return Ok(file);
        }
    }
}

/// Removes the temporary files in `folder` whose process has ended, and returns how many entries the folder had.
pub(super) fn remove_abandoned_files(folder: &Path) -> usize {
    sweep(folder, FileType::is_file, |path| fs::remove_file(path))
}

fn builder(mode: u32) -> Builder<'static, 'static> {
    let mut builder = Builder::new();
    builder.prefix(PREFIX).suffix(SUFFIX).rand_bytes(RANDOM_CHARACTERS);
    builder.permissions(Permissions::from_mode(mode));
    builder
}

/// Locks what was just made at `path`. False if a sweep was faster and has removed it.
fn claim(made: &File, path: &Path) -> bool {
    match made.try_lock() {
        Ok(()) => fs::symlink_metadata(path).is_ok(),
        Err(fs::TryLockError::WouldBlock) => false,
        // The file system has no locks, so no sweep gets one either.
        Err(fs::TryLockError::Error(_)) => true,
    }
}

fn sweep(folder: &Path, is_wanted: fn(&FileType) -> bool, remove: fn(&Path) -> io::Result<()>) -> usize {
    let mut entries = 0;
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        entries += 1;
        let name = entry.file_name();
        let random = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX));
        if random.is_none_or(|random| {
            random.len() != RANDOM_CHARACTERS || !random.bytes().all(|byte| byte.is_ascii_alphanumeric())
        }) || !entry.file_type().is_ok_and(|kind| is_wanted(&kind))
        {
            continue;
        }
        // In a shared folder, another user may have put a link or a pipe there since it was listed.
        let (path, flags) = (entry.path(), libc::O_NOFOLLOW | libc::O_NONBLOCK);
        let Ok(file) = File::options().read(true).custom_flags(flags).open(&path) else { continue };
        if file.try_lock_shared().is_ok() {
            let bytes = file.metadata().map_or(0, |metadata| metadata.size());
            match remove(&path) {
                Ok(()) => {
                    tracing::info!(path = %path.display(), bytes, "removed an abandoned temporary file");
                }
                Err(error) => {
                    tracing::debug!(path = %path.display(), %error, "cannot remove a temporary file");
                }
            }
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::AtomicFile;

    #[test]
    fn a_writer_removes_abandoned_files_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let mut living = AtomicFile::create(&dir.path().join("living.txt")).unwrap();
        // Closed without being removed, as by a kill.
        let (_, abandoned) = create_file(dir.path(), 0o600).unwrap().keep().unwrap();
        let others = [".tmpAb12Cd", ".kailash-settings.tmp", "kept.txt"].map(|name| dir.path().join(name));
        others.iter().for_each(|path| fs::write(path, "x").unwrap());
        let link = dir.path().join(".kailash-12345678901234567890.tmp");
        std::os::unix::fs::symlink(&others[2], &link).unwrap();

        AtomicFile::create(&dir.path().join("other.txt")).unwrap().commit().unwrap();
        assert!(!abandoned.exists());
        assert!(others.iter().all(|path| path.exists()) && link.exists());
        living.write_all(b"whole").unwrap();
        living.commit().unwrap();
        assert_eq!(fs::read(dir.path().join("living.txt")).unwrap(), b"whole");
    }

    #[test]
    fn writers_in_one_folder_never_remove_the_files_of_each_other() {
        let dir = tempfile::tempdir().unwrap();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..500 {
                        let file = create_file(dir.path(), 0o600).unwrap();
                        remove_abandoned_files(dir.path());
                        file.close().unwrap();
                    }
                });
            }
        });
    }

    #[test]
    fn a_new_folder_removes_abandoned_folders_and_leaves_living_ones() {
        let dir = tempfile::tempdir().unwrap();
        let living = TemporaryFolder::new_in(dir.path()).unwrap();
        let abandoned = builder(0o700).tempdir_in(dir.path()).unwrap().keep();
        fs::write(abandoned.join("socket"), "").unwrap();
        let new = TemporaryFolder::new_in(dir.path()).unwrap();
        assert!(living.path().exists() && !abandoned.exists());
        assert_eq!(fs::metadata(new.path()).unwrap().mode() & 0o777, 0o700);
    }
}
