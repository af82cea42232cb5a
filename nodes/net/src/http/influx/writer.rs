//! Sends batches of points to InfluxDB, and finds the points that it refuses.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Value, node::Context};
use reqwest::{
    Method, StatusCode, Url,
    header::{AUTHORIZATION, CONTENT_LENGTH, HeaderMap},
};

use super::{
    line::{ERROR_CODE, PointLayout},
    refusal::{RefusalCause, cause_of, describe, shows_a_valid_request},
};
use crate::{
    http::{
        auth::{AuthConfig, sensitive_value},
        executor::RequestExecutor,
        prepared_request::PreparedRequest,
        response::BufferedResponse,
    },
    messaging::{MessagePublisher, RejectedMessage},
    outage::as_outage,
};

/// The batch size that InfluxDB recommends.
const MAX_POINTS: usize = 5000;

pub(super) struct PointWriter {
    executor: RequestExecutor,
    url: Url,
    /// Whether the server has accepted the secret of `auth.bearer` under the scheme `Token`.
    uses_token_scheme: AtomicBool,
}

impl PointWriter {
    pub(super) fn new(executor: RequestExecutor, url: Url) -> Self {
        Self { executor, url, uses_token_scheme: AtomicBool::new(false) }
    }

    /// Writes `lines`, and returns why the server has refused some of them, if it has.
    ///
    /// # Errors
    /// A failure that concerns all points.
    async fn write(&self, lines: &[String], cx: &Context) -> Result<Option<Error>> {
        let response = self.post(lines.concat().into(), cx).await?;
        if response.status.is_success() {
            // The login page of a proxy, or the server's own page at a wrong path.
            if response.body.contains(&b'<') && Value::detect_json(&response.body).is_none() {
                return Err(unavailable("the server returned a web page; check `url`".to_owned()));
            }
            return Ok(None);
        }

        let message = describe(&response);
        let is_about_points = match cause_of(&response) {
            RefusalCause::Points => true,
            RefusalCause::Server => false,
            // A fault of the request also shows without any point.
            RefusalCause::Unclear => shows_a_valid_request(&self.post(Bytes::new(), cx).await?),
        };
        if is_about_points {
            return Ok(Some(Error::invalid(ERROR_CODE, message)));
        }

        match response.status.as_u16() {
            // These may say how long to wait.
            408 | 429 | 501..=599 => Err(response.status_error(true, cx)),
            500 => Err(unavailable(message).with_hint("check the server's log and its disk")),
            _ => Err(unavailable(message).with_hint("check `auth`, and that the database or bucket exists")),
        }
    }

    /// InfluxDB 2.0 and the routes of 1.8 for buckets take a token only under the scheme `Token`, and most proxies only
    /// under `Bearer`. So a refused token is tried under the other one.
    async fn post(&self, body: Bytes, cx: &Context) -> Result<BufferedResponse> {
        let uses_token_scheme = self.uses_token_scheme.load(Relaxed);
        let response = self.post_under(uses_token_scheme, body.clone(), cx).await?;
        let has_token = matches!(self.executor.auth, Some(AuthConfig::Bearer(_)));
        if response.status != StatusCode::UNAUTHORIZED || !has_token {
            return Ok(response);
        }

        let other = self.post_under(!uses_token_scheme, body, cx).await?;
        if other.status != StatusCode::UNAUTHORIZED {
            self.uses_token_scheme.store(!uses_token_scheme, Relaxed);
        }
        Ok(other)
    }

    async fn post_under(
        &self,
        uses_token_scheme: bool,
        body: Bytes,
        cx: &Context,
    ) -> Result<BufferedResponse> {
        // The client would state no length for an empty body.
        let headers = HeaderMap::from_iter([(CONTENT_LENGTH, body.len().into())]);
        let content = ("text/plain; charset=utf-8", body);
        let mut request = PreparedRequest::new(Method::POST, self.url.clone(), headers, Some(content));
        request.idempotent = true;

        if uses_token_scheme && let Some(AuthConfig::Bearer(token)) = &self.executor.auth {
            let token = token.read("http.secret", cx).await?;
            request.secret = Some((AUTHORIZATION, sensitive_value(format!("Token {token}"))?));
        }
        self.executor.send(request, cx).await
    }
}

#[async_trait]
impl MessagePublisher for PointWriter {
    type Defaults = PointLayout;
    type Message = String;

    const ERROR_CODE: &str = ERROR_CODE;

    fn from_value(layout: &PointLayout, item: &Value) -> Result<String> {
        layout.encode(item)
    }

    /// A server does not say reliably which points of a batch it has refused, so such a batch is halved until it shows.
    async fn publish(&self, lines: &[String], cx: &Context) -> Result<Vec<RejectedMessage>> {
        let starts = (0..lines.len()).step_by(MAX_POINTS).rev();
        let mut batches: Vec<_> = starts.map(|start| start..lines.len().min(start + MAX_POINTS)).collect();

        let mut rejected = Vec::new();
        while let Some(batch) = batches.pop() {
            let Some(refusal) = self.write(&lines[batch.clone()], cx).await.map_err(as_outage)? else {
                continue;
            };
            if batch.len() == 1 {
                rejected.push((batch.start, refusal));
            } else {
                let middle = batch.start.midpoint(batch.end);
                batches.extend([middle..batch.end, batch.start..middle]);
            }
        }
        Ok(rejected)
    }

    /// Every version of the server has the route `/ping`. Any answer but a server error shows that it is there.
    async fn check_peer(&self, cx: &Context) -> Result<()> {
        let mut url = self.url.clone();
        let base = url.path().trim_end_matches("/write").trim_end_matches("/api/v2").to_owned();
        url.set_path(&format!("{base}/ping"));
        url.set_query(None);

        let response =
            self.executor.send(PreparedRequest::new(Method::GET, url, HeaderMap::new(), None), cx).await?;
        if response.status.is_server_error() {
            return Err(unavailable(format!("InfluxDB returned {}", response.status)));
        }
        Ok(())
    }
}

fn unavailable(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, "influx.write", message)
}
