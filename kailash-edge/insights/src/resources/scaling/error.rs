//! The errors of the scaler.

use crate::resources::ResourceKey;

/// The reason why the scaler rejected a record, a request or a setting. Its state stays unchanged.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ScalingError {
    /// An amount is negative, not finite or too large.
    #[error("`{field}` must be between 0 and 1e30, but is {value}")]
    Amount {
        /// The name of the field.
        field: &'static str,
        /// The rejected value.
        value: f64,
    },
    /// The record is older than the newest five-minute step.
    ///
    /// After eight such records in a row, the scaler assumes that the clock was set back and accepts the new time.
    #[error("the record is older than the newest record of the resource")]
    Astray,
    /// The scaler already tracks the maximum number of resources.
    #[error("the limit of {limit} tracked resources is reached")]
    Full {
        /// The limit.
        limit: usize,
    },
    /// The resource has no records.
    #[error("no usage is recorded for {key}")]
    Unknown {
        /// The resource.
        key: ResourceKey,
    },
    /// The newest record is too old for a decision.
    #[error("the newest record of {key} is {seconds} seconds old")]
    Stale {
        /// The resource.
        key: ResourceKey,
        /// The age of the record.
        seconds: i64,
    },
    /// The decision is not among the most recent ones.
    #[error("decision {decision_id} is unknown or too old")]
    NoDecision {
        /// The id of the decision.
        decision_id: u64,
    },
    /// A setting is out of range.
    #[error("`{setting}` is out of range")]
    Settings {
        /// The name of the setting.
        setting: &'static str,
    },
    /// The saved state is damaged or exceeds the limits.
    #[error("the saved state of {key} is damaged")]
    Damaged {
        /// The resource.
        key: ResourceKey,
    },
}
