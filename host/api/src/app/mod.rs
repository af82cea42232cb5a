//! The topics of the API and the router that serves them.

mod document;
#[cfg(test)]
mod tests;
mod workflow_operations;

use std::{collections::HashMap, sync::Arc};

use axum::{
    Extension, Router,
    http::StatusCode,
    middleware::from_fn_with_state,
    routing::{MethodFilter, on},
};
use kailash_core::Error;

use crate::{
    guard::{RouteTable, guard},
    page,
    problem::Problem,
    route::{ErasedHandler, Route, Topic},
    state::App,
    workflows::{TRIAL_PATH, TrialRunner},
};

/// The topics of every host, in the order of the OpenAPI document.
const TOPICS: &[Topic] = &[
    crate::workflows::TOPIC,
    crate::execute::TOPIC,
    crate::runs::TOPIC,
    crate::flows::TOPIC,
    crate::plant::TOPIC,
    crate::schedules::TOPIC,
    crate::functions::TOPIC,
    crate::placement::TOPIC,
    crate::rollouts::TOPIC,
    crate::migrations::TOPIC,
    crate::artifacts::TOPIC,
    crate::data::TOPIC,
    #[cfg(feature = "sql")]
    crate::hub::TOPIC,
    #[cfg(feature = "sql")]
    crate::hub::UPLINK_TOPIC,
    crate::monitor::TOPIC,
    crate::events::TOPIC,
    crate::cluster::TOPIC,
    crate::nodes::TOPIC,
    crate::system::TOPIC,
    document::TOPIC,
];

fn topics(is_device: bool) -> impl Iterator<Item = Topic> {
    TOPICS.iter().copied().chain(is_device.then_some(crate::device::TOPIC))
}

/// Builds the router for the API and the web UI.
pub(crate) fn router(app: App, trials: Option<TrialRunner>) -> Router {
    let mut router = Router::new();
    let mut by_path = HashMap::<_, Vec<Route>>::new();
    for route in topics(app.0.host.device.is_some()).flat_map(Topic::all_routes).chain(page::routes()) {
        let Ok(method) = MethodFilter::try_from(route.method.clone()) else {
            unreachable!("routes have standard methods")
        };

        let mut handler = on(method, route.clone());
        // A layer around all routes would slow every request down.
        if route.path == TRIAL_PATH
            && let Some(trials) = trials
        {
            handler = handler.layer(Extension(trials));
        }

        router = router.route(route.path, handler);
        by_path.entry(route.path).or_default().push(route);
    }
    router
        .fallback(ErasedHandler::new(not_found))
        .method_not_allowed_fallback(ErasedHandler::new(method_not_allowed))
        .layer(from_fn_with_state(Arc::new(RouteTable { app: app.clone(), by_path }), guard))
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
