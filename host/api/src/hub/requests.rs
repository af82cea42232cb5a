//! Handlers with which an operator leaves a request for a device, and reads its answer.

use axum::{extract::State, http::StatusCode, response::Response};
use futures_util::FutureExt;
use kailash_core::{Error, Result, Text};
use kailash_host::lifecycle::Host;
use kailash_host_base::{
    audit::AuditEntry,
    keys::{Scope::Read, Scopes},
};
use kailash_host_devices::{
    hub::DeviceIdentity,
    uplink::{DeviceRequest, FlowAction, RequestAnswer, Requester},
};
use kailash_runtime::task;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::{HostHub, hub_of, with_location};
use crate::{
    access::Visibility::ByWorkflow,
    audit::{Audit, audit_device_request},
    body::RequestBody,
    caller::Caller,
    openapi::Operation,
    path::PathParams,
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

const ADD_DESCRIPTION: &str = "\
The device fetches the request at its next sync, if its `edge.hub_requests` allows it. The key also needs the scope of \
the same call on a host: `execute` to retry dead letters, and `manage` to remove them or to restart a flow.";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/devices/{device}/requests", add)
            .access(Read, ByWorkflow)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("addDeviceRequest", "Ask a device about its flows, or to repair one")
                    .description(ADD_DESCRIPTION)
                    .with(device_in_path)
                    .body::<NewRequest>()
                    .example(&json!({ "action": { "type": "restart_flow", "flow": "doors" } }))
                    .returns::<DeviceRequest>(202, "The request waits for the device.")
                    .error(409, "The device is revoked, shares its key, or has not synced with this release.")
            }),
        Route::get("/devices/{device}/requests/{id}", get).access(Read, ByWorkflow).describe(|api| {
            api.named("getDeviceRequest", "Get a request that this key has made, with its answer")
                .with(device_in_path)
                .path::<String>("id", "The id of the request.")
                .returns::<DeviceRequest>(200, "The request.")
        }),
    ]
}

/// The parameter is not called `name`, because that would be checked against the workflows of a key.
fn device_in_path(api: Operation) -> Operation {
    api.path::<String>("device", "The name of the device.")
        .error(404, "The host is not a hub, or there is no such device or request.")
}

/// What to ask of a device.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "WantedDeviceRequest")]
struct NewRequest {
    /// What the device does.
    action: FlowAction,
    /// The seconds within which it must begin, at most a day. The default is three sync intervals, or a minute.
    valid_s: Option<u64>,
}

fn requester_of(caller: &Caller) -> Requester {
    let Some(key) = &caller.key else {
        return Requester {
            key: Text::default(),
            scopes: Scopes::all(),
            workflows: None,
            hide_outputs: false,
        };
    };
    Requester {
        key: key.id.as_str().into(),
        scopes: key.scopes.clone(),
        workflows: key.restrictions.workflows.clone(),
        hide_outputs: key.restrictions.hide_outputs,
    }
}

async fn add(
    caller: Caller,
    HostHub(hub): HostHub,
    State(app): State<App>,
    PathParams(device): PathParams<String>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let NewRequest { action, valid_s } = body.json()?;
    caller.require(action.scope())?;
    if let Some(flow) = action.flow() {
        caller.require_workflow(flow)?;
    }

    let requester = requester_of(&caller);
    let address = caller.connection.address();
    let path = format!("/devices/{device}/requests");
    // In a task of its own, a request is audited even if the operator disconnects.
    let adding = task::spawn(async move {
        let request = hub.requests().add(&device, &action, &requester, valid_s).boxed().await?;
        let mut entry = audit_entry(format!("hub request {}", request.id), &device, &action, &requester);
        entry.address = Some(address);
        audit_device_request(&app.0.host.audit, &action, &requester, &entry).await;
        Ok::<_, Error>(request)
    });

    let request =
        adding.await.map_err(|error| Error::internal(format!("cannot store a request: {error}")))??;
    Ok(with_location(json_response(StatusCode::ACCEPTED, &request)?, format!("{path}/{}", request.id)))
}

async fn get(
    caller: Caller,
    HostHub(hub): HostHub,
    PathParams((device, id)): PathParams<(String, String)>,
) -> Result<Response, Problem> {
    let request = hub.requests().get(&device, &id, &requester_of(&caller).key).boxed().await?;
    json_response(StatusCode::OK, &request)
}

/// Stores and audits an answer, unless the hub has it already.
pub(super) async fn store_answer(host: &Host, device: &DeviceIdentity, answer: RequestAnswer) -> Result<()> {
    let route = format!("hub answer {}", answer.id);
    if let Some((action, requester, status)) = hub_of(host)?.requests().answer(device, answer).boxed().await?
    {
        let mut entry = audit_entry(route, device.name(), &action, &requester);
        entry.status = Some(status);
        audit_device_request(&host.audit, &action, &requester, &entry).await;
    }
    Ok(())
}

fn audit_entry<'r>(
    route: String,
    device: &str,
    action: &FlowAction,
    requester: &'r Requester,
) -> AuditEntry<'r> {
    let mut entry = AuditEntry::new(route, format!("{device}: {action}"));
    if !requester.key.is_empty() {
        entry.key = Some(requester.key.as_str().into());
    }
    entry
}
