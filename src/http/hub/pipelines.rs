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
    masking::mask_document,
    size_problem, with_location,
};
use crate::{
    host::{
        hub::{DraftError, PipelineSummary},
        runs::Submitter,
    },
    http::{
        body::RequestBody,
        caller::{Authorized, ManageAccess, ReadAccess},
        path::PathParams,
        problem::Problem,
        run_response::json_response,
        workflows::parse_query,
    },
};

/// Selects a version of a pipeline; the latest by default.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct VersionSelection {
    version: Option<u32>,
}

/// `GET /hub/pipelines`
pub(super) async fn list(_: ReadAccess, HostHub(hub): HostHub) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &json!({ "pipelines": hub.pipelines().await? }))
}

/// `GET /hub/pipelines/{name}`
pub(super) async fn get(
    Authorized(caller): ReadAccess,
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

/// `PUT /hub/pipelines/{name}`
pub(super) async fn put(
    _: ManageAccess,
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

/// `DELETE /hub/pipelines/{name}`
pub(super) async fn remove(
    _: ManageAccess,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
) -> Result<StatusCode, Problem> {
    hub.remove_pipeline(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /hub/pipelines/{name}/test`
pub(super) async fn test(
    Authorized(caller): ManageAccess,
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

/// `POST /hub/pipelines/{name}/publish`
pub(super) async fn publish(
    _: ManageAccess,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let VersionSelection { version } = optional_json(&body)?;
    published(&hub.publish(&name, version).await?)
}

/// `POST /hub/pipelines/{name}/rollback`
pub(super) async fn rollback(
    _: ManageAccess,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    published(&hub.rollback(&name).await?)
}

/// `PUT /hub/pipelines/{name}/assignment`
pub(super) async fn assign(
    _: ManageAccess,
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
