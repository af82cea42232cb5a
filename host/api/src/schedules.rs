//! Handlers for schedules.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use futures_util::FutureExt;
use kailash_core::{RunId, Value, exec::Timestamp};
use kailash_host_base::keys::Scope::{self, Execute, Read};
use kailash_host_fleet::schedules::{
    ListedSchedule, RequestedRun, ScheduleDefinition, machine::ScheduleFailure,
};
use kailash_host_runs::workflows::held_by_set;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::{Caller, HIDDEN_ERROR},
    listing::Unreadable,
    openapi::Operation,
    path::{PathParams, page_limit, parse_query},
    problem::Problem,
    rollouts::sets::{may_start_rollout, started_response},
    route::{Route, Topic},
    run_response::{RunResponse, json_response, with_status_location},
    state::App,
};

pub(crate) const TOPIC: Topic = Topic {
    name: "schedules",
    description: "Runs of workflows and functions at set times.",
    routes: &[routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/schedules", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listSchedules", "List the stored schedules and those of the config")
                .returns::<ScheduleList>(200, "The schedules, by name.")
        }),
        Route::get("/schedules/{schedule}", get).access(Read, ByWorkflow).describe(|api| {
            api.named("getSchedule", "Get a schedule").with(schedule_in_path).returns::<ScheduleResponse>(200, "The schedule.")
        }),
        Route::put("/schedules/{schedule}", put).access(Execute, ByWorkflow).describe(|api| {
            api.named("putSchedule", "Create or replace a schedule")
                .description(
                    "Its runs have the rights and limits of the caller's key. Without the scope `manage`, a key \
                     changes only its own schedules. An unchanged definition keeps its progress.",
                )
                .with(changes_schedule)
                .body::<ScheduleDefinition>()
                .example(&json!({ "workflow": "report", "cron": "30 6 * * *" }))
                .returns::<ScheduleResponse>(201, "The schedule is new.")
                .with(may_start_rollout)
                .error(404, "There is no such workflow or function.")
        }),
        Route::delete("/schedules/{schedule}", remove).access(Execute, ByWorkflow).describe(|api| {
            api.named("deleteSchedule", "Delete a schedule; an open run continues")
                .with(schedule_in_path).returns_empty(204, "It is deleted.").error(409, READ_ONLY)
        }),
        Route::post("/schedules/{schedule}/pause", set_paused::<true>).access(Execute, ByWorkflow).describe(|api| {
            api.named("pauseSchedule", "Pause a schedule; an open run continues").with(changes_schedule)
        }),
        Route::post("/schedules/{schedule}/resume", set_paused::<false>).access(Execute, ByWorkflow).describe(|api| {
            api.named("resumeSchedule", "Resume a schedule").with(changes_schedule)
        }),
        Route::get("/schedules/{schedule}/times", times).access(Read, ByWorkflow).describe(|api| {
            api.named("listScheduleTimes", "List the coming times of a schedule, or those since a past time")
                .with(schedule_in_path)
                .query::<TimesQuery>()
                .returns::<ScheduleTimes>(200, "The times.")
        }),
        Route::post("/schedules/{schedule}/run", run).access(Execute, ByWorkflow).describe(|api| {
            api.named("runSchedule", "Start a run of a schedule, for now or for a past time")
                .description(
                    "If the run of that time has failed, the new run is its retry, and repeats no side effect. The \
                     run changes neither the counts nor the next time of the schedule.",
                )
                .with(schedule_in_path)
                .body::<ScheduleRunBody>()
                .example(&json!({}))
                .returns::<RunResponse<'_>>(202, "The new run is in the journal.")
                .returns::<RunResponse<'_>>(200, "The time has this run already, and it has not failed.")
                .error(409, "The schedule has a run that has not ended, or the failed run cannot be retried.")
        }),
    ]
}

const READ_ONLY: &str = "The schedule comes from the config.";

fn schedule_in_path(api: Operation) -> Operation {
    let schema = json!({ "type": "string", "minLength": 1 });
    api.parameter("path", "schedule", "The name of the schedule.", schema)
        .error(404, "There is no such schedule.")
}

fn changes_schedule(api: Operation) -> Operation {
    api.with(schedule_in_path).returns::<ScheduleResponse>(200, "The schedule.").error(409, READ_ONLY)
}

/// The schedules.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Schedules")]
pub struct ScheduleList {
    /// Ordered by name.
    pub schedules: Vec<ScheduleResponse>,
    /// The schedules that cannot be read, by name, if there are any.
    #[serde(default, skip_serializing_if = "Unreadable::is_empty")]
    pub unreadable: Unreadable,
}

/// A schedule with its progress.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(title = "Schedule")]
pub struct ScheduleResponse {
    /// The name.
    pub name: String,
    /// A schedule of the config is read-only, and has no counts.
    #[schemars(extend("enum" = ["config", "stored"]))]
    pub source: String,
    /// `completed` and `failed` are final.
    #[schemars(extend("enum" = ["waiting", "running", "paused", "completed", "failed"]))]
    pub state: String,
    /// What it runs, and when.
    #[serde(flatten)]
    pub definition: ScheduleDefinition,
    /// The id of the API key that set it.
    key: Option<String>,
    /// When the next run or retry is due.
    pub next_run: Option<Timestamp>,
    /// The host that has an open run.
    running_on: Option<String>,
    /// When the last run started.
    last_run: Option<Timestamp>,
    /// The id of the last run of the latest occurrence; null if none of its attempts could start a run.
    #[schemars(with = "Option<String>")]
    pub last_run_id: Option<RunId>,
    /// The successful runs.
    pub run_count: Option<u64>,
    /// The failed runs since the last success.
    pub failures: Option<u32>,
    /// The error of the last run, unless a retry of that run has completed.
    pub last_error: Option<ScheduleFailure>,
}

