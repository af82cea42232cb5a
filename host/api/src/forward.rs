//! Passes a request about a run to the member of the cluster that has it.
//!
//! The token stays here. That member admits the client only if it has the same key, and applies its own checks.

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
use kailash_host_base::{config::JournalStorage, keys::Key};
use kailash_host_fleet::placement::{RunApi, RunLookup, StreamHandler};
use kailash_nodes_kit::server::HttpServer;
use kailash_runtime::{LinkTransport, task};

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

impl RunApi for ForwardedApi {
    fn accept(&self, lookup: &RunLookup) -> Option<StreamHandler> {
        let host = &self.app.0.host;
        host.runs.summary(lookup.run).ok()?;
        let key = match &lookup.key {
            Some(fingerprint) => Some(host.keys.with_fingerprint(fingerprint)?),
            None if self.app.0.guard.key_needed(&host.keys) => return None,
            None => None,
        };
        let connection = self.server.try_add(lookup.address)?;
        let mut server = self.server.clone();
        server.router = Router::new().fallback_service(server.router).layer(Extension(Forwarded { key }));
        Some(Box::new(|stream| server.serve(stream, connection).boxed()))
    }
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
pub(crate) async fn open(
    host: &Host,
    caller: &Caller,
    run: RunId,
) -> Result<Option<Box<dyn LinkTransport>>, Problem> {
    let key = caller.key.as_deref().map(Key::fingerprint);
    match host.placement.open_run_api(RunLookup { run, key, address: caller.connection.address() }).await {
        Ok(stream) => Ok(Some(stream)),
        Err(silent) if silent.is_empty() => Ok(None),
        Err(_) => {
            let error = Error::missing("run.unknown", format!("there is no run {run}"));
            Err(error.with_hint("a member of the cluster does not answer, and may have it").into())
        }
    }
}

/// Sends `request` over `stream`, and returns the response as it arrives.
pub(crate) async fn send(
    stream: Box<dyn LinkTransport>,
    caller: &Caller,
    mut request: Request,
) -> Result<Response, Problem> {
    let headers = request.headers_mut();
    for name in ["authorization", "x-api-key", "origin"] {
        headers.remove(name);
    }
    headers.insert(header::HOST, HeaderValue::from_static("localhost"));
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|error| broken(&error))?;
    // The task ends with the response, which reports its errors.
    task::spawn(connection.map(drop));
    let response = sender.send_request(request).await.map_err(|error| broken(&error))?;
    let in_use = caller.connection.hold();
    Ok(response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            // A stream of events outlasts its request.
            let _in_use = &in_use;
            frame
        }))
    }))
}

fn broken(cause: &hyper::Error) -> Problem {
    let message = format!("the member that has the run does not answer: {cause}");
    Error::new(ErrorKind::Unavailable, "place.unreachable", message).with_retry(Retry::Now).into()
}
