//! Handlers for the host's monitor: samples, health, alerts and analytics.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, ErrorKind};
use kailash_edge::monitor::{
    Health, LOCAL, Metrics, Monitor, Monitoring, Query as SampleSelection, Severity, Summary,
    alerts::{Alert, AlertFilter},
    analytics::Analytics,
    series::Selector,
};
use kailash_host::monitor_json::to_monitor_json;
use kailash_host_base::keys::Scope::{Execute, Read};
use kailash_runtime::task;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    access::Visibility::WholeHost,
    audit::Audit,
    openapi::Operation,
    path::{PathParams, parse_query},
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};

pub(crate) const TOPIC: Topic =
    Topic { name: "monitor", description: "Samples, edge health and alerts.", routes: &[routes] };

fn routes() -> Vec<Route> {
    vec![
        Route::get("/monitor", summary).access(Read, WholeHost).describe(|api| {
            api.named("getMonitor", "Get a summary of everything that is monitored")
                .returns::<Summary>(200, "The summary.")
        }),
        Route::get("/monitor/health", health).access(Read, WholeHost).describe(|api| {
            api.named("getHealth", "Get the health of an edge, with the reasons")
                .query::<HealthQuery>()
                .returns::<Health>(200, "The health; `unknown` if the edge has not reported recently.")
        }),
        Route::get("/monitor/metrics", metrics).access(Read, WholeHost).describe(|api| {
            api.named("listSamples", "List samples, ordered by time")
                .description("Returns the latest `limit` samples. Those older than an hour are aggregated.")
                .query::<SamplesQuery>()
                .returns::<Metrics>(200, "The samples.")
        }),
        Route::get("/monitor/analytics", analytics).access(Read, WholeHost).describe(|api| {
            api.named("getAnalytics", "Analyse an edge: trends, level shifts, forecasts and recommendations")
                .query::<AnalyticsQuery>()
                .returns::<Analytics>(200, "The analysis.")
                .with(name_remaining_time)
        }),
        Route::get("/monitor/alerts", alerts).access(Read, WholeHost).describe(|api| {
            api.named("listAlerts", "List alerts, latest first")
                .query::<AlertsQuery>()
                .returns::<AlertList<Alert>>(200, "The alerts.")
        }),
        Route::post("/monitor/alerts/{id}/acknowledge", acknowledge)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("acknowledgeAlert", "Acknowledge an alert")
                    .description("The webhook receives no further notifications about it until it ends.")
                    .with(alert_in_path)
                    .returns::<Alert>(200, "The alert.")
                    .error(409, "The alert has ended.")
            }),
    ]
}

fn alert_in_path(api: Operation) -> Operation {
    let id = json!({ "type": "integer", "minimum": 1, "maximum": MAX_ALERT_ID });
    api.parameter("path", "id", "The `alert_id` of the alert.", id).error(404, "There is no such alert.")
}

/// Makes a component of the fields of `Forecast::In`, which have no type of their own.
fn name_remaining_time(mut api: Operation) -> Operation {
    let mut forecast = api.component("Forecast");
    if let Some(fields) = forecast.pointer_mut("/oneOf/0/properties/in") {
        *fields = api.define("Remaining", fields.take());
    }
    api.define("Forecast", forecast);
    api
}

/// Alerts.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Alerts")]
pub struct AlertList<A> {
    /// Latest first.
    pub alerts: Vec<A>,
    /// The number of matching alerts, including those beyond the limit.
    pub count: usize,
}

const DEFAULT_WINDOW_MINUTES: u64 = 60;
/// The longest time window of a query: a year.
const MAX_WINDOW_MINUTES: u64 = 366 * 24 * 60;
/// The longest aggregation step: a day.
const MAX_STEP_S: u64 = 86_400;
/// The maximum length of an edge name or a metric name.
const MAX_NAME_CHARS: usize = 1024;
/// The default and the maximum number of samples in a response.
const SAMPLE_LIMITS: (u64, u64) = (1000, 10_000);
/// The default and the maximum number of alerts in a response.
const ALERT_LIMITS: (u64, u64) = (100, 1000);
/// The largest alert id that every JSON parser represents exactly.
const MAX_ALERT_ID: u64 = (1 << 53) - 1;

