//! Validates Kafka topic names.

use kailash_core::{Error, Result, Value};

const MAX_TOPIC_BYTES: usize = 249;

/// Validates a topic name by the rules of the broker.
///
/// # Errors
/// Kind `Invalid`, code `kafka.topic`.
pub(super) fn validate(topic: &str) -> Result<()> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ['.', '_', '-'].contains(&c);
    if topic.is_empty()
        || topic.len() > MAX_TOPIC_BYTES
        || !topic.chars().all(is_allowed)
        || [".", ".."].contains(&topic)
    {
        let message = format!("`{topic}` is not a valid topic name");
        let hint = "use 1 to 249 letters, digits, `.`, `_` and `-`";
        return Err(Error::invalid("kafka.topic", message).with_hint(hint));
    }
    Ok(())
}

/// Parses `topics`: a list of names, or a single name.
///
/// # Errors
/// Kind `Invalid`, code `kafka.topic`.
pub(super) fn parse_list(topics: &Value) -> Result<Vec<String>> {
    let items = topics.as_list().unwrap_or(std::slice::from_ref(topics));
    if items.is_empty() {
        return Err(Error::invalid("kafka.topic", "there is no topic to subscribe to"));
    }
    let parse = |topic: &Value| match topic {
        Value::Str(topic) => validate(topic).map(|()| topic.as_str().to_owned()),
        other => Err(Error::invalid("kafka.topic", format!("a topic must be text, not {}", other.kind()))),
    };
    items.iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn topic_names_follow_the_broker_rules() {
        assert_eq!(parse_list(&value!(["a", "b.c_d-e"])).unwrap(), ["a", "b.c_d-e"]);
        assert_eq!(parse_list(&value!("one")).unwrap(), ["one"]);
        for invalid in [
            value!(""),
            value!("a b"),
            value!("^a.*"),
            value!(["a", 1]),
            value!([]),
            value!(".."),
            value!("x".repeat(250)),
        ] {
            assert_eq!(parse_list(&invalid).unwrap_err().code(), "kafka.topic", "{invalid:?}");
        }
    }
}
