//! Shortens the answer of a tool, so that it fits into the context of a model.

use serde_json::{Map, Value as Json, json};

const MAX_ANSWER_BYTES: usize = 64 << 10;

/// The number of characters that a text keeps for each item that a list keeps, and the number that it always keeps.
const CHARS_PER_ITEM: usize = 16;
const MIN_CHARS: usize = 200;

const NOTICE: &str = "the answer exceeded 64 KiB, and `…` marks what is left out; \
    ask for less, for example with `limit`, or use the HTTP API";

/// Returns `answer` as an object of at most 64 KiB of JSON. A shortened one has the member `truncated`.
pub(super) fn bounded(answer: Json) -> Json {
    let fits = |value: &Json| value.to_string().len() <= MAX_ANSWER_BYTES;
    let mut answer = if answer.is_object() { answer } else { json!({ "result": answer }) };
    if fits(&answer) {
        return answer;
    }
    if let Some(members) = answer.as_object_mut() {
        // The next page would start after the items that are left out.
        members.remove("next");
    }
    let mut attempts = (0..=11).rev().map(|power| {
        let mut shortened = shorten(&answer, 1 << power, true);
        shortened["truncated"] = NOTICE.into();
        shortened
    });
    attempts.find(fits).unwrap_or_else(|| json!({ "truncated": NOTICE }))
}

/// Keeps `items` of each list and object. The root keeps its members, since they hold ids and the status.
fn shorten(value: &Json, items: usize, is_root: bool) -> Json {
    let left_out =
        |length: usize, kept: usize| (length > kept).then(|| Json::from(format!("… {} more", length - kept)));
    match value {
        Json::String(text) => match text.char_indices().nth((items * CHARS_PER_ITEM).max(MIN_CHARS)) {
            Some((end, _)) => format!("{}… {} more bytes", &text[..end], text.len() - end).into(),
            None => value.clone(),
        },
        Json::Array(list) => {
            let kept = list.iter().take(items).map(|item| shorten(item, items, false));
            kept.chain(left_out(list.len(), items)).collect()
        }
        Json::Object(members) => {
            let count = if is_root { members.len() } else { items };
            let kept = members.iter().take(count);
            let kept = kept.map(|(name, member)| (name.clone(), shorten(member, items, false)));
            let rest = left_out(members.len(), count).map(|rest| ("…".to_owned(), rest));
            kept.chain(rest).collect::<Map<_, _>>().into()
        }
        _ => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_answer_is_unchanged_and_always_an_object() {
        assert_eq!(bounded(json!({ "runs": [1], "next": 1 })), json!({ "runs": [1], "next": 1 }));
        assert_eq!(bounded(json!([1])), json!({ "result": [1] }));
    }

    #[test]
    fn large_answer_keeps_its_start_and_loses_its_cursor() {
        let answer = bounded(json!({ "id": "r", "rows": vec!["ä".repeat(900); 5000], "next": 5000 }));
        assert!(answer.to_string().len() <= MAX_ANSWER_BYTES);
        assert_eq!((&answer["id"], answer.get("next")), (&json!("r"), None));
        let rows = answer["rows"].as_array().unwrap();
        assert_eq!(rows[rows.len() - 1], format!("… {} more", 5001 - rows.len()));
        assert!(rows[0].as_str().unwrap().starts_with("ää") && answer["truncated"].is_string());
    }

    #[test]
    fn answer_that_cannot_be_shortened_is_replaced() {
        let answer = Map::from_iter([("k".repeat(MAX_ANSWER_BYTES), Json::Null)]);
        assert_eq!(bounded(answer.into()), json!({ "truncated": NOTICE }));
    }
}
