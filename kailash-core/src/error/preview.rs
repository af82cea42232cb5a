//! Previews of the values that an error shows: without secrets, and bounded in size and in the work to make them.

use crate::{
    Map, Text, Value,
    secrets::{self, MASK, Visibility},
};

/// The approximate size of all inputs of one error, and of its item.
const MAX_INPUTS_BYTES: usize = 3 << 10;
const MAX_ITEM_BYTES: usize = 1 << 10;

const MAX_TEXT_BYTES: usize = 256;
const MAX_KEY_BYTES: usize = 64;
const MAX_LIST_ITEMS: usize = 5;
const MAX_MAP_ENTRIES: usize = 24;
const MAX_DEPTH: usize = 6;

/// A text keeps this much even if the budget is spent.
const MIN_TEXT_BYTES: usize = 32;

/// How much of a text is searched for secrets. A secret is recognised by what follows it, so this exceeds what is shown.
const MAX_SCANNED_BYTES: usize = 4 * MAX_TEXT_BYTES;

/// The cost of a value apart from its text.
const VALUE_BYTES: usize = 16;

/// Stands for what was cut.
const ELLIPSIS: &str = "…";

impl Map {
    /// Returns the preview of named values. Each gets the same share, so that a large one does not hide the others.
    #[doc(hidden)]
    #[must_use]
    pub fn preview(&self) -> Self {
        let share = MAX_INPUTS_BYTES / self.len().clamp(1, MAX_MAP_ENTRIES);
        let shown = self.iter().take(MAX_MAP_ENTRIES);
        let shown = shown.map(|(name, value)| Budget(share).entry(name, value, Visibility::Shown, 0));
        with_omitted_entries(shown.collect(), self.len())
    }
}

impl Value {
    /// Returns the preview of an item.
    #[doc(hidden)]
    #[must_use]
    pub fn preview(&self) -> Self {
        Budget(MAX_ITEM_BYTES).value(self, 0)
    }
}

/// The bytes that a preview may still take.
struct Budget(usize);

impl Budget {
    fn spend(&mut self, bytes: usize) {
        self.0 = self.0.saturating_sub(bytes);
    }

    /// The result can always be written as JSON.
    fn value(&mut self, value: &Value, depth: usize) -> Value {
        self.spend(VALUE_BYTES);
        match value {
            Value::Str(text) => self.text(text, MAX_TEXT_BYTES).into(),
            Value::Float(number) if !number.is_finite() => format!("<{number}>").into(),
            Value::Bytes(bytes) => format!("<{} bytes>", bytes.len()).into(),
            Value::Array(array) => format!("<array of {}>", array.numbers().dtype()).into(),
            Value::List(items) => self.list(items, depth),
            Value::Map(map) => self.map(map, Visibility::Shown, depth),
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::UInt(_) | Value::Float(_) => value.clone(),
        }
    }

    fn list(&mut self, items: &[Value], depth: usize) -> Value {
        let mut shown = Vec::new();
        for item in items.iter().take(MAX_LIST_ITEMS) {
            if self.0 == 0 || depth >= MAX_DEPTH {
                break;
            }
            shown.push(self.value(item, depth + 1));
        }
        if shown.len() < items.len() {
            self.spend(VALUE_BYTES);
            shown.push(format!("{ELLIPSIS} {} more", items.len() - shown.len()).into());
        }
        Value::list(shown)
    }

    fn map(&mut self, map: &Map, visibility: Visibility, depth: usize) -> Value {
        let mut shown = Map::with_capacity(map.len().min(MAX_MAP_ENTRIES));
        for (key, value) in map.iter().take(MAX_MAP_ENTRIES) {
            if self.0 == 0 || depth >= MAX_DEPTH {
                break;
            }
            let (key, value) = self.entry(key, value, visibility, depth + 1);
            shown.insert(key, value);
        }
        if shown.len() < map.len() {
            self.spend(VALUE_BYTES);
        }
        with_omitted_entries(shown, map.len()).into()
    }

    fn entry(&mut self, key: &Text, value: &Value, outer: Visibility, depth: usize) -> (Text, Value) {
        let shown_key = self.text(key, MAX_KEY_BYTES);
        let shown = match (Visibility::of_entry(key, value, outer), value) {
            (Visibility::Shown, _) => self.value(value, depth),
            (Visibility::OnlyKeys, Value::Map(map)) => self.map(map, Visibility::OnlyKeys, depth),
            _ => self.value(&MASK.into(), depth),
        };
        (shown_key, shown)
    }

    fn text(&mut self, text: &Text, max_bytes: usize) -> Text {
        let max_bytes = self.0.clamp(MIN_TEXT_BYTES, max_bytes);
        let is_unchanged = text.len() <= max_bytes && secrets::masked(text) == text.as_str();
        let shown = if is_unchanged { text.clone() } else { mask_and_cut(text, max_bytes).into() };

        self.spend(shown.len());
        shown
    }
}

