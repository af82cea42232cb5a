//! Builds resource URLs that cannot escape the base URL.

use kailash_core::{Error, Map, Result, Value};
use reqwest::Url;

use crate::http::parts::{parse_url, percent_encode, scalar_text};

/// Parses the base URL.
///
/// # Errors
/// Kind `Invalid`, code `http.url`.
pub(super) fn parse_base(text: &str) -> Result<Url> {
    let url = parse_url(text)?;
    let invalid = |part: &str, hint: &str| {
        Err(Error::invalid("http.url", format!("a base URL must not contain {part}"))
            .with_hint(hint.to_owned()))
    };
    if url.query().is_some() || url.fragment().is_some() {
        return invalid("a query or a fragment", "use `query_params`");
    }
    if !url.username().is_empty() || url.password().is_some() {
        return invalid("user info", "use `auth`, with secrets as `env:NAME` or `file:PATH`");
    }
    Ok(url)
}

/// Returns the URL of `resource` below `base`, with each `{name}` replaced by its value.
///
/// Values are percent-encoded, so each stays within one segment. Dot segments and empty segments are rejected, even if
/// they come from a value.
///
/// # Errors
/// Kind `Invalid`, code `http.path`; kind `Missing` for a name without a value.
pub(super) fn join(base: &Url, resource: &str, values: &Map) -> Result<Url> {
    let invalid = |message: String| Error::invalid("http.path", message).at("resource");
    if let Some(c) = resource.chars().find(|c| matches!(c, '?' | '#' | '\\') || c.is_control()) {
        let error = invalid(format!("the resource is a path and must not contain {c:?}"));
        return Err(
            error.with_hint("pass a query in `query_params`, and other special characters in `path_params`")
        );
    }
    let template = resource.strip_prefix('/').unwrap_or(resource);
    let mut path = base.path().trim_end_matches('/').to_owned();
    let mut segments = template.split('/').peekable();
    while let Some(segment) = segments.next() {
        // An empty last segment is a trailing slash. An empty resource is the base itself.
        let is_last = segments.peek().is_none();
        if segment.is_empty() && is_last && template.is_empty() {
            break;
        }
        let filled = fill_segment(segment, values)?;
        if filled.is_empty() && !is_last {
            return Err(invalid("the resource must not contain an empty segment".to_owned()));
        }
        if is_dot_segment(&filled) {
            return Err(invalid("the resource must not contain a `.` or `..` segment".to_owned()));
        }
        path.push('/');
        path.push_str(&filled);
    }
    let mut url = base.clone();
    if !template.is_empty() {
        url.set_path(&path);
    }
    let root = base.path().trim_end_matches('/');
    let below = url.path().strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    if !below || url.origin() != base.origin() {
        return Err(invalid("the resource is outside the base URL".to_owned()));
    }
    Ok(url)
}

/// Replaces each `{name}` in `segment` with its value.
fn fill_segment(segment: &str, values: &Map) -> Result<String> {
    let mut filled = String::with_capacity(segment.len());
    let mut rest = segment;
    while let Some((before, after)) = rest.split_once('{') {
        let (name, after) = after.split_once('}').ok_or_else(|| {
            Error::invalid("http.path", format!("unclosed `{{` in segment `{segment}`")).at("resource")
        })?;
        filled.push_str(before);
        filled.push_str(&encode_param(name, values)?);
        rest = after;
    }
    filled.push_str(rest);
    Ok(filled)
}

fn encode_param(name: &str, values: &Map) -> Result<String> {
    let location = || format!("path_params.{name}");
    let value = values.get(name).unwrap_or(&Value::Null);
    let text = scalar_text(value, || Error::invalid("http.path", format!("path parameter `{name}`")))
        .map_err(|error| error.at(location()))?;
    match text {
        None => Err(Error::missing("http.path", format!("no value for `{{{name}}}`")).at(location())),
        Some(text) if text.is_empty() => {
            Err(Error::invalid("http.path", format!("the value of `{{{name}}}` is empty")).at(location()))
        }
        Some(text) => Ok(percent_encode(&text)),
    }
}

/// Returns whether a segment is `.` or `..`, including dots encoded as `%2e` (WHATWG URL, 4.1).
fn is_dot_segment(segment: &str) -> bool {
    matches!(segment.to_ascii_lowercase().replace("%2e", ".").as_str(), "." | "..")
}

