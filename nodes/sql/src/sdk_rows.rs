//! Converts queries and rows to the conventions of the Kailash SDK for Python.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use kailash_core::{Map, Text, Value};

use crate::tokens::{Dialect, SqlToken, scan};

/// Normalizes a query and its parameters. A single value becomes the only parameter, and `%s` is a placeholder like
/// `?`.
pub(crate) fn normalize_query(query: Text, parameters: Value, dialect: Dialect) -> (Text, Value) {
    let parameters = match parameters {
        Value::Null | Value::Map(_) | Value::List(_) => parameters,
        single => Value::list(vec![single]),
    };
    if parameters.as_list().is_none() || !query.contains("%s") {
        return (query, parameters);
    }

    let tokens = scan(&query, dialect);
    if tokens.iter().any(|(token, _)| *token == SqlToken::Question) {
        return (query, parameters);
    }

    // Within quotes it is text, as in `LIKE '%sensor'` and in the time format `'%H:%i:%s'`.
    let mut normalized = String::with_capacity(query.len());
    let mut from = 0;
    for pair in tokens.windows(2) {
        let span = pair[0].1.start..pair[1].1.end;
        if &query[span.clone()] == "%s" {
            normalized.push_str(&query[from..span.start]);
            normalized.push('?');
            from = span.end;
        }
    }
    normalized.push_str(&query[from..]);
    (normalized.into(), parameters)
}

/// Replaces the bytes in a row, which is a map or a list, with base64 text.
pub(crate) fn encode_bytes(row: Value) -> Value {
    match row {
        Value::Bytes(bytes) => BASE64.encode(&**bytes).into(),
        Value::Map(map) if map.values().any(has_bytes) => map
            .iter()
            .map(|(name, value)| (name.clone(), encode_bytes(value.clone())))
            .collect::<Map>()
            .into(),
        Value::List(cells) if cells.iter().any(has_bytes) => {
            cells.iter().cloned().map(encode_bytes).collect()
        }
        other => other,
    }
}

fn has_bytes(value: &Value) -> bool {
    matches!(value, Value::Bytes(_))
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn percent_placeholders_and_single_parameters_are_normalized() {
        let (query, parameters) = normalize_query("SELECT %s, %s".into(), value!([1, 2]), Dialect::Sqlite);
        assert_eq!((&*query, parameters), ("SELECT ?, ?", value!([1, 2])));
        let (query, parameters) = normalize_query("SELECT ?".into(), value!(1), Dialect::Sqlite);
        assert_eq!((&*query, parameters), ("SELECT ?", value!([1])));
        let (query, _) = normalize_query("SELECT '%s'".into(), value!(null), Dialect::Sqlite);
        assert_eq!(&*query, "SELECT '%s'");
    }

    #[test]
    fn percent_within_quotes_stays_text() {
        let query = r"SELECT DATE_FORMAT(%s, '%i:%s'), 'it\'s %s?', 7 %size";
        let (query, _) = normalize_query(query.into(), value!([1]), Dialect::MySql);
        assert_eq!(&*query, r"SELECT DATE_FORMAT(?, '%i:%s'), 'it\'s %s?', 7 %size");
    }

    #[test]
    fn bytes_are_encoded_as_base64() {
        let bytes = Value::bytes(vec![1_u8, 2]);
        assert_eq!(encode_bytes(value!({"a": (bytes.clone()), "b": 1})), value!({"a": "AQI=", "b": 1}));
        assert_eq!(encode_bytes(value!([(bytes)])), value!(["AQI="]));
    }
}