/// Masks first and cuts afterwards, because half a secret is no longer recognised.
fn mask_and_cut(text: &str, max_bytes: usize) -> String {
    let mut scanned = prefix(text, MAX_SCANNED_BYTES);
    if scanned.len() < text.len()
        && let Some((before, authority)) = scanned.rsplit_once("://")
        && !authority.contains(['/', '@', ' ', '\n'])
    {
        // This URL may have a password that ends after the scanned part.
        scanned = before;
    }

    // The ellipsis lets the start of a known secret be recognised that is longer than the scanned part.
    let is_cut = scanned.len() < text.len();
    let mut shown = secrets::mask_text(&format!("{scanned}{}", if is_cut { ELLIPSIS } else { "" }));
    if is_cut && shown.ends_with(ELLIPSIS) {
        shown.pop();
    }

    let kept = prefix(&shown, max_bytes).len();
    if kept < shown.len() || is_cut {
        shown = format!("{}{ELLIPSIS} ({} bytes)", &shown[..kept], text.len());
    }
    shown
}

/// Adds the number of entries that `shown` lacks to reach `total`.
fn with_omitted_entries(mut shown: Map, total: usize) -> Map {
    if shown.len() < total {
        shown.insert(ELLIPSIS, format!("{} more", total - shown.len()));
    }
    shown
}

/// Returns the longest start of `text` that has at most `max_bytes`.
fn prefix(text: &str, max_bytes: usize) -> &str {
    let end = (0..=max_bytes.min(text.len())).rfind(|end| text.is_char_boundary(*end));
    &text[..end.unwrap_or(0)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;

    fn json(value: &Value) -> String {
        value.preview().to_json().unwrap()
    }

    #[test]
    fn small_value_is_unchanged() {
        let order = value!({"id": 7, "lines": [{"sku": "a", "price": 1.5}], "note": null});
        assert_eq!(order.preview(), order);
    }

    #[test]
    fn secrets_are_masked_at_any_depth() {
        let value = value!({
            "users": [{"name": "ada", "Password": 1234, "accessToken": {"value": "hush"}}],
            "headers": {"X-Custom": "hush"}, "url": "https://u:hush@h/?api_key=hush", "token": null,
            "dsn": "host=h password=hush user=u", "body": "{\"secret\": \"hush\"}", "aws_secret_key": "hush",
        });
        let expected = value!({
            "users": [{"name": "ada", "Password": "***", "accessToken": "***"}],
            "headers": {"X-Custom": "***"}, "url": "https://u:***@h/?api_key=***", "token": null,
            "dsn": "host=h password=*** user=u", "body": "{\"secret\": \"***\"}", "aws_secret_key": "***",
        });
        assert_eq!(value.preview(), expected);
    }

    #[test]
    fn every_spelling_of_a_sensitive_name_is_masked() {
        let value = value!({"nextcloud_token": "hush", "private-key": "hush", "text": "secret_key: hush"});
        assert!(!json(&value).contains("hush"), "{}", json(&value));
    }

    #[test]
    fn cut_never_exposes_part_of_a_password() {
        for (padding, repeats) in [(0, 10_000), (MAX_TEXT_BYTES - 20, 20)] {
            let url = format!("{} https://u:{}@h", "a".repeat(padding), "hush".repeat(repeats));
            assert!(!json(&url.into()).contains("hush"));
        }
    }

    #[test]
    fn long_values_are_cut_with_a_count() {
        let list: Value = (0..1000).map(Value::Int).collect();
        assert_eq!(json(&list), r#"[0,1,2,3,4,"… 995 more"]"#);
        assert!(json(&"€".repeat(1000).into()).ends_with("€… (3000 bytes)\""));
        assert_eq!(json(&value!([(Value::bytes(vec![0_u8; 9])), (f64::NAN)])), r#"["<9 bytes>","<NaN>"]"#);
    }

    #[test]
    fn size_and_work_are_bounded_for_a_huge_value() {
        // Shared lists make 100^20 texts, so a full traversal would never end.
        let mut huge = Value::from("x".repeat(10_000));
        for _ in 0..20 {
            huge = Value::list(vec![huge; 100]);
        }
        let inputs: Map = (0..1000).map(|index| (Text::from(format!("in{index}")), huge.clone())).collect();
        let preview = Map::preview(&inputs);
        assert_eq!(preview.get(ELLIPSIS), Some(&value!("976 more")));
        assert!(Value::from(preview).to_json().unwrap().len() < 2 * MAX_INPUTS_BYTES);
    }
}
