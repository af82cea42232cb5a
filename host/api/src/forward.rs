//! Passes a request about a run to the member of the cluster that has it, or that must execute it.
//!
//! The token stays here. That member admits the client only if it has the same key, or if both members have
//! `placement.forward_host_keys`, and applies its own checks.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Router,
    body::Body,
    extract::Request,
    http::{HeaderValue, header},
    response::Response,
};
use futures_util::FutureExt;
use http_body_util::BodyExt;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use kailash_core::{Error, ErrorKind, Retry, RunId};
use kailash_host::lifecycle::Host;
use kailash_host_base::{
    config::JournalStorage,
    keys::{GuestKey, Key},
};
use kailash_host_fleet::placement::{ForwardedClient, MemberStream, RunApi, RunLookup, StreamHandler};
use kailash_nodes_kit::server::HttpServer;
use kailash_runtime::task;

use crate::{
    caller::{Caller, Forwarded},
    path::run_of,
    problem::Problem,
    state::App,
};

/// Serves the requests that other members forward.
pub(crate) struct ForwardedApi {
    pub(crate) app: App,
    pub(crate) server: HttpServer,
}

impl ForwardedApi {
    fn admit(&self, client: &ForwardedClient, is_start: bool) -> Option<StreamHandler> {
        let key = match &client.key {
            Some(fingerprint) => Some(self.key_of(fingerprint, client.guest.as_ref())?),
            None if self.app.0.guard.key_needed(&self.app.0.host.keys) => return None,
            None => None,
        };

        let connection = self.server.try_add(client.address)?;
        let mut server = self.server.clone();
        server.router =
            Router::new().fallback_service(server.router).layer(Extension(Forwarded { key, is_start }));
        Some(Box::new(|stream| server.serve(stream, connection)))
    }

    fn key_of(&self, fingerprint: &str, guest: Option<&GuestKey>) -> Option<Arc<Key>> {
        let host = &self.app.0.host;
        if let Some(key) = host.keys.with_fingerprint(fingerprint) {
            return Some(key);
        }
        if !host.config.placement.forward_host_keys {
            return None;
        }
        Some(Arc::new(Key::from(guest?.clone())))
    }
}

impl RunApi for ForwardedApi {
    fn accept(&self, lookup: &RunLookup) -> Option<StreamHandler> {
        self.app.0.host.runs.summary(lookup.run).ok()?;
        self.admit(&lookup.client(), false)
    }

    fn accept_start(&self, client: &ForwardedClient) -> Option<StreamHandler> {
        self.admit(client, true)
    }
}

/// Describes `caller` to another member.
pub(crate) fn client_of(host: &Host, caller: &Caller) -> ForwardedClient {
    let mut client = ForwardedClient { key: None, guest: None, address: caller.connection.address() };
    if let Some(key) = caller.key.as_deref() {
        client.key = Some(key.fingerprint());
        if host.config.placement.forward_host_keys && !key.is_of_cluster() {
            client.guest = Some(key.into());
        }
    }
    client
}

/// Returns the run of a request if only another member can have it.
pub(crate) fn foreign_run(host: &Host, caller: &Caller, request: &Request) -> Option<RunId> {
    // With journals in the cluster, every member has every run.
    let has_peers =
        host.config.cluster.listen.is_some() && host.config.journal.place != JournalStorage::Cluster;
    if !has_peers || request.extensions().get::<Forwarded>().is_some() {
        return None;
    }
    run_of(caller.route, request.uri().path()).filter(|run| host.runs.summary(*run).is_err())
}

/// Opens a stream to the member that has `run`. Returns `None` if all members have answered that they lack it.
pub(crate) async fn open(host: &Host, caller: &Caller, run: RunId) -> Result<Option<MemberStream>, Problem> {
    match host.placement.open_run_api(RunLookup::new(run, client_of(host, caller))).await {
        Ok(stream) => Ok(Some(stream)),
        Err(silent) if silent.is_empty() => Ok(None),
        Err(_) => {
            let error = Error::missing("run.unknown", format!("no member that answers has the run {run}"))
                .with_retry(Retry::After(Duration::from_secs(1)));
            Err(error.with_hint("a member of the cluster does not answer, and may have it").into())
        }
    }
}

/// Sends `request` over `stream`, and returns the response as it arrives. Both end if the member stops answering.
pub(crate) async fn send(
    host: &Host,
    stream: MemberStream,
    caller: &Caller,
    mut request: Request,
) -> Result<Response, hyper::Error> {
    let headers = request.headers_mut();
    for name in ["authorization", "x-api-key", "origin"] {
        headers.remove(name);
    }
    headers.insert(header::HOST, HeaderValue::from_static("localhost"));

    let (mut sender, connection) = http1::handshake(TokioIo::new(stream.transport)).await?;
    let placement = host.placement.clone();
    // The task ends with the response, which reports its errors.
    task::spawn(async move {
        tokio::select! {
            _ = connection => {}
            () = placement.wait_for_silence(&stream.member).boxed() => {}
        }
    });

    let response = sender.send_request(request).await?;
    let in_use = caller.connection.hold();
    Ok(response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            // A stream of events outlasts its request.
            let _in_use = &in_use;
            frame
        }))
    }))
}

/// Returns the problem of a request about a run whose stream has failed.
pub(crate) fn broken(cause: &hyper::Error) -> Problem {
    let message = format!("the member that has the run does not answer: {cause}");
    Error::new(ErrorKind::Unavailable, "place.unreachable", message).with_retry(Retry::Now).into()
}
