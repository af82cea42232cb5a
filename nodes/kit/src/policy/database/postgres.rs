//! Parses the address of a PostgreSQL server, and checks it against the policy.

use std::path::{Path, PathBuf};

use kailash_core::Result;
use sqlx::{
    ConnectOptions as _,
    postgres::{PgConnectOptions, PgSslMode},
};
use url::Url;

use super::{check_tls_file, invalid_address};
use crate::{policy::NodePolicy, secret::SecretRef};

/// The options of a PostgreSQL address that name a file.
const FILE_OPTIONS: [&str; 7] =
    ["sslrootcert", "ssl-root-cert", "ssl-ca", "sslcert", "ssl-cert", "sslkey", "ssl-key"];

/// Parses the connection options of a server, and checks them against the policy. Blocks.
pub fn options(text: &str, policy: &NodePolicy) -> Result<PgConnectOptions> {
    let mut options: PgConnectOptions = text.parse().map_err(|_| invalid_address())?;
    // The driver connects to `hostaddr` whatever the host is, so every check must see that address.
    if let Some((_, address)) = settings_url(&options).query_pairs().find(|(name, _)| name == "hostaddr") {
        options = options.host(&address);
    }

    if policy.settings().is_none() {
        return Ok(options);
    }
    match socket(&options) {
        Some(socket) => policy.check_write(&socket)?,
        None => policy.check_host(options.get_host(), options.get_port())?,
    }
    let url = Url::parse(text).map_err(|_| invalid_address())?;
    for (_, file) in url.query_pairs().filter(|(name, _)| FILE_OPTIONS.contains(&name.as_ref())) {
        check_tls_file(Path::new(file.as_ref()), policy)?;
    }
    // The driver falls back on PGPASSWORD and ~/.pgpass, which are secrets of the host's user.
    let may_fall_back = policy.check_secret(&SecretRef::Env("PGPASSWORD".to_owned())).is_ok();
    let has_password = url.password().is_some() || url.query_pairs().any(|(name, _)| name == "password");
    Ok(if has_password || may_fall_back { options } else { options.password("") })
}

/// Returns a URL with the settings for which `options` have no getters, such as the password and the certificates.
pub fn settings_url(options: &PgConnectOptions) -> Url {
    // The driver panics if the user or the host does not fit into a URL.
    options.clone().username("user").socket("socket").to_url_lossy()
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
