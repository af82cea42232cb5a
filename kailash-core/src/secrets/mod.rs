//! Detection and masking of literal secrets in documents and messages.
//!
//! A secret is the password of a URL, or a text under a name such as `api_key`, which [`Secrecy::of`] judges.
//! A secret that the process has [read](register) is also found by its value.
//! References (`env:NAME`, `file:PATH`) and template placeholders are not secrets.

mod bodies;
mod commands;
mod data;
mod known;
mod names;
mod percent;

use std::{borrow::Cow, ops::Range};

use serde_json::Value as Json;

#[doc(hidden)]
pub use self::bodies::{is_request_part, secret_fields};
pub(crate) use self::data::Visibility;
#[doc(hidden)]
pub use self::known::{secret_parts_of_web_address, spellings};
use self::{
    bodies::field_secret_ranges,
    commands::{COMMAND, find_in_argument, mask_arguments},
};
pub use self::{
    data::{has_secrets, mask_data},
    known::{register, register_address},
    names::{Secrecy, is_secret_name, is_sensitive_name},
};
use crate::{Map, Value};

/// The text that replaces a secret.
pub const MASK: &str = "***";

/// The length from which a secret is searched by its value. A shorter one, such as `true`, occurs in data by chance.
#[doc(hidden)]
pub const MIN_SECRET_BYTES: usize = 6;

/// Suffixes of the names of maps whose values name ports, types, fields or stages.
const NAME_MAP_SUFFIXES: [&str; 6] = ["mapping", "inputs", "outputs", "types", "rename", "routes"];

pub(crate) fn ends_with(name: &str, suffix: &str) -> bool {
    let start = name.len().checked_sub(suffix.len());
    start.and_then(|start| name.get(start..)).is_some_and(|end| end.eq_ignore_ascii_case(suffix))
}

/// Returns the name that describes the value under `key`. A default has the name of its input, `parent`.
fn subject<'a>(parent: &'a str, key: &'a str) -> &'a str {
    if key == "default" { parent } else { key }
}

/// Returns whether the whole `text` is a secret, given its `key` and the key `parent` of the enclosing map.
fn is_secret_entry(parent: &str, key: &str, text: &str) -> bool {
    let has_secret_name = is_secret_name(subject(parent, key));
    has_secret_name && is_literal(text) && !NAME_MAP_SUFFIXES.iter().any(|suffix| ends_with(parent, suffix))
}

/// Returns whether the item `[name, value]` of the list under `key` is a secret field.
fn is_secret_pair(key: &str, name: &str) -> bool {
    is_request_part(key) && is_secret_name(name)
}

fn is_literal(text: &str) -> bool {
    !(text.is_empty()
        || text.starts_with("env:")
        || text.starts_with("file:")
        || text.contains("{{")
        || text.contains("${")
        || (text.starts_with('{') && text.ends_with('}')))
}

/// Returns the ranges of the passwords and secret query parameters of the URLs in `text`, in order.
fn url_secret_ranges(text: &str) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    let mut from = 0;
    while let Some(scheme) = text[from..].find("://") {
        let start = from + scheme + 3;
        // Another URL may follow without a space: in a list, or as a parameter.
        let rest = &text[start..];
        let rest = &rest[..rest.find("://").unwrap_or(rest.len())];
        let url =
            &rest[..rest.find(|c: char| c.is_whitespace() || "\"`<>".contains(c)).unwrap_or(rest.len())];
        let password = password_range(url);
        let after_user = password.as_ref().map_or(0, |password| password.end);
        ranges.extend(password.map(|password| start + password.start..start + password.end));
        if let Some((before, query)) = url[after_user..].split_once(['?', '&']) {
            ranges.extend(query_secret_ranges(query, start + after_user + before.len() + 1));
        }
        from = start + url.len();
    }
    ranges.retain(|range| is_literal(&text[range.clone()]));
    ranges
}

