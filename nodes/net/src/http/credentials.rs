//! Keeps the secrets of a request from following it to another origin, and out of its response.

use std::{borrow::Cow, cmp::Reverse, collections::HashSet};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Value,
    secrets::{self, MASK, MIN_SECRET_BYTES, is_secret_name},
};
use reqwest::{
    Url,
    header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue, PROXY_AUTHORIZATION},
};
use url::form_urlencoded;

use super::{
    error::redacted_url, executor::AuthHeader, prepared_request::PreparedRequest, response::BufferedResponse,
};

/// Each token costs a pass over the response, and a caller may choose the headers and parameters.
const MAX_TOKENS: usize = 16;

/// A match by chance would corrupt data, so a secret must be longer there than most words.
const MIN_SECRET_BYTES_IN_DATA: usize = 2 * MIN_SECRET_BYTES;

/// The secrets that a server has received, and may repeat.
pub(super) struct SentSecrets(Vec<String>);

impl SentSecrets {
    /// Collects the secrets in `auth` and in the headers of `request`, and `others`.
    pub(super) fn new(request: &PreparedRequest, auth: Option<&AuthHeader>, others: Vec<String>) -> Self {
        let headers = request.headers.iter().filter(|(name, _)| is_secret_name(name.as_str()));
        // A pipeline masks its known secrets itself, and must find them whole.
        let headers =
            headers.filter(|(_, value)| !value.to_str().is_ok_and(|text| request.holds_secret(text)));
        let headers = auth.map(|(name, value)| (name, value)).into_iter().chain(headers);
        let tokens = headers.flat_map(|(name, value)| tokens_of(name, value));
        let mut tokens: Vec<String> = tokens.chain(others).take(MAX_TOKENS).collect();
        tokens.extend(auth.and_then(|(_, value)| basic_password(value)));
        tokens.extend(request.signer.as_ref().and_then(|signer| signer.session_token.clone()));
        Self(tokens)
    }

    /// Returns `data` with masks, if it repeats a secret.
    pub(super) fn mask_data(&self, data: &[u8]) -> Option<String> {
        mask(data, &spellings_of(&self.0, MIN_SECRET_BYTES_IN_DATA))
    }
}

/// Masks the secrets of `request` and of `auth` that the server repeats in the headers or the body of `response`. The
/// request began at the URL `first`, before any redirect.
pub(super) fn mask_repeated_secrets(
    response: &mut BufferedResponse,
    request: &PreparedRequest,
    first: &Url,
    auth: Option<&AuthHeader>,
) {
    let is_data = response.status.is_success();
    let min_bytes = if is_data { MIN_SECRET_BYTES_IN_DATA } else { MIN_SECRET_BYTES };

    // In data, fields come back as cursors, refresh tokens and links to the next page, which must keep working.
    let mut fields = if is_data { Vec::new() } else { secret_fields(request) };
    fields.extend(parts_of_secret_url(first));
    let SentSecrets(tokens) = SentSecrets::new(request, auth, fields);
    let spellings = spellings_of(&tokens, min_bytes);

    for value in response.headers.values_mut() {
        if let Some(masked) = mask(value.as_bytes(), &spellings)
            && let Ok(masked) = HeaderValue::try_from(masked)
        {
            *value = masked;
        }
    }
    if let Some(masked) = mask(&response.body, &spellings) {
        response.body = masked.into();
    }
}

/// Returns the parts of `url` that grant access, if all of it was read as a secret.
fn parts_of_secret_url(url: &Url) -> Vec<String> {
    if secrets::mask_known(url.as_str()) != MASK {
        return Vec::new();
    }
    secrets::secret_parts_of_web_address(url.as_str())
}

