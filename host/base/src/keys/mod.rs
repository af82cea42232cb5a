//! API keys and their scopes. The host stores only hashes of the secrets.

mod cluster;
mod file;
mod folder;
mod hash;
mod rate;
mod restrictions;
mod scope;

use std::{
    collections::{HashMap, HashSet},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
    time::Instant,
};

use kailash_core::{
    Error, ErrorKind, Result,
    exec::{Clock, SystemClock, Timestamp},
    locks::MutexExt,
};
use serde::{Deserialize, Serialize};

pub(crate) use self::folder::prepare_folder;
pub use self::{
    rate::KeyRates,
    restrictions::{FUNCTION_PREFIX, Restrictions},
    scope::{Scope, Scopes},
};
use crate::files::random_hex;

/// The prefix of every token that Kailash creates.
const PREFIX: &str = "kls_";
/// The id and the name of the key whose token the operator has chosen.
const FIRST: &str = "first";
/// Makes 128 bits in hex. The hash is too quick for a password.
const MIN_FIRST_TOKEN_BYTES: usize = 32;

/// A stored API key.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Key {
    /// The id, which is the non-secret part of the token.
    pub id: String,
    /// The human-readable name.
    pub name: String,
    /// The granted scopes.
    pub scopes: Scopes,
    /// The creation time.
    pub created: Timestamp,
    /// The restrictions in addition to the scopes.
    #[serde(skip)]
    pub restrictions: Restrictions,
    /// The hash of the secret.
    hash: String,
}

/// The rights of a key that only one member of a cluster has, as that member describes them to another.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GuestKey {
    id: String,
    name: String,
    scopes: Scopes,
    created: Timestamp,
    restrictions: Restrictions,
}

impl From<&Key> for GuestKey {
    fn from(key: &Key) -> Self {
        let Key { id, name, scopes, created, restrictions, hash: _ } = key.clone();
        Self { id, name, scopes, created, restrictions }
    }
}

/// The key has no secret, so no token matches it.
impl From<GuestKey> for Key {
    fn from(GuestKey { id, name, scopes, created, restrictions }: GuestKey) -> Self {
        Self { id, name, scopes, created, restrictions, hash: String::new() }
    }
}

impl Key {
    /// Returns a key without scopes or a secret, which counts runs against the limits of the key `id`.
    #[doc(hidden)]
    pub fn stand_in(id: &str, restrictions: Restrictions, created: Timestamp) -> Self {
        let (name, hash) = Default::default();
        Self { id: id.to_owned(), name, scopes: Scopes::new([]), created, restrictions, hash }
    }

    /// Returns the stored key with the restrictions that were [stored apart](Restrictions::stored_apart) from it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_stored(self, restrictions: Restrictions) -> Self {
        Self { restrictions: Restrictions { panels: hash::panels(&self), ..restrictions }, ..self }
    }

    /// Returns the one of `keys` that has the name or id `name`.
    #[doc(hidden)]
    pub fn find<'k>(keys: impl IntoIterator<Item = &'k Self>, name: &str) -> Result<&'k Self> {
        let mut matches = keys.into_iter().filter(|key| key.id == name || key.name == name);
        match (matches.next(), matches.next()) {
            (Some(key), None) => Ok(key),
            (None, _) => Err(Error::missing("key.unknown", format!("there is no key `{name}`"))),
            _ => {
                let message = format!("several keys are called `{name}`");
                Err(Error::new(ErrorKind::Conflict, "key.ambiguous", message)
                    .with_hint("use the id of the key"))
            }
        }
    }

    /// Returns a new key and its token.
    fn generate(
        id_prefix: &str,
        name: &str,
        scopes: Scopes,
        restrictions: Restrictions,
    ) -> Result<(Self, String)> {
        if name.trim().is_empty() || name.len() > 100 || name.chars().any(char::is_control) {
            return Err(Error::invalid("key.name", "a key name must have 1 to 100 printable characters"));
        }
        let created = SystemClock::default().now();
        restrictions.check(&scopes, created)?;
        let id = format!("{id_prefix}{}", random_hex::<8>()?);
        let secret = random_hex::<32>()?;
        let key = Self {
            hash: hash::encode(&secret, &restrictions),
            id,
            name: name.to_owned(),
            scopes,
            created,
            restrictions,
        };
        let token = format!("{PREFIX}{}_{secret}", key.id);
        Ok((key, token))
    }

    fn check_expiry(&self) -> Result<()> {
        match self.restrictions.expires {
            Some(expires) if self.restrictions.is_expired(SystemClock::default().now()) => {
                let error =
                    Error::new(ErrorKind::Denied, "key.expired", format!("the API key expired at {expires}"));
                Err(error.with_hint("create a new key with `kailash keys add`"))
            }
            _ => Ok(()),
        }
    }
}

