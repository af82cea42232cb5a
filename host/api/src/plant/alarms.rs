//! Handlers for the alarm list.

use std::time::Duration;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::Error;
use kailash_edge::plant::alarms::{Alarm, AlarmEvent, MAX_EVENTS, unknown_alarm};
use kailash_host_base::keys::Scope::{Execute, Read};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::person;
use crate::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::Caller,
    openapi::Operation,
    path::{PathParams, page_limit, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

const DEFAULT_EVENTS: usize = 100;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/alarms", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listAlarms", "List the alarms of the plant").returns::<AlarmList>(200, "The alarms.")
        }),
        Route::get("/alarms/events", events).access(Read, ByWorkflow).describe(|api| {
            api.named("listAlarmEvents", "List what has happened to alarms")
                .query::<EventsQuery>()
                .returns::<AlarmEventList>(200, "The events.")
        }),
        Route::post("/alarms/{id}/acknowledge", acknowledge)
            .access(Execute, ByWorkflow)
            .describe(|api| api.named("acknowledgeAlarm", "Acknowledge an alarm").with(changes_alarm)),
        Route::post("/alarms/{id}/shelve", shelve).access(Execute, ByWorkflow).describe(|api| {
            api.named("shelveAlarm", "Silence an alarm for a time").with(changes_alarm).with(takes_shelving)
        }),
    ]
}

/// The id of an alarm in a path. The schema of a plain `u64` would have no upper limit.
#[derive(JsonSchema)]
#[schemars(inline)]
#[expect(dead_code, reason = "only its schema is used")]
struct AlarmId(#[schemars(range(max = 9_007_199_254_740_991_u64))] u64);

pub(super) fn changes_alarm(api: Operation) -> Operation {
    api.path::<AlarmId>("id", "The id of the alarm.")
        .returns::<Alarm>(200, "The alarm, after the change is on disk.")
        .error(404, "The list has no such alarm.")
}

pub(super) fn takes_shelving(api: Operation) -> Operation {
    api.body::<ShelveRequest>().example(&json!({ "seconds": 3600 }))
}

/// The alarms of the plant.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Alarms")]
#[non_exhaustive]
pub struct AlarmList {
    /// The most urgent first.
    pub alarms: Vec<Alarm>,
}

/// What has happened to alarms.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "AlarmEvents")]
#[non_exhaustive]
pub struct AlarmEventList {
    /// The newest first.
    pub events: Vec<AlarmEvent>,
}

/// The query parameters of `GET /alarms/events`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct EventsQuery {
    /// The maximum number of events.
    #[schemars(range(min = 1, max = MAX_EVENTS), extend("default" = DEFAULT_EVENTS))]
    limit: Option<usize>,
}

/// A request to shelve an alarm.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ShelveRequest {
    /// For how long, up to a week. 0 ends the shelving.
    #[schemars(range(min = 0, max = 604_800))]
    seconds: f64,
}

/// Changes an alarm for a caller, who sees only the alarms of some flows.
pub(super) struct AlarmAccess<'a, F> {
    pub(super) app: &'a App,
    pub(super) caller: &'a Caller,
    pub(super) sees_flow: F,
}

impl<F: Fn(&str) -> bool> AlarmAccess<'_, F> {
    pub(super) async fn acknowledge(self, id: u64) -> Result<Response, Problem> {
        self.check(id)?;
        let alarm = self.app.0.host.plant.alarms.acknowledge(id, &person(self.caller)).await?;
        json_response(StatusCode::OK, &alarm)
    }

    pub(super) async fn shelve(self, id: u64, body: &RequestBody) -> Result<Response, Problem> {
        let Ok(duration) = Duration::try_from_secs_f64(body.json::<ShelveRequest>()?.seconds) else {
            return Err(Error::invalid("alarm.shelving", "`seconds` must be from 0 to 604800").into());
        };

        self.check(id)?;
        let alarm = self.app.0.host.plant.alarms.shelve(id, duration, &person(self.caller)).await?;
        json_response(StatusCode::OK, &alarm)
    }

    fn check(&self, id: u64) -> Result<(), Problem> {
        // The text of an alarm quotes values.
        self.caller.check_may_see_values(false)?;

        let alarms = self.app.0.host.plant.alarms.list();
        if !alarms.iter().any(|alarm| alarm.id == id && (self.sees_flow)(&alarm.flow)) {
            return Err(unknown_alarm(id).into());
        }
        Ok(())
    }
}

async fn list(caller: Caller, State(app): State<App>) -> Result<Response, Problem> {
    caller.check_may_see_values(false)?;

    let mut alarms = app.0.host.plant.alarms.list();
    alarms.retain(|alarm| caller.can_see_workflow(&alarm.flow));
    json_response(StatusCode::OK, &AlarmList { alarms })
}

async fn events(
    caller: Caller,
    State(app): State<App>,
    query: Result<Query<EventsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    caller.check_may_see_values(false)?;
    let limit = page_limit(parse_query(query)?.limit, DEFAULT_EVENTS, MAX_EVENTS)?;

    let (events, _) = app.0.host.plant.alarms.events_after(0);
    let visible = events.into_iter().rev().filter(|event| caller.can_see_workflow(&event.alarm.flow));
    json_response(StatusCode::OK, &AlarmEventList { events: visible.take(limit).collect() })
}

async fn acknowledge(
    caller: Caller,
    State(app): State<App>,
    PathParams(id): PathParams<u64>,
) -> Result<Response, Problem> {
    let sees_flow = |flow: &str| caller.can_see_workflow(flow);
    AlarmAccess { app: &app, caller: &caller, sees_flow }.acknowledge(id).await
}

async fn shelve(
    caller: Caller,
    State(app): State<App>,
    PathParams(id): PathParams<u64>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let sees_flow = |flow: &str| caller.can_see_workflow(flow);
    AlarmAccess { app: &app, caller: &caller, sees_flow }.shelve(id, &body).await
}