/// Returns the values in the URL and the body of `request` that are named like a secret.
fn secret_fields(request: &PreparedRequest) -> Vec<String> {
    let parameters = request.url.query_pairs().filter(|(name, _)| is_secret_name(name));
    let mut fields: Vec<String> = parameters.map(|(_, value)| value.into_owned()).collect();
    let body = std::str::from_utf8(request.body.as_deref().unwrap_or_default()).unwrap_or_default();
    for field in secrets::secret_fields(body).filter(|field| !request.holds_secret(field)).take(MAX_TOKENS) {
        fields.push(field.to_owned());
        // A server decodes a form before it repeats it.
        if let Some((Cow::Owned(decoded), _)) = form_urlencoded::parse(field.as_bytes()).next() {
            fields.push(decoded);
        }
    }
    fields
}

/// Returns the value of a header without its scheme, such as `Bearer`. Only a standard header is sure to have a scheme,
/// so any other value also counts as a whole.
fn tokens_of(name: &HeaderName, value: &HeaderValue) -> Vec<String> {
    let Ok(text) = std::str::from_utf8(value.as_bytes()) else { return Vec::new() };
    match text.split_once(' ') {
        Some((_, token)) if [AUTHORIZATION, PROXY_AUTHORIZATION].contains(name) => vec![token.to_owned()],
        Some((_, token)) => vec![text.to_owned(), token.to_owned()],
        None => vec![text.to_owned()],
    }
}

/// Returns the password of a basic authentication, which a server decodes before it repeats it.
fn basic_password(value: &HeaderValue) -> Option<String> {
    let pair = BASE64.decode(value.as_bytes().strip_prefix(b"Basic ")?).ok()?;
    let (_, password) = std::str::from_utf8(&pair).ok()?.split_once(':')?;
    Some(password.to_owned())
}

/// Returns the spellings of the tokens of at least `min_bytes`. The longest come first, because one may contain another.
fn spellings_of(tokens: &[String], min_bytes: usize) -> Vec<String> {
    let tokens = tokens.iter().filter(|token| token.len() >= min_bytes);
    let mut spellings: Vec<String> = tokens.flat_map(|token| secrets::spellings(token)).collect();
    spellings.sort_by(|a, b| (Reverse(a.len()), a).cmp(&(Reverse(b.len()), b)));
    spellings.dedup();
    spellings
}

/// Returns `content` with masks, if it is text that holds one of `spellings`.
fn mask(content: &[u8], spellings: &[String]) -> Option<String> {
    if spellings.is_empty() {
        return None;
    }
    let original = std::str::from_utf8(content).ok()?;

    let mut masked: Option<String> = None;
    for spelling in spellings {
        let text = masked.as_deref().unwrap_or(original);
        if text.contains(spelling) {
            masked = Some(text.replace(spelling, MASK));
        }
    }
    masked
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

/// Returns whether `body` has a field that is named like a secret. Its media type may be absent or wrong, and a
/// miss would leak the secret, so it tries every syntax. Masking must keep the rest intact, and picks one.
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

    #[test]
    fn key_with_a_space_is_masked_whole_in_each_spelling() {
        let tokens =
            tokens_of(&HeaderName::from_static("x-api-key"), &HeaderValue::from_static("Key/of+4711 b"));

        for echo in ["Key/of+4711 b", r"Key\/of+4711 b", "Key%2Fof%2B4711%20b", "S2V5L29mKzQ3MTEgYg"] {
            assert_eq!(
                mask(echo.as_bytes(), &spellings_of(&tokens, MIN_SECRET_BYTES)).as_deref(),
                Some(MASK),
                "{echo}"
            );
        }
    }

    #[test]
    fn password_is_taken_from_a_basic_header() {
        let header = HeaderValue::try_from(format!("Basic {}", BASE64.encode("ada:open:sesame"))).unwrap();
        assert_eq!(basic_password(&header).as_deref(), Some("open:sesame"));
    }

    #[test]
    fn only_a_secret_url_has_parts_that_a_response_must_not_repeat() {
        let secret = "http://chat.example/hooks/Repeated0123456";
        secrets::register("env:REPEATED_HOOK", secret);

        let parts = |url: &str| parts_of_secret_url(&url.parse().unwrap());
        assert_eq!(parts(secret), ["hooks/Repeated0123456", "Repeated0123456"]);
        assert_eq!(parts("http://erp.example/orders/Order0123456789"), [""; 0]);
    }
}