/// Returns the range of the password in a URL without its scheme. People leave `#`, `?` and `/` in it unencoded.
fn password_range(url: &str) -> Option<Range<usize>> {
    let (authority, rest) = url.split_at(url.find(['/', '?', '#']).unwrap_or(url.len()));
    let colon = authority.find(':')?;
    let is_port = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit()) && !rest.starts_with('#');
    let user_end = match authority.rfind('@') {
        Some(at) if at > colon && rest.starts_with('#') => {
            url[..url.find('/').unwrap_or(url.len())].rfind('@')
        }
        Some(at) => Some(at).filter(|at| *at > colon),
        None if authority.contains(['[', '{', ',']) || is_port(&authority[colon + 1..]) => None,
        None => url.find('@'),
    };
    Some(colon + 1..user_end?)
}

/// Returns the ranges of the secret parameters of a query or form that starts at `offset`.
fn query_secret_ranges(query: &str, mut offset: usize) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    for pair in query.split('&') {
        if let Some((name, value)) = pair.split_once('=').filter(|(name, _)| is_secret_parameter(name)) {
            let value_start = offset + name.len() + 1;
            ranges.push(value_start..value_start + value.trim_end_matches(['\'', ',', ')']).len());
        }
        offset += pair.len() + 1;
    }
    ranges
}

/// A nested name such as `user[password]` ends with an encoded bracket.
fn is_secret_parameter(name: &str) -> bool {
    // The signature of an address grants access like a password, as for Teams, Azure and S3.
    let is_signature = name.eq_ignore_ascii_case("sig") || ends_with(name, "signature");
    is_signature || is_secret_name(name.trim_end_matches("%5D").trim_end_matches("%5d"))
}

fn mask_ranges(text: &str, secrets: &[Range<usize>]) -> String {
    let mut result = String::with_capacity(text.len());
    let mut from = 0;
    for secret in secrets {
        result.extend([&text[from..secret.start], MASK]);
        from = secret.end;
    }
    result + &text[from..]
}

/// Masks the secrets of all URLs in `text`.
#[must_use]
pub fn mask_urls(text: String) -> String {
    let secrets = url_secret_ranges(&text);
    if secrets.is_empty() { text } else { mask_ranges(&text, &secrets) }
}

/// Masks the secrets that the process has [read](register).
#[must_use]
pub fn mask_known(text: &str) -> Cow<'_, str> {
    let secrets = known::known_ranges(text);
    if secrets.is_empty() { text.into() } else { mask_ranges(text, &secrets).into() }
}

/// Masks a text that reports a failure: the secrets that the process has read, and those of URLs.
#[doc(hidden)]
#[must_use]
pub fn mask_message(text: String) -> String {
    let secrets = known::known_ranges(&text);
    mask_urls(if secrets.is_empty() { text } else { mask_ranges(&text, &secrets) })
}

/// Masks the URL secrets and the values of secret keys in a line of JSON or YAML.
#[must_use]
pub fn mask_line(line: &str) -> String {
    mask_entries(line, is_secret_name)
}

fn mask_entries(line: &str, is_secret: fn(&str) -> bool) -> String {
    let line = mask_urls(line.to_owned());
    let mut secrets = Vec::new();
    let mut from = 0;
    while let Some(colon) = line[from..].find(':').map(|colon| from + colon) {
        let key = line[from..colon].trim_end().trim_end_matches(['"', '\'']);
        let name = key.rsplit(|c: char| !c.is_alphanumeric() && !"-_".contains(c)).next().unwrap_or(key);
        from = colon + 1;
        if is_secret(name) {
            let value = scalar_at(&line, from);
            if is_literal(&line[value.clone()]) {
                from = value.end;
                secrets.push(value);
            }
        }
    }
    mask_ranges(&line, &secrets)
}

/// Masks the secrets in free text: those of [`mask_known`] and [`mask_line`], and `name=value` pairs as in forms and
/// connection strings.
#[doc(hidden)]
#[must_use]
pub fn mask_text(text: &str) -> String {
    masked(text).into_owned()
}

