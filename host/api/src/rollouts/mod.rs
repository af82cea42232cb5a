//! Handlers that start, show and steer rollouts, and those of their targets. No response contains a payload.

#[cfg(feature = "sql")]
mod devices;
pub mod fleet;
pub mod sets;
mod start;

use axum::{
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_core::{Error, ErrorKind};
use kailash_host::sets::devices::DEVICES_KIND;
use kailash_host_base::keys::Scope::{Manage, Read};
use kailash_host_fleet::{
    placement::PlacedFlow,
    rollouts::{DocumentKind, RolloutStatus},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    access::Visibility::{ByWorkflow, WholeHost},
    caller::Caller,
    listing::Unreadable,
    openapi::{Operation, workflow_name},
    path::PathParams,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};

pub(crate) const TOPIC: Topic = Topic {
    name: "rollouts",
    description: "Bringing versions to many hosts, and the hosts that get them.",
    routes: &[routes, start::routes, sets::routes, fleet::routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/rollouts", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listRollouts", "List the latest rollout of each name")
                .returns::<RolloutList<RolloutStatus>>(200, "The rollouts, and the versions of placed flows.")
        }),
        Route::get("/rollouts/{kind}/{name}", get).access(Read, ByWorkflow).describe(|api| {
            api.named("getRollout", "Get the status of a rollout and its hosts").with(returns_status)
        }),
        Route::delete("/rollouts/{kind}/{name}", remove).access(Manage, ByWorkflow).describe(|api| {
            api.named("removeRollout", "Delete a rollout, and its versions on all hosts")
                .description(
                    "Each host returns to what it had under the name before the first rollout, if \
                     anything.",
                )
                .with(rollout_in_path)
                .returns_empty(204, "The rollout was deleted.")
        }),
        Route::post("/rollouts/{kind}/{name}/pause", pause).access(Manage, ByWorkflow).describe(|api| {
            api.named("pauseRollout", "Stop further hosts from switching").with(returns_status)
        }),
        Route::post("/rollouts/{kind}/{name}/resume", resume).access(Manage, ByWorkflow).describe(|api| {
            api.named("resumeRollout", "Continue a paused or failed rollout").with(returns_status)
        }),
        Route::post("/rollouts/{kind}/{name}/undo", undo).access(Manage, ByWorkflow).describe(|api| {
            api.named("undoRollout", "Return all hosts to the previous version").with(returns_status)
        }),
        Route::post("/rollouts/{kind}/{name}/skip/{device}", skip).access(Manage, WholeHost).describe(
            |api| api.named("skipDevice", "Leave a device out of the rollouts of a set").with(acts_on_device),
        ),
        Route::post("/rollouts/{kind}/{name}/retry/{device}", retry).access(Manage, WholeHost).describe(
            |api| api.named("retryDevice", "Let a failed or skipped device try again").with(acts_on_device),
        ),
    ]
}

fn acts_on_device(api: Operation) -> Operation {
    api.with(returns_status).path::<String>("device", "The name of the device.")
}

fn rollout_in_path(api: Operation) -> Operation {
    let kinds = json!({ "enum": ["workflow", "flow", "pipeline", "function", "set", DEVICES_KIND] });
    api.parameter("path", "kind", "What is rolled out.", kinds)
        .path::<String>("name", "Its name.")
        .error(404, "There is no such rollout.")
}

fn returns_status(mut api: Operation) -> Operation {
    // A status repeats the options of its request, and this form of the schema has their defaults.
    let status = api.request_schema::<RolloutStatus>();
    api.with(rollout_in_path)
        .returns_as(200, "The status of the rollout.", "application/json", status)
        .error(409, "The state of the rollout does not allow this, or this release cannot read it.")
}

/// All rollouts.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Rollouts")]
pub struct RolloutList<R> {
    /// Ordered by kind and name.
    pub rollouts: Vec<R>,
    /// The placed flows, which `PUT /flows/{name}` updates part by part.
    pub placed_flows: Vec<PlacedFlowVersion>,
    /// The rollouts that cannot be read, by kind and name, if there are any.
    #[serde(default, skip_serializing_if = "Unreadable::is_empty")]
    pub unreadable: Unreadable,
}

/// How far the update of a placed flow has come.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PlacedFlowVersion {
    /// The name of the flow.
    #[schemars(schema_with = "workflow_name")]
    pub name: String,
    /// Its status.
    pub status: String,
    /// Its newest version.
    pub version: u32,
    /// The number of its parts.
    pub parts: usize,
    /// The number of parts that run that version.
    pub updated_parts: usize,
}

/// The kind and the name in a path.
type RolloutPath = PathParams<(String, String)>;

/// The same, and a device.
type RolloutDevicePath = PathParams<(String, String, String)>;

enum RolloutAction {
    Show,
    Pause,
    Resume,
    Undo,
    Skip(String),
    Retry(String),
}

