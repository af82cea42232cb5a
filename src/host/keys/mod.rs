//! API keys: who may do what. Only hashes are kept.

mod file;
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

/// How many tokens are remembered as good: hashing one anew takes tens of milliseconds.
const REMEMBERED: usize = 1024;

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
    /// Argon2id of the secret, in PHC form.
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
    keys: Vec<Arc<Key>>,
    /// The revision of the file that `keys` come from.
    revision: Option<file::Revision>,
    /// When the revision was last compared with that of the file.
    checked: Option<Instant>,
    /// BLAKE3 of tokens that were found good, with their keys.
    good: HashMap<[u8; 32], usize>,
}

impl Keys {
    /// The keys in `data`. Blocks.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn open(data: &Path) -> Result<Self> {
        let (path, is_legacy_folder) = (data.join("keys.json"), loopback::is_legacy_folder(data));
        let keys = Self(Arc::new(Inner { path, is_legacy_folder, state: Mutex::default() }));
        drop(keys.fresh()?);
        Ok(keys)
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
        Ok(self.fresh()?.keys.iter().map(|key| Key::clone(key)).collect())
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
            hash: file::hash(&secret, &restrictions)?,
            id,
            name: name.to_owned(),
            scopes,
            created,
            restrictions,
        };
        let token = format!("{PREFIX}{}_{secret}", key.id);
        prepare_folder(self.folder())?;
        let _alone = file::lock(&self.0.path)?;
        let mut state = self.fresh()?;
        let mut keys = state.keys.clone();
        keys.push(Arc::new(key.clone()));
        file::write(&self.0.path, &keys)?;
        *state = State { keys, revision: file::revision(&self.0.path)?, ..State::default() };
        Ok((key, token))
    }

    /// Revokes the key called `name`, or with this id. Blocks.
    ///
    /// # Errors
    /// Kind `Missing`, code `key.unknown`; kind `Conflict`, code `key.ambiguous`, if several have the name.
    pub fn revoke(&self, name: &str) -> Result<Key> {
        let _alone = file::lock(&self.0.path)?;
        let mut state = self.fresh()?;
        let found: Vec<usize> = (0..state.keys.len())
            .filter(|at| state.keys[*at].id == name || state.keys[*at].name == name)
            .collect();
        let at = match found.as_slice() {
            [one] => *one,
            [] => return Err(Error::missing("key.unknown", format!("there is no key `{name}`"))),
            _ => {
                let error = Error::new(
                    ErrorKind::Conflict,
                    "key.ambiguous",
                    format!("several keys are called `{name}`"),
                );
                return Err(error.with_hint("give the id"));
            }
        };
        let mut keys = state.keys.clone();
        let gone = keys.remove(at);
        file::write(&self.0.path, &keys)?;
        *state = State { keys, revision: file::revision(&self.0.path)?, ..State::default() };
        Ok(Arc::unwrap_or_clone(gone))
    }

    /// Whether there is any key.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn any(&self) -> Result<bool> {
        Ok(!self.fresh()?.keys.is_empty())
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
            && self.fresh().is_ok_and(|state| state.keys.iter().any(|known| known.id == key.id))
    }

    /// The key of `token`, if it was checked before. Quick.
    ///
    /// # Errors
    /// A file that cannot be read; kind `Denied`, code `key.expired`.
    pub fn remembered(&self, token: &str) -> Result<Option<Key>> {
        Ok(self.remembered_shared(token)?.map(Arc::unwrap_or_clone))
    }

    /// [`Keys::remembered`] without a copy.
    pub(crate) fn remembered_shared(&self, token: &str) -> Result<Option<Arc<Key>>> {
        let state = self.fresh()?;
        let at = state.good.get(blake3::hash(token.as_bytes()).as_bytes());
        at.and_then(|at| state.keys.get(*at))
            .map(|key| key.check_expiry().map(|()| Arc::clone(key)))
            .transpose()
    }

    /// Checks `token` and returns its key. Takes tens of milliseconds of a core.
    ///
    /// # Errors
    /// Kind `Denied`, code `key.wrong` or `key.expired`.
    pub fn check(&self, token: &str) -> Result<Key> {
        let wrong = || Error::new(ErrorKind::Denied, "key.wrong", "the API key is not known here");
        let parts = token.strip_prefix(PREFIX).and_then(|rest| rest.split_once('_'));
        let (id, secret) = parts.ok_or_else(wrong)?;
        let candidate = self.fresh()?.keys.iter().find(|key| key.id == id).cloned().ok_or_else(wrong)?;
        if !file::verify(secret, &candidate) {
            return Err(wrong());
        }
        let mut state = self.fresh()?;
        let at = state.keys.iter().position(|key| key.id == candidate.id).ok_or_else(wrong)?;
        if state.good.len() >= REMEMBERED {
            state.good.clear();
        }
        state.good.insert(*blake3::hash(token.as_bytes()).as_bytes(), at);
        candidate.check_expiry()?;
        Ok(Arc::unwrap_or_clone(candidate))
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
            *state = State { keys: file::read(&self.0.path)?, revision, ..State::default() };
        }
        state.checked = Some(now);
        Ok(state)
    }
}
