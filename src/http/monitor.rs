//! What the monitor of the host knows: samples, health, alerts, and what all that means.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, ErrorKind, Result as Done};
use kailash_edge::monitor::{
    LOCAL, Monitor, Monitoring, Query as Samples, Severity,
    alerts::{Alert, AlertFilter as AskedAlerts},
    series::Selector,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    answer::json_answer,
    app::App,
    caller::{Executor, Reader},
    path::Path,
    problem::Problem,
    workflows::query,
};
use crate::host::to_monitor_json;

/// How far back a question may go, in minutes: a year.
pub(super) const MINUTES: u64 = 366 * 24 * 60;
/// The longest step in which samples are summed up, in seconds: a day.
pub(super) const STEP_S: u64 = 86_400;
/// The most characters of an edge's or a metric's name.
pub(super) const NAME: usize = 1024;
/// How many samples are told, if the client does not say, and at most.
pub(super) const SAMPLES: (u64, u64) = (1000, 10_000);
/// The same of alerts.
pub(super) const ALERTS: (u64, u64) = (100, 1000);
/// The highest number of an alert that every reader of JSON keeps.
pub(super) const LARGEST: u64 = (1 << 53) - 1;

const MINUTE: i64 = 60_000_000;
const SECOND: i64 = 1_000_000;

/// Which samples are asked for; what is not named may be any.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Asked {
    metric: Option<String>,
    edge: Option<String>,
    minutes: Option<u64>,
    step_s: Option<u64>,
    limit: Option<u64>,
}

/// Which edge is asked for, and how far back.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfEdge {
    edge: Option<String>,
    minutes: Option<u64>,
}

/// Which edge is asked for.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Edge {
    edge: Option<String>,
}

/// Which alerts are asked for.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Which {
    #[serde(default)]
    active: bool,
    severity: Option<Severity>,
    limit: Option<u64>,
}

/// Asks the monitor where others don't have to wait meanwhile: there may be much to read.
async fn ask<T: Serialize + Send + 'static>(
    app: &App,
    work: impl FnOnce(&Monitoring) -> T + Send + 'static,
) -> Result<Response, Problem> {
    let monitoring = app.0.host.monitoring.clone();
    let told = tokio::task::spawn_blocking(move || to_monitor_json(&work(&monitoring))).await;
    let told = told.unwrap_or_else(|error| Err(Error::internal(format!("the monitor: {error}"))))?;
    json_answer(StatusCode::OK, &told)
}

/// What was asked for, if it is from 1 to `most`.
fn bounded(asked: Option<u64>, usual: u64, most: u64, name: &str) -> Result<u64, Problem> {
    match asked.unwrap_or(usual) {
        number if (1..=most).contains(&number) => Ok(number),
        _ => Err(Error::invalid("http.query", format!("it is from 1 to {most}")).at(name).into()),
    }
}

fn named(asked: Option<String>, name: &str) -> Result<Option<String>, Problem> {
    match asked {
        Some(text) if text.chars().count() > NAME => {
            Err(Error::invalid("http.query", format!("it has {NAME} characters at most")).at(name).into())
        }
        asked => Ok(asked),
    }
}

/// The edge that is asked for: the machine of this host, if none is named.
fn edge_of(asked: Option<String>) -> Result<String, Problem> {
    Ok(named(asked, "edge")?.unwrap_or_else(|| LOCAL.to_owned()))
}

fn micros(number: u64, unit: i64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX).saturating_mul(unit)
}

/// `GET /monitor`
pub(super) async fn summary(_: Reader, State(app): State<App>) -> Result<Response, Problem> {
    ask(&app, |monitoring| monitoring.with(|monitor, now| monitor.get_summary(now))).await
}

/// `GET /monitor/health`
pub(super) async fn health(
    _: Reader,
    State(app): State<App>,
    asked: Result<Query<Edge>, QueryRejection>,
) -> Result<Response, Problem> {
    let edge = edge_of(query(asked)?.edge)?;
    ask(&app, move |monitoring| monitoring.with(|monitor, now| monitor.get_health(now, &edge))).await
}

