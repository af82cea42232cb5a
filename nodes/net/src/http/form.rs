//! Encodes the `data` input as a raw body or as form fields.

use bytes::Bytes;
use kailash_core::{Error, Result, Value};
use reqwest::Url;

use super::parts::scalar_text;

/// Passes text and bytes through without a media type. Encodes a map or a list of pairs as form fields.
pub(super) fn encode_form(data: Value) -> Result<(&'static str, Bytes)> {
    let fields: Vec<(String, Value)> = match data {
        Value::Str(text) => return Ok(("", Bytes::from(text.as_bytes().to_vec()))),
        Value::Bytes(bytes) => return Ok(("", (*bytes).clone())),
        Value::Map(map) => map.iter().map(|(name, value)| (name.to_string(), value.clone())).collect(),
        Value::List(pairs) => pairs.iter().enumerate().map(parse_pair).collect::<Result<_>>()?,
        other => {
            let message =
                format!("`data` must be text, bytes, a map or a list of pairs, not {}", other.kind());
            return Err(Error::invalid("http.body", message).with_hint("use `json_data` to send JSON"));
        }
    };
    // Forms use the same encoding as queries (WHATWG URL, 5.2), and the query serializer needs a URL.
    let mut url = Url::parse("http://localhost").map_err(|error| Error::internal(error.to_string()))?;
    {
        let mut query = url.query_pairs_mut();
        for (name, value) in &fields {
            let single = std::slice::from_ref(value);
            for value in value.as_list().unwrap_or(single) {
                let invalid = || Error::invalid("http.body", format!("field `{name}` of `data`"));
                if let Some(value) = scalar_text(value, invalid)? {
                    query.append_pair(name, &value);
                }
            }
        }
    }
    let text = url.query().unwrap_or_default().to_owned();
    Ok(("application/x-www-form-urlencoded", text.into()))
}

fn parse_pair((index, parse_pair): (usize, &Value)) -> Result<(String, Value)> {
    match parse_pair.as_list() {
        Some([Value::Str(name), value]) => Ok((name.to_string(), value.clone())),
        _ => {
            let message = format!("data[{index}] is not a pair of a name and a value");
            Err(Error::invalid("http.body", message).with_hint("use `json_data` to send a list as JSON"))
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn encoded(data: Value) -> (&'static str, String) {
        let (media_type, body) = encode_form(data).unwrap();
        (media_type, String::from_utf8(body.to_vec()).unwrap())
    }

    #[test]
    fn map_is_encoded_as_form_fields() {
        let media_type = "application/x-www-form-urlencoded";
        let fields = value!({"a": 1, "b": "x y&z", "c": [1, "ü"], "none": null});
        assert_eq!(encoded(fields), (media_type, "a=1&b=x+y%26z&c=1&c=%C3%BC".into()));
        assert_eq!(encoded(value!([["a", 1], ["a", 2]])), (media_type, "a=1&a=2".into()));
    }

    #[test]
    fn text_is_sent_unchanged() {
        assert_eq!(encoded(value!("a b")), ("", "a b".into()));
    }

    #[test]
    fn invalid_form_data_is_rejected() {
        for data in [value!(1), value!([1, 2]), value!({"a": {"b": 1}})] {
            assert_eq!(encode_form(data).unwrap_err().code(), "http.body");
        }
    }
}
