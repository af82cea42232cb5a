//! The `--redis` and `--prefix` options, which select the broker that drivers and workers share.

use std::fmt;

use kailash_core::{Error, Result};

/// The Redis URL and the key prefix.
#[derive(Debug, clap::Args)]
pub(crate) struct BrokerOptions {
    /// URL of the Redis that drivers and workers share: redis://[USER:PASSWORD@]HOST[:PORT]
    #[arg(long, global = true, value_name = "URL", env = "KAILASH_REDIS", hide_env_values = true)]
    redis: Option<RedisUrl>,
    /// Prefix of all keys in Redis; drivers and workers need the same one to work together
    #[arg(long, global = true, value_name = "NAME", env = "KAILASH_REDIS_PREFIX", default_value = "kailash")]
    pub(crate) prefix: String,
}

/// A Redis URL. `Debug` hides it because it may contain a password.
#[derive(Clone)]
struct RedisUrl(String);

impl From<String> for RedisUrl {
    fn from(url: String) -> Self {
        Self(url)
    }
}

impl fmt::Debug for RedisUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RedisUrl")
    }
}

impl BrokerOptions {
    /// Returns the Redis URL.
    ///
    /// # Errors
    /// Fails if no URL was passed.
    pub(crate) fn url(&self) -> Result<&str> {
        let error = || {
            Error::invalid("broker.none", "no Redis URL given")
                .with_hint("pass --redis URL, or set KAILASH_REDIS")
        };
        self.redis.as_ref().map(|address| address.0.as_str()).ok_or_else(error)
    }
}
