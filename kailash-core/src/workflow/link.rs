//! Links: the delivery guarantees of a stream connection when the consumer is slower than the producer.
//!
//! ```text
//! durable    1 2 3 4 5 ──> 1 2 3 4 5   the producer waits, and sent items survive a crash
//! reliable   1 2 3 4 5 ──> 1 2 3 4 5   the producer waits
//! balanced   1 2 3 4 5 ──> 3 4 5       the newest items; older ones are dropped and counted
//! realtime   1 2 3 4 5 ──> 5           the newest item
//! ```

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// The quality of service of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Qos {
    /// Delivers every item in order, and stores it on disk until it has been processed. The producer waits while the
    /// link is full.
    Durable,
    /// Delivers every item in order. The producer waits while the link is full. Items in flight are lost when the
    /// process exits.
    #[default]
    Reliable,
    /// Delivers the newest items in order, and drops older ones when the link is full.
    Balanced,
    /// Delivers only the newest item.
    Realtime,
}

impl Qos {
    /// Returns whether the producer waits while the link is full. Otherwise the oldest items are dropped and counted.
    #[must_use]
    pub fn waits(self) -> bool {
        matches!(self, Self::Durable | Self::Reliable)
    }

    /// Returns the default capacity of a link, in items.
    #[must_use]
    pub fn capacity(self) -> u32 {
        match self {
            Self::Durable => 100_000,
            Self::Reliable => 256,
            Self::Balanced => 16,
            Self::Realtime => 1,
        }
    }
}

/// The settings of a stream connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Link {
    /// Quality of service: what happens when items arrive faster than they are consumed.
    pub qos: Qos,
    /// Capacity in items. The default is 100,000 for durable, 256 for reliable and 16 for balanced links.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<u32>,
}

impl Link {
    /// Returns the effective capacity, in items.
    #[must_use]
    pub fn holds(self) -> usize {
        self.capacity.unwrap_or(self.qos.capacity()) as usize
    }

    /// Validates the capacity.
    ///
    /// # Errors
    /// Kind `Invalid`, code `link.capacity`.
    pub fn validate(self) -> Result<()> {
        match (self.qos, self.capacity) {
            (Qos::Realtime, Some(_)) => {
                let error = Error::invalid(
                    "link.capacity",
                    "a realtime link holds only the newest item and cannot set a capacity",
                );
                Err(error.with_hint("use `balanced` to buffer several items"))
            }
            (_, Some(0)) => {
                Err(Error::invalid("link.capacity", "the capacity of a link must be greater than 0"))
            }
            _ => Ok(()),
        }
    }
}

impl From<Qos> for Link {
    fn from(qos: Qos) -> Self {
        Self { qos, capacity: None }
    }
}
