//! Handlers for the devices of a hub, and for the hub as a whole.

use std::collections::BTreeMap;

use axum::{
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Result, Text};
use kailash_host_base::keys::Scope::{Manage, Read};
use kailash_host_devices::{
    hub::{
        CodeRequest, DEFAULT_PAGE_SIZE, DevicePage, DeviceQuery, DeviceSummary, DeviceUpdate, EnrolmentCode,
        HubBackup, HubSummary, MAX_PAGE_SIZE, NewDevice,
    },
    uplink::DeviceCredentials,
};
use schemars::JsonSchema;

use super::{HostHub, on_device, on_hub, with_location};
use crate::{
    access::Visibility::WholeHost,
    body::RequestBody,
    caller::Caller,
    device_gate::off_executor,
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/devices", list).access(Read, WholeHost).describe(|api| {
            api.named("listDevices", "List devices, ordered by name")
                .with(on_hub)
                .query::<ListDevicesQuery>()
                .returns::<DevicePage>(200, "A page of devices.")
        }),
        Route::post("/devices", add).access(Manage, WholeHost).describe(|api| {
            api.named("addDevice", "Create a device with a key, without enrolment")
                .with(on_hub)
                .body::<NewDevice>()
                .returns::<DeviceCredentials>(201, "The key, which the hub cannot show again.")
                .error(409, "The device exists.")
        }),
        Route::post("/devices/codes", create_code).access(Manage, WholeHost).describe(|api| {
            api.named("createEnrolmentCode", "Create a one-time code with which a device enrols")
                .with(on_hub)
                .description(
                    "The device is created if necessary. For an existing one, enrolment replaces its key.",
                )
                .body::<CodeRequest>()
                .returns::<EnrolmentCode>(201, "The code, which the hub cannot show again.")
        }),
        Route::get("/devices/{name}", get).access(Read, WholeHost).describe(|api| {
            api.named("getDevice", "Get a device")
                .with(on_device)
                .returns::<DeviceSummary>(200, "The device.")
        }),
        Route::patch("/devices/{name}", update).access(Manage, WholeHost).describe(|api| {
            api.named("updateDevice", "Change the labels, the position or the expiry of a device")
                .with(on_device)
                .body::<DeviceUpdate>()
                .returns::<DeviceSummary>(200, "The device.")
        }),
        Route::delete("/devices/{name}", remove).access(Manage, WholeHost).describe(|api| {
            api.named("removeDevice", "Delete a device with its key, results and entries")
                .with(on_device)
                .returns_empty(204, "The device is deleted.")
        }),
        Route::post("/devices/{name}/revoke", revoke).access(Manage, WholeHost).describe(|api| {
            api.named("revokeDevice", "Revoke the key of a device, and keep its results")
                .with(on_device)
                .returns::<DeviceSummary>(200, "The device.")
        }),
        Route::get("/hub", summary).access(Read, WholeHost).describe(|api| {
            api.named("getHub", "Count the devices, results and pipelines of the hub")
                .with(on_hub)
                .returns::<HubSummary>(200, "The counts.")
        }),
        Route::post("/hub/backup", backup).access(Manage, WholeHost).describe(|api| {
            api.named("backUpHub", "Write a consistent copy of the hub's SQLite database")
                .with(on_hub)
                .returns::<HubBackup>(200, "The file, on the hub's disk.")
                .error(422, "The database is PostgreSQL, which has its own tools.")
        }),
    ]
}

/// The query parameters of `GET /devices`.
#[derive(JsonSchema)]
struct ListDevicesQuery {
    /// A label that a device must have, as `KEY=VALUE`.
    #[schemars(rename = "label", with = "Option<Vec<String>>", inner(pattern("=")))]
    labels: BTreeMap<Text, Text>,
    /// The `next` of the previous page.
    after: Option<Text>,
    /// The size of the page.
    #[schemars(range(min = 1, max = MAX_PAGE_SIZE), extend("default" = DEFAULT_PAGE_SIZE))]
    limit: Option<usize>,
    /// Whether only devices with a problem are listed.
    sick: Option<bool>,
}

impl ListDevicesQuery {
    /// Reads pairs, because a derived `Deserialize` rejects a second `label`.
    fn parse(pairs: Vec<(String, String)>) -> Result<Self> {
        let mut labels = BTreeMap::<Text, Text>::new();
        let mut after = None;
        let mut limit = None;
        let mut sick = None;
        for (name, value) in pairs {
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
                "sick" => sick = Some(value.parse().map_err(|_| invalid("`true` or `false`"))?),
                _ => {
                    let error = Error::invalid("http.query", format!("unknown parameter `{name:.80}`"));
                    return Err(error.with_hint("the parameters are `label`, `sick`, `after` and `limit`"));
                }
            }
        }
        Ok(Self { labels, after, limit, sick })
    }
}

async fn summary(HostHub(hub): HostHub) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.summary().await?)
}

async fn backup(HostHub(hub): HostHub) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.backup().await?)
}

async fn list(
    caller: Caller,
    HostHub(hub): HostHub,
    params: Result<Query<Vec<(String, String)>>, QueryRejection>,
) -> Result<Response, Problem> {
    let ListDevicesQuery { labels, after, limit, sick } = ListDevicesQuery::parse(parse_query(params)?)?;
    let mut query = DeviceQuery::default();
    query.labels = labels;
    query.after = after;
    query.limit = limit;
    query.only_sick = sick.unwrap_or_default();
    let mut page = hub.devices(&query).await?;
    page.devices.iter_mut().for_each(|device| redact(device, &caller));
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

async fn get(
    caller: Caller,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let mut device = hub.device(&name).await?;
    redact(&mut device, &caller);
    json_response(StatusCode::OK, &device)
}

/// Removes messages, which may quote values, if the caller may not read outputs.
fn redact(device: &mut DeviceSummary, caller: &Caller) {
    let sets = device.report.as_mut().and_then(|report| report.sets.as_mut());
    if let Some(sets) = sets.filter(|_| !caller.can_see_outputs()) {
        sets.values_mut().for_each(|set| set.detail = None);
    }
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
