//! Forwards an execute request to a member of the cluster that satisfies the `place` of its workflow.
//!
//! The request carries the document, so that member runs what the client has asked for here, whether or not it has
//! registered it.

use axum::{body::Body, extract::Request, http::header::CONTENT_TYPE, response::Response};
use kailash_core::{
    Error, ErrorKind, Map, Retry, Workflow, exec::Priority, format, to_value, value, workflow::Dialect,
};
use kailash_host_base::config::JournalStorage;
use kailash_host_runs::runs::SubmitKey;

use super::ExecuteMode;
use crate::{caller::Caller, forward, problem::Problem, state::App, submit::ExecuteHeaders};

/// A request that has passed the checks of its caller, and that this host may not execute.
pub(super) struct RejectedRun {
    pub(super) workflow: Workflow,
    /// The version that this host has registered; 0 for an inline document.
    pub(super) version: u32,
    pub(super) inputs: Map,
    pub(super) mode: ExecuteMode,
    pub(super) priority: Priority,
    pub(super) headers: ExecuteHeaders,
    pub(super) key: Option<SubmitKey>,
    /// The rule that this host breaks.
    pub(super) rejection: Error,
}

impl RejectedRun {
    /// Returns the response of the member that executes the run.
    pub(super) async fn forward(self, app: &App, caller: &Caller) -> Result<Response, Problem> {
        let host = &app.0.host;
        // The sender's view of this host was out of date. Passing the request on could make it circle.
        if caller.is_forwarded_start {
            return Err(self.rejection.into());
        }
        let is_host_key = caller.key.as_ref().is_some_and(|key| !key.is_of_cluster());
        if is_host_key && !host.config.placement.forward_host_keys {
            let hint = "a key of one host is not forwarded: use a key of the cluster, set \
                        `placement.forward_host_keys` on the members, or send the request to a host that satisfies the rules";
            return Err(self.rejection.with_hint(hint).into());
        }

        // With the journals in the cluster, every member knows every idempotency key.
        let key = self.key.filter(|_| host.config.journal.place != JournalStorage::Cluster);
        let client = forward::client_of(host, caller);
        let Some(stream) = host.placement.open_start_api(&self.workflow, client, key).await? else {
            let hint = "no other member both satisfies the rules of all nodes and admits this caller; \
                        `kailash place hosts` lists the hosts";
            return Err(self.rejection.with_hint(hint).into());
        };

        let has_key = self.key.is_some();
        let member = stream.member.clone();
        let response = forward::send(host, stream, caller, self.into_request()?).await;
        response.map_err(|cause| interrupted(&member, &cause, has_key).into())
    }

    fn into_request(self) -> Result<Request, Error> {
        let body = value!({
            "workflow": format::write(self.workflow.document(), Dialect::Own)?,
            "version": self.version,
            "inputs": self.inputs,
            "mode": to_value(&self.mode)?,
            "priority": self.priority.as_str(),
        });

        let mut request = Request::post("/execute").header(CONTENT_TYPE, "application/json");
        if let Some(key) = self.headers.key {
            request = request.header("idempotency-key", key);
        }
        if let Some(parent) = self.headers.parent {
            request = request.header("traceparent", parent.to_string());
        }
        request.body(Body::from(body.to_json()?)).map_err(|error| Error::internal(error.to_string()))
    }
}

/// Returns the error for a request that `member` may have received, but has not answered.
fn interrupted(member: &str, cause: &hyper::Error, has_key: bool) -> Error {
    let message = format!("`{member}` may have started the run, but has not answered: {cause}");
    let error = Error::new(ErrorKind::Unavailable, "place.interrupted", message);
    if has_key {
        return error.with_retry(Retry::Now).with_hint("repeat the request with the same idempotency key");
    }

    let hint = format!(
        "a run that has started continues when `{member}` is back, so look at its runs before you repeat the \
         request; with an `Idempotency-Key`, a repetition is always safe"
    );
    error.with_retry(Retry::Never).with_hint(hint)
}

/// Returns `workflow` with the number of its version here, or with 0 if it is not the newest registered one.
pub(super) fn with_local_version(app: &App, workflow: Workflow) -> (Workflow, u32) {
    match app.0.host.workflows.newest_like(&workflow) {
        Some(newest) => (newest.workflow, newest.number),
        None => (workflow, 0),
    }
}
