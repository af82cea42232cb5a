//! Signs a request with AWS Signature Version 4, in the form for S3.

use std::{collections::BTreeMap, fmt};

use aws_lc_rs::{
    digest::{SHA256, digest},
    hmac,
};
use bytes::Bytes;
use jiff::Timestamp;
use kailash_core::{Error, Result, node::Context};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use reqwest::{
    Method, Url,
    header::{AUTHORIZATION, CONTENT_LENGTH, HeaderMap, HeaderValue},
};
use url::Position;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The bytes that are percent-encoded in a query, and in a path.
const QUERY_BYTES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const PATH_BYTES: &AsciiSet = &QUERY_BYTES.remove(b'/');

/// The headers that are signed besides those of Amazon. A proxy may change others.
const SIGNED_HEADERS: [&str; 4] = ["content-md5", "content-type", "date", "range"];

/// The largest body that is hashed on the executor.
const MAX_INLINE_BYTES: usize = 64 << 10;

/// An access key, with its secrets read.
#[derive(Clone)]
pub(in crate::http) struct S3Signer {
    pub(super) access_key_id: String,
    pub(super) secret_access_key: String,
    pub(in crate::http) session_token: Option<String>,
    pub(super) region: String,
}

impl fmt::Debug for S3Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Signer").field("region", &self.region).finish_non_exhaustive()
    }
}

impl S3Signer {
    /// Adds the signature of a request to its `headers`, and returns the URL to send it to. A signature holds for one URL
    /// and a few minutes, so each retry and each redirect needs its own.
    ///
    /// # Errors
    /// Kind `Invalid`: code `http.url` for a key that a URL cannot name, `http.secret` for a secret that fits no header.
    pub(in crate::http) async fn sign(
        &self,
        method: &Method,
        url: &Url,
        headers: &mut HeaderMap,
        body: Bytes,
        cx: &Context,
    ) -> Result<Url> {
        // S3 demands the length of an upload, and the client states none for an empty file.
        if body.is_empty() && [Method::PUT, Method::POST].contains(method) {
            headers.insert(CONTENT_LENGTH, 0.into());
        }

        let body_hash = if body.len() <= MAX_INLINE_BYTES {
            sha256(&body)
        } else {
            cx.blocking(move || Ok(sha256(&body))).await?
        };
        let now = Timestamp::from_millisecond(cx.clock().now().unix_millis());
        let now = now.map_err(|error| Error::internal(error.to_string()))?;

        let url = canonical_url(url)?;
        self.add_signature(method, &url, headers, &body_hash, now)?;
        Ok(url)
    }

    fn add_signature(
        &self,
        method: &Method,
        url: &Url,
        headers: &mut HeaderMap,
        body_hash: &str,
        now: Timestamp,
    ) -> Result<()> {
        let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
        headers.insert("x-amz-date", header_value(&time)?);
        headers.insert("x-amz-content-sha256", header_value(body_hash)?);
        if let Some(token) = &self.session_token {
            headers.insert("x-amz-security-token", header_value(token)?);
        }

        let signed = signed_headers(url, headers);
        let names = signed.keys().copied().collect::<Vec<_>>().join(";");
        let mut request = format!("{method}\n{}\n{}\n", url.path(), url.query().unwrap_or_default());
        for (name, value) in &signed {
            request += &format!("{name}:{value}\n");
        }
        request += &format!("\n{names}\n{body_hash}");

        // Each part of the scope derives the next key, and the last key signs.
        let scope = format!("{}/{}/s3/aws4_request", now.strftime("%Y%m%d"), self.region);
        let text = format!("{ALGORITHM}\n{time}\n{scope}\n{}", sha256(request.as_bytes()));
        let mut key = format!("AWS4{}", self.secret_access_key).into_bytes();
        for part in scope.split('/') {
            key = hmac_sha256(&key, part);
        }
        let signature = hex::encode(hmac_sha256(&key, &text));

        let id = &self.access_key_id;
        let authorization =
            format!("{ALGORITHM} Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}");
        headers.insert(AUTHORIZATION, header_value(&authorization)?);
        Ok(())
    }
}

