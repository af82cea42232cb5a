//! Handlers that cache, list, show and remove the pipelines of a device.

use axum::{
    extract::State,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::{Error, Map, Value, secrets::mask_json};
use kailash_nodes::pipeline::Includes;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{detached, device_of, problem::DeviceProblem, results::members_of};
use crate::{
    host::keys::Scope::{Manage, Read},
    http::{
        access::Visibility::ByWorkflow, body::RequestBody, caller::Caller, path::PathParams, route::Route,
        run_response::json_response, state::App,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/pipelines", list).access(Read, ByWorkflow),
        Route::post("/pipelines", cache).access(Manage, ByWorkflow),
        Route::get("/pipelines/{name}", get).access(Read, ByWorkflow),
        Route::delete("/pipelines/{name}", remove).access(Manage, ByWorkflow),
    ]
}

/// The body of `POST /pipelines`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CacheRequest {
    /// The default is the pipeline's own.
    name: Option<String>,
    /// The pipeline.
    config: Map,
    /// The default is the pipeline's own.
    version: Option<String>,
    /// What the pipeline extends, calls or composes, besides the cached pipelines.
    #[serde(default)]
    includes: Includes,
}

async fn list(caller: Caller, State(app): State<App>) -> Result<Response, DeviceProblem> {
    let mut pipelines = device_of(&app)?.pipelines();
    pipelines.retain(|pipeline| caller.can_see_workflow(&pipeline.name));
    Ok(json_response(StatusCode::OK, &json!({ "pipelines": pipelines }))?)
}

async fn cache(State(app): State<App>, content: RequestBody) -> Result<Response, DeviceProblem> {
    let CacheRequest { name, config, version, includes } = content.json()?;
    let own_name = || config.get("name").and_then(Value::as_str).map(str::to_owned);
    let Some(name) = name.filter(|name| !name.is_empty()).or_else(own_name) else {
        let error = Error::invalid("http.json", "neither the request nor the pipeline has a `name`");
        return Err(error.at("name").into());
    };
    let device = device_of(&app)?.clone();
    let caching =
        async move { device.cache_pipeline(&name, config.into(), version.as_deref(), &includes).await };
    let pipeline = detached(caching).await?;
    let mut body = members_of(&pipeline)?;
    body.insert("cached".into(), pipeline.name.as_str().into());
    let mut response = json_response(StatusCode::OK, &body)?;
    // The audit log takes its target from this header.
    let location = HeaderValue::try_from(format!("/pipelines/{}", pipeline.name));
    response.headers_mut().extend(location.ok().map(|location| (header::LOCATION, location)));
    Ok(response)
}

async fn get(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, DeviceProblem> {
    let (pipeline, document) = device_of(&app)?.pipeline(&name)?;
    let mut body = members_of(&pipeline)?;
    let mut config = Json::from(members_of(&document)?);
    mask_json(&mut config);
    body.insert("config".into(), config);
    Ok(json_response(StatusCode::OK, &body)?)
}

async fn remove(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, DeviceProblem> {
    let device = device_of(&app)?.clone();
    detached(async move { device.remove_pipeline(&name).await }).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
