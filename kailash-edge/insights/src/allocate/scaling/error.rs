//! What a scaler refuses.

use crate::allocate::ResourceKey;

/// Why a record, a question or a setting was refused. Nothing changes then.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ScalingError {
    /// A figure that is no amount.
    #[error("`{field}` must be between 0 and 1e30, and is {value}")]
    Amount {
        /// Which figure.
        field: &'static str,
        /// What it was.
        value: f64,
    },
    /// A record from before the newest five minutes.
    ///
    /// When eight in a row are, the clock was set back, and the new time holds.
    #[error("the record's time does not fit the others")]
    Astray,
    /// As many resources are followed as the settings allow.
    #[error("{limit} resources are followed already")]
    Full {
        /// The limit.
        limit: usize,
    },
    /// Nothing was recorded for the resource.
    #[error("nothing is known about {key}")]
    Unknown {
        /// The resource.
        key: ResourceKey,
    },
    /// The newest record is too old to decide upon.
    #[error("the newest record of {key} is {seconds} seconds old")]
    Stale {
        /// The resource.
        key: ResourceKey,
        /// The record's age.
        seconds: i64,
    },
    /// The decision is not among the last ones.
    #[error("decision {decision_id} is not known, or too long ago")]
    NoDecision {
        /// Its number.
        decision_id: u64,
    },
    /// A setting that does not fit.
    #[error("`{setting}` is out of range")]
    Settings {
        /// Its name.
        setting: &'static str,
    },
    /// A saved state that is damaged or beyond the limits.
    #[error("the saved state of {key} is damaged")]
    Damaged {
        /// The resource.
        key: ResourceKey,
    },
}