/// Like [`mask_text`], but does not copy a plain text.
pub(crate) fn masked(text: &str) -> Cow<'_, str> {
    let text = mask_known(text);

    // Every other secret is in a URL, in `name: value` or in `name=value`, so it needs one of these two signs.
    if !text.bytes().any(|byte| byte == b':' || byte == b'=') {
        return text;
    }

    let mask = |line: &str| {
        let line = mask_entries(line, is_sensitive_name);
        mask_ranges(&line, &assignment_ranges(&line, is_sensitive_name))
    };
    text.split('\n').map(mask).collect::<Vec<_>>().join("\n").into()
}

/// Returns the ranges of the values of the pairs `name=value` whose name is secret, in order.
fn assignment_ranges(line: &str, is_secret: fn(&str) -> bool) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    let mut from = 0;
    while let Some(equals) = line[from..].find('=').map(|equals| from + equals) {
        let key = line[from..equals].trim_end();
        let name = key.rsplit(|c: char| !c.is_alphanumeric() && !"-_".contains(c)).next().unwrap_or(key);
        from = equals + 1;
        if is_secret(name) {
            let rest = line[from..].trim_start();
            let start = line.len() - rest.len();
            let value = match rest.starts_with(['"', '\'']) {
                true => scalar_at(line, start),
                false => start..start + rest.find([' ', '&', ';']).unwrap_or(rest.len()),
            };
            from = value.end;
            secrets.push(value);
        }
    }
    secrets
}

/// Returns the range of the content of the scalar after offset `from`. The range is empty if a map follows.
fn scalar_at(line: &str, from: usize) -> Range<usize> {
    let rest = line[from..].trim_start_matches([' ', '\t', '[']);
    let start = line.len() - rest.len();
    match rest.chars().next() {
        None | Some('{') => start..start,
        Some(quote @ ('"' | '\'')) => {
            let mut escaped = false;
            let end = rest[1..].find(|c| {
                let ends = c == quote && !escaped;
                escaped = c == '\\' && !escaped;
                ends
            });
            start + 1..end.map_or(line.len(), |end| start + 1 + end)
        }
        Some(_) if line[..start].contains('{') => {
            start..start + rest[..rest.find([',', '}']).unwrap_or(rest.len())].trim_end().len()
        }
        Some(_) => start..line.len(),
    }
}

/// Masks the secrets in a document, a part of a document, or a schema with defaults.
pub fn mask_json(json: &mut Json) {
    mask_under("", "", json);
}

fn mask_under(parent: &str, key: &str, json: &mut Json) {
    match json {
        Json::String(text) if is_secret_entry(parent, key, text) => MASK.clone_into(text),
        Json::String(text) => {
            *text = mask_urls(mask_ranges(text, &field_secret_ranges(subject(parent, key), text)));
        }
        Json::Array(items) => {
            if key == COMMAND {
                mask_arguments(items);
            }
            for item in items {
                match item.as_array_mut().map(Vec::as_mut_slice) {
                    Some([Json::String(name), value]) if is_secret_pair(subject(parent, key), name) => {
                        mask_under(key, name, value);
                    }
                    _ => mask_under(parent, key, item),
                }
            }
        }
        Json::Object(map) => map.iter_mut().for_each(|(name, value)| mask_under(key, name, value)),
        _ => {}
    }
}

/// A secret that is written literally in a document.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LiteralSecret {
    /// The path of the secret, such as `headers.Authorization` or `targets[0].url`.
    pub path: String,
    /// Whether the secret is [`MASK`], which means that the document was copied from a masked one.
    pub is_mask: bool,
}