/// A handle to the keys in a data folder. Changes by another process take effect at the next request.
#[derive(Clone)]
pub struct Keys(Arc<Inner>);

struct Inner {
    path: PathBuf,
    state: Mutex<State>,
    /// The ids of keys that the cluster has revoked. They are rejected even if the file cannot be written.
    revoked: Mutex<HashSet<String>>,
}

#[derive(Default)]
struct State {
    stored: file::StoredKeys,
    /// The revision of the files that `stored` comes from.
    revision: Option<file::Revision>,
    /// When the revision was last compared with that of the file.
    checked: Option<Instant>,
    /// By id, the keys whose secret has a known digest. Those with an Argon2 hash are added when they are first used.
    digests: HashMap<String, (blake3::Hash, Arc<Key>)>,
}

impl State {
    fn new(stored: file::StoredKeys, revision: Option<file::Revision>) -> Self {
        let entry = |key: &Arc<Key>| Some((key.id.clone(), (hash::stored_digest(key)?, Arc::clone(key))));
        Self { digests: stored.keys.iter().filter_map(entry).collect(), stored, revision, checked: None }
    }

    fn argon2_key(&self, id: &str) -> Option<&Arc<Key>> {
        self.stored.keys.iter().find(|key| key.id == id && hash::is_argon2(key))
    }
}

