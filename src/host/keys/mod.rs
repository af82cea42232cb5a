//! API keys: who may do what. Only hashes are kept.

mod file;
mod hash;
mod loopback;
mod restrictions;
mod scope;

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use kailash_core::{
    Error, ErrorKind, Result,
    exec::{Clock, SystemClock, Timestamp},
};
use serde::{Deserialize, Serialize};

pub(super) use self::loopback::prepare_folder;
pub use self::{
    restrictions::Restrictions,
    scope::{Scope, Scopes},
};
use super::files::random_hex;

/// What every key begins with.
const PREFIX: &str = "kls_";

/// A key as it is kept.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Key {
    /// Its id, the part of the token that is no secret.
    pub id: String,
    /// What people call it.
    pub name: String,
    /// What it allows.
    pub scopes: Scopes,
    /// When it was made.
    pub created: Timestamp,
    /// What narrows it beyond its scopes.
    #[serde(skip)]
    pub restrictions: Restrictions,
    /// The hash of the secret.
    hash: String,
}

impl Key {
    fn check_expiry(&self) -> Result<()> {
        match self.restrictions.expires {
            Some(expires) if self.restrictions.is_expired(SystemClock::default().now()) => {
                let error =
                    Error::new(ErrorKind::Denied, "key.expired", format!("the API key expired at {expires}"));
                Err(error.with_hint("`kailash keys add` makes a new one"))
            }
            _ => Ok(()),
        }
    }
}

/// A handle to the keys in a data folder. What another process adds or revokes is seen at the next request.
#[derive(Clone)]
pub struct Keys(Arc<Inner>);

struct Inner {
    path: PathBuf,
    is_legacy_folder: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    stored: file::Stored,
    /// The revision of the files that `stored` comes from.
    revision: Option<file::Revision>,
    /// When the revision was last compared with that of the file.
    checked: Option<Instant>,
    /// By id, the keys whose secret has a known digest. Those with an Argon2 hash are added when they are first used.
    digests: HashMap<String, (blake3::Hash, Arc<Key>)>,
}

impl State {
    fn new(stored: file::Stored, revision: Option<file::Revision>) -> Self {
        let entry = |key: &Arc<Key>| Some((key.id.clone(), (hash::stored_digest(key)?, Arc::clone(key))));
        Self { digests: stored.keys.iter().filter_map(entry).collect(), stored, revision, checked: None }
    }

    fn argon2_key(&self, id: &str) -> Option<&Arc<Key>> {
        self.stored.keys.iter().find(|key| key.id == id && hash::is_argon2(key))
    }
}

