//! The `[models]` config section: the database that holds the tables of edge models.

use kailash_core::Result;
use serde::{Deserialize, Serialize};

/// The tables of edge models.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ModelsSection {
    /// Database of the tables: `sqlite:PATH` or `postgres://USER@HOST:PORT/DATABASE`. Give an address that contains a
    /// password as `env:NAME` or `file:PATH`. The default is the file `models.sqlite` in the data folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
    /// Whether the host becomes a replica of every model that it may see, and keeps the tables current. Otherwise a
    /// query updates the table that it reads.
    pub follow: bool,
}

impl ModelsSection {
    /// Rejects a malformed address, one with a password, and one of MySQL.
    #[cfg(feature = "sql")]
    pub(super) fn validate(&self) -> Result<()> {
        let address = self.database.as_deref().map(kailash_nodes_sql::Address::from);
        address
            .map_or(Ok(()), |address| kailash_nodes_sql::PooledDatabase::validate(&address))
            .map_err(|error| error.at("models.database"))
    }

    /// Rejects any setting, because this build has no models.
    #[cfg(not(feature = "sql"))]
    pub(super) fn validate(&self) -> Result<()> {
        if *self == Self::default() {
            return Ok(());
        }
        let error =
            kailash_core::Error::invalid("config.invalid", "this build has no support for edge models");
        Err(error.at("models").with_hint("build Kailash with the feature `sql`"))
    }
}
