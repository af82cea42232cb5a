//! Parses the address of a MySQL or MariaDB server, and checks it against the policy.
//!
//! The options after `?` are parsed here. The driver skips those that it does not know, so `useSSL=true` would connect
//! without TLS, and it pastes others into SQL.

use std::path::Path;

use jiff::tz::TimeZone;
use kailash_core::{Error, Result};
use sqlx::{
    ConnectOptions,
    mysql::{MySqlConnectOptions, MySqlSslMode},
};
use url::Url;

use super::{check_tls_file, invalid_address};
use crate::policy::NodePolicy;

const OPTIONS_HINT: &str = "the options are ssl-mode, ssl-ca, ssl-cert, ssl-key, socket, timezone, charset, collation, user and password";

/// How to connect to a server.
#[derive(Clone)]
pub struct MySqlOptions {
    /// The options of the driver.
    pub driver: MySqlConnectOptions,
    /// The time zone of each session.
    pub time_zone: TimeZone,
}

/// Parses the connection options of a server, and checks them against the policy. Blocks if there is a policy.
///
/// # Errors
/// Kind `Invalid`, code `sql.address`, which never quotes the address; the errors of the policy.
pub fn options(text: &str, policy: &NodePolicy) -> Result<MySqlOptions> {
    let mut url = Url::parse(text).map_err(|_| invalid_address())?;
    // An unencoded `/` or `#` has ended the password early. Messages would show its rest as the name of the database.
    if url.path().contains('@') || url.fragment().is_some() {
        return Err(invalid_address());
    }

    // Clients spell a name as `ssl-mode`, `ssl_mode` or `sslMode`.
    let plain_name = |name: &str| name.replace(['-', '_'], "").to_ascii_lowercase();
    let pairs: Vec<_> =
        url.query_pairs().map(|(name, value)| (plain_name(&name), value.into_owned())).collect();
    url.set_query(None);

    let driver = MySqlConnectOptions::from_url(&url).map_err(|_| invalid_address())?;
    // The driver cannot resolve an IPv6 address in brackets.
    let host = driver.get_host().trim_matches(['[', ']']).to_owned();
    let mut options = MySqlOptions { driver: driver.host(&host), time_zone: TimeZone::UTC };
    // As in the `mysql` client, a CA is verified unless `ssl-mode` says otherwise.
    if pairs.iter().any(|(name, _)| matches!(name.as_str(), "sslca" | "sslrootcert")) {
        options.driver = options.driver.ssl_mode(MySqlSslMode::VerifyCa);
    }
    for (name, value) in &pairs {
        options = with_option(options, name, value, policy)?;
    }

    match options.driver.get_socket() {
        Some(socket) => policy.check_write(socket)?,
        None => policy.check_host(&host, options.driver.get_port())?,
    }
    Ok(options)
}

/// Returns `options` pinned to each server address that the policy allows.
///
/// # Errors
/// As [`NodePolicy::resolve`].
pub async fn pin_addresses(
    options: &MySqlConnectOptions,
    policy: &NodePolicy,
) -> Result<Vec<MySqlConnectOptions>> {
    if policy.settings().is_none() || options.get_socket().is_some() {
        return Ok(vec![options.clone()]);
    }

    let addresses = policy.resolve(options.get_host(), options.get_port()).await?;
    // The driver needs the name to check the certificate, and resolves it again.
    if matches!(options.get_ssl_mode(), MySqlSslMode::VerifyIdentity) {
        return Ok(vec![options.clone()]);
    }
    Ok(addresses.iter().map(|address| options.clone().host(&address.ip().to_string())).collect())
}

fn with_option(options: MySqlOptions, name: &str, value: &str, policy: &NodePolicy) -> Result<MySqlOptions> {
    let MySqlOptions { driver, mut time_zone } = options;
    let tls_file = || check_tls_file(Path::new(value), policy).map(|()| value);
    let driver = match name {
        "user" => driver.username(value),
        "password" => driver.password(value),
        "socket" | "unixsocket" => driver.socket(value),
        "sslmode" => driver.ssl_mode(ssl_mode(value)?),
        "sslca" | "sslrootcert" => driver.ssl_ca(tls_file()?),
        "sslcert" => driver.ssl_client_cert(tls_file()?),
        "sslkey" => driver.ssl_client_key(tls_file()?),
        "timezone" => {
            let (server_name, zone) = parse_time_zone(value)?;
            time_zone = zone;
            driver.timezone(server_name)
        }
        // The server's `utf8` lacks emoji, so the connection uses `utf8mb4` for it too.
        "charset" if ["utf8", "utf8mb3", "utf8mb4"].contains(&value.to_ascii_lowercase().as_str()) => driver,
        "charset" => {
            let hint =
                "remove `charset`: the server converts between UTF-8 and the character set of each column";
            return Err(invalid("a connection always uses the character set utf8mb4", hint));
        }
        "collation" if value.starts_with("utf8mb4_") && consists_of(value, "_") => driver.collation(value),
        "collation" => {
            return Err(invalid(
                "`collation` is not one of utf8mb4",
                "use a name such as utf8mb4_unicode_ci",
            ));
        }
        // The name may be the rest of a password with an unencoded `?`.
        _ => return Err(invalid("the address has an unknown option", OPTIONS_HINT)),
    };
    Ok(MySqlOptions { driver, time_zone })
}

/// Parses a mode by its name in MySQL or in PostgreSQL.
fn ssl_mode(text: &str) -> Result<MySqlSslMode> {
    match text.to_ascii_lowercase().replace('-', "_").as_str() {
        "disabled" | "disable" => Ok(MySqlSslMode::Disabled),
        "preferred" | "prefer" => Ok(MySqlSslMode::Preferred),
        "required" | "require" => Ok(MySqlSslMode::Required),
        "verify_ca" => Ok(MySqlSslMode::VerifyCa),
        "verify_identity" | "verify_full" => Ok(MySqlSslMode::VerifyIdentity),
        _ => Err(invalid(
            "`ssl-mode` has an unknown value",
            "use disabled, preferred, required, verify_ca or verify_identity",
        )),
    }
}

/// Returns a time zone with the name that the server has for it.
fn parse_time_zone(text: &str) -> Result<(String, TimeZone)> {
    // A server knows names only if its time zone tables are loaded.
    if text.eq_ignore_ascii_case("utc") {
        return Ok(("+00:00".into(), TimeZone::UTC));
    }

    // In a URL, an unencoded `+` stands for a space.
    let name = text.replace(' ', "+");
    match jiff::fmt::temporal::DateTimeParser::new().parse_time_zone(&name) {
        Ok(zone) if consists_of(&name, "+-:/_") => Ok((name, zone)),
        _ => Err(invalid(
            "`timezone` is not a time zone",
            "use an offset such as +02:00, or a name such as Europe/Berlin",
        )),
    }
}

/// Returns whether `text` has only letters, digits and `symbols`, so that it is safe within SQL.
fn consists_of(text: &str, symbols: &str) -> bool {
    text.chars().all(|character| character.is_ascii_alphanumeric() || symbols.contains(character))
}

fn invalid(message: &str, hint: &str) -> Error {
    Error::invalid("sql.address", message).with_hint(hint)
}
