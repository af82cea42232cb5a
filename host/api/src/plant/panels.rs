//! Handlers for panels. Each serves only what the document of the panel names, so that a key for a panel reaches no more.

use std::sync::Arc;

use axum::{
    Extension,
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use futures_util::StreamExt;
use kailash_core::{Text, Value};
use kailash_edge::plant::{
    history::unknown_series,
    panels::{Panel, PressRequest},
};
use kailash_host_base::keys::Scope::{Execute, Read};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    alarms::{AlarmAccess, changes_alarm, takes_shelving},
    history::{self, PointsQuery, returns_points},
    panel_events::{self, returns_events},
    person,
};
use crate::{
    access::Visibility::ByPanel,
    audit::AuditTarget,
    body::RequestBody,
    caller::{Caller, denied},
    events::event_stream,
    flows::video::{returns_videos, video_events},
    openapi::Operation,
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
    streams::StreamPermit,
};

const PRESS: &str = "\
The status 200 says that the flow has stored the press. After a status from 400 to 499 the request has had no effect. \
After any other outcome, repeat it with the same `id`.";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/panels", list).access(Read, ByPanel).describe(|api| {
            api.named("listPanels", "List the panels of the running flows")
                .returns::<PanelList>(200, "The panels.")
        }),
        Route::get("/panels/{panel}/events", events).access(Read, ByPanel).describe(|api| {
            api.named("watchPanel", "Stream the layout, the values and the alarms of a panel")
                .with(returns_events)
                .with(panel_in_path)
        }),
        Route::get("/panels/{panel}/history", points).access(Read, ByPanel).describe(|api| {
            api.named("queryPanelHistory", "Read a series that a panel shows")
                .with(panel_in_path)
                .with(returns_points)
        }),
        Route::get("/panels/{panel}/video", video).access(Read, ByPanel).describe(|api| {
            api.named("watchPanelCameras", "Stream the frames of the cameras of a panel")
                .with(returns_videos)
                .with(panel_in_path)
        }),
        Route::get("/panels/{panel}/number", number).access(Read, ByPanel).describe(|api| {
            api.named("readPanelNumber", "Read a typed number as a press would, without sending it")
                .with(panel_in_path)
                .query::<TypedNumberQuery>()
                .returns::<TypedNumber>(200, "The field allows the number.")
        }),
        Route::post("/panels/{panel}/presses", press).access(Execute, ByPanel).describe(|api| {
            api.named("pressControl", "Press a control of a panel")
                .description(PRESS)
                .with(panel_in_path)
                .body::<PressRequest>()
                .example(
                    &json!({ "id": "5f1c0a", "name": "oven1.setpoint", "value": 180, "confirmed": true }),
                )
                .returns::<PressReceipt>(200, "The press counts.")
                .error(409, "The press has expired, the reading of its machine is bad, or another press has had its id.")
                .error(503, "The flow has not confirmed the press, which may count.")
        }),
        Route::post("/panels/{panel}/alarms/{id}/acknowledge", acknowledge)
            .access(Execute, ByPanel)
            .describe(|api| {
                api.named("acknowledgePanelAlarm", "Acknowledge an alarm that a panel lists")
                    .with(panel_in_path)
                    .with(changes_alarm)
            }),
        Route::post("/panels/{panel}/alarms/{id}/shelve", shelve).access(Execute, ByPanel).describe(|api| {
            api.named("shelvePanelAlarm", "Shelve an alarm that a panel lists")
                .with(panel_in_path)
                .with(changes_alarm)
                .with(takes_shelving)
        }),
    ]
}

fn panel_in_path(api: Operation) -> Operation {
    api.path::<String>("panel", "The name of the panel.").error(404, "No running flow has this panel.")
}

/// The panels of a host.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Panels")]
struct PanelList {
    /// By name.
    panels: Vec<ListedPanel>,
}

/// A panel.
#[derive(Serialize, JsonSchema)]
struct ListedPanel {
    /// The name. Its page is `/panel/NAME`.
    name: Text,
    /// The heading.
    title: Text,
    /// The flow that has it.
    flow: Text,
}

/// The query parameters for reading a typed number.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TypedNumberQuery {
    /// The name of the number field.
    name: String,
    /// The position of its widget, if several have that name.
    widget: Option<usize>,
    /// What a person has typed, such as `21,5`.
    text: String,
}

