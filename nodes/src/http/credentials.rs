//! Keeps the secrets of a request from following it to another origin, and out of error responses.

use std::collections::HashSet;

use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Value,
    secrets::{self, MASK, is_secret_name},
};
use reqwest::{Url, header::HeaderMap};
use url::form_urlencoded;

use super::{
    error::redacted_url, executor::AuthHeader, prepared_request::PreparedRequest, response::BufferedResponse,
};

/// A shorter token occurs in a response by chance.
const MIN_TOKEN_BYTES: usize = 6;

/// Masks the token of `sent` in the body of an error response, because some servers repeat the key that they reject.
pub(super) fn mask_rejected_token(response: &mut BufferedResponse, sent: Option<&AuthHeader>) {
    if !response.status.is_success()
        && let Some(token) = sent.and_then(|(_, value)| value.to_str().ok()?.rsplit(' ').next())
        && token.len() >= MIN_TOKEN_BYTES
        && let Ok(body) = std::str::from_utf8(&response.body)
    {
        response.body = body.replace(token, MASK).into();
    }
}

/// Removes the headers with credentials before a request goes to another origin.
pub(super) fn strip_secret_headers(headers: &mut HeaderMap) {
    let with_secrets =
        headers.iter().filter(|(name, value)| value.is_sensitive() || is_secret_name(name.as_str()));
    let secret_names: Vec<_> = with_secrets.map(|(name, _)| name.clone()).collect();
    for name in secret_names {
        headers.remove(name);
    }
}

/// Checks that `request`, which began at the URL `first`, can follow a redirect to `next` in another origin.
///
/// # Errors
/// Code `http.auth.origin` if a secret is in the body or in `next`: without it, the request would mean something else.
pub(super) fn check_redirect(request: &PreparedRequest, first: &Url, next: &Url) -> Result<()> {
    let body = String::from_utf8_lossy(request.body.as_deref().unwrap_or_default());
    let is_tls_upgrade = next.scheme() == "https" && next.port().is_none() && next.host() == first.host();
    let part = if request.holds_secret(&body) || has_secret_field(&body) {
        "body"
    } else if !is_tls_upgrade
        && (request.holds_secret(next.as_str()) || repeats_secret_parameter(first, next))
    {
        "URL"
    } else {
        return Ok(());
    };
    let message = format!("the {part} contains a secret, and a redirect leads to another origin");
    Err(Error::new(ErrorKind::Denied, "http.auth.origin", message)
        .with_hint("send the request to that origin directly, if you trust it")
        .at(redacted_url(next)))
}

/// A token that only `next` has comes from the server, as in a signed link.
fn repeats_secret_parameter(first: &Url, next: &Url) -> bool {
    let secret_pairs = first.query_pairs().filter(|(name, value)| is_secret_name(name) && !value.is_empty());
    let sent: HashSet<_> = secret_pairs.map(|(_, value)| value).collect();
    next.query_pairs().any(|(_, value)| sent.contains(&value))
}

/// Returns whether `body` has a field that is named like a secret. Its media type may be absent or wrong.
fn has_secret_field(body: &str) -> bool {
    if let Ok(json) = Value::from_external_json(body.as_bytes()) {
        return !secrets::find("", &Map::from_iter([(Text::from("body"), json)])).is_empty();
    }
    let mut form = form_urlencoded::parse(body.as_bytes());
    let mut multipart = body.split("name=").skip(1).filter_map(|rest| rest.split([';', '\r', '\n']).next());
    let mut xml = body.split("</").skip(1).filter_map(|rest| rest.split('>').next());
    // The text before each separator ends with a name, as in `password: x`.
    let mut text = body.rsplit(['=', ':']).skip(1).filter_map(|before| before.split_whitespace().next_back());
    form.any(|(name, value)| !value.is_empty() && is_secret_name(&name))
        || multipart.any(is_secret_name)
        || xml.any(is_secret_name)
        || text.any(is_secret_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_fields_are_found_in_each_kind_of_body() {
        for body in [
            r#"[{"NAME": "s"}]"#,
            "a=1&user%5BNAME%5D=s",
            "--b\r\nContent-Disposition: form-data; name=\"NAME\"\r\n\r\ns\r\n--b--",
            "<a><w:NAME type=\"text\">s</w:NAME></a>",
            "user: ada\nNAME: my secret",
        ] {
            assert!(has_secret_field(&body.replace("NAME", "password")), "{body}");
            assert!(!has_secret_field(&body.replace("NAME", "note")), "{body}");
        }
    }
}
