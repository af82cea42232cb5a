//! Middleware for every request: admits it as its route declares, and records it in the audit log and the metrics.

use std::{collections::HashMap, sync::Arc, time::Instant};

use axum::{
    extract::{MatchedPath, Request, State},
    http::{HeaderValue, Method, header::CONNECTION},
    middleware::Next,
    response::{IntoResponse, Response},
};
use futures_util::FutureExt;
use kailash_core::Error;
use kailash_host_base::audit::Series;

#[cfg(feature = "sql")]
use crate::hub;
use crate::{
    access::{Access, Visibility, confine_panel_key},
    audit::{AuditTarget, AuditedRequest},
    caller::untrusted_user,
    connections::ClientConnection,
    forward,
    problem::{Problem, without_suggestion},
    route::Route,
    state::App,
};

/// The routes of a router, by path.
pub(crate) struct RouteTable {
    pub(crate) app: App,
    pub(crate) by_path: HashMap<&'static str, Vec<Route>>,
}

impl RouteTable {
    /// For `HEAD` and for an unsupported method, any route of the path serves: they are all admitted in the same way.
    fn find(&self, request: &Request) -> Option<&Route> {
        let routes = self.by_path.get(request.extensions().get::<MatchedPath>()?.as_str())?;
        routes.iter().find(|route| route.method == request.method()).or(routes.first())
    }
}

/// Admits or rejects a request, and records it in the metrics.
pub(crate) async fn guard(State(table): State<Arc<RouteTable>>, request: Request, next: Next) -> Response {
    let started = Instant::now();
    let method = method_label(request.method());
    let route = table.find(&request);
    let mut response =
        admit(&table.app, route, request, next).await.unwrap_or_else(IntoResponse::into_response);
    if table.app.0.host.is_leaving() {
        // A load balancer chooses a host only for a new connection. An upgrade has this header already.
        response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
    }
    let route = route.map_or("", |route| route.path);
    let status = response.status().as_u16();
    let seconds = started.elapsed().as_secs_f64();
    tracing::trace!(target: "kailash::http::guard", method, route, status, seconds, "request completed");
    table.app.0.host.metrics.record_request(method, route, status, seconds);
    response
}

async fn admit(
    app: &App,
    route: Option<&Route>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let guard = &app.0.guard;
    let host = &app.0.host;
    let connection = request.extensions().get::<ClientConnection>().cloned();
    let connection = connection.ok_or_else(|| Error::internal("the request has no connection"))?;
    guard.check_host_and_origin(request.headers())?;
    let path = route.map_or("", |route| route.path);
    let access = route.map(|route| route.access);
    if access == Some(Access::Probe) {
        let _in_use = connection.hold();
        return Ok(next.run(request).await);
    }
    let _in_use = connection.begin_request().ok_or_else(|| {
        Problem::busy("http.connections", "all connections are in use", Some("http.max_connections"))
    })?;
    #[cfg(feature = "sql")]
    if let Some(Access::Device(credential)) = access {
        // Boxed, because it would make the future of every request as large as its own.
        return hub::admit(app, path, credential, connection.address(), request, next).boxed().await;
    }
    let _permit = guard.requests.try_acquire().map_err(|_| {
        Problem::busy("http.requests", "too many requests are in progress", Some("http.max_requests"))
    })?;
    let mut audited = None;
    let mut sees_all_names = true;
    let forwarded = request.extensions().get();
    let caller = guard.caller(host, request.headers(), forwarded, &connection, path).await?;
    if caller.is_none() && matches!(access, Some(Access::Key(..))) && !guard.key_needed(&host.keys) {
        return Err(untrusted_user());
    }
    if let Some(caller) = caller
        && let Some(caller) = confine_panel_key(caller, access)?
    {
        if let Some(run) = forward::foreign_run(host, &caller, &request)
            && let Some(stream) = forward::open(host, &caller, run).boxed().await?
        {
            return forward::send(host, stream, &caller, request)
                .boxed()
                .await
                .map_err(|cause| forward::broken(&cause));
        }
        if matches!(access, Some(Access::Key(_, Visibility::ByPanel))) {
            request.extensions_mut().insert(AuditTarget::default());
        }
        audited = route.and_then(|route| AuditedRequest::start(&host.audit, &caller, route.audit, &request));
        sees_all_names = !caller.has_workflow_list();
        request.extensions_mut().insert(caller);
    }
    let response = next.run(request).await;
    if audited.is_some_and(|audited| audited.finish(&response)) {
        host.audit.flush(Series::Changes).await;
    }
    Ok(if sees_all_names { response } else { without_suggestion(response) })
}

fn method_label(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        Method::HEAD => "HEAD",
        _ => "other",
    }
}
