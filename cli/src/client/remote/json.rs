//! Parses the JSON of a response, which wraps the deepest values that a host stores in further levels.

use kailash_core::Size;
use serde::de::{DeserializeOwned, Error as _};

/// The deepest output of a run, and the levels of a response around it.
const MAX_DEPTH: usize = Size::MAX_DEPTH + 16;

/// Like `serde_json::from_slice`, whose limit of 127 levels would let one entry fail a whole listing.
pub(crate) fn parse_response<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    if is_too_deep(json) {
        return Err(serde_json::Error::custom(format!(
            "the response has more than {MAX_DEPTH} levels (a fixed limit)"
        )));
    }
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    deserializer.disable_recursion_limit();
    let parsed = T::deserialize(&mut deserializer)?;
    deserializer.end().map(|()| parsed)
}

fn is_too_deep(json: &[u8]) -> bool {
    let mut depth = 0_usize;
    let mut is_in_string = false;
    let mut is_escaped = false;
    json.iter().any(|byte| {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' if !is_in_string => depth += 1,
            b']' | b'}' if !is_in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth > MAX_DEPTH
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_may_be_deeper_than_a_request_but_not_without_end() {
        let parse = |levels: usize| {
            let json = format!(r#"{}"\"{}"{}"#, "[".repeat(levels), "[".repeat(1000), "]".repeat(levels));
            parse_response::<serde_json::Value>(json.as_bytes())
        };
        assert!(parse(140).is_ok());
        assert!(parse(100_000).unwrap_err().to_string().contains("levels"));
    }
}
