//! Durations as people write them in configs: a number of seconds, or text such as `90s` or `1h 30m`.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

use crate::{Value, reading::as_number};

/// Returns the duration that `value` states, or `None` if it states none or a negative one.
#[must_use]
pub fn parse(value: &Value) -> Option<Duration> {
    let duration = match as_number(value) {
        Some(number) => SignedDuration::try_from_secs_f64(number.as_f64()?).ok()?,
        None => {
            let span: Span = value.as_str()?.trim().parse().ok()?;
            span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?
        }
    };
    Duration::try_from(duration).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_and_text_state_the_same_duration() {
        for value in [Value::from(90), "90".into(), "90s".into(), " 1m 30s ".into()] {
            assert_eq!(parse(&value), Some(Duration::from_secs(90)), "{value:?}");
        }
    }

    #[test]
    fn negative_duration_and_other_text_are_none() {
        for value in [Value::from(-1), "-5s".into(), "soon".into(), "1 month".into(), Value::Null] {
            assert_eq!(parse(&value), None, "{value:?}");
        }
    }
}
