//! Finds JSON in a text, such as the answer of a model.

use kailash_core::Value;
use serde::de::IgnoredAny;

use crate::template::python::parse_json;

/// How often a search may read the text. Each bracket that starts no JSON makes it read a part again.
const MAX_PASSES: usize = 16;

/// The outermost maps and lists of a text. A part of damaged JSON is never among them.
#[derive(Default)]
pub(super) struct EmbeddedJson {
    pub(super) values: Vec<Value>,
    /// Why something that starts like JSON cannot be read.
    pub(super) fault: Option<serde_json::Error>,
}

impl EmbeddedJson {
    pub(super) fn find(mut text: &str) -> Self {
        let mut found = Self::default();
        let mut budget = text.len().saturating_mul(MAX_PASSES);
        while let Some(start) = text.find(['{', '[']) {
            let (json, rest) = take_bracketed(&text[start..]);
            budget = budget.saturating_sub(text.len() - rest.len());
            if let Some(value) = parse_json(&json) {
                found.values.push(value);
            } else if let Err(error) = serde_json::from_str::<IgnoredAny>(&json) {
                if budget > 0 && !is_meant_as_json(&json, &error) {
                    text = &text[start + 1..];
                    continue;
                }
                found.fault = Some(error);
            }
            text = rest;
        }
        found
    }
}

/// Returns the JSON that `text` most likely stands for: all of it, its first code block, or its first map or list.
pub(super) fn extract_json(text: &str) -> Result<Option<Value>, serde_json::Error> {
    // An answer that `http_request` has fetched still has its reasoning.
    let reasoning = text.trim_start().strip_prefix("<think>");
    let text = reasoning.map_or(text, |rest| rest.split_once("</think>").unwrap_or_default().1);
    let block = || parse_json(text.split("```").nth(1)?.trim_start_matches("json"));
    if let Some(value) = parse_json(text.trim()).or_else(block) {
        return Ok(Some(value));
    }
    let EmbeddedJson { values, fault } = EmbeddedJson::find(text);
    // A list without maps may be a citation, such as `[1]`.
    let with_map = values.iter().find(|value| items(value).iter().any(|item| item.as_map().is_some()));
    match (with_map, fault) {
        (None, Some(fault)) => Err(fault),
        _ => Ok(with_map.or(values.first()).cloned()),
    }
}

/// Returns the items of a list, or else the value itself.
pub(super) fn items(value: &Value) -> &[Value] {
    value.as_list().unwrap_or(std::slice::from_ref(value))
}

/// Distinguishes damaged JSON from brackets in prose, such as `{name}` or `[see below]`.
fn is_meant_as_json(json: &str, error: &serde_json::Error) -> bool {
    let inner = json.trim_start_matches(|c: char| c.is_whitespace() || "{[".contains(c));
    let has_bare_key = json.starts_with('{')
        && inner.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_').starts_with(':');
    inner.starts_with(['"', '\'']) || has_bare_key || (error.is_eof() && !inner.is_empty())
}

/// Splits `text` after the partner of its first bracket. Repairs two unambiguous slips of models in the first part:
/// line breaks inside strings, and trailing commas.
fn take_bracketed(text: &str) -> (String, &str) {
    let mut json = String::new();
    let mut depth = 0_usize;
    let mut is_in_string = false;
    let mut is_escaped = false;
    for (index, c) in text.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '"' => is_in_string = !is_in_string,
            '\n' | '\r' | '\t' if is_in_string => {
                json.extend(c.escape_default());
                continue;
            }
            _ if is_in_string => is_escaped = c == '\\',
            ',' if text[index + 1..].trim_start().starts_with(['}', ']']) => continue,
            '{' | '[' => depth += 1,
            '}' | ']' => depth -= 1,
            _ => {}
        }
        json.push(c);
        if depth == 0 {
            return (json, &text[index + 1..]);
        }
    }
    (json, "")
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn json_is_found_among_prose() {
        for (text, expected) in [
            ("```json\n{\"a\": \"run ```stop```\"}\n```", Some(value!({"a": "run ```stop```"}))),
            (r#"For {name} in [0, 1), see [1]: {"a": "\"}"}"#, Some(value!({"a": "\"}"}))),
            (r#"Rows: [{"a": 1}, {"a": 2}]."#, Some(value!([{"a": 1}, {"a": 2}]))),
            ("{\"a\": \"x\ny,]\", }", Some(value!({"a": "x\ny,]"}))),
            (r#"<think>{"a": 1}</think>{"a": 2}"#, Some(value!({"a": 2}))),
            ("[INFO] ends with {", None),
        ] {
            assert_eq!(extract_json(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn part_of_damaged_json_is_not_taken() {
        let brackets = "[x".repeat(10_000);
        for text in
            [r#"{"a": [1], "b": "x"#, r#"[{"a": 1}, {"a"#, r#"{a: {"b": 1}}"#, "[1, 2", brackets.as_str()]
        {
            assert!(extract_json(text).is_err(), "{text}");
        }
    }
}