/// Returns the secrets that [`mask_json`] would mask in `map`, whose own key is `name`.
#[must_use]
pub fn find(name: &str, map: &Map) -> Vec<LiteralSecret> {
    let mut secrets = Vec::new();
    for (key, value) in map {
        secrets.extend(find_under(name, key, value).into_iter().map(|secret| secret.with_prefix(key)));
    }
    secrets
}

/// Returns the secrets in `value`, given its `key` and the key `parent` of the enclosing map.
pub(crate) fn find_under(parent: &str, key: &str, value: &Value) -> Vec<LiteralSecret> {
    match value {
        Value::Str(text) if is_secret_entry(parent, key, text) => vec![LiteralSecret::of(text)],
        Value::Str(text) => {
            let ranges =
                url_secret_ranges(text).into_iter().chain(field_secret_ranges(subject(parent, key), text));
            let secrets = ranges.map(|range| LiteralSecret::of(&text[range]));
            secrets.max_by_key(|secret| secret.is_mask).into_iter().collect()
        }
        Value::List(items) => {
            let in_item = |(index, item): (usize, &Value)| {
                let secrets = match item.as_list() {
                    Some([Value::Str(name), value]) if is_secret_pair(subject(parent, key), name) => {
                        find_under(key, name, value)
                    }
                    _ if key == COMMAND => {
                        find_in_argument(items, index).unwrap_or_else(|| find_under(parent, key, item))
                    }
                    _ => find_under(parent, key, item),
                };
                secrets.into_iter().map(move |secret| secret.with_prefix(&format!("[{index}]")))
            };
            items.iter().enumerate().flat_map(in_item).collect()
        }
        Value::Map(map) => find(key, map),
        _ => Vec::new(),
    }
}

/// Returns whether `value` is a text that is neither a reference nor a placeholder.
pub(crate) fn is_literal_text(value: &Value) -> bool {
    value.as_str().is_some_and(is_literal)
}

impl LiteralSecret {
    fn of(secret: &str) -> Self {
        Self { path: String::new(), is_mask: secret == MASK }
    }