const MICROS_PER_MINUTE: i64 = 60_000_000;
const MICROS_PER_SECOND: i64 = 1_000_000;

/// The query parameters of `GET /monitor/metrics`. An absent filter matches everything.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SamplesQuery {
    /// Only this metric.
    #[schemars(length(max = MAX_NAME_CHARS))]
    metric: Option<String>,
    /// Only this edge.
    #[schemars(length(max = MAX_NAME_CHARS))]
    edge: Option<String>,
    /// The time window, in minutes before now.
    #[schemars(range(min = 1, max = MAX_WINDOW_MINUTES), extend("default" = DEFAULT_WINDOW_MINUTES))]
    minutes: Option<u64>,
    /// Aggregate the samples in steps of this many seconds.
    #[schemars(range(min = 1, max = MAX_STEP_S))]
    step_s: Option<u64>,
    /// The maximum number of results.
    #[schemars(range(min = 1, max = SAMPLE_LIMITS.1), extend("default" = SAMPLE_LIMITS.0))]
    limit: Option<u64>,
}

/// The query parameters of `GET /monitor/analytics`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AnalyticsQuery {
    /// The edge; this host by default.
    #[schemars(length(max = MAX_NAME_CHARS))]
    edge: Option<String>,
    /// The time window, in minutes before now.
    #[schemars(range(min = 1, max = MAX_WINDOW_MINUTES), extend("default" = DEFAULT_WINDOW_MINUTES))]
    minutes: Option<u64>,
}

/// The query parameters of `GET /monitor/health`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct HealthQuery {
    /// The edge; this host by default.
    #[schemars(length(max = MAX_NAME_CHARS))]
    edge: Option<String>,
}

/// The query parameters of `GET /monitor/alerts`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AlertsQuery {
    /// Only active alerts.
    #[serde(default)]
    active: bool,
    /// Only alerts of this severity.
    severity: Option<Severity>,
    /// The maximum number of results.
    #[schemars(range(min = 1, max = ALERT_LIMITS.1), extend("default" = ALERT_LIMITS.0))]
    limit: Option<u64>,
}

/// Runs a query on a blocking thread, because it may read a lot of data, and returns the result as JSON.
async fn query_monitor<T: Serialize + Send + 'static>(
    app: &App,
    read: impl FnOnce(&Monitoring) -> T + Send + 'static,
) -> Result<Response, Problem> {
    let monitoring = app.0.host.monitoring.clone();
    let body = task::blocking(move || to_monitor_json(&read(&monitoring))).await?;
    json_response(StatusCode::OK, &body)
}

/// Returns `value` or the default, and rejects a number outside 1 to `max`.
fn bounded(value: Option<u64>, default: u64, max: u64, name: &str) -> Result<u64, Problem> {
    match value.unwrap_or(default) {
        number if (1..=max).contains(&number) => Ok(number),
        _ => Err(Error::invalid("http.query", format!("must be from 1 to {max}")).at(name).into()),
    }
}

fn check_name_length(value: Option<String>, name: &str) -> Result<Option<String>, Problem> {
    match value {
        Some(text) if text.chars().count() > MAX_NAME_CHARS => {
            Err(Error::invalid("http.query", format!("must have at most {MAX_NAME_CHARS} characters"))
                .at(name)
                .into())
        }
        value => Ok(value),
    }
}

/// Returns the requested edge, or this host's machine if the request names none.
fn edge_or_local(value: Option<String>) -> Result<String, Problem> {
    Ok(check_name_length(value, "edge")?.unwrap_or_else(|| LOCAL.to_owned()))
}

fn micros(number: u64, unit: i64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX).saturating_mul(unit)
}

async fn summary(State(app): State<App>) -> Result<Response, Problem> {
    query_monitor(&app, |monitoring| monitoring.with(|monitor, now| monitor.get_summary(now))).await
}

