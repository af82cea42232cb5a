//! Temporary files and folders that are cleaned up after their process is killed. All functions block.
//!
//! Each is named `.kailash-RANDOM.tmp`, and its creator holds a lock on it (`flock`). The kernel releases the lock when
//! the process ends, so an entry that can be locked is abandoned. Creating an entry removes the abandoned ones in the
//! same folder.

use std::{
    collections::VecDeque,
    fs::{self, File, FileType, Permissions},
    io,
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::Mutex,
    time::{Duration, Instant},
};

use kailash_core::{Error, Result, locks::MutexExt};
use tempfile::{Builder, NamedTempFile, TempDir};

const PREFIX: &str = ".kailash-";
const SUFFIX: &str = ".tmp";
/// Long enough that no user-chosen name has this form.
const RANDOM_CHARACTERS: usize = 20;

/// A folder with more entries is swept only once per [`SWEEP_INTERVAL`], so that filling it does not take quadratic
/// time.
const LARGE_FOLDER_ENTRIES: usize = 256;
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
const MAX_LARGE_FOLDERS: usize = 256;

/// Recently swept large folders, oldest first. This is only a cache; it is static because writers have no service to
/// store it in.
static LARGE_FOLDERS: Mutex<VecDeque<(PathBuf, Instant)>> = Mutex::new(VecDeque::new());

/// A folder that only its owner can access. It is removed on drop.
#[derive(Debug)]
pub struct TemporaryFolder {
    folder: TempDir,
    _lock: File,
}

impl TemporaryFolder {
    /// Creates a temporary folder in `parent`.
    ///
    /// # Errors
    /// Fails if `parent` is missing or not writable.
    pub fn new_in(parent: &Path) -> Result<Self> {
        Self::remove_abandoned(parent);
        let create = || loop {
            let folder = builder(0o700).tempdir_in(parent)?;
            match File::open(folder.path()) {
                Ok(lock) if claim(&lock, folder.path()) => return Ok(Self { folder, _lock: lock }),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        };
        create().map_err(|error| Error::io(parent, error))
    }

    /// Returns the path of the folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Removes the temporary folders in `parent` whose process has ended.
    pub fn remove_abandoned(parent: &Path) {
        sweep(parent, FileType::is_dir, |path| fs::remove_dir_all(path));
    }
}

/// Creates a temporary file in `folder`.
pub(crate) fn create_file(folder: &Path, mode: u32) -> io::Result<NamedTempFile> {
    let large_folders = || LARGE_FOLDERS.locked();
    let was_swept =
        large_folders().iter().any(|(path, swept_at)| path == folder && swept_at.elapsed() < SWEEP_INTERVAL);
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
pub(crate) fn remove_abandoned_files(folder: &Path) -> usize {
    sweep(folder, FileType::is_file, |path| fs::remove_file(path))
}

fn builder(mode: u32) -> Builder<'static, 'static> {
    let mut builder = Builder::new();
    builder.prefix(PREFIX).suffix(SUFFIX).rand_bytes(RANDOM_CHARACTERS);
    builder.permissions(Permissions::from_mode(mode));
    builder
}

/// Locks the newly created entry at `path`. Returns `false` if a concurrent sweep got to it first.
fn claim(file: &File, path: &Path) -> bool {
    match file.try_lock() {
        Ok(()) => fs::symlink_metadata(path).is_ok(),
        Err(fs::TryLockError::WouldBlock) => false,
        // The file system does not support locks, so a sweep cannot lock the entry either.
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
        // In a shared folder, another user may have replaced the entry with a symlink or a pipe since the listing.
        let path = entry.path();
        let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
        let Ok(file) = File::options().read(true).custom_flags(flags).open(&path) else { continue };
        if file.try_lock_shared().is_ok() {
            let bytes = file.metadata().map_or(0, |metadata| metadata.size());
            match remove(&path) {
                Ok(()) => {
                    tracing::info!(
                        target: "kailash_nodes::data::temporary",
                        path = %path.display(),
                        bytes,
                        "removed an abandoned temporary file"
                    );
                }
                Err(error) => {
                    tracing::debug!(
                        target: "kailash_nodes::data::temporary",
                        path = %path.display(),
                        %error,
                        "cannot remove a temporary file"
                    );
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
    use crate::atomic::AtomicFile;

    #[test]
    fn writer_removes_only_abandoned_files() {
        let dir = tempfile::tempdir().unwrap();
        let mut live = AtomicFile::create(&dir.path().join("living.txt")).unwrap();
        // Close the file without removing it, as a killed process would.
        let (_, abandoned) = create_file(dir.path(), 0o600).unwrap().keep().unwrap();
        let others = [".tmpAb12Cd", ".kailash-settings.tmp", "kept.txt"].map(|name| dir.path().join(name));
        others.iter().for_each(|path| fs::write(path, "x").unwrap());
        let link = dir.path().join(".kailash-12345678901234567890.tmp");
        std::os::unix::fs::symlink(&others[2], &link).unwrap();

        AtomicFile::create(&dir.path().join("other.txt")).unwrap().commit().unwrap();
        assert!(!abandoned.exists());
        assert!(others.iter().all(|path| path.exists()) && link.exists());
        live.write_all(b"whole").unwrap();
        live.commit().unwrap();
        assert_eq!(fs::read(dir.path().join("living.txt")).unwrap(), b"whole");
    }

    #[test]
    fn concurrent_writers_do_not_remove_each_others_files() {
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
    fn new_folder_removes_only_abandoned_folders() {
        let dir = tempfile::tempdir().unwrap();
        let live = TemporaryFolder::new_in(dir.path()).unwrap();
        let abandoned = builder(0o700).tempdir_in(dir.path()).unwrap().keep();
        fs::write(abandoned.join("socket"), "").unwrap();
        let new = TemporaryFolder::new_in(dir.path()).unwrap();
        assert!(live.path().exists() && !abandoned.exists());
        assert_eq!(fs::metadata(new.path()).unwrap().mode() & 0o777, 0o700);
    }
}