#[cfg(test)]
mod tests {
    use kailash_core::value;
    use proptest::prelude::*;

    use super::*;

    fn joined(base: &str, resource: &str, values: Value) -> Result<String> {
        let values = values.into_map().unwrap();
        join(&parse_base(base)?, resource, &values).map(|url| url.to_string())
    }

    #[test]
    fn placeholders_are_replaced_by_values() {
        let join = |resource, values| joined("https://api.test/v1/", resource, values).unwrap();
        assert_eq!(join("users/{id}/posts", value!({"id": 7})), "https://api.test/v1/users/7/posts");
        assert_eq!(
            join("/files/{name}.{kind}", value!({"name": "a b", "kind": "txt"})),
            "https://api.test/v1/files/a%20b.txt"
        );
        assert_eq!(join("", value!({})), "https://api.test/v1/");
        assert_eq!(join("users/", value!({})), "https://api.test/v1/users/");
        assert_eq!(joined("https://api.test", "a", value!({})).unwrap(), "https://api.test/a");
    }

    #[test]
    fn values_cannot_leave_their_segment() {
        for (value, encoded) in [
            ("../admin", "..%2Fadmin"),
            ("a?x=1#f", "a%3Fx%3D1%23f"),
            ("//evil.test", "%2F%2Fevil.test"),
            ("a\\..\\b", "a%5C..%5Cb"),
            ("%2e%2e/", "%252e%252e%2F"),
            ("é\r\n", "%C3%A9%0D%0A"),
        ] {
            let url = joined("https://api.test/v1", "u/{id}", value!({"id": value})).unwrap();
            assert_eq!(url, format!("https://api.test/v1/u/{encoded}"));
        }
    }

    #[test]
    fn resources_outside_the_base_are_rejected() {
        for resource in [
            "../admin",
            "a/../../b",
            "a/./b",
            "%2e%2e/x",
            ".%2E/x",
            "//evil.test/x",
            "a//b",
            "a?b=c",
            "a#b",
            "a\\b",
            "https://evil.test/x",
            "{id",
            "a\u{0}b",
            "a\tb",
        ] {
            let error = joined("https://api.test/v1", resource, value!({"id": 1})).unwrap_err();
            assert_eq!(error.code(), "http.path", "{resource}");
        }
        for id in ["..", ".", ""] {
            let error = joined("https://api.test/v1", "u/{id}/x", value!({"id": id})).unwrap_err();
            assert_eq!(error.code(), "http.path", "{id}");
        }
        assert_eq!(
            joined("https://api.test", "u/{d}{d}", value!({"d": "."})).unwrap_err().code(),
            "http.path"
        );
    }

    #[test]
    fn missing_or_invalid_path_parameter_is_reported() {
        let error = joined("https://api.test", "u/{id}", value!({})).unwrap_err();
        assert_eq!((error.kind(), error.place()), (kailash_core::ErrorKind::Missing, Some("path_params.id")));
        let error = joined("https://api.test", "u/{id}", value!({"id": [1]})).unwrap_err();
        assert_eq!((error.code(), error.place()), ("http.path", Some("path_params.id")));
    }

    #[test]
    fn base_with_user_info_or_query_is_rejected_without_showing_it() {
        for base in
            ["https://me:hunter2@api.test", "https://api.test/?token=hunter2", "https://api.test/#hunter2"]
        {
            let error = joined(base, "a", value!({})).unwrap_err();
            assert_eq!(error.code(), "http.url");
            assert!(!format!("{error:?}").contains("hunter2"));
        }
    }

    proptest! {
        #[test]
        fn joined_url_never_leaves_the_base(
            resource in "[a./?#%2e\\\\:@{}\\PC]{0,12}",
            value in "\\PC{0,8}",
        ) {
            let values = value!({"a": (value.as_str())}).into_map().unwrap();
            let root = parse_base("https://api.test/v1").unwrap();
            if let Ok(url) = join(&root, &resource, &values) {
                prop_assert_eq!(url.origin(), root.origin());
                prop_assert!(url.path() == "/v1" || url.path().starts_with("/v1/"), "{}", url);
                prop_assert!(url.query().is_none() && url.fragment().is_none());
            }
        }
    }
}
