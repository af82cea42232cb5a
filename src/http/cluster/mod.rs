//! Handlers for the host's cluster: status, membership, leadership and events.

mod changes;
mod entries;
mod leases;

use axum::{
    extract::State,
    http::StatusCode,
    response::{Response, sse::Event as SseEvent},
};
use futures_util::stream;
use kailash_core::{Error, Retry};
use kailash_edge::{
    coordination::{Consistency, Coordinator, MemberStatus, Status, is_reserved},
    data::STRONG_PREFIX,
    desired::DESIRED_PREFIX,
    lifecycle::State as Lifecycle,
};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::{Value as Json, json};
use tokio::sync::broadcast::error::RecvError;

use super::{
    access::Visibility::WholeHost,
    caller::Caller,
    events::event_stream,
    path::PathParams,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
    streams::StreamPermit,
};
use crate::host::keys::Scope::{Manage, Read};

pub(super) const TOPIC: Topic = Topic {
    name: "cluster",
    description: "Cluster members, the replicated map, leases and the stream of changes.",
    routes: &[routes, entries::routes, leases::routes, changes::routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/cluster", status).access(Read, WholeHost),
        Route::get("/cluster/events", events).access(Read, WholeHost),
        Route::post("/cluster/step-down", step_down).access(Manage, WholeHost),
        Route::delete("/cluster/members/{member}", remove).access(Manage, WholeHost),
    ]
}

/// The default and the maximum number of entries or leases in a page.
const PAGE_LIMITS: (usize, usize) = (100, 1000);

/// The largest integer that every JSON parser represents exactly.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

/// The query parameters for listing entries or leases.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ListQuery {
    #[serde(default)]
    prefix: String,
    #[serde(default)]
    after: String,
    limit: Option<usize>,
    #[serde(default)]
    stale_ok: bool,
}

impl ListQuery {
    fn limit(&self) -> Result<usize, Problem> {
        match self.limit.unwrap_or(PAGE_LIMITS.0) {
            limit if (1..=PAGE_LIMITS.1).contains(&limit) => Ok(limit),
            _ => {
                let message = format!("the page size must be from 1 to {}", PAGE_LIMITS.1);
                Err(Error::invalid("http.limit", message).at("limit").into())
            }
        }
    }
}

/// The query parameter that allows a stale read.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConsistencyQuery {
    #[serde(default)]
    stale_ok: bool,
}

fn consistency(stale_ok: bool) -> Consistency {
    if stale_ok { Consistency::StaleOk } else { Consistency::Linearizable }
}

/// Deserializes an optional integer, written as `2` or as `2.0`.
fn optional_integer<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let Some(number) = Option::<serde_json::Number>::deserialize(deserializer)? else { return Ok(None) };
    let fraction = number.as_f64().filter(|number| number.fract() == 0.0 && *number >= 0.0);
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the number is a non-negative integer, and one that is too large is rejected"
    )]
    let integer = number.as_u64().or(fraction.map(|number| number as u64));
    integer
        .filter(|integer| *integer <= MAX_SAFE_INTEGER)
        .map(Some)
        .ok_or_else(|| D::Error::custom(format!("{number} is not an integer from 0 to {MAX_SAFE_INTEGER}")))
}

/// Deserializes a required integer.
fn required_integer<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    optional_integer(deserializer)?.ok_or_else(|| D::Error::custom("expected an integer, found null"))
}

/// Deserializes an optional integer in a query string.
fn query_integer<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let number = Option::<u64>::deserialize(deserializer)?;
    match number.filter(|number| *number > MAX_SAFE_INTEGER) {
        Some(number) => Err(D::Error::custom(format!("{number} is larger than {MAX_SAFE_INTEGER}"))),
        None => Ok(number),
    }
}

/// Validates a time to live in seconds and converts it to milliseconds.
fn ttl_millis(seconds: f64, field: &str) -> Result<u64, Problem> {
    const MAX_TTL_S: f64 = 365.0 * 86_400.0;
    if !(0.001..=MAX_TTL_S).contains(&seconds) {
        return Err(Error::invalid("cluster.ttl", "the time to live must be from 0.001 s to a year")
            .at(field)
            .into());
    }
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the value is from 1 ms to a year"
    )]
    let millis = (seconds * 1e3) as u64;
    Ok(millis)
}

/// Rejects a change to a name that is reserved for the platform.
fn check_not_reserved(name: &str) -> Result<(), Problem> {
    if !is_reserved(name) {
        return Ok(());
    }
    let error = Error::invalid("cluster.reserved", "names with this prefix are reserved for the platform");
    Err(error
        .with_retry(Retry::Never)
        .with_hint("use EdgeStateMachine or EdgeCoordinationNode to change them")
        .into())
}

