//! The declaration of a route, which the router, the guard, the audit log and the OpenAPI document read.

use std::sync::Arc;

use axum::{
    extract::Request,
    handler::Handler,
    http::Method,
    response::{IntoResponse, Response},
};
use futures_util::FutureExt;
use kailash_core::node::BoxFuture;
use kailash_host_base::keys::Scope;

#[cfg(feature = "sql")]
use crate::access::DeviceCredential;
use crate::{
    access::{Access, Visibility, authorize},
    audit::Audit,
    openapi::Operation,
    state::App,
};

/// The routes with one tag in the OpenAPI document.
#[derive(Clone, Copy)]
pub(crate) struct Topic {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    /// One function for each file with handlers.
    pub(crate) routes: &'static [fn() -> Vec<Route>],
}

impl Topic {
    pub(crate) fn all_routes(self) -> impl Iterator<Item = Route> {
        self.routes.iter().flat_map(|routes| routes())
    }
}

/// One method of one path. As a handler, it checks the caller's API key first.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) access: Access,
    pub(crate) audit: Audit,
    /// Runs only when the OpenAPI document is built.
    pub(crate) describe: fn(Operation) -> Operation,
    handler: ErasedHandler,
}

impl Route {
    pub(crate) fn get<T>(path: &'static str, handler: impl ApiHandler<T>) -> RouteDraft {
        RouteDraft { method: Method::GET, path, handler: ErasedHandler::new(handler) }
    }

    pub(crate) fn post<T>(path: &'static str, handler: impl ApiHandler<T>) -> RouteDraft {
        RouteDraft { method: Method::POST, path, handler: ErasedHandler::new(handler) }
    }

    pub(crate) fn put<T>(path: &'static str, handler: impl ApiHandler<T>) -> RouteDraft {
        RouteDraft { method: Method::PUT, path, handler: ErasedHandler::new(handler) }
    }

    pub(crate) fn patch<T>(path: &'static str, handler: impl ApiHandler<T>) -> RouteDraft {
        RouteDraft { method: Method::PATCH, path, handler: ErasedHandler::new(handler) }
    }

    pub(crate) fn delete<T>(path: &'static str, handler: impl ApiHandler<T>) -> RouteDraft {
        RouteDraft { method: Method::DELETE, path, handler: ErasedHandler::new(handler) }
    }

    /// Sets how requests are audited, instead of [`Audit::Change`]. Reads are never audited.
    pub(crate) fn audit(self, audit: Audit) -> Self {
        Self { audit, ..self }
    }

    /// Sets the function that describes the route in the OpenAPI document.
    pub(crate) fn describe(self, describe: fn(Operation) -> Operation) -> Self {
        Self { describe, ..self }
    }
}

impl Handler<(), App> for Route {
    type Future = ResponseFuture;

    fn call(self, request: Request, app: App) -> ResponseFuture {
        let handler = self.handler.0;
        let Access::Key(scope, visibility) = self.access else { return handler(request, app) };
        let (mut parts, body) = request.into_parts();
        async move {
            if let Err(problem) = authorize(scope, visibility, &mut parts, &app).await {
                return problem.into_response();
            }
            handler(Request::from_parts(parts, body), app).await
        }
        .boxed()
    }
}

/// Becomes a [`Route`] once it states who may call it.
pub(crate) struct RouteDraft {
    method: Method,
    path: &'static str,
    handler: ErasedHandler,
}

impl RouteDraft {
    /// Requires an API key with `scope`.
    pub(crate) fn access(self, scope: Scope, visibility: Visibility) -> Route {
        self.finish(Access::Key(scope, visibility))
    }

    /// Requires no key.
    pub(crate) fn open(self) -> Route {
        self.finish(Access::Open)
    }

    /// Requires no key, and applies no limit.
    pub(crate) fn probe(self) -> Route {
        self.finish(Access::Probe)
    }

    /// Serves the devices of a hub. API keys do not apply.
    #[cfg(feature = "sql")]
    pub(crate) fn for_devices(self, credential: DeviceCredential) -> Route {
        self.finish(Access::Device(credential))
    }

    fn finish(self, access: Access) -> Route {
        let Self { method, path, handler } = self;
        Route { method, path, access, audit: Audit::Change, describe: |operation| operation, handler }
    }
}

type ResponseFuture = BoxFuture<'static, Response>;

/// An async function whose parameters are extractors.
pub(crate) trait ApiHandler<T>: Handler<T, App, Future = ResponseFuture> {}

impl<T, H: Handler<T, App, Future = ResponseFuture>> ApiHandler<T> for H {}

/// Any handler. axum wraps each type of handler in a dozen generic services, and for each of them the compiler proves
/// again that the handler's future is `Send`.
#[derive(Clone)]
pub(crate) struct ErasedHandler(Arc<dyn Fn(Request, App) -> ResponseFuture + Send + Sync>);

impl ErasedHandler {
    pub(crate) fn new<T>(handler: impl ApiHandler<T>) -> Self {
        Self(Arc::new(move |request, app| handler.clone().call(request, app)))
    }
}

impl Handler<(), App> for ErasedHandler {
    type Future = ResponseFuture;

    fn call(self, request: Request, app: App) -> ResponseFuture {
        (self.0)(request, app)
    }
}
