//! Handlers that cache, list, show and remove the pipelines of a device.

use axum::{
    extract::State,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::{Error, Map, Value, secrets::mask_json};
use kailash_host_base::keys::Scope::{Manage, Read};
use kailash_host_devices::device::CachedPipeline;
use kailash_nodes::pipeline::Includes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{
    detached, device_of,
    problem::{DeviceProblem, MALFORMED},
    results::members_of,
};
use crate::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::Caller,
    openapi::{Operation, ROLLED_OUT, reference},
    path::PathParams,
    route::Route,
    run_response::json_response,
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/pipelines", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listCachedPipelines", "List the cached pipelines")
                .returns::<CachedPipelineList>(200, "The pipelines, by name.")
        }),
        Route::post("/pipelines", cache).access(Manage, ByWorkflow).describe(|api| {
            api.named("cachePipeline", "Cache a pipeline")
                .description("Replaces a pipeline of the same name, and copies the pipelines that it needs.")
                .body::<CacheRequest>()
                .returns::<PipelineResponse<'_>>(200, "The pipeline is stored and can run.")
                .error(400, MALFORMED)
                .error(409, ROLLED_OUT)
        }),
        Route::get("/pipelines/{name}", get).access(Read, ByWorkflow).describe(|api| {
            api.named("getCachedPipeline", "Get a cached pipeline with its document")
                .with(pipeline_in_path)
                .returns::<PipelineResponse<'_>>(200, "The pipeline. Secrets in `config` are masked.")
        }),
        Route::delete("/pipelines/{name}", remove).access(Manage, ByWorkflow).describe(|api| {
            api.named("removeCachedPipeline", "Remove a cached pipeline")
                .with(pipeline_in_path)
                .returns_empty(204, "The pipeline is removed. Its results stay.")
                .error(409, ROLLED_OUT)
        }),
    ]
}

pub(super) fn pipeline_in_path(api: Operation) -> Operation {
    api.parameter("path", "name", "The name of the pipeline.", reference("Name"))
        .error(404, "The device has no such pipeline.")
}

/// The pipelines that the device has.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "CachedPipelines")]
pub struct CachedPipelineList {
    /// Ordered by name.
    #[schemars(with = "Vec<PipelineResponse<'static>>")]
    pub pipelines: Vec<CachedPipeline>,
}

/// A pipeline that the device has.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "CachedPipeline")]
struct PipelineResponse<'a> {
    #[serde(flatten)]
    pipeline: &'a CachedPipeline,
    /// The name; only in the response to `POST /pipelines`.
    #[serde(skip_serializing_if = "Option::is_none")]
    cached: Option<&'a str>,
    /// The document; only in the response to `GET /pipelines/{name}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("type" = "object"))]
    config: Option<Json>,
}

/// The body of `POST /pipelines`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "CachePipeline")]
struct CacheRequest {
    /// The default is the pipeline's own.
    name: Option<String>,
    /// A pipeline of either dialect, or a workflow document.
    config: Map,
    /// The default is the pipeline's own.
    version: Option<String>,
    /// What the pipeline extends, calls or composes, by `NAME` or `NAME@VERSION`, besides the cached pipelines.
    #[serde(default)]
    #[schemars(extend("additionalProperties" = { "type": "object" }))]
    includes: Includes,
}

async fn list(caller: Caller, State(app): State<App>) -> Result<Response, DeviceProblem> {
    let mut pipelines = device_of(&app)?.pipelines();
    pipelines.retain(|pipeline| caller.can_see_workflow(&pipeline.name));
    Ok(json_response(StatusCode::OK, &CachedPipelineList { pipelines })?)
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
    let body = PipelineResponse { pipeline: &pipeline, cached: Some(pipeline.name.as_str()), config: None };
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
    let mut config = Json::from(members_of(&document)?);
    mask_json(&mut config);
    let body = PipelineResponse { pipeline: &pipeline, cached: None, config: Some(config) };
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