/// Returns whether the value of an entry is withheld from every caller. The desired state holds workflow documents with
/// their secrets, and strong collections have routes of their own.
fn is_hidden(key: &str) -> bool {
    key.starts_with(DESIRED_PREFIX) || key.starts_with(STRONG_PREFIX)
}

/// Returns the coordinator of this host's cluster member.
async fn local_coordinator(app: &App) -> Result<&Coordinator, Problem> {
    Ok(app.0.host.cluster.coordination().coordinator().await?)
}

async fn status(State(app): State<App>) -> Result<Response, Problem> {
    status_response(&app, local_coordinator(&app).await?).await
}

/// Builds a response with the cluster status as this host sees it.
async fn status_response(app: &App, coordinator: &Coordinator) -> Result<Response, Problem> {
    let status = coordinator.full_status().await;
    let lifecycles = status.members.iter().map(|member| match member.id == status.member {
        true => Ok(Some(app.0.host.cluster.lifecycle())),
        false => coordinator.lifecycle(member.id),
    });
    let lifecycles: Vec<_> = lifecycles.collect::<Result<_, _>>()?;
    json_response(StatusCode::OK, &status_json(&status, &lifecycles))
}

/// Formats a member id as hex. Ids have 64 bits, too many for a JSON number.
fn hex(id: u64) -> String {
    format!("{id:016x}")
}

fn status_json(status: &Status, lifecycles: &[Option<Lifecycle>]) -> Json {
    let members = status.members.iter().zip(lifecycles).map(|(member, lifecycle)| {
        let MemberStatus { id, host, address, voter, lag, silent_ms } = member;
        json!({
            "id": hex(*id), "host": host, "address": address, "voter": voter, "leader": status.leader == Some(*id),
            "lifecycle": lifecycle.map_or("gone", Lifecycle::as_str), "lag": lag, "silent_ms": silent_ms,
        })
    });
    json!({
        "cluster": status.cluster.map(|cluster| cluster.to_string()),
        "member": hex(status.member),
        "role": status.role.as_str(),
        "term": status.term,
        "leader": status.leader.map(hex),
        "quorum": status.quorum,
        "last_log": status.last_log,
        "committed": status.committed,
        "applied": status.applied,
        "log_bytes": status.log_bytes,
        "disk_full": status.disk_full,
        "snapshot": status.snapshot.map(|snapshot| {
            json!({ "last": snapshot.last, "at_ms": snapshot.at, "bytes": snapshot.bytes })
        }),
        "members": members.collect::<Vec<_>>(),
    })
}

/// The member is given by host name or id.
async fn remove(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<StatusCode, Problem> {
    let coordinator = local_coordinator(&app).await?;
    let members = coordinator.status().members;
    let matching: Vec<_> =
        members.iter().filter(|member| *member.host == *name || hex(member.id) == name).collect();
    match matching[..] {
        [only] => {
            coordinator.remove(only.id).await?;
            Ok(StatusCode::NO_CONTENT)
        }
        [] => {
            let error = Error::missing("cluster.member", format!("`{name}` is not a member of this cluster"));
            Err(error.with_hint("GET /cluster lists the members").into())
        }
        _ => {
            let error = Error::invalid("cluster.member", format!("several members are named `{name}`"));
            let ids: Vec<_> =
                matching.iter().map(|member| format!("{} at {}", hex(member.id), member.address)).collect();
            Err(error.with_hint(format!("use the member id: {}", ids.join(", "))).into())
        }
    }
}

async fn step_down(State(app): State<App>) -> Result<Response, Problem> {
    let coordinator = local_coordinator(&app).await?;
    coordinator.step_down().await?;
    status_response(&app, coordinator).await
}

async fn events(caller: Caller, State(app): State<App>) -> Result<Response, Problem> {
    local_coordinator(&app).await?;
    let events = stream::unfold(app.0.host.cluster.events(), async |mut events| {
        let sse = match events.recv().await {
            Ok(event) => SseEvent::default().event(event.what.kind()).json_data(&*event),
            Err(RecvError::Lagged(missed)) => {
                SseEvent::default().event("lagged").json_data(json!({ "missed": missed }))
            }
            Err(RecvError::Closed) => return None,
        };
        Some((sse, events))
    });
    Ok(event_stream(StreamPermit::acquire(&app, &caller)?, events))
}
