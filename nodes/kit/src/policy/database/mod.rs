//! Access rules for database files and database servers.
//!
//! These rules are not in the SQL nodes, because the policy checks a document with only the registry at hand.

mod location;
pub mod mysql;
pub mod postgres;

use std::path::{Path, PathBuf};

use kailash_core::{Error, Result};

pub use self::location::{DatabaseLocation, invalid_address};
use super::{FileAccess, NodePolicy};
use crate::secret::SecretRef;

/// Checks a connection string from a config against the policy. Blocks.
pub(super) fn check_configured(text: &str, read_only: bool, files: &FileAccess) -> Result<()> {
    if let Some(secret) = SecretRef::parse(text) {
        return files.policy.check_secret(&secret);
    }
    match DatabaseLocation::parse(text)? {
        DatabaseLocation::Memory => Ok(()),
        DatabaseLocation::File(path) => database_file(&path, read_only, files).map(drop),
        DatabaseLocation::Postgres(text) => postgres::options(&text, &files.policy).map(drop),
        DatabaseLocation::MySql(text) => mysql::options(&text, &files.policy).map(drop),
    }
}

/// Returns the path of a SQLite file, if the policy allows it.
pub fn database_file(path: &str, read_only: bool, files: &FileAccess) -> Result<PathBuf> {
    let path = if read_only { files.readable(path) } else { files.writable(path) }?;
    match files.policy.settings() {
        // SQLite parses a name that starts with `file:` as a URI, which would differ from the checked path.
        Some(_) => std::path::absolute(&path).map_err(|error| Error::io(&path, error)),
        None => Ok(path),
    }
}

/// Checks that a node may read the certificate or key in `file`, as a secret or as an ordinary file.
fn check_tls_file(file: &Path, policy: &NodePolicy) -> Result<()> {
    policy.check_secret(&SecretRef::File(file.to_owned())).or_else(|_| policy.check_read(file))
}
