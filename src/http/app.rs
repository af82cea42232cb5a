//! The routes of the API and the router that serves them.

use std::sync::Arc;

use axum::{
    Router,
    extract::Request,
    handler::Handler,
    http::StatusCode,
    middleware::from_fn_with_state,
    response::Response,
    routing::{MethodFilter, get, on},
};
use kailash_core::{Error, node::BoxFuture};

use super::{
    artifacts, cluster, data, device, events, execute, flows, functions, graph, guard::guard, migrations,
    monitor, nodes, openapi, page, placement, problem::Problem, runs, schedules, state::App, system,
    workflows,
};

/// A route: one method of one path.
pub(super) struct ApiRoute {
    pub(super) method: MethodFilter,
    pub(super) path: &'static str,
    handler: ErasedHandler,
}

pub(super) fn route<T>(
    method: MethodFilter,
    path: &'static str,
    handler: impl Handler<T, App, Future = ResponseFuture>,
) -> ApiRoute {
    ApiRoute { method, path, handler: ErasedHandler::new(handler) }
}

type ResponseFuture = BoxFuture<'static, Response>;

/// Any handler. axum wraps each type of handler in a dozen generic services, and for each of them the compiler proves
/// again that the handler's future is `Send`.
#[derive(Clone)]
struct ErasedHandler(Arc<dyn Fn(Request, App) -> ResponseFuture + Send + Sync>);

impl ErasedHandler {
    fn new<T>(handler: impl Handler<T, App, Future = ResponseFuture>) -> Self {
        Self(Arc::new(move |request, app| handler.clone().call(request, app)))
    }
}

impl Handler<(), App> for ErasedHandler {
    type Future = ResponseFuture;

    fn call(self, request: Request, app: App) -> ResponseFuture {
        (self.0)(request, app)
    }
}

