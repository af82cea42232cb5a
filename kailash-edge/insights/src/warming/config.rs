//! Configuration of the warming policy: time resolution, key limit and idle budget.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::tuning::Tuning;

/// Settings of a [`Policy`](super::Policy).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The resolution of idle times, from a second to an hour. Idle times above 2047 ticks are not predicted.
    pub tick: Duration,
    /// The maximum number of tracked keys; the least recently used key is evicted. Each key uses about half a KiB.
    pub keys: usize,
    /// The limit for keys that are loaded but idle.
    pub budget: Budget,
    /// The tuning parameters of the prediction.
    pub tuning: Tuning,
}

/// The limit for keys that are loaded but idle, as an average over hours. The load may exceed it temporarily, so a host
/// with a hard limit must unload keys itself.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Budget {
    /// A fraction of the load under a fixed keep-alive after each use.
    Share {
        /// The fixed keep-alive time.
        keep_alive: Duration,
        /// The allowed fraction of that load: 0.8 is 20 % less.
        share: f64,
    },
    /// An amount of memory, in bytes. The host reports the size of each key.
    Bytes(u64),
}

/// An invalid setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The tick is shorter than a second or longer than an hour.
    #[error("the tick must be between a second and an hour")]
    Tick,
    /// The key limit is zero or above four billion.
    #[error("the key limit must be between one and four billion")]
    Keys,
    /// The budget is zero, or the share is not a positive number.
    #[error("the budget must be greater than 0")]
    Budget,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            tick: Duration::from_secs(60),
            keys: 100_000,
            budget: Budget::Share { keep_alive: Duration::from_secs(600), share: 0.8 },
            tuning: Tuning::default(),
        }
    }
}

impl Config {
    /// Validates the settings.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.tick < Duration::from_secs(1) || self.tick > Duration::from_secs(3600) {
            return Err(ConfigError::Tick);
        }
        if self.keys == 0 || u32::try_from(self.keys).is_err() {
            return Err(ConfigError::Keys);
        }
        match self.budget {
            Budget::Share { keep_alive, share }
                if share.is_finite() && share > 0.0 && !keep_alive.is_zero() =>
            {
                Ok(())
            }
            Budget::Bytes(1..) => Ok(()),
            Budget::Share { .. } | Budget::Bytes(_) => Err(ConfigError::Budget),
        }
    }
}
