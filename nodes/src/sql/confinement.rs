//! Applies the node policy to database files, database servers, and statements that open other files.

use std::path::{Path, PathBuf};

use kailash_core::{Error, Result};
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use url::Url;

use super::{address::DatabaseLocation, error};
use crate::{
    SecretRef,
    policy::{FileAccess, NodePolicy, denied},
};

/// The options of a PostgreSQL address that name a file.
const FILE_OPTIONS: [&str; 7] =
    ["sslrootcert", "ssl-root-cert", "ssl-ca", "sslcert", "ssl-cert", "sslkey", "ssl-key"];

/// Checks a connection string from a config against the policy. Blocks.
pub(crate) fn check_configured(text: &str, read_only: bool, files: &FileAccess) -> Result<()> {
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
pub(super) fn database_file(path: &str, read_only: bool, files: &FileAccess) -> Result<PathBuf> {
    let path = if read_only { files.readable(path) } else { files.writable(path) }?;
    match files.policy.settings() {
        // SQLite parses a name that starts with `file:` as a URI, which would differ from the checked path.
        Some(_) => std::path::absolute(&path).map_err(|error| Error::io(&path, error)),
        None => Ok(path),
    }
}

/// Parses the connection options of a server, and checks them against the policy. Blocks.
pub(super) fn server_options(text: &str, policy: &NodePolicy) -> Result<PgConnectOptions> {
    let options: PgConnectOptions = text.parse().map_err(|_| error::invalid_address())?;
    if policy.settings().is_none() {
        return Ok(options);
    }
    match socket(&options) {
        Some(socket) => policy.check_write(&socket)?,
        None => policy.check_host(options.get_host(), options.get_port())?,
    }
    let url = Url::parse(text).map_err(|_| error::invalid_address())?;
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
fn socket(options: &PgConnectOptions) -> Option<PathBuf> {
    let host = options.get_host();
    let folder = options.get_socket().cloned().or_else(|| host.starts_with('/').then(|| host.into()))?;
    Some(folder.join(format!(".s.PGSQL.{}", options.get_port())))
}

/// Returns `options` pinned to each server address that the policy allows.
pub(super) async fn pin_addresses(
    options: &PgConnectOptions,
    policy: &NodePolicy,
) -> Result<Vec<PgConnectOptions>> {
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

/// Rejects the statements with which SQLite opens files other than its database.
///
/// The check does not rely on parsing quotes and comments as SQLite does: a keyword counts wherever a statement could
/// start.
pub(super) fn check_statement(sql: &str) -> Result<()> {
    let sql = sql.to_ascii_lowercase();
    let has_statement = |keyword: &str| {
        sql.match_indices(keyword).any(|(offset, _)| {
            let before = sql[..offset].trim_end_matches(|c: char| c != '\n' && !c.is_ascii_graphic());
            (before.is_empty() || before.ends_with([';', '/', '\n']))
                && !sql[offset + keyword.len()..].starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
        })
    };
    let statement = if has_statement("attach") {
        "ATTACH"
    } else if has_statement("vacuum") && sql.contains("into") {
        "VACUUM INTO"
    } else if sql.contains("pragma") && sql.contains("_store_directory") {
        "PRAGMA temp_store_directory"
    } else {
        return Ok(());
    };
    let message = format!("`{statement}` could open files outside `nodes.read` and `nodes.write`");
    Err(denied("policy.sql", message).with_hint("use a separate node for each database").at("query"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_that_open_files_are_rejected() {
        for sql in [
            "ATTACH 'a' AS a",
            "\u{feff} /* x */attach'a'as a",
            "-- x\n\tAttach ? AS a",
            "CREATE TABLE t (begin); ATTACH 'a' AS a",
            "VACUUM main INTO 'a'",
            "EXPLAIN PRAGMA 'temp_store_directory' = 'a'",
        ] {
            assert_eq!(check_statement(sql).unwrap_err().code(), "policy.sql", "{sql}");
        }
        for sql in
            ["VACUUM", "SELECT\nattachment FROM t WHERE kind = 'attach'", "INSERT INTO t VALUES ('vacuum')"]
        {
            assert!(check_statement(sql).is_ok(), "{sql}");
        }
    }
}
