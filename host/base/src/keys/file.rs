//! Reads, locks and writes `keys.json` and `key-restrictions.json`.
//!
//! Release 0.1.0 rejects unknown fields in `keys.json`, so restrictions are stored in a separate file.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::ErrorKind,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kailash_core::{Error, Result};
use serde::{Serialize, de::DeserializeOwned};

use super::{Key, Restrictions};
use crate::files::write_atomically;

/// How long a reader trusts the revision that it saw. A writer waits as long, so that every later request sees its change.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// Inode, length and change time of a file: the time alone may be the same after two quick changes.
type FileStamp = (u64, u64, i64, i64);

/// The stamps of the keys and of their restrictions.
pub(super) type Revision = (FileStamp, Option<FileStamp>);

/// The content of the key files.
#[derive(Default)]
pub(super) struct StoredKeys {
    pub(super) keys: Vec<Arc<Key>>,
    /// Why the restrictions cannot be read. Restricted keys are rejected then, and the others work.
    pub(super) restrictions_error: Option<Error>,
}

/// Returns the revision of the files, or `None` if `keys.json` does not exist.
pub(super) fn revision(path: &Path) -> Result<Option<Revision>> {
    let stamp = |path: &Path| {
        fs::metadata(path).map(|file| (file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
    };
    match stamp(path) {
        Ok(keys) => Ok(Some((keys, stamp(&restrictions_path(path)).ok()))),
        // A symlink to an unmounted volume does not mean that there are no keys.
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => Ok(None),
        Err(error) => Err(Error::io(path, error)),
    }
}

/// Reads the keys with their restrictions. A missing file yields no keys.
pub(super) fn read(path: &Path) -> Result<StoredKeys> {
    let keys: Vec<Key> = read_json(path)?;
    let restrictions = read_json::<BTreeMap<String, Restrictions>>(&restrictions_path(path));
    let restrictions_error = restrictions.as_ref().err().cloned();
    let mut restrictions = restrictions.unwrap_or_default();
    let complete = |key: Key| {
        let stored = restrictions.remove(&key.id).unwrap_or_default();
        Arc::new(key.with_stored(stored))
    };
    Ok(StoredKeys { keys: keys.into_iter().map(complete).collect(), restrictions_error })
}

/// Locks the file against changes by other processes, until the result is dropped.
pub(super) fn lock(path: &Path) -> Result<File> {
    let lock_path = path.with_extension("lock");
    let locked = File::create(&lock_path).and_then(|file| file.lock().map(|()| file));
    locked.map_err(|error| Error::io(&lock_path, error))
}

/// Replaces `before` with `keys`: the restrictions if they differ and then the keys, each file atomically.
pub(super) fn write(path: &Path, before: &StoredKeys, keys: &[Arc<Key>]) -> Result<()> {
    let restrictions = restrictions_of(keys);
    if restrictions != restrictions_of(&before.keys) {
        // A file that cannot be read now may hold the restrictions of other keys.
        before.restrictions_error.clone().map_or(Ok(()), Err)?;
        write_json(&restrictions_path(path), &restrictions)?;
    }
    write_json(path, &keys)?;
    #[expect(clippy::disallowed_methods, reason = "readers in other processes have no event to wait for")]
    std::thread::sleep(CHECK_INTERVAL);
    Ok(())
}

fn restrictions_of(keys: &[Arc<Key>]) -> BTreeMap<&str, Restrictions> {
    let stored = keys.iter().map(|key| (key.id.as_str(), key.restrictions.stored_apart()));
    stored.filter(|(_, restrictions)| *restrictions != Restrictions::default()).collect()
}

fn restrictions_path(keys: &Path) -> PathBuf {
    keys.with_file_name("key-restrictions.json")
}

fn read_json<T: DeserializeOwned + Default>(path: &Path) -> Result<T> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => return Ok(T::default()),
        Err(error) => return Err(Error::io(path, error)),
    };
    serde_json::from_str(&text).map_err(|error| {
        Error::invalid("key.file", format!("cannot parse the key file: {error}"))
            .at(path.display().to_string())
            .with_hint("restore the file from a backup, or replace it with `[]` (`{}` for restrictions) and create new keys")
    })
}

fn write_json(path: &Path, content: &impl Serialize) -> Result<()> {
    let text = serde_json::to_string_pretty(content).map_err(|error| Error::internal(error.to_string()))?;
    write_atomically(path, text.as_bytes())
}
