//! Validation of durations that configs specify in seconds.

use std::time::Duration;

use kailash_core::{Error, Result, node::Setup, validate::Issue};

/// One year. A duration up to this length can be added to any instant without overflow.
const MAX_SECONDS: f64 = 365.0 * 86_400.0;

/// Records an issue unless `seconds` is a number greater than zero.
pub fn check_seconds(setup: &mut Setup<'_>, name: &str, seconds: f64) {
    if self::seconds(seconds).is_err() {
        let issue = Issue::error(
            "config.seconds",
            format!("`{name}` must be a number of seconds greater than 0, not {seconds}"),
        );
        setup.issues.push(issue.at(format!("config.{name}")));
    }
}

/// Converts seconds to a duration, capped at one year.
///
/// # Errors
/// Kind `Invalid`, code `config.seconds`.
pub fn seconds(seconds: f64) -> Result<Duration> {
    let capped = if seconds > MAX_SECONDS { MAX_SECONDS } else { seconds };
    let duration = Duration::try_from_secs_f64(capped).ok().filter(|duration| !duration.is_zero());
    duration.ok_or_else(|| {
        Error::invalid(
            "config.seconds",
            format!("expected a number of seconds greater than 0, not {seconds}"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_positive_and_capped_at_one_year() {
        assert_eq!(seconds(0.5).unwrap(), Duration::from_millis(500));
        for long in [1e19, f64::MAX, f64::INFINITY] {
            assert_eq!(seconds(long).unwrap(), Duration::from_secs(365 * 86_400));
        }
        for invalid in [0.0, -1.0, 1e-10, f64::NAN, f64::NEG_INFINITY] {
            assert_eq!(seconds(invalid).unwrap_err().code(), "config.seconds", "{invalid}");
        }
    }
}
