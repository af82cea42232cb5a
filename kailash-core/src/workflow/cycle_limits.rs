//! The time and memory limits that documents of the Kailash SDK for Python set on a cycle.

use std::time::Duration;

use super::ConnectionDraft;
use crate::Value;

const TIMEOUT: &str = "timeout";
const MEMORY_LIMIT: &str = "memory_limit";
const MEBIBYTE: u64 = 1 << 20;

/// Limits that end a cycle after the iteration that exceeds them. The run continues with the results of that iteration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CycleLimits {
    /// The maximum time since the start of the first iteration.
    pub timeout: Option<Duration>,
    /// The maximum growth, in bytes, of the values for the next iteration over those that entered the cycle.
    pub memory: Option<u64>,
}

impl CycleLimits {
    /// Reads the limits that `connection` sets: `timeout` in seconds and `memory_limit` in mebibytes.
    #[must_use]
    pub fn of(connection: &ConnectionDraft) -> Self {
        let limit = |field| connection.extra.get(field).filter(|_| connection.cycle.is_some());
        Self {
            timeout: limit(TIMEOUT).and_then(parse_timeout),
            memory: limit(MEMORY_LIMIT).and_then(parse_memory_limit),
        }
    }

    /// Combines two sets of limits, using the lower value of each.
    #[must_use]
    pub fn strictest(self, other: Self) -> Self {
        Self {
            timeout: self.timeout.into_iter().chain(other.timeout).min(),
            memory: self.memory.into_iter().chain(other.memory).min(),
        }
    }

    /// Returns the limit fields of `connection` that have an invalid value, each with a description of the expected
    /// value.
    pub(crate) fn invalid_fields(
        connection: &ConnectionDraft,
    ) -> impl Iterator<Item = (&'static str, &'static str)> {
        let limits = Self::of(connection);
        let fields = [
            (TIMEOUT, limits.timeout.is_some(), "a positive number of seconds"),
            (MEMORY_LIMIT, limits.memory.is_some(), "a positive whole number of mebibytes"),
        ];
        fields.into_iter().filter_map(move |(field, valid, expected)| {
            let is_set = connection.extra.get(field).is_some_and(|value| !value.is_null());
            (is_set && !valid && connection.cycle.is_some()).then_some((field, expected))
        })
    }
}

fn parse_timeout(seconds: &Value) -> Option<Duration> {
    let seconds = seconds.as_f64().filter(|seconds| *seconds > 0.0)?;
    Some(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
}

fn parse_memory_limit(mebibytes: &Value) -> Option<u64> {
    mebibytes.as_u64().filter(|count| *count > 0).map(|count| count.saturating_mul(MEBIBYTE))
}
