//! The routes of the listener: requests at the configured path, and replies at `/.replies/{id}`.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{Path, Query, Request, State},
    http::{
        StatusCode,
        header::{CONNECTION, CONTENT_TYPE},
    },
    middleware::from_fn_with_state,
    response::{IntoResponse, Response},
    routing::post,
};
use kailash_core::{
    Error, ErrorKind, Map, Result, Value,
    exec::{Clock, SystemClock},
};
use serde::Deserialize;
use tokio::{sync::mpsc::Sender, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{
    HttpRequests, content,
    pending::PendingRequests,
    signature::{SignatureCheck, SignatureClaim},
};
use crate::gateway::web::{
    guard::{self, RequestGuard},
    problem::HttpProblem,
};

/// The path prefix of reply URLs.
pub(super) const REPLY_PATH_PREFIX: &str = "/.replies/";

/// The maximum size of a reply.
const MAX_REPLY_BYTES: usize = 64 << 20;

/// A request that is queued for the flow.
pub(super) struct QueuedRequest {
    /// The id of the pending request.
    pub(super) id: u128,
    pub(super) request: Map,
}

/// The state that all handlers share.
#[derive(Clone)]
pub(super) struct ListenerState {
    pub(super) config: Arc<HttpRequests>,
    /// How long a caller waits for its response.
    pub(super) response_timeout: Duration,
    pub(super) pending: Arc<PendingRequests>,
    pub(super) signature: Option<Arc<SignatureCheck>>,
    /// The queue into the flow. It is closed when the flow stops.
    pub(super) queue: Sender<QueuedRequest>,
    /// Cancelled when the server stops.
    pub(super) shutdown: CancellationToken,
}

/// Builds the router. Requests must pass `request_guard`; a reply needs only the id of a pending request.
pub(super) fn routes(state: ListenerState, request_guard: RequestGuard) -> Router {
    Router::new()
        .fallback(handle_request)
        .layer(from_fn_with_state(request_guard, guard::check))
        .route(&format!("{REPLY_PATH_PREFIX}{{id}}"), post(handle_reply))
        .with_state(state)
}

/// Passes a request to the flow and waits for the response.
async fn handle_request(State(state): State<ListenerState>, request: Request) -> Response {
    let result = tokio::select! {
        // Prefer a response that is ready over the shutdown.
        biased;
        result = timeout(state.response_timeout, state.dispatch(request)) => result.unwrap_or_else(|_| {
            let message = format!("the flow produced no response within {:?}", state.response_timeout);
            let hint = "check that no node drops the item, or raise `timeout_s` of `HTTPRequests`";
            Err(Error::new(ErrorKind::Timeout, "requests.timeout", message).with_hint(hint).into())
        }),
        () = state.shutdown.cancelled() => Err(stopped().into()),
    };
    // Close the connection after an error, so that it is free for replies to other requests.
    result.unwrap_or_else(|problem| ([(CONNECTION, "close")], problem).into_response())
}

impl ListenerState {
    async fn dispatch(&self, request: Request) -> Result<Response, HttpProblem> {
        if !is_below(&self.config.path, request.uri().path()) {
            let message = format!("this listener serves only {} and the paths below it", self.config.path);
            return Err(Error::missing("requests.path", message).into());
        }
        if self.queue.is_closed() {
            return Err(stopped().into());
        }
        let (request, mut claim) = self.check_signature(request).await?;
        let event =
            request.headers().get("x-github-event").and_then(|event| event.to_str().ok()).map(Value::from);
        let mut slot = self.pending.admit()?;
        let mut request = content::parse_request(request, self.config.max_bytes).await?;
        if claim.is_some() {
            request.insert("event", event);
        }
        if self.config.token.is_some()
            && let Some(Value::Map(query)) = request.get_mut("query")
        {
            // The guard accepts the token as a query parameter. Do not expose it to the flow.
            Arc::make_mut(query).remove("token");
        }
        self.queue.send(QueuedRequest { id: slot.id, request }).await.map_err(|_| stopped())?;
        // The flow works on the item even if its caller has gone, or has got 504.
        claim.iter_mut().for_each(|claim| claim.is_kept = true);
        let response = slot.response().await;
        let is_accepted = response.as_ref().is_some_and(|response| response.status().as_u16() < 400);
        claim.iter_mut().for_each(|claim| claim.is_kept = is_accepted);
        Ok(response.ok_or_else(stopped)?)
    }

    /// Returns `request` again if it is signed as the config demands. No parser sees its body before that.
    async fn check_signature(
        &self,
        request: Request,
    ) -> Result<(Request, Option<SignatureClaim>), HttpProblem> {
        let Some(check) = &self.signature else { return Ok((request, None)) };
        let (parts, body) = request.into_parts();
        let header = check.header(&parts.headers)?;
        let body = content::read_body(Request::new(body), self.config.max_bytes).await?;
        let claim = check.verify(header, &body, SystemClock::default().now())?;
        Ok((Request::from_parts(parts, body.into()), Some(claim)))
    }
}

/// Returns whether `path` is `base` or a path below it.
fn is_below(base: &str, path: &str) -> bool {
    let rest = path.strip_prefix(base.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn stopped() -> Error {
    Error::new(ErrorKind::Unavailable, "requests.stopped", "the flow that serves this address has stopped")
}

/// The query parameters of a reply.
#[derive(Deserialize)]
struct ReplyQuery {
    /// The response status. Defaults to 200.
    status: Option<u16>,
}

/// `POST /.replies/{id}?status=201`: delivers the response to a pending request, once.
async fn handle_reply(
    State(state): State<ListenerState>,
    Path(id): Path<String>,
    Query(query): Query<ReplyQuery>,
    request: Request,
) -> Result<StatusCode, HttpProblem> {
    let gone = || Error::missing("reply.gone", "the request is no longer pending");
    let id = u128::from_str_radix(&id, 16).map_err(|_| gone())?;
    if !state.pending.is_waiting(id) {
        return Err(gone().into());
    }
    let status = query.status.map_or(Ok(StatusCode::OK), StatusCode::from_u16);
    let status = status.ok().filter(|status| !status.is_informational());
    let status = status
        .ok_or_else(|| Error::invalid("reply.status", "the status is not valid for a final response"))?;
    let media_type = request.headers().get(CONTENT_TYPE).cloned();
    let mut response = (status, content::read_body(request, MAX_REPLY_BYTES).await?).into_response();
    if let Some(media_type) = media_type {
        response.headers_mut().insert(CONTENT_TYPE, media_type);
    }
    let sender = state.pending.take_sender(id).ok_or_else(gone)?;
    sender.send(response).map_err(|_| gone())?;
    Ok(StatusCode::NO_CONTENT)
}

#[cfg(test)]
mod tests {
    use super::is_below;

    #[test]
    fn base_path_matches_itself_and_its_subpaths() {
        for (base, path, expected) in [
            ("/", "/", true),
            ("/", "/orders/7", true),
            ("/orders", "/orders", true),
            ("/orders/", "/orders/7", true),
            ("/orders", "/orders2", false),
            ("/orders", "/", false),
        ] {
            assert_eq!(is_below(base, path), expected, "{base} {path}");
        }
    }
}
