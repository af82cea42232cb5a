//! Checks the HMAC signatures of webhooks, and refuses a request that is played again.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use aws_lc_rs::hmac;
use axum::http::{HeaderMap, StatusCode};
use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD};
use kailash_core::{Error, ErrorKind, Result, exec::Timestamp, locks::MutexExt, lru::LruMap, node::Role};
use kailash_nodes_kit::{
    blocking::blocking,
    seconds::{SECOND, Seconds},
    secret::SecretRef,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::gateway::web::problem::HttpProblem;

const MAX_REMEMBERED: usize = 100_000;

/// How a sender signs. In both styles, the signature may be in Base64 instead of hex.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum SignatureStyle {
    /// `X-Hub-Signature-256: sha256=HEX`, over the body. The prefix is optional.
    Github,
    /// `Stripe-Signature: t=SECONDS,v1=HEX`, over the time, a dot and the body.
    Stripe,
}

/// The HMAC-SHA256 signature that every request must have.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SignatureConfig {
    style: SignatureStyle,
    /// The shared secret, as `env:NAME` or `file:PATH`.
    pub(super) secret: SecretRef,
    /// The header, if it is not that of the style.
    #[schemars(transform = Role::Data)]
    header: Option<String>,
    /// How long a signature is accepted only once. With `stripe`, also how far its time may be from now. 0 turns both
    /// checks off [default: 5m, or 24h with `github`].
    replay_window: Option<Seconds>,
}

pub(super) struct SignatureCheck {
    style: SignatureStyle,
    key: hmac::Key,
    header: String,
    window: Duration,
    /// The signatures of the requests that the flow has taken and not refused, and until when they count.
    seen: Mutex<LruMap<Vec<u8>, Timestamp>>,
}

/// A signature in use. Dropping it lets the sender try again, unless it `is_kept`.
pub(super) struct SignatureClaim {
    check: Arc<SignatureCheck>,
    signature: Vec<u8>,
    pub(super) is_kept: bool,
}

impl Drop for SignatureClaim {
    fn drop(&mut self) {
        if !self.is_kept {
            self.check.seen.locked().remove(&self.signature);
        }
    }
}

fn refusal(message: impl Into<String>) -> HttpProblem {
    HttpProblem::from(Error::new(ErrorKind::Denied, "requests.signature", message))
        .with_status(StatusCode::UNAUTHORIZED)
}

/// Decodes a signature from hex, or from Base64 in either alphabet. A SHA-256 in Base64 is never valid hex of that length.
fn decode(signature: &str) -> Option<Vec<u8>> {
    if let Ok(bytes) = hex::decode(signature) {
        return Some(bytes);
    }

    let standard = signature.trim_end_matches('=').replace('-', "+").replace('_', "/");
    BASE64_STANDARD_NO_PAD.decode(standard).ok()
}

