//! Access rules for database files and database servers.
//!
//! These rules are not in the SQL nodes, because the policy checks a document with only the registry at hand.

mod location;

use std::path::{Path, PathBuf};

use kailash_core::{Error, Result};
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use url::Url;

pub use self::location::{DatabaseLocation, invalid_address};
use super::{FileAccess, NodePolicy};
use crate::secret::SecretRef;

/// The options of a PostgreSQL address that name a file.
const FILE_OPTIONS: [&str; 7] =
    ["sslrootcert", "ssl-root-cert", "ssl-ca", "sslcert", "ssl-cert", "sslkey", "ssl-key"];

/// Checks a connection string from a config against the policy. Blocks.
pub(super) fn check_configured(text: &str, read_only: bool, files: &FileAccess) -> Result<()> {
    if let Some(secret) = SecretRef::parse(text) {
        return files.policy.check_secret(&secret);
    }
    match DatabaseLocation::parse(text)? {
        DatabaseLocation::Memory => Ok(()),
        DatabaseLocation::File(path) => database_file(&path, read_only, files).map(drop),
        DatabaseLocation::Server(text) => server_options(&text, &files.policy).map(drop),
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

/// Parses the connection options of a server, and checks them against the policy. Blocks.
pub fn server_options(text: &str, policy: &NodePolicy) -> Result<PgConnectOptions> {
    let options: PgConnectOptions = text.parse().map_err(|_| invalid_address())?;
    if policy.settings().is_none() {
        return Ok(options);
    }
    match socket(&options) {
        Some(socket) => policy.check_write(&socket)?,
        None => policy.check_host(options.get_host(), options.get_port())?,
    }
    let url = Url::parse(text).map_err(|_| invalid_address())?;
    for (_, file) in url.query_pairs().filter(|(name, _)| FILE_OPTIONS.contains(&name.as_ref())) {
        let file = Path::new(file.as_ref());
        policy.check_secret(&SecretRef::File(file.to_owned())).or_else(|_| policy.check_read(file))?;
    }
    // The driver falls back on PGPASSWORD and ~/.pgpass, which are secrets of the host's user.
    let may_fall_back = policy.check_secret(&SecretRef::Env("PGPASSWORD".to_owned())).is_ok();
    let has_password = url.password().is_some() || url.query_pairs().any(|(name, _)| name == "password");
    Ok(if has_password || may_fall_back { options } else { options.password("") })
}

/// Returns the Unix socket that `options` refer to, if any.
pub fn socket(options: &PgConnectOptions) -> Option<PathBuf> {
    let host = options.get_host();
    let folder = options.get_socket().cloned().or_else(|| host.starts_with('/').then(|| host.into()))?;
    Some(folder.join(format!(".s.PGSQL.{}", options.get_port())))
}

/// Returns `options` pinned to each server address that the policy allows.
pub async fn pin_addresses(options: &PgConnectOptions, policy: &NodePolicy) -> Result<Vec<PgConnectOptions>> {
    if policy.settings().is_none() || socket(options).is_some() {
        return Ok(vec![options.clone()]);
    }
    let addresses = policy.resolve(options.get_host(), options.get_port()).await?;
    // The driver needs the name to check the certificate, and resolves it again.
    if matches!(options.get_ssl_mode(), PgSslMode::VerifyFull) {
        return Ok(vec![options.clone()]);
    }
    Ok(addresses.iter().map(|address| options.clone().host(&address.ip().to_string())).collect())
}