    pub(crate) fn with_prefix(self, step: &str) -> Self {
        let dot = if self.path.is_empty() || self.path.starts_with('[') { "" } else { "." };
        Self { path: format!("{step}{dot}{}", self.path), ..self }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn signature_of_an_address_is_a_secret() {
        let masked = mask_urls("https://teams.example/invoke?api-version=1&sig=abc".to_owned());
        assert_eq!(masked, "https://teams.example/invoke?api-version=1&sig=***");
    }

    #[test]
    fn mask_urls_masks_passwords_and_secret_parameters() {
        for (text, expected) in [
            ("see `https://u:p@ss@h/a`", "see `https://u:***@h/a`"),
            ("rtsp://u:p@s#1@h:1/a rtsp://u:1#2@h", "rtsp://u:***@h:1/a rtsp://u:***@h"),
            ("ftp://u:p/s?token=1@h/a?token=2", "ftp://u:***@h/a?token=***"),
            ("http://h:80?to=a@b http://[::1]/a@b", "http://h:80?to=a@b http://[::1]/a@b"),
            ("redis://:pw@h:1,redis://:pw@g", "redis://:***@h:1,redis://:***@g"),
            ("http://h/?a=1&api_key=k&page_token=2", "http://h/?a=1&api_key=***&page_token=2"),
            ("https://h/a?back=https://x/b&api_key=k", "https://h/a?back=https://x/b&api_key=***"),
            ("http://h:80/a:b@c http://u@h", "http://h:80/a:b@c http://u@h"),
            ("http://{{u}}:{{p}}@h?token={t}", "http://{{u}}:{{p}}@h?token={t}"),
        ] {
            assert_eq!(mask_urls(text.to_owned()), expected);
        }
    }

    #[test]
    fn mask_line_masks_values_of_secret_keys() {
        for (line, expected) in [
            ("  Authorization: Bearer a,b", "  Authorization: ***"),
            (r#"{"X-Api-Key": "a\"b", "Accept": "c"}"#, r#"{"X-Api-Key": "***", "Accept": "c"}"#),
            ("headers: { Cookie: a=b, Accept: c }", "headers: { Cookie: ***, Accept: c }"),
            ("auth: { api_key: { value: 'env:K' }, password: env:P }", ""),
        ] {
            assert_eq!(mask_line(line), if expected.is_empty() { line } else { expected });
        }
    }

    #[test]
    fn find_reports_masked_secrets_as_masks() {
        let mut config = json!({
            "headers": {"Accept": "a", "X-Auth-Token": ["t"]}, "password": "env:P",
            "targets": [{"url": "http://u:p@h"}], "body": {"client_secret": "s"},
            "mapping": {"token": "a port"},
        });
        let paths = |config: &Json, is_mask| {
            let config = Value::from_json_slice(config.to_string().as_bytes()).unwrap();
            let found = find("config", config.as_map().unwrap()).into_iter();
            found
                .filter(|secret| secret.is_mask == is_mask)
                .map(|secret| secret.path)
                .collect::<BTreeSet<_>>()
        };
        let expected = BTreeSet::from(
            ["body.client_secret", "headers.X-Auth-Token[0]", "targets[0].url"].map(String::from),
        );
        assert_eq!(paths(&config, false), expected);
        mask_json(&mut config);
        assert_eq!(paths(&config, true), expected);
        assert_eq!(config["mapping"]["token"], "a port");
    }

    #[test]
    fn secret_in_each_kind_of_body_is_found_and_masked() {
        let part = |name: &str, text: &str| {
            format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{text}\r\n")
        };
        for body in [
            json!("id=1&client_secret=hunter2"),
            json!("user%5Bid%5D=1&user%5Bpassword%5D=hunter2"),
            json!("user=ada\npassword = hunter2\n"),
            json!("user=ada;password=hunter2;site=b"),
            json!("user: ada\r\npassword: hunter2\r\nsite: a=b"),
            json!(r#"{"id": "1", "token": null, "api_key": "hunter2"}"#),
            json!(r#"<UserToken> <id>1</id><w:Password type="text">hunter2</w:Password>a</UserToken>"#),
            json!("<a id='1' api_key='hunter2'><token/>b<secret><![CDATA[hunter2]]></secret></a>"),
            json!(format!("{}{}--b--", part("id", "1"), part("password", "hunter2"))),
            json!([["id", "1"], ["password", "hunter2"]]),
        ] {
            assert_eq!(find_under("config", "body", &Value::from(body.clone())).len(), 1, "{body}");
            let mut config = json!({"body": body});
            mask_json(&mut config);
            assert_eq!(config["body"].to_string(), body.to_string().replace("hunter2", MASK));
            assert_eq!(find_under("body", "default", &Value::from(body.clone())).len(), 1, "{body}");
            let mut input = json!({"body": {"default": body}});
            mask_json(&mut input);
            assert_eq!(input["body"]["default"], config["body"]);
        }
    }

    proptest! {
        #[test]
        fn mask_json_accepts_any_body(text in r#"\{?(token":|token:|token=|[:& "\\aé\n])*"#) {
            mask_json(&mut json!({"body": text}));
        }

        #[test]
        fn mask_json_accepts_any_markup(text in r#"(<|--)(token|name=|--|<!\[CDATA\[|[<>=/ "'é\n])*"#) {
            mask_json(&mut json!({"body": text}));
        }

        #[test]
        fn mask_text_accepts_any_text(text in r#"(://|token|[:@?&=/ "'\\{\[,}aé\n])*"#) {
            let masked = mask_text(&text);
            prop_assert!(masked == text || masked.contains(MASK));
        }

        #[test]
        fn mask_line_accepts_any_text(text in r#"(://|token|[:@?&=/ "'\\{\[,}aé])*"#) {
            let masked = mask_line(&text);
            prop_assert!(masked == text || masked.contains(MASK));
        }
    }
}
