//! The time limit of a block of stages, as a value that its stages receive.

use std::{
    hash::{BuildHasher, RandomState},
    sync::LazyLock,
    time::{Duration, Instant},
};

use kailash_core::{Error, ErrorKind, Value, value};

/// A random id of this process, and the start of its clock.
static PROCESS: LazyLock<(u64, Instant)> = LazyLock::new(|| (RandomState::new().hash_one(0), Instant::now()));

/// The end of the time that a block may take.
#[derive(Clone, Copy)]
pub(crate) struct Deadline {
    /// The time since the start of [`PROCESS`].
    at: Duration,
    limit_ms: u64,
}

impl Deadline {
    pub(crate) fn after(limit_ms: u64) -> Self {
        Self { at: PROCESS.1.elapsed().saturating_add(Duration::from_millis(limit_ms)), limit_ms }
    }

    /// Parses the value of an input. A deadline of another process starts again, so that the downtime before a resume
    /// does not fail the run.
    pub(crate) fn parse(value: &Value) -> Option<Self> {
        let number = |name| value.get(name).and_then(Value::as_u64);
        let limit_ms = number("limit_ms")?;
        if number("process")? != PROCESS.0 {
            return Some(Self::after(limit_ms));
        }
        Some(Self { at: Duration::from_micros(number("at_us")?), limit_ms })
    }

    pub(crate) fn to_value(self) -> Value {
        let at_us = u64::try_from(self.at.as_micros()).unwrap_or(u64::MAX);
        value!({"limit_ms": (self.limit_ms), "process": (PROCESS.0), "at_us": at_us})
    }

    /// Returns the earlier one of two deadlines.
    pub(crate) fn earlier(first: Option<Self>, second: Option<Self>) -> Option<Self> {
        first.into_iter().chain(second).min_by_key(|deadline| deadline.at)
    }

    pub(crate) fn remaining(self) -> Duration {
        self.at.saturating_sub(PROCESS.1.elapsed())
    }

    pub(crate) fn has_passed(self) -> bool {
        self.remaining().is_zero()
    }

    pub(crate) fn error(self) -> Error {
        let message = format!("the time limit of {} ms has passed", self.limit_ms);
        Error::new(ErrorKind::Timeout, "node.timeout", message)
            .with_hint("raise `timeout_ms` of the stage, or of the stage that encloses it")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_of_another_process_starts_again() {
        let passed = |process: u64| {
            let stored = value!({"limit_ms": 60_000, "process": process, "at_us": 0});
            Deadline::parse(&stored).unwrap().has_passed()
        };
        assert!(passed(PROCESS.0));
        assert!(!passed(PROCESS.0.wrapping_add(1)));
    }
}
