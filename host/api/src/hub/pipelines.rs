//! Handlers for the pipelines of a hub: their versions, test runs, publication and assignment.

use axum::{
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_host_base::keys::Scope::{Manage, Read};
use kailash_host_devices::hub::{
    DraftError, PipelineAssignment, PipelineDetails, PipelineDraft, PipelineSummary, PipelineVersion,
    TestReport, TestRequest, VersionNumberSchema,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    HostHub, MASKED,
    history::{fit_json, hide_message},
    on_hub, with_location,
};
use crate::{
    access::Visibility::WholeHost,
    body::RequestBody,
    caller::Caller,
    device_gate::size_problem,
    listing::Unreadable,
    masking::mask_document,
    openapi::Operation,
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/hub/pipelines", list).access(Read, WholeHost).describe(|api| {
            api.named("listHubPipelines", "List the pipelines of the hub")
                .with(on_hub)
                .returns::<HubPipelinesResponse>(200, "The pipelines, ordered by name.")
        }),
        Route::get("/hub/pipelines/{name}", get).access(Read, WholeHost).describe(|api| {
            api.named("getHubPipeline", "Get a pipeline with its versions and one document")
                .with(on_pipeline)
                .description(MASKED)
                .query::<HubPipelineQuery>()
                .returns::<PipelineDetails>(200, "The pipeline.")
        }),
        Route::put("/hub/pipelines/{name}", put).access(Manage, WholeHost).describe(|api| {
            api.named("putHubPipeline", "Add a draft version of a pipeline")
                .with(on_pipeline)
                .body::<PipelineDraft>()
                .returns::<PipelineVersion>(200, "The new version, or the latest if it has this content.")
                .error(409, "`base_version` is not the latest version.")
        }),
        Route::delete("/hub/pipelines/{name}", remove).access(Manage, WholeHost).describe(|api| {
            api.named("removeHubPipeline", "Delete a pipeline from the hub and its devices")
                .with(on_pipeline)
                .returns_empty(204, "The pipeline is deleted.")
        }),
        Route::post("/hub/pipelines/{name}/test", test).access(Manage, WholeHost).describe(|api| {
            api.named("testHubPipeline", "Run a version on the hub, with all its side effects")
                .with(on_pipeline)
                .body::<TestRequest>()
                .body_optional()
                .returns::<TestReport>(200, "The run has ended; see `passed`.")
        }),
        Route::post("/hub/pipelines/{name}/publish", publish).access(Manage, WholeHost).describe(|api| {
            api.named("publishHubPipeline", "Make a version the one that devices get")
                .with(on_pipeline)
                .body::<PublishPipelineRequest>()
                .body_optional()
                .returns::<PipelineSummary>(200, "The pipeline.")
                .error(409, "The version has not passed a test.")
        }),
        Route::post("/hub/pipelines/{name}/rollback", rollback).access(Manage, WholeHost).describe(|api| {
            api.named("rollBackHubPipeline", "Publish the previously published version again")
                .with(on_pipeline)
                .returns::<PipelineSummary>(200, "The pipeline.")
                .error(409, "No earlier version was published.")
        }),
        Route::put("/hub/pipelines/{name}/assignment", assign).access(Manage, WholeHost).describe(|api| {
            api.named("assignHubPipeline", "Choose the devices that get a pipeline")
                .with(on_pipeline)
                .body::<PipelineAssignment>()
                .returns::<PipelineSummary>(200, "The pipeline.")
        }),
    ]
}

fn on_pipeline(api: Operation) -> Operation {
    api.path::<String>("name", "The name of the pipeline.")
        .error(404, "The host is not a hub, or something that the request names does not exist.")
}

/// The query parameters of `GET /hub/pipelines/{name}`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct HubPipelineQuery {
    /// The version; the latest by default.
    #[schemars(with = "Option<VersionNumberSchema>")]
    version: Option<u32>,
}

/// The version to publish.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "WantedHubPublication")]
struct PublishPipelineRequest {
    /// The version; the latest by default.
    #[schemars(with = "Option<VersionNumberSchema>")]
    version: Option<u32>,
}

/// The pipelines of a hub.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "HubPipelines")]
pub struct HubPipelinesResponse {
    /// The pipelines.
    pub pipelines: Vec<PipelineSummary>,
    /// The pipelines that cannot be read, by name, if there are any.
    #[serde(default, skip_serializing_if = "Unreadable::is_empty")]
    pub unreadable: Unreadable,
}

async fn list(HostHub(hub): HostHub) -> Result<Response, Problem> {
    let mut response = HubPipelinesResponse { pipelines: Vec::new(), unreadable: Unreadable::new() };
    for (name, pipeline) in hub.list_pipelines().await? {
        match pipeline {
            Ok(pipeline) => response.pipelines.push(pipeline),
            Err(error) => drop(response.unreadable.insert(name.to_string(), (&error).into())),
        }
    }
    json_response(StatusCode::OK, &response)
}

async fn get(
    caller: Caller,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    params: Result<Query<HubPipelineQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let mut details = hub.pipeline(&name, parse_query(params)?.version).await?;
    details.includes.values_mut().chain([&mut details.document]).for_each(mask_document);
    if !caller.can_see_outputs() {
        let tests = details.versions.iter_mut().filter_map(|version| version.last_test.as_mut());
        tests.for_each(|test| hide_message(&mut test.error));
    }
    json_response(StatusCode::OK, &details)
}

async fn put(
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let version = hub.put_pipeline(&name, body.json()?).await.map_err(|error| match error {
        DraftError::Document(issues) => Problem::from(issues),
        DraftError::Hub(error) => size_problem(error),
    })?;
    let location = format!("/hub/pipelines/{name}?version={}", version.version);
    Ok(with_location(json_response(StatusCode::OK, &version)?, location))
}

async fn remove(HostHub(hub): HostHub, PathParams(name): PathParams<String>) -> Result<StatusCode, Problem> {
    hub.remove_pipeline(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn test(
    caller: Caller,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let mut report = hub.test_pipeline_as(&name, optional_json(&body)?, caller.submitter()).await?;
    fit_json(&mut report.output);
    json_response(StatusCode::OK, &report)
}

async fn publish(
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let PublishPipelineRequest { version } = optional_json(&body)?;
    published(&hub.publish(&name, version).await?)
}

async fn rollback(HostHub(hub): HostHub, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    published(&hub.rollback(&name).await?)
}

async fn assign(
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    body: RequestBody,
) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.assign(&name, body.json()?).await?)
}

/// The location puts the version that devices now get into the audit log.
fn published(summary: &PipelineSummary) -> Result<Response, Problem> {
    let version = summary.published.map(|version| format!("?version={version}")).unwrap_or_default();
    let location = format!("/hub/pipelines/{}{version}", summary.name);
    Ok(with_location(json_response(StatusCode::OK, summary)?, location))
}

fn optional_json<T: DeserializeOwned + Default>(body: &RequestBody) -> Result<T, Problem> {
    if body.bytes.is_empty() { Ok(T::default()) } else { body.json() }
}
