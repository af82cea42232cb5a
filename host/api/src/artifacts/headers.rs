//! The headers of transfers: ranges and preconditions (RFC 9110, sections 13 and 14), and signatures.

use std::{fmt, ops::Range};

use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use kailash_core::{
    Error, ErrorKind, Result,
    artifact::{ArtifactHash, ArtifactSignature},
};

use crate::problem::Problem;

const SIGNER: &str = "kailash-signer";
const SIGNATURE: &str = "kailash-signature";

/// Returns the signature in `headers`, without checking it.
pub fn read_signature(headers: &HeaderMap) -> Result<Option<ArtifactSignature>> {
    let text =
        |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default().to_ascii_lowercase());
    match (text(SIGNER), text(SIGNATURE)) {
        (Some(key), Some(signature)) => {
            Ok(Some(ArtifactSignature { key: key.into(), signature: signature.into() }))
        }
        (None, None) => Ok(None),
        _ => {
            Err(Error::new(ErrorKind::Denied, "artifact.signature", "the signature or its signer is missing")
                .with_hint("send both `Kailash-Signer` and `Kailash-Signature`"))
        }
    }
}

/// Returns the headers that carry `signature`.
pub fn signature_headers(signature: Option<&ArtifactSignature>) -> HeaderMap {
    let fields =
        signature.into_iter().flat_map(|signed| [(SIGNER, &signed.key), (SIGNATURE, &signed.signature)]);
    fields
        .filter_map(|(name, text)| Some((HeaderName::from_static(name), HeaderValue::from_str(text).ok()?)))
        .collect()
}

/// The value of `Content-Range`: `bytes FIRST-LAST/LEN`, or `bytes */LEN`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContentRange {
    /// The range, unless the header has `*`.
    pub bytes: Option<Range<u64>>,
    /// The length of the whole content.
    pub len: u64,
}

impl ContentRange {
    /// Parses the header. Returns `None` if it is malformed.
    pub fn parse(value: &HeaderValue) -> Option<Self> {
        let (unit, rest) = value.to_str().ok()?.split_once(' ')?;
        let (bytes, len) = rest.split_once('/').filter(|_| unit.eq_ignore_ascii_case("bytes"))?;
        let len = number(len)?;
        if bytes == "*" {
            return Some(Self { bytes: None, len });
        }
        let (first, last) = bytes.split_once('-')?;
        let first = number(first)?;
        let last = number(last)?;
        (first <= last && last < len).then(|| Self { bytes: Some(first..last + 1), len })
    }
}

impl fmt::Display for ContentRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.bytes {
            Some(bytes) => write!(f, "bytes {}-{}/{}", bytes.start, bytes.end - 1, self.len),
            None => write!(f, "bytes */{}", self.len),
        }
    }
}

/// Parses decimal digits. A number that is too large becomes the largest.
fn number(text: &str) -> Option<u64> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().unwrap_or(u64::MAX))
}

/// Returns the bytes that a GET asks for, of the artifact `hash` of `len` bytes. The range is empty if it cannot be
/// satisfied. Returns `None` for the whole content: a server may ignore invalid and multiple ranges.
pub(super) fn requested_range(headers: &HeaderMap, hash: &ArtifactHash, len: u64) -> Option<Range<u64>> {
    // There is no `Last-Modified`, so a date never matches.
    if headers.get(header::IF_RANGE).is_some_and(|validator| *validator != entity_tag(hash)) {
        return None;
    }
    let (unit, range) = headers.get(header::RANGE)?.to_str().ok()?.split_once('=')?;
    match range.trim().split_once('-').filter(|_| unit.eq_ignore_ascii_case("bytes"))? {
        // A suffix of empty content is satisfiable, but no `Content-Range` can describe it.
        ("", suffix) => number(suffix)
            .filter(|suffix| len > 0 || *suffix == 0)
            .map(|suffix| len.saturating_sub(suffix)..len),
        (first, "") => Some(number(first)?..len),
        (first, last) => {
            let first = number(first)?;
            let last = number(last)?;
            (first <= last).then(|| first..last.saturating_add(1).min(len))
        }
    }
}

pub(crate) fn entity_tag(hash: &ArtifactHash) -> String {
    format!("\"{hash}\"")
}

/// Returns whether the header `name` lists the `stored` artifact, or `None` if there is no such header.
fn lists(headers: &HeaderMap, name: &HeaderName, stored: Option<&ArtifactHash>) -> Option<bool> {
    let is_weak = *name == header::IF_NONE_MATCH;
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    let mut tags = values.flat_map(|value| value.split(',')).map(str::trim);
    let matches = |tag: &str| {
        let tag = tag.strip_prefix("W/").filter(|_| is_weak).unwrap_or(tag);
        stored.is_some_and(|hash| tag == "*" || tag == entity_tag(hash))
    };
    headers.contains_key(name).then(|| tags.any(matches))
}

/// Evaluates the preconditions of a read. Returns whether `If-None-Match` lists the `stored` artifact.
pub(super) fn is_not_modified(headers: &HeaderMap, stored: Option<&ArtifactHash>) -> Result<bool, Problem> {
    if lists(headers, &header::IF_MATCH, stored) == Some(false) {
        return Err(precondition_failed("If-Match"));
    }
    Ok(lists(headers, &header::IF_NONE_MATCH, stored) == Some(true))
}

/// Evaluates the preconditions of a change.
pub(crate) fn check_preconditions(headers: &HeaderMap, stored: Option<&ArtifactHash>) -> Result<(), Problem> {
    if is_not_modified(headers, stored)? { Err(precondition_failed("If-None-Match")) } else { Ok(()) }
}

fn precondition_failed(name: &str) -> Problem {
    let error = Error::new(ErrorKind::Conflict, "artifact.precondition", format!("`{name}` does not hold"));
    Problem::from(error.with_hint("the entity tag of a stored artifact is its hash in double quotes"))
        .with_status(StatusCode::PRECONDITION_FAILED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_follows_rfc_9110() {
        let range = |text: &'static str, len| {
            let headers = HeaderMap::from_iter([(header::RANGE, HeaderValue::from_static(text))]);
            requested_range(&headers, &ArtifactHash::of(b""), len)
        };
        for (text, expected) in [
            ("bytes=0-0", 0..1),
            ("BYTES=7-", 7..10),
            ("bytes=-3", 7..10),
            ("bytes=-30", 0..10),
            ("bytes=5-99999999999999999999999", 5..10),
        ] {
            assert_eq!(range(text, 10), Some(expected), "{text}");
        }
        for (text, len) in [("bytes=10-", 10), ("bytes=20-30", 10), ("bytes=-0", 10), ("bytes=0-", 0)] {
            assert!(range(text, len).unwrap().is_empty(), "{text}");
        }
        for text in ["bytes=3-2", "bytes=0-1,4-5", "lines=0-1", "bytes=-", "bytes=+1-2", "bytes"] {
            assert_eq!(range(text, 10), None, "{text}");
        }
        assert_eq!(range("bytes=-1", 0), None);
    }

    #[test]
    fn content_range_round_trips_and_stays_within_its_length() {
        let parse = |text| ContentRange::parse(&HeaderValue::from_static(text));
        for text in ["bytes 0-9/10", "bytes 4-4/10", "bytes */0"] {
            assert_eq!(parse(text).unwrap().to_string(), text);
        }
        for text in ["bytes 0-10/10", "bytes 5-4/10", "bytes 0-1/*", "bytes=0-1/2", "items 0-1/2", ""] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
