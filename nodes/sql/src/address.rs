//! Database connection strings and secret references to them. A document must not contain a password.
//!
//! ```text
//! sqlite:shop.db   sqlite:///shop.db    relative to the working directory
//! sqlite:/srv/a.db sqlite:////srv/a.db  absolute
//! sqlite::memory:                       in memory
//! postgres://app@db.local:5432/shop     a PostgreSQL server
//! mysql://app@db.local:3306/shop        a MySQL or MariaDB server
//! env:DATABASE_URL file:/run/secrets/db any of these, read at each run
//! ```

use std::fmt;

use kailash_core::{
    Error, Result, Value,
    node::{Context, Role},
};
use kailash_nodes_kit::{
    policy::{
        NodePolicy,
        database::{DatabaseLocation, mysql},
    },
    secret::SecretRef,
};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};

use crate::verbs::is_sqlite_read;

/// The address of a database in a config.
#[derive(Clone, JsonSchema)]
#[schemars(with = "String")]
#[schemars(transform = Role::Database)]
pub enum Address {
    /// The connection string itself, without a password.
    Plain(String),
    /// A reference to the connection string, read at each run.
    Secret(SecretRef),
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(String::deserialize(deserializer)?.as_str().into())
    }
}

impl From<&str> for Address {
    fn from(text: &str) -> Self {
        SecretRef::parse(text).map_or_else(|| Self::Plain(text.to_owned()), Self::Secret)
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // It may be printed before validation has checked it for a password.
            Self::Plain(_) => f.write_str("Address(..)"),
            Self::Secret(secret) => secret.fmt(f),
        }
    }
}

impl Address {
    /// Validates a literal connection string.
    ///
    /// # Errors
    /// Kind `Invalid`: code `sql.password` if it contains a password, `sql.address` if it is malformed.
    pub fn validate(&self) -> Result<()> {
        let Self::Plain(text) = self else { return Ok(()) };
        if has_password(text) {
            return Err(Error::invalid(
                "sql.password",
                "the connection string in the document contains a password",
            )
            .with_hint(
                "store the connection string outside the document and refer to it with env:NAME or file:PATH",
            ));
        }

        if let DatabaseLocation::MySql(url) = DatabaseLocation::parse(text)? {
            mysql::options(&url, &NodePolicy::default())?;
        }
        Ok(())
    }

    /// Returns the connection string.
    ///
    /// # Errors
    /// Kind `Missing`, code `sql.secret`, if the referenced secret is not set.
    pub(crate) async fn resolve(&self, cx: &Context) -> Result<String> {
        match self {
            Self::Plain(text) => Ok(text.trim().to_owned()),
            Self::Secret(secret) => secret.read_address("sql.secret", cx).await,
        }
    }

    /// Returns the address for display. After [validation](Self::validate) it contains no password.
    pub(crate) fn display_name(&self) -> String {
        match self {
            Self::Plain(text) => text.trim().to_owned(),
            Self::Secret(secret) => secret.to_string(),
        }
    }

    /// Returns whether this is a literal address of an in-memory database.
    pub(crate) fn is_memory(&self) -> bool {
        matches!(self, Self::Plain(text) if matches!(DatabaseLocation::parse(text), Ok(DatabaseLocation::Memory)))
    }

    /// Returns whether `query` can only read at this address, even over a connection that allows writes.
    pub(crate) fn can_only_read(&self, query: Option<&Value>) -> bool {
        let (Self::Plain(text), Some(Value::Str(query))) = (self, query) else { return false };
        let location = DatabaseLocation::parse(text);
        matches!(location, Ok(DatabaseLocation::File(_) | DatabaseLocation::Memory)) && is_sqlite_read(query)
    }
}

/// Returns whether `text` appears to contain a password. It prefers a false positive to a stored password.
pub(crate) fn has_password(text: &str) -> bool {
    let Some((_, rest)) = text.split_once("://") else { return false };
    let user = rest.rsplit_once('@').map_or("", |(user, _)| user);
    let query = rest.split_once('?').map_or("", |(_, query)| query);
    user.contains(':')
        || query
            .split('&')
            .any(|pair| pair.split('=').next().is_some_and(|name| name.to_ascii_lowercase().contains("pass")))
}

#[cfg(test)]
mod tests {
    use kailash_core::{from_value, value};

    use super::*;

    #[test]
    fn password_in_a_document_is_rejected_and_not_shown() {
        for text in [
            "postgres://app:hunter2@db/shop",
            "postgresql+psycopg://app:hunter2@db/shop",
            "postgres://app:hunt/er2@db/shop",
            "postgres://db/shop?user=app&password=hunter2",
            "mysql://app:hunter2@db/shop",
            "mariadb://db/shop?user=app&Password=hunter2",
        ] {
            let address: Address = from_value(&value!(text)).unwrap();
            let error = address.validate().unwrap_err();
            assert_eq!(error.code(), "sql.password", "{text}");
            assert!(!format!("{error} {error:?} {address:?}").contains("hunt"));
        }
    }
}