impl Keys {
    /// The keys in `data`. Blocks.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn open(data: &Path) -> Result<Self> {
        super::formats::check(data)?;
        let keys = Self::open_unchecked(data);
        keys.file_error().map_or(Ok(keys), Err)
    }

    /// [`Keys::open`] for a host, which starts although a file cannot be read. The keys that depend on that file are rejected
    /// until it is repaired. Blocks.
    #[must_use]
    pub fn open_unchecked(data: &Path) -> Self {
        let (path, is_legacy_folder) = (data.join("keys.json"), loopback::is_legacy_folder(data));
        Self(Arc::new(Inner { path, is_legacy_folder, state: Mutex::default() }))
    }

    /// Why the keys or their restrictions cannot be read now.
    pub(super) fn file_error(&self) -> Option<Error> {
        self.fresh().map_or_else(Some, |state| state.stored.restrictions_error.clone())
    }

    /// The data folder that they are kept in.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.0.path.parent().unwrap_or(&self.0.path)
    }

    /// Every key, in the order in which they were made.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn list(&self) -> Result<Vec<Key>> {
        let stored = &self.fresh()?.stored;
        stored.restrictions_error.clone().map_or(Ok(()), Err)?;
        Ok(stored.keys.iter().map(|key| Key::clone(key)).collect())
    }

    /// Makes a key. The token is returned this once and kept nowhere. Blocks.
    ///
    /// # Errors
    /// Kind `Invalid` for a name that is empty or too long; a file that cannot be written.
    pub fn add(&self, name: &str, scopes: Scopes) -> Result<(Key, String)> {
        self.add_restricted(name, scopes, Restrictions::default())
    }

    /// [`Keys::add`] for a key with restrictions.
    ///
    /// # Errors
    /// As [`Keys::add`]; code `key.restriction` for an expiry in the past, and for workflows or hidden data with `manage`.
    pub fn add_restricted(
        &self,
        name: &str,
        scopes: Scopes,
        restrictions: Restrictions,
    ) -> Result<(Key, String)> {
        if name.trim().is_empty() || name.len() > 100 || name.chars().any(char::is_control) {
            return Err(Error::invalid("key.name", "a key has a name of 1 to 100 printable signs"));
        }
        let created = SystemClock::default().now();
        restrictions.check(&scopes, created)?;
        let (id, secret) = (random_hex::<8>()?, random_hex::<32>()?);
        let key = Key {
            hash: hash::encode(&secret, &restrictions),
            id,
            name: name.to_owned(),
            scopes,
            created,
            restrictions,
        };
        let token = format!("{PREFIX}{}_{secret}", key.id);
        prepare_folder(self.folder())?;
        self.change(|keys| {
            keys.push(Arc::new(key.clone()));
            Ok(())
        })?;
        Ok((key, token))
    }

    /// Revokes the key called `name`, or with this id. Blocks.
    ///
    /// # Errors
    /// Kind `Missing`, code `key.unknown`; kind `Conflict`, code `key.ambiguous`, if several have the name.
    pub fn revoke(&self, name: &str) -> Result<Key> {
        self.change(|keys| {
            let found: Vec<usize> =
                (0..keys.len()).filter(|at| keys[*at].id == name || keys[*at].name == name).collect();
            match found.as_slice() {
                [one] => Ok(Arc::unwrap_or_clone(keys.remove(*one))),
                [] => Err(Error::missing("key.unknown", format!("there is no key `{name}`"))),
                _ => {
                    let message = format!("several keys are called `{name}`");
                    Err(Error::new(ErrorKind::Conflict, "key.ambiguous", message).with_hint("give the id"))
                }
            }
        })
    }

    /// Changes the keys as the file has them, under its lock. Requests are answered meanwhile. Blocks.
    fn change<T>(&self, change: impl FnOnce(&mut Vec<Arc<Key>>) -> Result<T>) -> Result<T> {
        let _alone = file::lock(&self.0.path)?;
        let before = file::read(&self.0.path)?;
        let mut keys = before.keys.clone();
        let changed = change(&mut keys)?;
        file::write(&self.0.path, &before, &keys)?;
        *self.0.state.lock().unwrap_or_else(PoisonError::into_inner) = State::default();
        Ok(changed)
    }

    /// Whether there is any key.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn any(&self) -> Result<bool> {
        Ok(!self.fresh()?.stored.keys.is_empty())
    }

    /// Whether a key was ever made here. Revoking the last one does not undo that, or it would open the host.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn were_issued(&self) -> Result<bool> {
        Ok(self.fresh()?.revision.is_some())
    }

    /// Whether release 0.1.0 made the data folder. Callers on a loopback address need no key there, even if there are keys.
    #[must_use]
    pub fn is_legacy_folder(&self) -> bool {
        self.0.is_legacy_folder
    }

    /// Whether `key` is neither revoked nor expired.
    pub(crate) fn is_valid(&self, key: &Key) -> bool {
        key.check_expiry().is_ok()
            && self
                .fresh()
                .is_ok_and(|state| state.digests.contains_key(&key.id) || state.argon2_key(&key.id).is_some())
    }

    /// The key of `token`, unless the token is wrong or needs the slow first check of a key of release 0.1.0. Quick.
    ///
    /// # Errors
    /// A file that cannot be read; kind `Denied`, code `key.expired`.
    pub fn remembered(&self, token: &str) -> Result<Option<Key>> {
        match self.check_quickly(token) {
            Err(error) if error.code() == "key.wrong" => Ok(None),
            checked => Ok(checked?.map(Arc::unwrap_or_clone)),
        }
    }

    /// [`Keys::check`], or none if that would need Argon2.
    pub(crate) fn check_quickly(&self, token: &str) -> Result<Option<Arc<Key>>> {
        let (id, secret) = split(token)?;
        let digest = hash::digest(secret);
        let state = self.fresh().map_err(unreadable)?;
        match state.digests.get(id) {
            Some((known, key)) if *known == digest => key.check_expiry().map(|()| Some(Arc::clone(key))),
            None if state.argon2_key(id).is_some() => Ok(None),
            _ => Err(wrong()),
        }
    }

    /// Checks `token` and returns its key. The first check of a key of release 0.1.0 blocks for tens of milliseconds, and
    /// replaces its Argon2 hash.
    ///
    /// # Errors
    /// Kind `Denied`, code `key.wrong` or `key.expired`; kind `Unavailable`, code `key.file`.
    pub fn check(&self, token: &str) -> Result<Key> {
        let (id, secret) = split(token)?;
        let old = {
            let state = self.fresh().map_err(unreadable)?;
            state.argon2_key(id).filter(|_| !state.digests.contains_key(id)).cloned()
        };
        if let Some(old) = old.filter(|old| hash::verify_argon2(secret, old)) {
            self.upgrade(&old, secret)?;
        }
        // The key may have been revoked meanwhile.
        self.check_quickly(token)?.map(Arc::unwrap_or_clone).ok_or_else(wrong)
    }

    /// Replaces the Argon2 hash of `old`, if the file still has that key; in memory alone if the file cannot be written.
    fn upgrade(&self, old: &Key, secret: &str) -> Result<()> {
        let is_same = |key: &Key| key.id == old.id && key.hash == old.hash && hash::is_argon2(key);
        let stored = self.change(|keys| {
            for key in keys.iter_mut().filter(|key| is_same(key)) {
                let key = Arc::make_mut(key);
                key.hash = hash::encode(secret, &key.restrictions);
            }
            Ok(())
        });
        if let Err(error) = stored {
            tracing::warn!(key = old.id, %error, "cannot store the new hash of an API key");
            let mut state = self.fresh().map_err(unreadable)?;
            if let Some(key) = state.argon2_key(&old.id).filter(|key| is_same(key)).cloned() {
                state.digests.insert(key.id.clone(), (hash::digest(secret), key));
            }
        }
        Ok(())
    }

    /// The keys as the file has them now.
    fn fresh(&self) -> Result<MutexGuard<'_, State>> {
        let mut state = self.0.state.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if state.checked.is_some_and(|checked| now - checked < file::CHECK_INTERVAL) {
            return Ok(state);
        }
        let revision = file::revision(&self.0.path)?;
        if revision != state.revision {
            *state = State::new(file::read(&self.0.path)?, revision);
        }
        state.checked = Some(now);
        Ok(state)
    }
}

/// The id and the secret in a token.
fn split(token: &str) -> Result<(&str, &str)> {
    token.strip_prefix(PREFIX).and_then(|rest| rest.split_once('_')).ok_or_else(wrong)
}

fn wrong() -> Error {
    Error::new(ErrorKind::Denied, "key.wrong", "the API key is not known here")
}

/// The message names no file, because the caller is not authenticated.
fn unreadable(cause: Error) -> Error {
    Error::new(ErrorKind::Unavailable, "key.file", "the host cannot read its API keys")
        .with_hint("`kailash keys list` on the host shows the reason")
        .with_source(cause)
}

#[cfg(test)]
mod tests;