async fn list(caller: Caller, State(app): State<App>) -> Result<Response, Problem> {
    let host = &app.0.host;
    let (rollouts, placed) = tokio::join!(host.rollouts.list(), host.placement.flows());
    #[cfg(feature = "sql")]
    let to_devices = devices::list(host).await;
    #[cfg(not(feature = "sql"))]
    let to_devices = Ok::<_, Error>(Vec::new());
    let mut unreadable = host.rollouts.unreadable(|kind, name| can_see(&caller, kind, name));
    // The database of a hub may be down while its host works.
    let to_devices =
        to_devices.map_err(|error| unreadable.push((DEVICES_KIND.into(), error))).unwrap_or_default();
    let visible =
        to_devices.into_iter().chain(rollouts?).filter(|status| can_see(&caller, &status.kind, &status.name));
    let rollouts: Vec<_> = visible.map(|status| redact(status, &caller)).collect();
    let placed = placed.iter().filter(|placed| caller.can_see_workflow(&placed.flow.name));
    let placed_flows = placed.map(placed_version).collect();
    let unreadable = unreadable.into_iter().map(|(name, error)| (name, (&error).into())).collect();
    json_response(StatusCode::OK, &RolloutList { rollouts, placed_flows, unreadable })
}

async fn get(caller: Caller, State(app): State<App>, path: RolloutPath) -> Result<Response, Problem> {
    act(&app, &caller, path, RolloutAction::Show).await
}

async fn remove(State(app): State<App>, PathParams((kind, name)): RolloutPath) -> Result<Response, Problem> {
    match kind.as_str() {
        #[cfg(feature = "sql")]
        DEVICES_KIND => devices::remove(&app.0.host, &name).await?,
        kind => app.0.host.rollouts.remove(kind, &name).await?,
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn pause(caller: Caller, State(app): State<App>, path: RolloutPath) -> Result<Response, Problem> {
    act(&app, &caller, path, RolloutAction::Pause).await
}

async fn resume(caller: Caller, State(app): State<App>, path: RolloutPath) -> Result<Response, Problem> {
    act(&app, &caller, path, RolloutAction::Resume).await
}

async fn undo(caller: Caller, State(app): State<App>, path: RolloutPath) -> Result<Response, Problem> {
    act(&app, &caller, path, RolloutAction::Undo).await
}

async fn skip(caller: Caller, State(app): State<App>, path: RolloutDevicePath) -> Result<Response, Problem> {
    let PathParams((kind, name, device)) = path;
    act(&app, &caller, PathParams((kind, name)), RolloutAction::Skip(device)).await
}

async fn retry(caller: Caller, State(app): State<App>, path: RolloutDevicePath) -> Result<Response, Problem> {
    let PathParams((kind, name, device)) = path;
    act(&app, &caller, PathParams((kind, name)), RolloutAction::Retry(device)).await
}

async fn act(
    app: &App,
    caller: &Caller,
    PathParams((kind, name)): RolloutPath,
    action: RolloutAction,
) -> Result<Response, Problem> {
    if !can_see(caller, &kind, &name) {
        let message =
            "the API key is restricted to certain workflows, and this rollout belongs to none of them";
        return Err(Error::new(ErrorKind::Denied, "key.workflow", message).into());
    }
    let host = &app.0.host;
    let status = match action {
        #[cfg(feature = "sql")]
        _ if kind == DEVICES_KIND => devices::act(host, &name, action).await,
        RolloutAction::Show => host.rollouts.status(&kind, &name).await,
        RolloutAction::Pause => host.rollouts.pause(&kind, &name).await,
        RolloutAction::Resume => host.rollouts.resume(&kind, &name).await,
        RolloutAction::Undo => host.rollouts.undo(&kind, &name).await,
        RolloutAction::Skip(device) | RolloutAction::Retry(device) => {
            let message = format!("a rollout of the kind {kind:?} has no device {device:?}");
            Err(Error::missing("rollout.not_found", message).with_hint("name the rollout as `devices/SET`"))
        }
    };
    respond(status?, caller)
}

/// A function or a set is no workflow, so a key that lists its workflows does not see it.
fn can_see(caller: &Caller, kind: &str, name: &str) -> bool {
    match DocumentKind::named(kind) {
        Some(_) => caller.can_see_workflow(name),
        None => !caller.has_workflow_list(),
    }
}

fn respond(status: RolloutStatus, caller: &Caller) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &redact(status, caller))
}

/// Removes messages, which may quote values, if the caller may not read outputs.
fn redact(mut status: RolloutStatus, caller: &Caller) -> RolloutStatus {
    if !caller.can_see_outputs() {
        status.reason = None;
        status.hosts.iter_mut().for_each(|host| host.error = None);
    }
    status
}

fn placed_version(PlacedFlow { flow, parts, .. }: &PlacedFlow) -> PlacedFlowVersion {
    PlacedFlowVersion {
        name: flow.name.to_string(),
        status: flow.standing.as_str().to_owned(),
        version: flow.version,
        parts: parts.len(),
        updated_parts: parts.iter().filter(|part| part.version == Some(flow.version)).count(),
    }
}
