//! The keys that all members of a cluster share. Each member has a copy in its key file, so checks need no majority.

use std::{collections::BTreeSet, sync::Arc};

use kailash_core::{Result, locks::MutexExt};

use super::{Key, Keys, Restrictions, Scopes, State, file, split_token};

/// Starts the id of a key of the cluster. The id of a host's own key is hexadecimal.
const ID_PREFIX: &str = "c-";

impl Key {
    /// Returns a new key for a cluster, and its token.
    #[doc(hidden)]
    pub fn for_cluster(name: &str, scopes: Scopes, restrictions: Restrictions) -> Result<(Self, String)> {
        Self::generate(ID_PREFIX, name, scopes, restrictions)
    }

    /// Returns whether the key works on all members of the host's cluster.
    #[must_use]
    pub fn is_of_cluster(&self) -> bool {
        Self::is_cluster_id(&self.id)
    }

    #[doc(hidden)]
    pub fn is_cluster_id(id: &str) -> bool {
        id.starts_with(ID_PREFIX)
    }

    /// Returns a text by which another member finds its copy of this key. It reveals neither the token nor its hash.
    #[doc(hidden)]
    pub fn fingerprint(&self) -> String {
        blake3::hash(self.hash.as_bytes()).to_string()
    }
}

impl Keys {
    /// Returns the unexpired key with this [fingerprint](Key::fingerprint).
    #[doc(hidden)]
    pub fn with_fingerprint(&self, fingerprint: &str) -> Option<Arc<Key>> {
        let state = self.refreshed_state().ok()?;
        // Not the stored keys, which include those that have lost their restrictions.
        let mut keys = state.digests.values().map(|(_, key)| key);
        keys.find(|key| key.fingerprint() == fingerprint && key.check_expiry().is_ok()).cloned()
    }

    /// Returns whether `token` names a key of the cluster that this host has no copy of.
    #[doc(hidden)]
    pub fn lacks_cluster_key(&self, token: &str) -> bool {
        let (id, _) = split_token(token);
        Key::is_cluster_id(id) && self.refreshed_state().is_ok_and(|state| !state.digests.contains_key(id))
    }

    /// Replaces the copies of the cluster's keys. Blocks.
    ///
    /// # Errors
    /// A file that cannot be read or written. The keys that are not in `wanted` are rejected nevertheless.
    #[doc(hidden)]
    pub fn set_cluster_keys(&self, wanted: &[Key]) -> Result<()> {
        let stored = file::read(&self.0.path)?.keys;
        let copies: BTreeSet<_> =
            stored.iter().filter(|key| key.is_of_cluster()).map(|key| &key.id).collect();
        let ids: BTreeSet<_> = wanted.iter().map(|key| &key.id).collect();
        // Without keys there must be no file, because that closes a loopback address.
        if copies == ids {
            return Ok(());
        }
        *self.0.revoked.locked() = copies.difference(&ids).map(|id| id.to_string()).collect();
        *self.0.state.locked() = State::default();
        self.change(|keys| {
            keys.retain(|key| !key.is_of_cluster());
            keys.extend(wanted.iter().cloned().map(Arc::new));
            Ok(())
        })
    }
}
