//! Handlers for the pipelines of a hub: their versions, test runs, publication and assignment.

use axum::{
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;

use super::{
    HostHub,
    history::{fit_json, hide_message},
    with_location,
};
use crate::{
    host::{
        hub::{DraftError, PipelineSummary},
        keys::Scope::{Manage, Read},
        runs::Submitter,
    },
    http::{
        access::Visibility::WholeHost,
        body::RequestBody,
        caller::Caller,
        device_gate::size_problem,
        masking::mask_document,
        path::{PathParams, parse_query},
        problem::Problem,
        route::Route,
        run_response::json_response,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/hub/pipelines", list).access(Read, WholeHost),
        Route::get("/hub/pipelines/{name}", get).access(Read, WholeHost),
        Route::put("/hub/pipelines/{name}", put).access(Manage, WholeHost),
        Route::delete("/hub/pipelines/{name}", remove).access(Manage, WholeHost),
        Route::post("/hub/pipelines/{name}/test", test).access(Manage, WholeHost),
        Route::post("/hub/pipelines/{name}/publish", publish).access(Manage, WholeHost),
        Route::post("/hub/pipelines/{name}/rollback", rollback).access(Manage, WholeHost),
        Route::put("/hub/pipelines/{name}/assignment", assign).access(Manage, WholeHost),
    ]
}

/// Selects a version of a pipeline; the latest by default.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct VersionSelection {
    version: Option<u32>,
}

async fn list(HostHub(hub): HostHub) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &json!({ "pipelines": hub.pipelines().await? }))
}

async fn get(
    caller: Caller,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    params: Result<Query<VersionSelection>, QueryRejection>,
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
    let address = Some(caller.connection.address());
    let submitter =
        Submitter { key: caller.key.clone(), address, route: "POST /hub/pipelines/{name}/test".into() };
    let mut report = hub.test_pipeline_as(&name, optional_json(&body)?, submitter).await?;
    fit_json(&mut report.output);
    json_response(StatusCode::OK, &report)
}

async fn publish(
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let VersionSelection { version } = optional_json(&body)?;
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
