//! The files of keys, and the hashing of secrets.
//!
//! Release 0.1.0 rejects unknown fields in `keys.json`, so restrictions stand in a file beside it. The hash of a restricted key
//! has a prefix that 0.1.0 cannot verify: after a rollback such a key is rejected instead of unrestricted.

use std::{
    collections::BTreeMap,
    fs::File,
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use argon2::{
    Argon2,
    password_hash::{PasswordHasher, PasswordVerifier, phc::PasswordHash},
};
use kailash_core::{Error, Result};
use serde::{Serialize, de::DeserializeOwned};

use super::{Key, Restrictions};
use crate::host::whole_file;

/// How long a reader trusts the revision that it saw. A writer waits as long, so that every later request sees its change.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(2);

const RESTRICTED: &str = "restricted:";

/// Argon2id (RFC 9106) of `secret` under a salt of its own, in PHC form.
pub(super) fn hash(secret: &str, restrictions: &Restrictions) -> Result<String> {
    let prefix = if *restrictions == Restrictions::default() { "" } else { RESTRICTED };
    let hashed = Argon2::default().hash_password(secret.as_bytes());
    hashed.map(|hash| format!("{prefix}{hash}")).map_err(|error| Error::internal(format!("argon2: {error}")))
}

/// Whether `secret` is that of `key`. Never for a key whose restrictions are lost.
pub(super) fn verify(secret: &str, key: &Key) -> bool {
    let prefix = if key.restrictions == Restrictions::default() { "" } else { RESTRICTED };
    let parsed = key.hash.strip_prefix(prefix).and_then(|hash| PasswordHash::new(hash).ok());
    parsed.is_some_and(|parsed| Argon2::default().verify_password(secret.as_bytes(), &parsed).is_ok())
}

/// Time and length of the file: the time alone may be the same after two quick changes.
pub(super) type Revision = (SystemTime, u64);

/// The revision of the file; none if there is no file.
pub(super) fn revision(path: &Path) -> Result<Option<Revision>> {
    match std::fs::metadata(path).and_then(|metadata| Ok((metadata.modified()?, metadata.len()))) {
        Ok(revision) => Ok(Some(revision)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(path, error)),
    }
}

/// The keys in the file, with their restrictions; none if there is no file.
pub(super) fn read(path: &Path) -> Result<Vec<Arc<Key>>> {
    let keys: Vec<Key> = read_json(path)?;
    let mut restrictions: BTreeMap<String, Restrictions> = read_json(&restrictions_path(path))?;
    let complete =
        |key: Key| Arc::new(Key { restrictions: restrictions.remove(&key.id).unwrap_or_default(), ..key });
    Ok(keys.into_iter().map(complete).collect())
}

/// Keeps other processes from changing the file, until what is returned is dropped.
pub(super) fn lock(path: &Path) -> Result<File> {
    let beside = path.with_extension("lock");
    let locked = File::create(&beside).and_then(|file| file.lock().map(|()| file));
    locked.map_err(|error| Error::io(&beside, error))
}

/// Writes the restrictions and then the keys, each file whole or not at all.
pub(super) fn write(path: &Path, keys: &[Arc<Key>]) -> Result<()> {
    let restricted = keys.iter().filter(|key| key.restrictions != Restrictions::default());
    let restrictions: BTreeMap<_, _> = restricted.map(|key| (&key.id, &key.restrictions)).collect();
    let beside = restrictions_path(path);
    if !restrictions.is_empty() || beside.exists() {
        write_json(&beside, &restrictions)?;
    }
    write_json(path, &keys)?;
    #[expect(clippy::disallowed_methods, reason = "readers in other processes have no event to wait for")]
    std::thread::sleep(CHECK_INTERVAL);
    Ok(())
}

fn restrictions_path(keys: &Path) -> PathBuf {
    keys.with_file_name("key-restrictions.json")
}

fn read_json<T: DeserializeOwned + Default>(path: &Path) -> Result<T> {
    let text = match std::fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(T::default()),
        Err(error) => return Err(Error::io(path, error)),
    };
    serde_json::from_str(&text).map_err(|error| {
        Error::invalid("key.file", format!("the file of keys cannot be read: {error}"))
            .at(path.display().to_string())
    })
}

fn write_json(path: &Path, content: &impl Serialize) -> Result<()> {
    let text = serde_json::to_string_pretty(content).map_err(|error| Error::internal(error.to_string()))?;
    whole_file(path, text.as_bytes())
}
