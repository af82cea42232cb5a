//! What a host says about warming: how fine time is told, how many keys are known, and what may be held idle.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::tuning::Tuning;

/// Settings of a [`Policy`](super::Policy).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The smallest idle time told apart; idle times of more than 2047 ticks are not foreseen. A second to an hour.
    pub tick: Duration,
    /// How many keys are known at a time; the one not used for longest gives way. Each takes about half a KiB.
    pub keys: usize,
    /// What may be held loaded without being used.
    pub budget: Budget,
    /// Constants of the prediction.
    pub tuning: Tuning,
}

/// How much may be held loaded without being used, on average over hours. For a while it may be more: a host that has a
/// hard limit must unload by itself.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Budget {
    /// Relative to what it would be if every key stayed loaded for a fixed time after each use.
    Share {
        /// The fixed time.
        keep_alive: Duration,
        /// The share of it: 0.8 is a fifth less.
        share: f64,
    },
    /// Memory in bytes; the host says what each key takes.
    Bytes(u64),
}

/// A setting that can't be worked with.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The tick is shorter than a second or longer than an hour.
    #[error("a tick must last from a second to an hour")]
    Tick,
    /// No key, or more than four billion.
    #[error("between one and four billion keys can be known")]
    Keys,
    /// A budget of nothing, or a share that is no positive number.
    #[error("the budget must be more than nothing")]
    Budget,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            tick: Duration::from_secs(60),
            keys: 100_000,
            budget: Budget::Share { keep_alive: Duration::from_secs(600), share: 0.83 },
            tuning: Tuning::default(),
        }
    }
}

impl Config {
    /// Checks every setting.
    ///
    /// # Errors
    /// The first one that can't be worked with.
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
