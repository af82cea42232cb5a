//! Validates MQTT topic names and topic filters (MQTT 5.0, section 4.7).

use kailash_core::{Error, Result};

/// The limit of MQTT's two-byte length field.
const MAX_TOPIC_BYTES: usize = 65_535;
/// The prefix of a shared subscription (MQTT 5.0, section 4.8.2).
const SHARED_PREFIX: &str = "$share/";

/// Validates a topic name for publishing.
///
/// # Errors
/// Kind `Invalid`, code `mqtt.topic`.
pub(super) fn validate_name(topic: &str) -> Result<()> {
    validate_text(topic)?;
    if topic.contains(['+', '#']) {
        let message = format!("the topic `{topic}` has a wildcard");
        return Err(invalid_topic(message)
            .with_hint("`+` and `#` are only for subscriptions; publish to a single topic"));
    }
    Ok(())
}

/// Returns whether `filter` is a shared subscription.
pub(super) fn is_shared(filter: &str) -> bool {
    filter.starts_with(SHARED_PREFIX)
}

/// Returns whether a subscription to `filter` receives the messages of `topic`.
pub(super) fn matches(topic: &str, filter: &str) -> bool {
    let shared = filter.strip_prefix(SHARED_PREFIX).and_then(|shared| shared.split_once('/'));
    mqttbytes_core::topic::matches(topic, shared.map_or(filter, |(_group, filter)| filter))
}

/// Validates a topic filter for subscribing.
///
/// # Errors
/// Kind `Invalid`, code `mqtt.topic`.
pub(super) fn validate_filter(filter: &str) -> Result<()> {
    validate_text(filter)?;
    let levels = match filter.strip_prefix(SHARED_PREFIX) {
        Some(shared) => match shared.split_once('/') {
            Some((group, rest)) if !group.is_empty() && !group.contains(['+', '#']) && !rest.is_empty() => {
                rest
            }
            _ => {
                let message = format!("`{filter}` is not a valid shared subscription");
                return Err(invalid_topic(message).with_hint("use $share/GROUP/FILTER"));
            }
        },
        None => filter,
    };
    let last = levels.split('/').count() - 1;
    for (index, level) in levels.split('/').enumerate() {
        let hint = match level {
            "+" => continue,
            "#" if index == last => continue,
            "#" => "`#` must be the last level, as in `plant/#`",
            level if level.contains(['+', '#']) => {
                "`+` and `#` must fill a whole level, as in `plant/+/temp`"
            }
            _ => continue,
        };
        return Err(invalid_topic(format!("`{filter}` is not a valid topic filter")).with_hint(hint));
    }
    Ok(())
}

fn validate_text(text: &str) -> Result<()> {
    match text {
        "" => Err(invalid_topic("the topic is empty")),
        text if text.contains('\0') => Err(invalid_topic("the topic contains a NUL character")),
        text if text.len() > MAX_TOPIC_BYTES => {
            Err(invalid_topic(format!("the topic is longer than {MAX_TOPIC_BYTES} bytes")))
        }
        _ => Ok(()),
    }
}

fn invalid_topic(message: impl Into<String>) -> Error {
    Error::invalid("mqtt.topic", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_names_have_no_wildcards() {
        for good in ["a", "/", "plant/1/temp", "$SYS/x", "tür/ä b"] {
            assert!(validate_name(good).is_ok(), "{good}");
        }
        for bad in ["", "a/#", "+", "a+b", "a\0b", &"x".repeat(65_536)] {
            assert_eq!(validate_name(bad).unwrap_err().code(), "mqtt.topic", "{bad}");
        }
    }

    #[test]
    fn filter_wildcards_fill_a_level_and_the_multi_level_one_is_last() {
        for good in ["#", "+", "a/#", "+/b/+", "/", "$share/g/a/#", "plant/+/temp"] {
            assert!(validate_filter(good).is_ok(), "{good}");
        }
        for bad in ["", "a#", "#/a", "a/b+", "$share/g", "$share//a", "$share/+/a", "$share/g/", "a\0"] {
            assert_eq!(validate_filter(bad).unwrap_err().code(), "mqtt.topic", "{bad}");
        }
    }
}
