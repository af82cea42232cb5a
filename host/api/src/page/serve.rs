//! Serves the web UI without a key, under a content security policy that forbids external resources.

use axum::{
    extract::Path,
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::Error;

use super::files::{FILES, StaticFile, VENDOR_FILES};
use crate::{problem::Problem, route::Route};

/// Allows scripts, styles, images and connections only from this host. Scripts cannot turn text
/// into markup (Trusted Types), and no other page may frame this one.
const SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const SECURITY_HEADERS: [(HeaderName, HeaderValue); 6] = [
    (header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(SECURITY_POLICY)),
    (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    (header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY")),
    (HeaderName::from_static("cross-origin-opener-policy"), HeaderValue::from_static("same-origin")),
    (HeaderName::from_static("cross-origin-resource-policy"), HeaderValue::from_static("same-origin")),
];

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/", index).open(),
        Route::get("/panel/{panel}", panel).open(),
        Route::get("/page/{file}", file).open(),
    ]
}

async fn index(headers: HeaderMap) -> Response {
    file_response(&FILES[0], &headers)
}

/// The page is the same for each panel, and waits for one whose flow does not run yet.
async fn panel(headers: HeaderMap) -> Result<Response, Problem> {
    file(Path("panel.html".to_owned()), headers).await
}

async fn file(Path(name): Path<String>, headers: HeaderMap) -> Result<Response, Problem> {
    let found = FILES[1..].iter().chain(&VENDOR_FILES).find(|file| file.name == name);
    let file = found.ok_or_else(|| Error::missing("http.path", "the page has no such file"))?;
    Ok(file_response(file, &headers))
}

/// Returns the file, or 304 if the client's ETag matches.
fn file_response(file: &'static StaticFile, request_headers: &HeaderMap) -> Response {
    let encodings = request_headers.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    let takes_gzip = encodings.is_some_and(|list| list.split(',').any(|encoding| encoding.trim() == "gzip"));
    let body = if takes_gzip { file.gzip() } else { file.text.as_bytes() };
    let tag = format!("\"{}\"", &blake3::hash(body).to_hex()[..16]);
    let is_cached =
        request_headers.get(header::IF_NONE_MATCH).is_some_and(|etag| etag.as_bytes() == tag.as_bytes());
    let mut response = match is_cached {
        true => StatusCode::NOT_MODIFIED.into_response(),
        false => {
            ([(header::CONTENT_TYPE, HeaderValue::from_static(file.media_type()))], body).into_response()
        }
    };
    let headers = response.headers_mut();
    headers.extend(SECURITY_HEADERS);
    headers.extend(takes_gzip.then_some((header::CONTENT_ENCODING, HeaderValue::from_static("gzip"))));
    headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.extend(HeaderValue::try_from(tag).ok().map(|tag| (header::ETAG, tag)));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_file_is_not_sent_again() {
        let first = file_response(&FILES[0], &HeaderMap::new());
        assert_eq!(first.status(), StatusCode::OK);
        let tag = first.headers()[header::ETAG].clone();
        let second = file_response(&FILES[0], &HeaderMap::from_iter([(header::IF_NONE_MATCH, tag)]));
        assert_eq!(second.status(), StatusCode::NOT_MODIFIED);
        assert!(second.headers().contains_key(header::CONTENT_SECURITY_POLICY));
    }
}