impl SignatureCheck {
    /// Reads the secret.
    pub(super) async fn new(config: &SignatureConfig) -> Result<Arc<Self>> {
        let secret = config.secret.clone();
        let secret = blocking(move || secret.read_blocking("requests.signature")).await?;
        let (header, seconds) = match config.style {
            SignatureStyle::Github => ("X-Hub-Signature-256", 86_400),
            SignatureStyle::Stripe => ("Stripe-Signature", 300),
        };
        Ok(Arc::new(Self {
            style: config.style,
            key: hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()),
            header: config.header.as_deref().unwrap_or(header).to_owned(),
            window: config.replay_window.unwrap_or(Seconds(seconds * SECOND)).duration(),
            seen: Mutex::new(LruMap::new(MAX_REMEMBERED)),
        }))
    }

    /// Returns the header, so that a request without it is refused before its body is read.
    pub(super) fn header<'h>(&self, headers: &'h HeaderMap) -> Result<&'h str, HttpProblem> {
        let header = headers.get(&self.header).and_then(|header| header.to_str().ok());
        header.ok_or_else(|| refusal(format!("the header `{}` is missing", self.header)))
    }

    /// Checks the `header` of a request against its `body`, as it was sent.
    pub(super) fn verify(
        self: &Arc<Self>,
        header: &str,
        body: &[u8],
        now: Timestamp,
    ) -> Result<SignatureClaim, HttpProblem> {
        let values =
            |key: &'static str| header.split(',').filter_map(move |part| part.trim().strip_prefix(key));
        let mut signer = hmac::Context::with_key(&self.key);
        let (candidates, signed_at): (Vec<&str>, _) = match self.style {
            SignatureStyle::Github => (vec![header.strip_prefix("sha256=").unwrap_or(header)], Some(now)),
            // While a secret is replaced, there is a signature for each.
            SignatureStyle::Stripe => {
                let seconds = values("t=").next().unwrap_or_default();
                signer.update(format!("{seconds}.").as_bytes());
                let time = seconds
                    .parse::<u32>()
                    .ok()
                    .map(|seconds| Timestamp::from_unix_millis(i64::from(seconds) * 1000));
                (values("v1=").collect(), time)
            }
        };
        signer.update(body);
        let signature = signer.sign().as_ref().to_vec();
        let is_equal =
            |sent: Vec<u8>| aws_lc_rs::constant_time::verify_slices_are_equal(&sent, &signature).is_ok();
        let is_signed = candidates.into_iter().filter_map(decode).any(is_equal);
        let (true, Some(signed_at)) = (is_signed, signed_at) else {
            return Err(refusal("the signature is wrong"));
        };

        let distance = now.saturating_since(signed_at).max(signed_at.saturating_since(now));
        if !self.window.is_zero() && distance > self.window {
            return Err(refusal("the time of the signature is beyond `replay_window`; check both clocks"));
        }

        let mut seen = self.seen.locked();
        if seen.get(&signature).is_some_and(|until| now <= *until) {
            return Err(Error::new(
                ErrorKind::Conflict,
                "requests.replay",
                "a request with this signature was received before",
            )
            .into());
        }
        seen.remove(&signature);
        if !self.window.is_zero() {
            seen.insert(signature.clone(), signed_at.after(self.window));
        }
        Ok(SignatureClaim { check: Arc::clone(self), signature, is_kept: false })
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use kailash_core::{from_value, value};

    use super::*;

    /// The secret, the body and the signature of the example in GitHub's manual.
    const SECRET: &str = concat!("It's a Secret to ", "Everybody");
    const BODY: &[u8] = b"Hello, World!";
    const SIGNATURE: &str = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";

    async fn check(style: &str) -> Arc<SignatureCheck> {
        check_with_window(style, None).await
    }

    async fn check_with_window(style: &str, seconds: Option<u64>) -> Arc<SignatureCheck> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, SECRET).unwrap();
        let config = value!({"style": style, "replay_window": seconds, "secret": (format!("file:{}", file.path().display()))});
        SignatureCheck::new(&from_value(&config).unwrap()).await.unwrap()
    }

    /// Returns the status of a request at `seconds`, which the flow answers with 200.
    fn status(check: &Arc<SignatureCheck>, header: &str, body: &[u8], seconds: i64) -> u16 {
        let verified = check.verify(header, body, Timestamp::from_unix_millis(seconds * 1000));
        verified
            .map(|mut claim| claim.is_kept = true)
            .map_or_else(|problem| problem.into_response().status().as_u16(), |()| 200)
    }

    #[tokio::test]
    async fn github_signature_is_accepted_once_unless_the_flow_has_failed() {
        let check = check("github").await;
        assert_eq!(status(&check, SIGNATURE, b"Hello, World?", 0), 401);
        assert_eq!(status(&check, &SIGNATURE[..39], BODY, 0), 401);
        drop(check.verify(SIGNATURE, BODY, Timestamp::from_unix_millis(0)).ok().unwrap());
        assert_eq!(status(&check, SIGNATURE, BODY, 0), 200);
        assert_eq!(status(&check, &SIGNATURE[7..].to_uppercase(), BODY, 86_400), 409);
        assert_eq!(status(&check, SIGNATURE, BODY, 86_401), 200);
    }

    #[tokio::test]
    async fn signature_in_base64_counts_as_the_same_one_in_hex() {
        let bytes = hex::decode(&SIGNATURE[7..]).unwrap();
        let check = check("github").await;
        let standard = base64::prelude::BASE64_STANDARD.encode(&bytes);
        let url_safe = base64::prelude::BASE64_URL_SAFE_NO_PAD.encode(&bytes);

        assert_eq!(status(&check, &standard, b"Hello, World?", 0), 401);
        assert_eq!(status(&check, &standard, BODY, 0), 200);
        assert_eq!(status(&check, &format!("sha256={url_safe}"), BODY, 0), 409);
        assert_eq!(status(&check, SIGNATURE, BODY, 0), 409);
    }

    #[tokio::test]
    async fn stripe_signature_without_a_window_is_valid_at_any_time() {
        let check = check_with_window("stripe", Some(0)).await;
        let header = "t=1000,v1=ca2ac8c2b1ea625d5396dca35ec34348f621100031d5d94620602bda0be3f305";

        assert_eq!(status(&check, header, BODY, 1001), 200);
        assert_eq!(status(&check, header, BODY, 9000), 200);
        assert_eq!(status(&check, header, b"Hello, World?", 1000), 401);
    }

    #[tokio::test]
    async fn stripe_signature_is_bound_to_its_time() {
        let check = check("stripe").await;
        // printf '1000.Hello, World!' | openssl dgst -sha256 -hmac SECRET
        let signed = "v1=00,v1=ca2ac8c2b1ea625d5396dca35ec34348f621100031d5d94620602bda0be3f305,v0=00";
        let at = |seconds| status(&check, &format!("t=1000,{signed}"), BODY, seconds);
        assert_eq!([at(699), at(1301), at(700), at(1300)], [401, 401, 200, 409]);
        assert_eq!(status(&check, &format!("t=1001,{signed}"), BODY, 1000), 401);
        assert_eq!(status(&check, signed, BODY, 1000), 401);
    }
}