/// Returns the API routes of every host. The OpenAPI document lists exactly these and [`device::routes`]. The first
/// parameter of each handler sets the required scope.
pub(super) fn routes() -> Vec<ApiRoute> {
    const GET: MethodFilter = MethodFilter::GET;
    const POST: MethodFilter = MethodFilter::POST;
    const PUT: MethodFilter = MethodFilter::PUT;
    const PATCH: MethodFilter = MethodFilter::PATCH;
    const DELETE: MethodFilter = MethodFilter::DELETE;
    let routes = [
        route(GET, "/health", system::health),
        route(GET, "/ready", system::ready),
        route(GET, "/metrics", system::metrics),
        route(GET, "/security", system::security),
        route(GET, "/openapi.json", openapi::serve),
        route(GET, "/nodes", nodes::list),
        route(GET, "/nodes/{type}", nodes::get),
        route(GET, "/workflows", workflows::list),
        route(POST, "/workflows", workflows::register),
        route(GET, "/workflows/{name}", workflows::get),
        route(PUT, "/workflows/{name}", workflows::put),
        route(DELETE, "/workflows/{name}", workflows::delete),
        route(GET, "/workflows/{name}/versions", workflows::versions),
        route(GET, "/workflows/{name}/schema", workflows::schema),
        route(GET, "/workflows/{name}/graph", graph::render_svg),
        route(POST, "/workflows/{name}/execute", execute::execute_registered),
        route(GET, "/workflows/{name}/status/{run}", runs::workflow_run_status),
        route(POST, "/validate", workflows::validate),
        route(POST, "/execute", execute::execute_any),
        route(GET, "/status/{run}", device::run_status),
        route(GET, "/runs", runs::list),
        route(GET, "/runs/{run}", runs::status),
        route(DELETE, "/runs/{run}", runs::delete),
        route(GET, "/runs/{run}/history", runs::history),
        route(GET, "/runs/{run}/events", events::stream_run),
        route(POST, "/runs/{run}/cancel", runs::cancel),
        route(POST, "/runs/{run}/resume", runs::resume),
        route(POST, "/runs/{run}/signal", runs::signal),
        route(GET, "/flows", flows::list),
        route(GET, "/flows/{name}", flows::get),
        route(PUT, "/flows/{name}", flows::deploy),
        route(DELETE, "/flows/{name}", flows::remove),
        route(GET, "/flows/{name}/links", flows::links),
        route(POST, "/flows/{name}/stop", flows::stop),
        route(POST, "/flows/{name}/restart", flows::restart),
        route(GET, "/schedules", schedules::list),
        route(GET, "/schedules/{schedule}", schedules::get),
        route(PUT, "/schedules/{schedule}", schedules::put),
        route(DELETE, "/schedules/{schedule}", schedules::remove),
        route(POST, "/schedules/{schedule}/pause", schedules::set_paused::<true>),
        route(POST, "/schedules/{schedule}/resume", schedules::set_paused::<false>),
        route(GET, "/functions", functions::list),
        route(GET, "/functions/{name}", functions::get),
        route(PUT, "/functions/{name}", functions::deploy),
        route(DELETE, "/functions/{name}", functions::remove),
        route(POST, "/functions/{name}/invoke", functions::invoke),
        route(POST, "/functions/{name}/warm", functions::warm),
        route(GET, "/functions/{name}/logs", functions::logs),
        route(GET, "/artifacts", artifacts::list),
        route(GET, "/artifacts/{hash}", artifacts::get),
        route(PUT, "/artifacts/{hash}", artifacts::put),
        route(DELETE, "/artifacts/{hash}", artifacts::delete),
        route(GET, "/hosts", placement::hosts),
        route(POST, "/placement", placement::explain),
        route(GET, "/migrations", migrations::list),
        route(POST, "/migrations", migrations::create),
        route(GET, "/migrations/{id}", migrations::get),
        route(POST, "/migrations/{id}/execute", migrations::execute),
        route(POST, "/migrations/{id}/pause", migrations::pause),
        route(POST, "/migrations/{id}/resume", migrations::resume),
        route(POST, "/migrations/{id}/rollback", migrations::rollback),
        route(GET, "/data", data::collections::list),
        route(GET, "/data/{collection}", data::collections::get),
        route(PUT, "/data/{collection}", data::collections::define),
        route(DELETE, "/data/{collection}", data::collections::remove),
        route(POST, "/data/{collection}/sync", data::collections::sync),
        route(POST, "/data/{collection}/replicas", data::collections::replicate),
        route(GET, "/data/{collection}/entries", data::reads::list),
        route(POST, "/data/{collection}/entries", data::writes::write_batch),
        route(GET, "/data/{collection}/entries/{*key}", data::reads::get),
        route(PUT, "/data/{collection}/entries/{*key}", data::writes::put),
        route(PATCH, "/data/{collection}/entries/{*key}", data::writes::patch),
        route(DELETE, "/data/{collection}/entries/{*key}", data::writes::delete),
        route(GET, "/data/{collection}/conflicts", data::reads::conflicts),
        route(POST, "/data/{collection}/conflicts/{*key}", data::writes::resolve),
        route(GET, "/monitor", monitor::summary),
        route(GET, "/monitor/health", monitor::health),
        route(GET, "/monitor/metrics", monitor::metrics),
        route(GET, "/monitor/analytics", monitor::analytics),
        route(GET, "/monitor/alerts", monitor::alerts),
        route(POST, "/monitor/alerts/{id}/acknowledge", monitor::acknowledge),
        route(GET, "/events", events::stream_all),
        route(GET, "/ws", events::websocket),
        route(GET, "/cluster", cluster::status),
        route(GET, "/cluster/events", cluster::events),
        route(POST, "/cluster/step-down", cluster::step_down),
        route(DELETE, "/cluster/members/{member}", cluster::remove),
        route(GET, "/cluster/map", cluster::list_entries),
        route(GET, "/cluster/map/{key}", cluster::get),
        route(PUT, "/cluster/map/{key}", cluster::put),
        route(DELETE, "/cluster/map/{key}", cluster::delete),
        route(GET, "/cluster/leases", cluster::list_leases),
        route(GET, "/cluster/leases/{lease}", cluster::holder),
        route(POST, "/cluster/leases/{lease}", cluster::acquire),
        route(PUT, "/cluster/leases/{lease}", cluster::renew),
        route(DELETE, "/cluster/leases/{lease}", cluster::release),
        route(GET, "/cluster/watch", cluster::watch),
    ];
    let routes = routes.into_iter().chain(super::rollouts::routes());
    #[cfg(feature = "sql")]
    let routes = routes.chain(super::hub::routes());
    routes.collect()
}

/// Builds the router for the API and the web UI.
pub(super) fn router(app: App) -> Router {
    let routes = routes().into_iter().chain(app.0.host.device.iter().flat_map(|_| device::routes()));
    let router =
        routes.fold(Router::new(), |router, route| router.route(route.path, on(route.method, route.handler)));
    router
        .route("/", get(ErasedHandler::new(page::index)))
        .route("/page/{file}", get(ErasedHandler::new(page::file)))
        .fallback(ErasedHandler::new(not_found))
        .method_not_allowed_fallback(ErasedHandler::new(method_not_allowed))
        .layer(from_fn_with_state(app.clone(), guard))
        .with_state(app)
}

async fn not_found() -> Problem {
    let error = Error::missing("http.path", "no such route");
    error.with_hint("GET /openapi.json lists the routes").into()
}

async fn method_not_allowed() -> Problem {
    let error = Error::invalid("http.method", "this route does not support this method");
    Problem::from(error).with_status(StatusCode::METHOD_NOT_ALLOWED)
}