/// What a typed text means.
#[derive(Serialize, JsonSchema)]
struct TypedNumber {
    /// The number that a press with this text sends.
    #[schemars(with = "f64")]
    value: Value,
}

/// Says that a press counts.
#[derive(Serialize, JsonSchema)]
struct PressReceipt {
    /// The id of the request.
    id: Text,
    /// Whether an earlier request had this id, so that this one has sent nothing.
    is_repeat: bool,
}

/// Returns the panel `name`, if the caller may see it.
fn panel_of(app: &App, caller: &Caller, name: &str) -> Result<Arc<Panel>, Problem> {
    caller.check_may_see_values(false)?;
    if !caller.can_see_panel(name) {
        return Err(denied("key.panel", format!("the API key does not list the panel `{name}`")));
    }

    let panel = app.0.host.plant.panels.get(name)?;
    if !caller.can_see_workflow(&panel.spec.flow) {
        return Err(denied(
            "key.workflow",
            format!("the API key does not list the flow of the panel `{name}`"),
        ));
    }
    Ok(panel)
}

async fn list(caller: Caller, State(app): State<App>) -> Result<Response, Problem> {
    let mut panels = Vec::new();
    for panel in app.0.host.plant.panels.all() {
        let spec = &panel.spec;
        if caller.can_see_panel(&spec.name) && caller.can_see_workflow(&spec.flow) {
            panels.push(ListedPanel {
                name: spec.name.clone(),
                title: spec.title.clone(),
                flow: spec.flow.clone(),
            });
        }
    }
    json_response(StatusCode::OK, &PanelList { panels })
}

async fn events(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let panel = panel_of(&app, &caller, &name)?;
    let permit = StreamPermit::acquire(&app, &caller)?;
    Ok(event_stream(permit, panel_events::stream(app.0.host.plant.clone(), panel, &caller)))
}

async fn points(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    query: Result<Query<PointsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let query = parse_query(query)?;
    if !panel_of(&app, &caller, &name)?.shows_series(&query.name) {
        return Err(unknown_series(&query.name).into());
    }
    history::answer(app.0.host.plant.history.clone(), query).await
}

async fn video(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let panel = panel_of(&app, &caller, &name)?;
    let frames = video_events(&app.0.host, &panel.spec.flow, |node| panel.shows_camera(node))?;
    let permit = StreamPermit::acquire(&app, &caller)?;
    Ok(event_stream(permit, frames.take_until(async move { panel.closed().await })))
}

async fn number(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    query: Result<Query<TypedNumberQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let panel = panel_of(&app, &caller, &name)?;
    let query = parse_query(query)?;

    let value = panel.read_number(&query.name, query.widget, query.text.into())?;
    json_response(StatusCode::OK, &TypedNumber { value })
}

async fn press(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    Extension(audit): Extension<AuditTarget>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let panel = panel_of(&app, &caller, &name)?;
    let request: PressRequest = body.json()?;

    // A press that is refused, or whose client leaves, is audited with its value too.
    audit.set(format!("{name}: {} = {}", request.name, request.value.preview()));
    let (press, is_repeat) = panel.press(&request, person(&caller), &app.0.host.plant.history).await?;

    let repeat = if is_repeat { " (repeated, not sent again)" } else { "" };
    audit.set(format!("{name}: {}{repeat}", press.content()));
    json_response(StatusCode::OK, &PressReceipt { id: press.id, is_repeat })
}

async fn acknowledge(
    caller: Caller,
    State(app): State<App>,
    PathParams((name, id)): PathParams<(String, u64)>,
) -> Result<Response, Problem> {
    let panel = panel_of(&app, &caller, &name)?;
    let sees_flow = |flow: &str| panel.shows_alarms_of(flow) && caller.can_see_workflow(flow);
    AlarmAccess { app: &app, caller: &caller, sees_flow }.acknowledge(id).await
}

async fn shelve(
    caller: Caller,
    State(app): State<App>,
    PathParams((name, id)): PathParams<(String, u64)>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let panel = panel_of(&app, &caller, &name)?;
    let sees_flow = |flow: &str| panel.shows_alarms_of(flow) && caller.can_see_workflow(flow);
    AlarmAccess { app: &app, caller: &caller, sees_flow }.shelve(id, &body).await
}
