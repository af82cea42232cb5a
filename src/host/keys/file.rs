//! The files of keys.
//!
//! Release 0.1.0 rejects unknown fields in `keys.json`, so restrictions are stored in a file beside it.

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
use crate::host::whole_file;

/// How long a reader trusts the revision that it saw. A writer waits as long, so that every later request sees its change.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// Inode, length and change time of a file: the time alone may be the same after two quick changes.
type Stamp = (u64, u64, i64, i64);

/// The stamps of the keys and of their restrictions.
pub(super) type Revision = (Stamp, Option<Stamp>);

/// What the files hold.
#[derive(Default)]
pub(super) struct Stored {
    pub(super) keys: Vec<Arc<Key>>,
    /// Why the restrictions cannot be read. Restricted keys are rejected then, and the others work.
    pub(super) restrictions_error: Option<Error>,
}

/// The revision of the files; none if there is no file of keys.
pub(super) fn revision(path: &Path) -> Result<Option<Revision>> {
    let stamp = |path: &Path| {
        fs::metadata(path).map(|file| (file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
    };
    match stamp(path) {
        Ok(keys) => Ok(Some((keys, stamp(&restrictions_path(path)).ok()))),
        // A link to a volume that is not mounted does not mean that there are no keys.
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => Ok(None),
        Err(error) => Err(Error::io(path, error)),
    }
}

/// The keys in the file, with their restrictions; none if there is no file.
pub(super) fn read(path: &Path) -> Result<Stored> {
    let keys: Vec<Key> = read_json(path)?;
    let restrictions = read_json::<BTreeMap<String, Restrictions>>(&restrictions_path(path));
    let restrictions_error = restrictions.as_ref().err().cloned();
    let mut restrictions = restrictions.unwrap_or_default();
    let complete =
        |key: Key| Arc::new(Key { restrictions: restrictions.remove(&key.id).unwrap_or_default(), ..key });
    Ok(Stored { keys: keys.into_iter().map(complete).collect(), restrictions_error })
}

/// Keeps other processes from changing the file, until what is returned is dropped.
pub(super) fn lock(path: &Path) -> Result<File> {
    let beside = path.with_extension("lock");
    let locked = File::create(&beside).and_then(|file| file.lock().map(|()| file));
    locked.map_err(|error| Error::io(&beside, error))
}

/// Replaces `before` with `keys`: the restrictions if they differ and then the keys, each file atomically.
pub(super) fn write(path: &Path, before: &Stored, keys: &[Arc<Key>]) -> Result<()> {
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

fn restrictions_of(keys: &[Arc<Key>]) -> BTreeMap<&str, &Restrictions> {
    let restricted = keys.iter().filter(|key| key.restrictions != Restrictions::default());
    restricted.map(|key| (key.id.as_str(), &key.restrictions)).collect()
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
        Error::invalid("key.file", format!("the file of keys cannot be read: {error}"))
            .at(path.display().to_string())
            .with_hint("restore the file from a backup, or replace it with `[]` (`{}` for restrictions) and make new keys")
    })
}

fn write_json(path: &Path, content: &impl Serialize) -> Result<()> {
    let text = serde_json::to_string_pretty(content).map_err(|error| Error::internal(error.to_string()))?;
    whole_file(path, text.as_bytes())
}
