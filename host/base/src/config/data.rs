//! The `[data]` config section: the limits of the collections of edge data.

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

use super::validate::MAX_SECONDS;

/// A terabyte, which keeps the number of bytes far from an overflow.
const MAX_COLLECTION_MB: u64 = 1 << 20;

/// The limits of this host's replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DataSection {
    /// Memory of one replica in MiB at which writes to it are refused. Changes from peers are refused at twice that.
    pub max_collection_mb: u64,
    /// Time in seconds by which a write may be dated ahead of this host's clock. A later one loses its conflicts.
    pub max_drift_s: u64,
    /// Whether this host frees deleted entries and old shares of counters. Turn it off on all hosts while you may roll back.
    pub collect_garbage: bool,
    /// Time in seconds for which a deleted entry is kept for a replica that is away. A later one copies the collection again.
    pub max_absence_s: u64,
}

impl Default for DataSection {
    fn default() -> Self {
        Self {
            max_collection_mb: 1024,
            max_drift_s: 60,
            collect_garbage: true,
            max_absence_s: 30 * 24 * 3600,
        }
    }
}

impl DataSection {
    pub(super) fn validate(&self) -> Result<()> {
        let limits = [
            ("max_collection_mb", self.max_collection_mb, MAX_COLLECTION_MB),
            ("max_drift_s", self.max_drift_s, MAX_SECONDS),
            ("max_absence_s", self.max_absence_s, MAX_SECONDS),
        ];
        for (key, value, max) in limits {
            if !(1..=max).contains(&value) {
                let message = format!("the value must be from 1 to {max}, not {value}");
                return Err(Error::invalid("config.bounds", message).at(format!("data.{key}")));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Layers;

    #[test]
    fn values_out_of_range_are_rejected() {
        for setting in ["data.max_collection_mb=0", "data.max_drift_s=99999999999"] {
            let error = Layers::new().settings([setting]).unwrap().config().unwrap_err();
            assert_eq!((error.code(), error.place()), ("config.bounds", setting.split('=').next()));
        }
    }
}