/// Returns `url` in the one spelling that is signed. Servers differ in how they read others, such as a `+`, so it is also
/// the one that is sent.
fn canonical_url(url: &Url) -> Result<Url> {
    let path: Vec<u8> = percent_decode_str(url.path()).collect();
    let path = percent_encode(&path, PATH_BYTES).to_string();
    let mut canonical = url.clone();
    canonical.set_path(&path);

    // A value such as `a/../b` was one encoded segment, and would now name another object.
    if canonical.path() != path {
        let error = Error::invalid("http.url", "the key of the object has `.` or `..` between slashes");
        return Err(error.with_hint("choose another key"));
    }

    let encode = |text: &str| percent_encode(text.as_bytes(), QUERY_BYTES).to_string();
    let mut pairs: Vec<_> = url.query_pairs().map(|(name, value)| (encode(&name), encode(&value))).collect();
    pairs.sort();
    let pairs: Vec<_> = pairs.into_iter().map(|(name, value)| format!("{name}={value}")).collect();
    if pairs.is_empty() {
        canonical.set_query(None);
    } else {
        canonical.set_query(Some(&pairs.join("&")));
    }
    Ok(canonical)
}

/// Returns the headers that the signature covers, with their values as it takes them.
fn signed_headers<'h>(url: &Url, headers: &'h HeaderMap) -> BTreeMap<&'h str, String> {
    let mut signed = BTreeMap::from([("host", url[Position::BeforeHost..Position::AfterPort].to_owned())]);
    for name in headers.keys() {
        if !name.as_str().starts_with("x-amz-") && !SIGNED_HEADERS.contains(&name.as_str()) {
            continue;
        }

        let mut values = Vec::new();
        for value in headers.get_all(name) {
            let text = String::from_utf8_lossy(value.as_bytes());
            values.push(text.split_ascii_whitespace().collect::<Vec<_>>().join(" "));
        }
        signed.insert(name.as_str(), values.join(","));
    }
    signed
}

fn header_value(text: &str) -> Result<HeaderValue> {
    let mut value = HeaderValue::try_from(text).map_err(|_| {
        Error::invalid(
            "http.secret",
            "a secret of `auth.s3` contains characters that are not allowed in a header",
        )
    })?;
    value.set_sensitive(true);
    Ok(value)
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}

fn hmac_sha256(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the signature of a request with the key, the bucket and the time of the examples in the reference of S3.
    fn signature(method: &Method, target: &str, more: &[(&'static str, &str)], body: &str) -> String {
        let signer = S3Signer {
            access_key_id: "example".to_owned(),
            secret_access_key: concat!("wJalrXUtnFEMI/K7MDENG/", "bPxRfiCYEXAMPLEKEY").to_owned(),
            session_token: None,
            region: "us-east-1".to_owned(),
        };
        let url = format!("https://examplebucket.s3.amazonaws.com{target}").parse().unwrap();
        let mut headers = HeaderMap::new();
        for (name, value) in more {
            headers.insert(*name, value.parse().unwrap());
        }

        let url = canonical_url(&url).unwrap();
        let time = "2013-05-24T00:00:00Z".parse().unwrap();
        signer.add_signature(method, &url, &mut headers, &sha256(body.as_bytes()), time).unwrap();
        headers[AUTHORIZATION].to_str().unwrap().split_once("Signature=").unwrap().1.to_owned()
    }

    #[test]
    fn signatures_are_those_that_aws_publishes() {
        assert_eq!(
            signature(&Method::GET, "/test.txt", &[("range", "bytes=0-9")], ""),
            "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"
        );
        let headers =
            [("date", "Fri, 24 May 2013 00:00:00 GMT"), ("x-amz-storage-class", "REDUCED_REDUNDANCY")];
        assert_eq!(
            signature(&Method::PUT, "/test$file.text", &headers, "Welcome to Amazon S3."),
            "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd"
        );
        assert_eq!(
            signature(&Method::GET, "/?lifecycle", &[], ""),
            "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"
        );
        assert_eq!(
            signature(&Method::GET, "/?prefix=J&max-keys=2", &[], ""),
            "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"
        );
    }

    #[test]
    fn encoded_slashes_do_not_lead_out_of_a_folder() {
        let url = "https://store.example/bucket/hall/..%2Fother".parse().unwrap();
        assert_eq!(canonical_url(&url).unwrap_err().code(), "http.url");
    }
}