impl Keys {
    /// Opens the keys in `data`. Blocks.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn open(data: &Path) -> Result<Self> {
        crate::formats::check(data)?;
        let keys = Self::open_unchecked(data);
        keys.file_error().map_or(Ok(keys), Err)
    }

    /// Like [`Keys::open`], but succeeds even if a file cannot be read, so that a host can start. The keys that depend
    /// on that file are rejected until it is repaired. Blocks.
    #[must_use]
    pub fn open_unchecked(data: &Path) -> Self {
        let path = data.join("keys.json");
        Self(Arc::new(Inner { path, state: Mutex::default(), revoked: Mutex::default() }))
    }

    /// Returns the error that currently prevents reading the keys or their restrictions.
    pub(crate) fn file_error(&self) -> Option<Error> {
        self.refreshed_state().map_or_else(Some, |state| state.stored.restrictions_error.clone())
    }

    /// Returns the data folder that stores the keys.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.0.path.parent().unwrap_or(&self.0.path)
    }

    /// Returns every key, in creation order.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn list(&self) -> Result<Vec<Key>> {
        let stored = &self.refreshed_state()?.stored;
        stored.restrictions_error.clone().map_or(Ok(()), Err)?;
        Ok(stored.keys.iter().map(|key| Key::clone(key)).collect())
    }

    /// Creates a key. The token is returned only once and is not stored. Blocks.
    ///
    /// # Errors
    /// Kind `Invalid` for a name that is empty or too long; a file that cannot be written.
    pub fn add(&self, name: &str, scopes: Scopes) -> Result<(Key, String)> {
        self.add_restricted(name, scopes, Restrictions::default())
    }

    /// Like [`Keys::add`], for a key with restrictions.
    ///
    /// # Errors
    /// As [`Keys::add`]; code `key.restriction` for an expiry in the past, and for workflows or hidden data with `manage`.
    pub fn add_restricted(
        &self,
        name: &str,
        scopes: Scopes,
        restrictions: Restrictions,
    ) -> Result<(Key, String)> {
        let (key, token) = Key::generate("", name, scopes, restrictions)?;
        prepare_folder(self.folder())?;
        self.change(|keys| {
            keys.push(Arc::new(key.clone()));
            Ok(())
        })?;
        Ok((key, token))
    }

    /// Makes `token` the key `first`, with all scopes, in a folder that never had a key. Later, another token replaces
    /// it. Returns false if there is no such key: a revoked one does not come back. Blocks.
    ///
    /// # Errors
    /// Code `key.weak`; a file that cannot be written.
    #[doc(hidden)]
    pub fn set_first(&self, token: &str) -> Result<bool> {
        Self::check_first(token)?;

        let hash = hash::encode(token, &Restrictions::default());
        let stored = self.refreshed_state()?.stored.keys.iter().find(|key| key.id == FIRST).cloned();
        match stored {
            Some(stored) if stored.hash == hash => return Ok(true),
            None if self.were_issued()? => return Ok(false),
            _ => {}
        }
        let created = SystemClock::default().now();
        let id = FIRST.to_owned();
        let restrictions = Restrictions::default();
        let key = Key { name: id.clone(), id, scopes: Scopes::all(), created, restrictions, hash };
        prepare_folder(self.folder())?;
        self.change(|keys| {
            keys.retain(|key| key.id != FIRST);
            keys.push(Arc::new(key));
            Ok(true)
        })
    }

    /// Checks that `token` can be that of the key `first`.
    ///
    /// # Errors
    /// Code `key.weak`.
    #[doc(hidden)]
    pub fn check_first(token: &str) -> Result<()> {
        let is_plain = token.bytes().all(|byte| byte.is_ascii_graphic()) && !token.starts_with(PREFIX);
        if token.len() < MIN_FIRST_TOKEN_BYTES || !is_plain {
            let message = format!(
                "the first key must have at least {MIN_FIRST_TOKEN_BYTES} random ASCII characters, and not start with `{PREFIX}`"
            );
            return Err(
                Error::invalid("key.weak", message).with_hint("create it with `openssl rand -hex 32`")
            );
        }
        Ok(())
    }

    /// Revokes the key with the name or id `name`. Blocks.
    ///
    /// # Errors
    /// Kind `Missing`, code `key.unknown`; kind `Conflict`, code `key.ambiguous`, if several have the name,
    /// and code `key.cluster` for a key of the cluster.
    pub fn revoke(&self, name: &str) -> Result<Key> {
        self.change(|keys| {
            let key = Key::find(keys.iter().map(|key| &**key), name)?.clone();
            if key.is_of_cluster() {
                let error = Error::new(
                    ErrorKind::Conflict,
                    "key.cluster",
                    format!("`{name}` is a key of the cluster"),
                );
                return Err(error.with_hint("revoke it on all members: `kailash keys revoke --cluster`"));
            }
            keys.retain(|other| other.id != key.id);
            Ok(key)
        })
    }

    /// Applies `change` to the keys in the file, under the file lock. Does not block concurrent requests. Blocks.
    fn change<T>(&self, change: impl FnOnce(&mut Vec<Arc<Key>>) -> Result<T>) -> Result<T> {
        let _lock = file::lock(&self.0.path)?;
        let before = file::read(&self.0.path)?;
        let mut keys = before.keys.clone();
        let changed = change(&mut keys)?;
        file::write(&self.0.path, &before, &keys)?;
        *self.0.state.locked() = State::default();
        Ok(changed)
    }

    /// Returns whether any key exists.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn any(&self) -> Result<bool> {
        Ok(!self.refreshed_state()?.stored.keys.is_empty())
    }

    /// Returns whether a key was ever created in this folder. Revoking the last key does not reset this, because that
    /// would open the host.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn were_issued(&self) -> Result<bool> {
        Ok(self.refreshed_state()?.revision.is_some())
    }

    /// Returns whether a host has ever started in the data folder. Blocks.
    #[must_use]
    pub fn has_host(&self) -> bool {
        folder::was_used_by_host(self.folder())
    }

    /// Returns whether `key` is neither revoked nor expired.
    #[doc(hidden)]
    pub fn is_valid(&self, key: &Key) -> bool {
        key.check_expiry().is_ok()
            && self
                .refreshed_state()
                .is_ok_and(|state| state.digests.contains_key(&key.id) || state.argon2_key(&key.id).is_some())
    }

    /// Returns the key of `token` without slow hashing. Returns `None` if the token is wrong, or needs the slow first
    /// check of a key of release 0.1.0.
    ///
    /// # Errors
    /// A file that cannot be read; kind `Denied`, code `key.expired`.
    pub fn check_cached(&self, token: &str) -> Result<Option<Key>> {
        match self.check_quickly(token) {
            Err(error) if error.code() == "key.wrong" => Ok(None),
            checked => Ok(checked?.map(Arc::unwrap_or_clone)),
        }
    }

    /// Like [`Keys::check`], but returns `None` if the check would need Argon2.
    #[doc(hidden)]
    pub fn check_quickly(&self, token: &str) -> Result<Option<Arc<Key>>> {
        let (id, secret) = split_token(token);
        let digest = hash::digest(secret);
        let state = self.refreshed_state().map_err(unreadable)?;
        match state.digests.get(id) {
            Some((expected, key)) if *expected == digest => {
                key.check_expiry().map(|()| Some(Arc::clone(key)))
            }
            None if state.argon2_key(id).is_some() => Ok(None),
            _ => Err(wrong_key()),
        }
    }

    /// Checks `token` and returns its key. The first check of a key of release 0.1.0 blocks for tens of milliseconds, and
    /// replaces its Argon2 hash.
    ///
    /// # Errors
    /// Kind `Denied`, code `key.wrong` or `key.expired`; kind `Unavailable`, code `key.file`.
    pub fn check(&self, token: &str) -> Result<Key> {
        let (id, secret) = split_token(token);
        let old = {
            let state = self.refreshed_state().map_err(unreadable)?;
            state.argon2_key(id).filter(|_| !state.digests.contains_key(id)).cloned()
        };
        if let Some(old) = old.filter(|old| hash::verify_argon2(secret, old)) {
            self.upgrade(&old, secret)?;
        }
        // The key may have been revoked meanwhile.
        self.check_quickly(token)?.map(Arc::unwrap_or_clone).ok_or_else(wrong_key)
    }

    /// Replaces the Argon2 hash of `old`, if the file still has that key. If the file cannot be written, caches the new
    /// hash in memory.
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
            tracing::warn!(
                target: "kailash::host::keys",
                key = old.id,
                %error,
                "cannot store the new hash of an API key"
            );
            let mut state = self.refreshed_state().map_err(unreadable)?;
            if let Some(key) = state.argon2_key(&old.id).filter(|key| is_same(key)).cloned() {
                state.digests.insert(key.id.clone(), (hash::digest(secret), key));
            }
        }
        Ok(())
    }

    /// Locks the state, and reloads it if the files have changed.
    fn refreshed_state(&self) -> Result<MutexGuard<'_, State>> {
        let mut state = self.0.state.locked();
        let now = Instant::now();
        if state.checked.is_some_and(|checked| now - checked < file::CHECK_INTERVAL) {
            return Ok(state);
        }
        let revision = file::revision(&self.0.path)?;
        if revision != state.revision {
            let mut stored = file::read(&self.0.path)?;
            stored.keys.retain(|key| !self.0.revoked.locked().contains(&key.id));
            *state = State::new(stored, revision);
        }
        state.checked = Some(now);
        Ok(state)
    }
}

/// Splits a token into its id and its secret. That of the first key has no id.
fn split_token(token: &str) -> (&str, &str) {
    token.strip_prefix(PREFIX).and_then(|rest| rest.split_once('_')).unwrap_or((FIRST, token))
}

fn wrong_key() -> Error {
    Error::new(ErrorKind::Denied, "key.wrong", "unknown API key")
}

/// Builds the error for unreadable key files. The message names no file, because the caller is not authenticated.
fn unreadable(cause: Error) -> Error {
    Error::new(ErrorKind::Unavailable, "key.file", "the host cannot read its API keys")
        .with_hint("`kailash keys list` on the host shows the reason")
        .with_source(cause)
}

#[cfg(test)]
mod tests;
