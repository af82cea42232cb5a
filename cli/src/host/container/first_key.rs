//! The first API key of a host, from its environment. In a new container, `kailash keys add` cannot run before it.

use std::{env, path::Path};

use kailash_core::Result;
use kailash_host_base::keys::Keys;
use kailash_nodes::SecretRef;

const VARIABLE: &str = "KAILASH_FIRST_KEY";

fn variable() -> Option<String> {
    env::var(VARIABLE).ok().filter(|text| !text.is_empty())
}

/// Returns whether a host in `data` will have no API key.
pub(crate) fn has_no_key(data: &Path) -> bool {
    variable().is_none() && Keys::open_unchecked(data).any().is_ok_and(|any| !any)
}

/// Stores the key that the variable holds or refers to, if it is set.
pub(crate) fn store(keys: &Keys) -> Result<()> {
    let Some(text) = variable() else { return Ok(()) };
    let token = SecretRef::parse(&text).map_or(Ok(text), |secret| secret.read_blocking("key.missing"));
    if !token.and_then(|token| keys.set_first(token.trim())).map_err(|error| error.at(VARIABLE))? {
        tracing::warn!(target: "kailash::cli::container::first_key", "{VARIABLE} is ignored: its key was revoked, or the host had other keys before");
    }
    Ok(())
}
