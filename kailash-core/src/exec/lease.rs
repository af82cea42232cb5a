//! The lease interface: one holder per key at a time, identified by a fencing token (C. Gray and D. Cheriton, "Leases",
//! SOSP 1989).

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Clock, Monotonic};
use crate::{Error, ErrorKind, Result, Text, locks::MutexExt};

/// A fencing token, which increases with every grant of a key. A resource rejects writes with a lower token than it has
/// seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub struct FencingToken(pub u64);

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A granted lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The leased key.
    pub key: Text,
    /// The holder of the lease.
    pub holder: Text,
    /// The fencing token.
    pub token: FencingToken,
}

/// Grants leases.
#[async_trait]
pub trait Lease: Send + Sync {
    /// Acquires `key` for `holder` for the duration `ttl`.
    ///
    /// # Errors
    /// Kind `Conflict`, code `lease.held`, while the key is held. This also applies to the current holder, which must
    /// renew instead.
    async fn acquire(&self, key: &str, holder: &str, ttl: Duration) -> Result<Grant>;

    /// Extends a grant to `ttl` from now.
    ///
    /// # Errors
    /// Kind `Conflict`, code `lease.lost`, if the grant expired or was released, even if the key is still free.
    async fn renew(&self, grant: &Grant, ttl: Duration) -> Result<()>;

    /// Releases a grant. Releasing a lost grant is not an error.
    ///
    /// # Errors
    /// A storage or network failure.
    async fn release(&self, grant: &Grant) -> Result<()>;

    /// Returns the active grant of `key`.
    ///
    /// # Errors
    /// A storage or network failure.
    async fn holder(&self, key: &str) -> Result<Option<Grant>>;
}

/// In-memory leases, for use within one process.
pub struct MemoryLease {
    clock: Arc<dyn Clock>,
    table: Mutex<LeaseTable>,
}

#[derive(Default)]
struct LeaseTable {
    last_token: u64,
    grants: HashMap<Text, (Grant, Monotonic)>,
}

impl MemoryLease {
    /// Creates an empty lease table that reads the time from `clock`.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, table: Mutex::default() }
    }

    fn active_grant<'t>(&self, table: &'t mut LeaseTable, key: &str) -> Option<&'t mut (Grant, Monotonic)> {
        let now = self.clock.monotonic();
        table.grants.get_mut(key).filter(|(_, expires_at)| now < *expires_at)
    }
}

#[async_trait]
impl Lease for MemoryLease {
    async fn acquire(&self, key: &str, holder: &str, ttl: Duration) -> Result<Grant> {
        let mut table = self.table.locked();
        if let Some((grant, _)) = self.active_grant(&mut table, key) {
            let message = format!("`{key}` is held by `{}`", grant.holder);
            return Err(
                Error::new(ErrorKind::Conflict, "lease.held", message).with_retry(crate::Retry::After(ttl))
            );
        }
        table.last_token += 1;
        let grant = Grant { key: key.into(), holder: holder.into(), token: FencingToken(table.last_token) };
        table.grants.insert(key.into(), (grant.clone(), self.clock.monotonic().after(ttl)));
        Ok(grant)
    }

    async fn renew(&self, grant: &Grant, ttl: Duration) -> Result<()> {
        let mut table = self.table.locked();
        match self.active_grant(&mut table, &grant.key) {
            Some((current, expires_at)) if current.token == grant.token => {
                *expires_at = self.clock.monotonic().after(ttl);
                Ok(())
            }
            _ => Err(Error::new(
                ErrorKind::Conflict,
                "lease.lost",
                format!("`{}` is no longer held", grant.key),
            )),
        }
    }

    async fn release(&self, grant: &Grant) -> Result<()> {
        let mut table = self.table.locked();
        if table.grants.get(&grant.key).is_some_and(|(current, _)| current.token == grant.token) {
            table.grants.remove(&grant.key);
        }
        Ok(())
    }

    async fn holder(&self, key: &str) -> Result<Option<Grant>> {
        let mut table = self.table.locked();
        Ok(self.active_grant(&mut table, key).map(|(grant, _)| grant.clone()))
    }
}