/// `GET /monitor/metrics`
pub(super) async fn metrics(
    _: Reader,
    State(app): State<App>,
    asked: Result<Query<Asked>, QueryRejection>,
) -> Result<Response, Problem> {
    let Asked { metric, edge, minutes, step_s, limit } = query(asked)?;
    let (metric, edge) = (named(metric, "metric")?, named(edge, "edge")?);
    let minutes = micros(bounded(minutes, 60, MINUTES, "minutes")?, MINUTE);
    let step = step_s.map(|step| bounded(Some(step), 1, STEP_S, "step_s")).transpose()?;
    let step = step.map(|step| micros(step, SECOND));
    let limit = usize::try_from(bounded(limit, SAMPLES.0, SAMPLES.1, "limit")?).unwrap_or(usize::MAX);
    ask(&app, move |monitoring| {
        let now = monitoring.now();
        let from = now.saturating_sub(minutes);
        // Steps are the same whenever somebody asks.
        let from = step.map_or(from, |step| from - from.rem_euclid(step));
        let series = Selector { metric: metric.as_deref(), edge: edge.as_deref(), tags: &[] };
        // What came in this very microsecond is among them.
        monitoring.query(&Samples { series, from, to: now.saturating_add(1), step, limit })
    })
    .await
}

/// `GET /monitor/analytics`
pub(super) async fn analytics(
    _: Reader,
    State(app): State<App>,
    asked: Result<Query<OfEdge>, QueryRejection>,
) -> Result<Response, Problem> {
    let OfEdge { edge, minutes } = query(asked)?;
    let edge = edge_of(edge)?;
    let minutes = micros(bounded(minutes, 60, MINUTES, "minutes")?, MINUTE);
    ask(&app, move |monitoring| {
        let evidence = monitoring
            .with(|monitor, now| monitor.evidence(&edge, now.saturating_sub(minutes), now.saturating_add(1)));
        evidence.analyse()
    })
    .await
}

/// `GET /monitor/alerts`
pub(super) async fn alerts(
    _: Reader,
    State(app): State<App>,
    asked: Result<Query<Which>, QueryRejection>,
) -> Result<Response, Problem> {
    let Which { active, severity, limit } = query(asked)?;
    let limit = usize::try_from(bounded(limit, ALERTS.0, ALERTS.1, "limit")?).unwrap_or(usize::MAX);
    ask(&app, move |monitoring| {
        monitoring.with(|monitor, _| {
            let asked = AskedAlerts { severity, active_only: active, ..AskedAlerts::default() };
            let alerts = monitor.get_alerts(&asked);
            json!({ "alerts": alerts[..alerts.len().min(limit)], "count": alerts.len() })
        })
    })
    .await
}

/// `POST /monitor/alerts/{id}/acknowledge`
pub(super) async fn acknowledge(
    _: Executor,
    State(app): State<App>,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let number = id.parse::<u64>().ok().filter(|id| (1..=LARGEST).contains(id));
    let id =
        number.ok_or_else(|| Error::invalid("alert.id", "alerts have whole numbers, from 1").at("id"))?;
    let alert = app.0.host.monitoring.with(|monitor, now| acknowledged(monitor, now, id))?;
    ask(&app, move |_| alert).await
}

/// Notes that somebody takes care of an alert.
fn acknowledged(monitor: &mut Monitor, now: i64, id: u64) -> Done<Alert> {
    let is_active = monitor.alert_store_mut().acknowledge(now, id);
    let alerts = monitor.get_alerts(&AskedAlerts::default());
    match alerts.into_iter().find(|alert| alert.alert_id == id) {
        Some(alert) if is_active => Ok(alert.clone()),
        Some(_) => Err(Error::new(ErrorKind::Conflict, "alert.over", format!("alert {id} has ended"))),
        None => Err(Error::missing("alert.unknown", format!("there is no alert {id}"))),
    }
}
