//! Stable, line-oriented text for values and durations, which suits snapshots and diffs.

use std::{cell::Cell, time::Duration};

use kailash_core::{
    Value,
    json::Lenient,
    secrets::{MASK, is_secret_name, mask_json},
};
use serde_json::Value as Json;

/// A list or a map whose text is longer takes one line for each entry.
const MAX_INLINE_BYTES: usize = 80;

/// The units of a duration with their milliseconds, largest first.
const DURATION_UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// Formats `duration` as in `30d` or `1m 30s 500ms`.
pub fn duration_text(duration: Duration) -> String {
    let mut millis = duration.as_millis();
    let mut parts = Vec::new();
    for (unit, size) in DURATION_UNITS.map(|(unit, size)| (unit, u128::from(size))) {
        if millis >= size {
            parts.push(format!("{}{unit}", millis / size));
            millis %= size;
        }
    }
    if parts.is_empty() { "0s".to_owned() } else { parts.join(" ") }
}

/// Parses a duration as [`duration_text`] formats it.
#[cfg(feature = "cli")]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let mut rest = text.trim();
    let mut millis = 0_u64;
    loop {
        let (count, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let (unit, tail) = tail.split_at(tail.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(tail.len()));
        let (_, size) = DURATION_UNITS.into_iter().find(|(name, _)| *name == unit)?;
        millis = millis.checked_add(count.parse::<u64>().ok()?.checked_mul(size)?)?;
        rest = tail.trim_start();
        if rest.is_empty() {
            return Some(Duration::from_millis(millis));
        }
    }
}

/// Converts `value` to JSON with sorted keys.
pub fn sorted_json(value: &Value) -> Json {
    let mut json = serde_json::to_value(Lenient(value, &Cell::new(0)))
        .unwrap_or_else(|error| format!("<{error}>").into());
    json.sort_all_objects();
    json
}

/// Converts the inputs or outputs of a node to JSON with sorted keys and without secrets.
pub(crate) fn masked_json(ports: &Value) -> Json {
    let mut json = sorted_json(ports);
    mask_json(&mut json);
    for (name, value) in json.as_object_mut().into_iter().flatten() {
        if value.is_string() && is_secret_name(name) {
            *value = MASK.into();
        }
    }
    json
}

/// A YAML text under construction.
#[derive(Default)]
pub struct YamlText(pub String);

impl YamlText {
    /// Adds `text` as a line at nesting level `depth`.
    pub(crate) fn line(&mut self, depth: usize, text: &str) {
        self.0.extend(std::iter::repeat_n("  ", depth));
        self.0.push_str(text);
        self.0.push('\n');
    }

    /// Adds `json` after `label`, which is `key:` or `-`.
    pub fn entry(&mut self, depth: usize, label: &str, json: &Json) {
        let text = inline(json);
        match json {
            Json::Array(items) if text.len() > MAX_INLINE_BYTES => {
                self.line(depth, label);
                for item in items {
                    self.entry(depth + 1, "-", item);
                }
            }
            Json::Object(map) if text.len() > MAX_INLINE_BYTES => {
                self.line(depth, label);
                for (name, value) in map {
                    self.entry(depth + 1, &format!("{}:", key_text(name)), value);
                }
            }
            _ => self.line(depth, &format!("{label} {text}")),
        }
    }
}

/// Formats `json` on one line.
pub fn inline(json: &Json) -> String {
    match json {
        Json::Array(items) => format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", ")),
        Json::Object(map) => {
            let entries = map.iter().map(|(name, value)| format!("{}: {}", key_text(name), inline(value)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
        }
        scalar => scalar.to_string(),
    }
}

/// Formats a key, in quotes unless it is a plain name.
pub(crate) fn key_text(name: &str) -> String {
    let is_plain = name.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_alphanumeric() || "_-./".contains(c));
    if is_plain { name.to_owned() } else { Json::from(name).to_string() }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn duration_lists_its_units() {
        let texts =
            [0, 999, 90_500, 2_592_000_000].map(|millis| duration_text(Duration::from_millis(millis)));
        assert_eq!(texts, ["0s", "999ms", "1m 30s 500ms", "30d"]);
    }

    #[test]
    fn long_value_takes_one_line_for_each_entry() {
        let long = "x".repeat(MAX_INLINE_BYTES);
        let mut text = YamlText::default();
        text.entry(0, "v:", &sorted_json(&value!({"z": [1, {"a b": 2}], "a": [(long.as_str())]})));
        assert_eq!(text.0, format!("v:\n  a:\n    - \"{long}\"\n  z: [1, {{\"a b\": 2}}]\n"));
    }

    #[test]
    fn secrets_are_masked() {
        let inputs = value!({"api_key": "k", "headers": {"Authorization": "Bearer t"}, "page": 2});
        let expected = r#"{api_key: "***", headers: {Authorization: "***"}, page: 2}"#;
        assert_eq!(inline(&masked_json(&inputs)), expected);
    }
}
