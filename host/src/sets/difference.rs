//! Describes how two documents differ, without their secrets.

use kailash_core::secrets::mask_json;
use serde::Serialize;
use serde_json::Value as Json;

const MAX_LINES: usize = 20;
const MAX_VALUE_CHARS: usize = 80;

/// Returns a line for each place at which `before` and `after` differ.
pub(super) fn describe(before: &impl Serialize, after: &impl Serialize) -> Vec<String> {
    let [before, after] =
        [serde_json::to_value(before), serde_json::to_value(after)].map(Result::unwrap_or_default);
    let mut places = Vec::new();
    collect_places(&before, &after, &mut Vec::new(), &mut places);
    let [mut before, mut after] = [before.clone(), after.clone()];
    mask_json(&mut before);
    mask_json(&mut after);
    let line = |place: &Vec<String>| {
        let [old, new] = [&before, &after].map(|masked| text_at(masked, place));
        let common = old.chars().zip(new.chars()).take_while(|(old, new)| old == new).count();
        format!("{}: {} -> {}", place.join("."), excerpt(&old, common), excerpt(&new, common))
    };
    let mut lines: Vec<String> = places.iter().take(MAX_LINES).map(line).collect();
    if places.len() > MAX_LINES {
        lines.push(format!("and {} more", places.len() - MAX_LINES));
    }
    lines
}

fn collect_places(before: &Json, after: &Json, place: &mut Vec<String>, places: &mut Vec<Vec<String>>) {
    match (before, after) {
        _ if before == after => {}
        (Json::Object(old), Json::Object(new)) => {
            for key in old.keys().chain(new.keys().filter(|key| !old.contains_key(*key))) {
                place.push(key.clone());
                collect_places(&before[key], &after[key], place, places);
                place.pop();
            }
        }
        _ => places.push(place.clone()),
    }
}

/// Stops at a mask, which may stand for a whole map.
fn text_at(masked: &Json, place: &[String]) -> String {
    let value = place.iter().fold(masked, |value, key| if value.is_object() { &value[key] } else { value });
    if value.is_null() { "none".to_owned() } else { value.to_string() }
}

/// Cuts a long text so that the character at `first_change` stays.
fn excerpt(text: &str, first_change: usize) -> String {
    let start = if first_change < MAX_VALUE_CHARS * 3 / 4 { 0 } else { first_change - MAX_VALUE_CHARS / 4 };
    let mut chars = text.chars().skip(start);
    let shown: String = chars.by_ref().take(MAX_VALUE_CHARS).collect();
    format!("{}{shown}{}", if start > 0 { "…" } else { "" }, if chars.next().is_some() { "…" } else { "" })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changed_places_are_listed_and_secrets_stay_masked() {
        let before = json!({ "nodes": { "db": { "config": { "limit": 1, "password": "hush-1" } }, "old": { "type": "Timer" } } });
        let after = json!({ "nodes": { "db": { "config": { "limit": 2, "password": "hush-2" } } } });
        let expected = [
            "nodes.db.config.limit: 1 -> 2",
            r#"nodes.db.config.password: "***" -> "***""#,
            r#"nodes.old: {"type":"Timer"} -> none"#,
        ];
        assert_eq!(describe(&before, &after), expected);
    }

    #[test]
    fn long_text_is_cut_around_its_change() {
        let [before, after] =
            [1, 2].map(|divisor| json!({ "code": format!("{}x / {divisor}", "pass; ".repeat(50)) }));
        assert_eq!(
            describe(&before, &after),
            [r#"code: …ss; pass; pass; x / 1" -> …ss; pass; pass; x / 2""#]
        );
    }
}