/// Times of a schedule.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ScheduleTimes {
    /// Earliest first.
    pub times: Vec<Timestamp>,
}

const DEFAULT_TIMES: usize = 5;
/// The most times in one response.
pub const MAX_TIMES: usize = 1000;

/// The query parameters of `GET /schedules/{schedule}/times`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TimesQuery {
    /// List the times of the cron pattern from this time on, instead of the coming runs.
    since: Option<Timestamp>,
    /// The maximum number of times.
    #[schemars(range(min = 1, max = MAX_TIMES), extend("default" = DEFAULT_TIMES))]
    limit: Option<usize>,
}

/// The body of `POST /schedules/{schedule}/run`.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "ScheduleRun")]
pub struct ScheduleRunBody {
    /// The past time that the run is for, which `now()` yields; by default its start.
    pub time: Option<Timestamp>,
}

async fn times(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<TimesQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let TimesQuery { since, limit } = parse_query(params)?;
    let limit = page_limit(limit, DEFAULT_TIMES, MAX_TIMES)?;
    let schedule = app.0.host.schedules.get(&name, caller.key.as_deref()).await?;
    let times =
        since.map_or_else(|| Ok(schedule.next_times(limit)), |since| schedule.times_since(since, limit))?;
    json_response(StatusCode::OK, &ScheduleTimes { times })
}

async fn run(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let ScheduleRunBody { time } = content.json()?;
    let host = &app.0.host;
    let RequestedRun { run, is_new } = host.schedules.run(&name, time, caller.submitter()).boxed().await?;
    let status = if is_new { StatusCode::ACCEPTED } else { StatusCode::OK };
    Ok(with_status_location(
        run,
        json_response(status, &RunResponse::from_summary(run, &host.runs.summary(run)?))?,
    ))
}

async fn list(caller: Caller, State(app): State<App>) -> Result<Response, Problem> {
    let mut schedules = Vec::new();
    let mut unreadable = Unreadable::new();
    for (name, schedule) in app.0.host.schedules.list(caller.key.as_deref()).await? {
        match schedule {
            Ok(schedule) => schedules.push(schedule_response(&app, &name, &schedule, &caller)),
            Err(error) => drop(unreadable.insert(name.to_string(), (&error).into())),
        }
    }
    json_response(StatusCode::OK, &ScheduleList { schedules, unreadable })
}

async fn get(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let schedule = app.0.host.schedules.get(&name, caller.key.as_deref()).await?;
    json_response(StatusCode::OK, &schedule_response(&app, &name, &schedule, &caller))
}

async fn put(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let definition = content.json()?;
    let host = &app.0.host;
    if let Some(set) = host.sets.holding_schedule(&name) {
        // The schedules of a set run with all rights.
        if !caller.allows(Scope::Manage) || caller.has_workflow_list() {
            return Err(held_by_set(&set, &name).into());
        }
        return match host.sets.deploy_schedule(&set, &name, definition).boxed().await? {
            Some(rollout) => started_response(rollout),
            None => get(caller, State(app), PathParams(name)).await,
        };
    }
    let rights = caller.input_rights();
    let (record, is_new) = host.schedules.put(&name, definition, caller.key.as_deref(), rights).await?;
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    json_response(status, &schedule_response(&app, &name, &ListedSchedule::Stored(record.into()), &caller))
}

async fn remove(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<StatusCode, Problem> {
    if let Some(set) = app.0.host.sets.holding_schedule(&name) {
        return Err(held_by_set(&set, &name).into());
    }
    app.0.host.schedules.remove(&name, caller.key.as_deref()).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn set_paused<const PAUSED: bool>(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let record = app.0.host.schedules.set_paused(&name, PAUSED, caller.key.as_deref()).await?;
    json_response(
        StatusCode::OK,
        &schedule_response(&app, &name, &ListedSchedule::Stored(record.into()), &caller),
    )
}

fn schedule_response(app: &App, name: &str, schedule: &ListedSchedule, caller: &Caller) -> ScheduleResponse {
    let (source, record, next_run) = match schedule {
        ListedSchedule::Config { next_run, .. } => ("config", None, *next_run),
        ListedSchedule::Stored(record) => ("stored", Some(&**record), record.progress.due_at()),
    };
    let progress = record.map(|record| &record.progress);
    let running_on = record.and_then(|record| record.running_on());
    let state = match progress {
        Some(progress) if progress.paused => "paused",
        _ if running_on.is_some() => "running",
        _ if next_run.is_some() => "waiting",
        Some(progress) if progress.last_error.is_some() => "failed",
        _ => "completed",
    };
    let key = record.and_then(|record| record.key());
    // An input may be confidential.
    let sees_input =
        caller.allows(Scope::Manage) || caller.key.as_ref().is_some_and(|own| key == Some(&own.id));
    let mut definition = schedule.definition().clone();
    if !sees_input {
        definition.input = Value::Null;
    }
    let mut last_error = app.0.host.schedules.open_error(schedule).cloned();
    if let Some(error) = last_error.as_mut().filter(|_| !caller.can_see_outputs()) {
        HIDDEN_ERROR.clone_into(&mut error.message);
    }
    ScheduleResponse {
        name: name.to_owned(),
        source: source.to_owned(),
        state: state.to_owned(),
        definition,
        key: key.map(str::to_owned),
        next_run,
        running_on: running_on.map(str::to_owned),
        last_run: progress.and_then(|progress| progress.last_run),
        last_run_id: record.and_then(|record| record.last_run_id),
        run_count: progress.map(|progress| progress.run_count),
        failures: progress.map(|progress| progress.failures),
        last_error,
    }
}
