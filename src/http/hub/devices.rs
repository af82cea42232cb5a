//! Handlers for the devices of a hub, and for the hub as a whole.

use std::collections::BTreeMap;

use axum::{
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Result, Text};
use serde::Deserialize;

use super::{HostHub, with_location};
use crate::{
    host::{
        hub::DeviceQuery,
        keys::Scope::{Manage, Read},
    },
    http::{
        access::Visibility::WholeHost,
        body::RequestBody,
        device_gate::off_executor,
        path::{PathParams, parse_query},
        problem::Problem,
        route::Route,
        run_response::json_response,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/devices", list).access(Read, WholeHost),
        Route::post("/devices", add).access(Manage, WholeHost),
        Route::post("/devices/codes", create_code).access(Manage, WholeHost),
        Route::get("/devices/{name}", get).access(Read, WholeHost),
        Route::patch("/devices/{name}", update).access(Manage, WholeHost),
        Route::delete("/devices/{name}", remove).access(Manage, WholeHost),
        Route::post("/devices/{name}/revoke", revoke).access(Manage, WholeHost),
        Route::get("/hub", summary).access(Read, WholeHost),
        Route::post("/hub/backup", backup).access(Manage, WholeHost),
    ]
}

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

async fn summary(HostHub(hub): HostHub) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.summary().await?)
}

async fn backup(HostHub(hub): HostHub) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.backup().await?)
}

async fn list(
    HostHub(hub): HostHub,
    params: Result<Query<ListDevicesQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let query = parse_query(params)?.parse()?;
    let page = hub.devices(&query).await?;
    off_executor(move || json_response(StatusCode::OK, &page)).await?
}

async fn add(HostHub(hub): HostHub, body: RequestBody) -> Result<Response, Problem> {
    let credentials = hub.add_device(body.json()?).await?;
    let response = json_response(StatusCode::CREATED, &credentials)?;
    Ok(with_location(response, format!("/devices/{}", credentials.device)))
}

async fn create_code(HostHub(hub): HostHub, body: RequestBody) -> Result<Response, Problem> {
    let code = hub.create_code(body.json()?).await?;
    Ok(with_location(json_response(StatusCode::CREATED, &code)?, format!("/devices/{}", code.device)))
}

async fn get(HostHub(hub): HostHub, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.device(&name).await?)
}

async fn update(
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    body: RequestBody,
) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.update_device(&name, body.json()?).await?)
}

async fn revoke(HostHub(hub): HostHub, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.revoke(&name).await?)
}

async fn remove(HostHub(hub): HostHub, PathParams(name): PathParams<String>) -> Result<StatusCode, Problem> {
    hub.remove_device(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
