//! The scopes of API keys: `read`, `execute` and `manage`.

use std::{fmt, str::FromStr};

use kailash_core::{Error, Result};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A permission that a key can grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    /// Reading workflows, runs and their outputs, events and metrics.
    Read,
    /// Executing registered workflows with the inputs that their documents leave open, sending signals, cancelling, changing
    /// entries and leases of the cluster.
    Execute,
    /// Registering, changing and deleting workflows, executing inline documents, deleting runs, changing the cluster
    /// membership.
    Manage,
}

const ALL: [Scope; 3] = [Scope::Read, Scope::Execute, Scope::Manage];

impl Scope {
    /// Returns the name that files and messages use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Execute => "execute",
            Self::Manage => "manage",
        }
    }
}

impl FromStr for Scope {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        ALL.into_iter().find(|scope| scope.as_str() == text).ok_or_else(|| {
            Error::invalid("key.scope", format!("there is no scope `{text}`"))
                .with_hint("the scopes are read, execute and manage")
        })
    }
}

/// The set of scopes of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scopes(Vec<Scope>);

impl Scopes {
    /// Creates a set from `scopes`, without duplicates.
    #[must_use]
    pub fn new(scopes: impl IntoIterator<Item = Scope>) -> Self {
        let mut scopes: Vec<Scope> = scopes.into_iter().collect();
        scopes.sort_unstable();
        scopes.dedup();
        Self(scopes)
    }

    /// Returns the set of all scopes.
    #[must_use]
    pub fn all() -> Self {
        Self::new(ALL)
    }

    /// Returns whether the set contains `scope`.
    #[must_use]
    pub fn allow(&self, scope: Scope) -> bool {
        self.0.contains(&scope)
    }
}

impl fmt::Display for Scopes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.0.iter().map(|scope| scope.as_str()).collect();
        f.write_str(&names.join(","))
    }
}

impl FromStr for Scopes {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        text.split(',').map(|scope| scope.trim().parse()).collect::<Result<Vec<_>>>().map(Self::new)
    }
}

impl Serialize for Scopes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Scopes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}
