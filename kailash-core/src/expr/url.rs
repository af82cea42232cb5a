//! Values in the URLs that templates build: the filter `urlpart`, and the search for values that lack it.

use minijinja::{Error, Value, value::ValueKind};

use super::{
    operators::invalid_operation,
    output::urlencode,
    syntax::{
        parse_template,
        tree::{Expr, Stmt, StmtKind},
    },
};

/// The filters whose result stays within any part of a URL, and `safe`, with which an author trusts a value.
const ESCAPING_FILTERS: [&str; 6] = ["count", "float", "int", "length", "safe", "urlpart"];

/// Percent-encodes text or a number as one segment of a path. Unlike `urlencode`, it encodes slashes.
pub(super) fn urlpart(value: &Value) -> Result<String, Error> {
    let text = urlencode(value)?;
    // Parsers resolve dot segments even if they are encoded.
    if value.kind() == ValueKind::Map || matches!(text.as_str(), "" | "." | "..") {
        return Err(invalid_operation("a part of a URL cannot be empty, `.`, `..` or a map".to_owned()));
    }
    Ok(text.replace('/', "%2F"))
}

/// Returns whether a value can change the structure of the URL that the valid template `source` builds.
pub(crate) fn has_unescaped_value(source: &str) -> bool {
    let Ok(statements) = parse_template(source) else { return false };
    let mut is_in_query = false;
    let mut pending: Vec<&Stmt<'_>> = statements.iter().rev().collect();
    while let Some(statement) = pending.pop() {
        match &statement.kind {
            StmtKind::Text(text) => is_in_query |= text.contains('?'),
            StmtKind::Output(expr) if !is_escaped(expr, is_in_query) => return true,
            StmtKind::For(block) => pending.extend(block.body.iter().chain(&block.else_body).rev()),
            StmtKind::If(block) => pending.extend(block.bodies().flatten().rev()),
            StmtKind::With(block) => pending.extend(block.body.iter().rev()),
            StmtKind::AutoEscape(block) => pending.extend(block.body.iter().rev()),
            StmtKind::FilterBlock(block) => pending.extend(block.body.iter().rev()),
            StmtKind::CallBlock(_) => return true,
            _ => {}
        }
    }
    false
}

fn is_escaped(expr: &Expr<'_>, is_in_query: bool) -> bool {
    match expr {
        Expr::Const(_) => true,
        Expr::Filter(filter) => {
            ESCAPING_FILTERS.contains(&filter.name) || (is_in_query && filter.name == "urlencode")
        }
        _ => false,
    }
}

/// Percent-encodes all but the unreserved characters of RFC 3986, which suits a path segment and a part of a query.
pub(crate) fn encode_url_part(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'-' | b'.' | b'_' | b'~' | b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urlpart_keeps_a_value_in_one_segment() {
        assert_eq!(urlpart(&Value::from("../a@b:1?c#\\")).unwrap(), "..%2Fa%40b%3A1%3Fc%23%5C");
        for text in ["", ".", ".."] {
            assert!(urlpart(&Value::from(text)).is_err(), "{text}");
        }
    }

    #[test]
    fn unescaped_values_are_found() {
        assert!(!has_unescaped_value("{{ base|safe }}/{{ id|urlpart }}/{{ n|int }}?q={{ q|urlencode }}"));
        for source in ["/{{ id }}", "/{{ id|urlencode }}?a", "/{% if q %}?q={{ q|lower }}{% endif %}"] {
            assert!(has_unescaped_value(source), "{source}");
        }
    }
}
