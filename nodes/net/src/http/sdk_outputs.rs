//! Converts responses to the output form of the Kailash SDK for Python.
//!
//! The SDK keeps header names as servers write them (`Content-Type`), whereas a parsed response has them in lower case.
//! It also returns invalid JSON as text.

use kailash_core::{Map, Result, Value};
use kailash_nodes_kit::output_form::OutputForm;

use super::{ResponseFormat, response::BufferedResponse};

/// Header names that servers do not write with one capital per word.
const IRREGULAR_HEADER_NAMES: [&str; 14] = [
    "CF-RAY",
    "Content-MD5",
    "DNT",
    "ETag",
    "NEL",
    "P3P",
    "WWW-Authenticate",
    "X-GitHub-Media-Type",
    "X-GitHub-Request-Id",
    "X-RateLimit-Limit",
    "X-RateLimit-Remaining",
    "X-RateLimit-Reset",
    "X-UA-Compatible",
    "X-XSS-Protection",
];

impl BufferedResponse {
    /// Builds the map for the `response` output in `form`.
    ///
    /// # Errors
    /// As [`BufferedResponse::to_value`], to which `OutputForm::Own` is equivalent.
    pub(super) fn to_value_as(&self, format: ResponseFormat, form: OutputForm) -> Result<Value> {
        let response = match self.to_value(format) {
            Err(error) if form.is_sdk() && error.code() == "http.json" => {
                self.to_value(ResponseFormat::Text)?
            }
            other => other?,
        };
        let Some(map) = response.as_map().filter(|_| form.is_sdk()) else { return Ok(response) };
        let mut map = map.clone();
        map.insert("headers", self.headers_as(form));
        if self.body.is_empty() {
            map.insert("content", "");
        }
        Ok(map.into())
    }

    /// Decodes the body in `format`, following the rules of `form`.
    ///
    /// # Errors
    /// As [`BufferedResponse::content`], to which `OutputForm::Own` is equivalent.
    pub(super) fn content_as(&self, format: ResponseFormat, form: OutputForm) -> Result<Value> {
        match self.content(format) {
            _ if form.is_sdk() && self.body.is_empty() => Ok("".into()),
            Err(error) if form.is_sdk() && error.code() == "http.json" => self.content(ResponseFormat::Text),
            other => other,
        }
    }

    /// Returns the headers by name in `form`.
    pub(super) fn headers_as(&self, form: OutputForm) -> Map {
        match form {
            OutputForm::Own => self.headers(),
            OutputForm::Sdk => self
                .headers()
                .iter()
                .map(|(name, value)| (canonical_name(name).into(), join_cookies(value)))
                .collect(),
        }
    }
}

/// Joins a list of cookies into one string.
fn join_cookies(value: &Value) -> Value {
    match value.as_list() {
        Some(values) => values.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(", ").into(),
        None => value.clone(),
    }
}

/// Converts the lower-case header `name` to its conventional capitalization.
fn canonical_name(name: &str) -> String {
    if let Some(canonical) =
        IRREGULAR_HEADER_NAMES.iter().find(|canonical| canonical.eq_ignore_ascii_case(name))
    {
        return (*canonical).to_owned();
    }
    let mut is_start = true;
    let capitalize = |c: char| {
        let c = if is_start { c.to_ascii_uppercase() } else { c };
        is_start = c == '-';
        c
    };
    name.chars().map(capitalize).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_names_get_their_conventional_capitalization() {
        for (name, canonical) in [
            ("content-type", "Content-Type"),
            ("etag", "ETag"),
            ("x-ratelimit-remaining", "X-RateLimit-Remaining"),
            ("x-request-id", "X-Request-Id"),
        ] {
            assert_eq!(canonical_name(name), canonical);
        }
    }
}