async fn health(
    State(app): State<App>,
    params: Result<Query<HealthQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let edge = edge_or_local(parse_query(params)?.edge)?;
    query_monitor(&app, move |monitoring| monitoring.with(|monitor, now| monitor.get_health(now, &edge)))
        .await
}

async fn metrics(
    State(app): State<App>,
    params: Result<Query<SamplesQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let SamplesQuery { metric, edge, minutes, step_s, limit } = parse_query(params)?;
    let metric = check_name_length(metric, "metric")?;
    let edge = check_name_length(edge, "edge")?;
    let minutes =
        micros(bounded(minutes, DEFAULT_WINDOW_MINUTES, MAX_WINDOW_MINUTES, "minutes")?, MICROS_PER_MINUTE);
    let step = step_s.map(|step| bounded(Some(step), 1, MAX_STEP_S, "step_s")).transpose()?;
    let step = step.map(|step| micros(step, MICROS_PER_SECOND));
    let limit =
        usize::try_from(bounded(limit, SAMPLE_LIMITS.0, SAMPLE_LIMITS.1, "limit")?).unwrap_or(usize::MAX);
    query_monitor(&app, move |monitoring| {
        let now = monitoring.now();
        let from = now.saturating_sub(minutes);
        // Align the steps, so that their boundaries do not depend on the time of the request.
        let from = step.map_or(from, |step| from - from.rem_euclid(step));
        let series = Selector { metric: metric.as_deref(), edge: edge.as_deref(), tags: &[] };
        // Include samples from the current microsecond.
        monitoring.query(&SampleSelection { series, from, to: now.saturating_add(1), step, limit })
    })
    .await
}

async fn analytics(
    State(app): State<App>,
    params: Result<Query<AnalyticsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let AnalyticsQuery { edge, minutes } = parse_query(params)?;
    let edge = edge_or_local(edge)?;
    let minutes =
        micros(bounded(minutes, DEFAULT_WINDOW_MINUTES, MAX_WINDOW_MINUTES, "minutes")?, MICROS_PER_MINUTE);
    query_monitor(&app, move |monitoring| {
        let evidence = monitoring
            .with(|monitor, now| monitor.evidence(&edge, now.saturating_sub(minutes), now.saturating_add(1)));
        evidence.analyse()
    })
    .await
}

async fn alerts(
    State(app): State<App>,
    params: Result<Query<AlertsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let AlertsQuery { active, severity, limit } = parse_query(params)?;
    let limit =
        usize::try_from(bounded(limit, ALERT_LIMITS.0, ALERT_LIMITS.1, "limit")?).unwrap_or(usize::MAX);
    query_monitor(&app, move |monitoring| {
        monitoring.with(|monitor, _| {
            let filter = AlertFilter { severity, active_only: active, ..AlertFilter::default() };
            let alerts = monitor.get_alerts(&filter);
            AlertList { count: alerts.len(), alerts: alerts.into_iter().take(limit).cloned().collect() }
        })
    })
    .await
}

async fn acknowledge(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> Result<Response, Problem> {
    let number = id.parse::<u64>().ok().filter(|id| (1..=MAX_ALERT_ID).contains(id));
    let id =
        number.ok_or_else(|| Error::invalid("alert.id", "an alert id must be an integer from 1").at("id"))?;
    let alert = app.0.host.monitoring.with(|monitor, now| acknowledge_alert(monitor, now, id))?;
    query_monitor(&app, move |_| alert).await
}

/// Acknowledges an active alert and returns it.
fn acknowledge_alert(monitor: &mut Monitor, now: i64, id: u64) -> Result<Alert, Error> {
    let is_active = monitor.alert_store_mut().acknowledge(now, id);
    let alerts = monitor.get_alerts(&AlertFilter::default());
    match alerts.into_iter().find(|alert| alert.alert_id == id) {
        Some(alert) if is_active => Ok(alert.clone()),
        Some(_) => Err(Error::new(ErrorKind::Conflict, "alert.over", format!("alert {id} has ended"))),
        None => Err(Error::missing("alert.unknown", format!("there is no alert {id}"))),
    }
}
