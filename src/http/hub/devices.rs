//! Handlers for the devices of a hub, and for the hub as a whole.

use std::collections::BTreeMap;

use axum::{
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Result, Text};
use serde::Deserialize;

use super::{HostHub, off_executor, with_location};
use crate::{
    host::hub::DeviceQuery,
    http::{
        body::RequestBody,
        caller::{ManageAccess, ReadAccess},
        path::PathParams,
        problem::Problem,
        run_response::json_response,
        workflows::parse_query,
    },
};

/// The query parameters of `GET /devices`. Unlike a struct, pairs can hold `label` several times.
#[derive(Deserialize)]
#[serde(transparent)]
pub(super) struct ListDevicesQuery(Vec<(String, String)>);

impl ListDevicesQuery {
    fn parse(self) -> Result<DeviceQuery> {
        let mut labels = BTreeMap::<Text, Text>::new();
        let mut after = None;
        let mut limit = None;
        for (name, value) in self.0 {
            let invalid = |expected: &str| {
                Error::invalid("http.query", format!("`{name}` must be {expected}, not `{value:.80}`"))
                    .at(&name)
            };
            match name.as_str() {
                "label" => {
                    let (label, wanted) = value.split_once('=').ok_or_else(|| invalid("`KEY=VALUE`"))?;
                    if labels.insert(label.into(), wanted.into()).is_some() {
                        return Err(invalid("a different key each time"));
                    }
                }
                "after" => after = Some(value.as_str().into()),
                "limit" => limit = Some(value.parse().map_err(|_| invalid("a positive integer"))?),
                _ => {
                    let error = Error::invalid("http.query", format!("unknown parameter `{name:.80}`"));
                    return Err(error.with_hint("the parameters are `label`, `after` and `limit`"));
                }
            }
        }
        Ok(DeviceQuery { labels, after, limit })
    }
}

/// `GET /hub`
pub(super) async fn summary(_: ReadAccess, HostHub(hub): HostHub) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.summary().await?)
}

/// `POST /hub/backup`
pub(super) async fn backup(_: ManageAccess, HostHub(hub): HostHub) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.backup().await?)
}

/// `GET /devices`
pub(super) async fn list(
    _: ReadAccess,
    HostHub(hub): HostHub,
    params: Result<Query<ListDevicesQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let query = parse_query(params)?.parse()?;
    let page = hub.devices(&query).await?;
    off_executor(move || json_response(StatusCode::OK, &page)).await?
}

/// `POST /devices`
pub(super) async fn add(
    _: ManageAccess,
    HostHub(hub): HostHub,
    body: RequestBody,
) -> Result<Response, Problem> {
    let credentials = hub.add_device(body.json()?).await?;
    let response = json_response(StatusCode::CREATED, &credentials)?;
    Ok(with_location(response, format!("/devices/{}", credentials.device)))
}

/// `POST /devices/codes`
pub(super) async fn create_code(
    _: ManageAccess,
    HostHub(hub): HostHub,
    body: RequestBody,
) -> Result<Response, Problem> {
    let code = hub.create_code(body.json()?).await?;
    Ok(with_location(json_response(StatusCode::CREATED, &code)?, format!("/devices/{}", code.device)))
}

/// `GET /devices/{name}`
pub(super) async fn get(
    _: ReadAccess,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.device(&name).await?)
}

/// `PATCH /devices/{name}`
pub(super) async fn update(
    _: ManageAccess,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    body: RequestBody,
) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.update_device(&name, body.json()?).await?)
}

/// `POST /devices/{name}/revoke`
pub(super) async fn revoke(
    _: ManageAccess,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.revoke(&name).await?)
}

/// `DELETE /devices/{name}`
pub(super) async fn remove(
    _: ManageAccess,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
) -> Result<StatusCode, Problem> {
    hub.remove_device(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
