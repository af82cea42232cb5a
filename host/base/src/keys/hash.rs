//! Hashes and verifies the secrets of API keys.
//!
//! A secret has 256 random bits, so a slow password hash adds nothing to BLAKE3. Release 0.1.0 stored Argon2id, which is still
//! verified. The hash of a restricted key has a prefix, so that the key is rejected if its restrictions are lost.
//! A key for panels has their names before that prefix, so a release that knows no panels rejects this key and no other.

#[cfg(feature = "serve")]
use argon2::{
    Argon2,
    password_hash::{PasswordVerifier, phc::PasswordHash},
};

use super::{Key, Restrictions};

const RESTRICTED: &str = "restricted:";
const PANELS: &str = "panels=";
const BLAKE3: &str = "blake3:";

/// Returns the digest of `secret`. Digests compare in constant time.
pub(super) fn digest(secret: &str) -> blake3::Hash {
    blake3::hash(secret.as_bytes())
}

/// Returns the stored form of `secret`.
pub(super) fn encode(secret: &str, restrictions: &Restrictions) -> String {
    format!("{}{BLAKE3}{}", prefix(restrictions), digest(secret).to_hex())
}

/// Returns the stored digest of `key`, or `None` if it has another kind of hash.
pub(super) fn stored_digest(key: &Key) -> Option<blake3::Hash> {
    blake3::Hash::from_hex(without_prefix(key)?.strip_prefix(BLAKE3)?).ok()
}

/// Returns whether `key` has the hash of release 0.1.0.
pub(super) fn is_argon2(key: &Key) -> bool {
    without_prefix(key).is_some_and(|hash| hash.starts_with("$argon2"))
}

/// Returns whether `secret` matches the Argon2 hash of `key`. Takes 19 MiB and tens of milliseconds.
#[cfg(feature = "serve")]
pub(super) fn verify_argon2(secret: &str, key: &Key) -> bool {
    let parsed = without_prefix(key).and_then(|hash| PasswordHash::new(hash).ok());
    parsed.is_some_and(|parsed| Argon2::default().verify_password(secret.as_bytes(), &parsed).is_ok())
}

/// Only the HTTP API receives secrets.
#[cfg(not(feature = "serve"))]
pub(super) fn verify_argon2(_secret: &str, _key: &Key) -> bool {
    false
}

/// Returns the panels to which the hash of `key` limits it.
pub(super) fn panels(key: &Key) -> Option<Vec<String>> {
    let (names, _) = key.hash.strip_prefix(PANELS)?.split_once(':')?;
    Some(names.split(',').map(str::to_owned).collect())
}

fn prefix(restrictions: &Restrictions) -> String {
    let mut prefix = String::new();
    if let Some(panels) = &restrictions.panels {
        prefix = format!("{PANELS}{}:", panels.join(","));
    }
    if restrictions.stored_apart() != Restrictions::default() {
        prefix += RESTRICTED;
    }
    prefix
}

fn without_prefix(key: &Key) -> Option<&str> {
    key.hash.strip_prefix(&prefix(&key.restrictions))
}
