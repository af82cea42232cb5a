//! Handlers for the host's cluster: status, membership, leadership and events.

mod changes;
mod entries;
mod keys;
mod leases;
mod response;

use axum::{
    extract::State,
    http::StatusCode,
    response::{Response, sse::Event as SseEvent},
};
use futures_util::stream;
use kailash_core::{Error, Retry, exec::Timestamp};
use kailash_edge::{
    coordination::{Consistency, Coordinator, is_reserved},
    data::STRONG_PREFIX,
    desired::DESIRED_PREFIX,
};
use kailash_host_base::keys::Scope::{Manage, Read};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::json;
use tokio::sync::broadcast::error::RecvError;

pub use self::{
    keys::{KeyInfo, KeyList, RevokedKey},
    leases::{LeaseInfo, LeaseList},
    response::{ClusterStatus, MemberStatus, SnapshotInfo},
};
use crate::{
    access::Visibility::WholeHost,
    caller::Caller,
    events::{LaggedEvent, event_stream, returns_stream, sent_event_schema},
    openapi::Operation,
    path::PathParams,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
    streams::StreamPermit,
};

pub(crate) const TOPIC: Topic = Topic {
    name: "cluster",
    description: "Cluster members and keys, the replicated map, leases and the stream of changes.",
    routes: &[routes, keys::routes, entries::routes, leases::routes, changes::routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/cluster", status).access(Read, WholeHost).describe(|api| {
            api.named("getCluster", "Get the cluster status as this host sees it")
                .description(
                    "Fields that only the leader has are null if it does not respond within a second.",
                )
                .returns::<ClusterStatus>(200, "The cluster status.")
        }),
        Route::get("/cluster/events", events).access(Read, WholeHost).describe(|api| {
            api.named("watchCluster", "Stream cluster events: changes of leader, quorum and membership")
                .description("The stream stays open while the host runs.")
                .with(returns_events)
        }),
        Route::post("/cluster/step-down", step_down).access(Manage, WholeHost).describe(|api| {
            api.named("stepDown", "Transfer leadership to another member")
                .returns::<ClusterStatus>(200, "Another member is the leader.")
                .error(409, "No other voting member is reachable.")
        }),
        Route::delete("/cluster/members/{member}", remove).access(Manage, WholeHost).describe(|api| {
            api.named("removeMember", "Remove a member permanently")
                .parameter(
                    "path",
                    "member",
                    "Its host name or id.",
                    json!({ "type": "string", "minLength": 1 }),
                )
                .returns_empty(204, "The member was removed.")
                .error(404, "There is no such member.")
                .error(409, "It is the only voting member.")
        }),
    ]
}

const READ_DESCRIPTION: &str = "\
A read includes every write that any member acknowledged before. With `stale_ok` it returns the local state of this host, \
which is available without a quorum.";

fn returns_events(mut api: Operation) -> Operation {
    let types = json!([
        "leader.changed",
        "quorum.lost",
        "quorum.regained",
        "peer.lost",
        "peer.back",
        "members.changed",
        "disk.full",
        "disk.has_room",
        "member.stopped",
        "lagged"
    ]);
    let at = api.response_schema::<Timestamp>();
    let event = json!({
        "type": "object", "properties": { "at": at, "type": { "type": "string" }, "data": { "type": "object" } },
    });
    let data = [event, api.response_schema::<LaggedEvent>()];
    returns_stream(api, "SentClusterEvent", sent_event_schema(&types, &data))
}

fn name_in_path(api: Operation, name: &str, description: &str) -> Operation {
    api.parameter("path", name, description, json!({ "type": "string", "minLength": 1, "maxLength": 512 }))
}

/// The default and the maximum number of entries or leases in a page.
const PAGE_LIMITS: (usize, usize) = (100, 1000);

const MIN_TTL_S: f64 = 0.001;
const MAX_TTL_S: f64 = 365.0 * 86_400.0;

/// The largest integer that every JSON parser represents exactly.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

/// The query parameters for listing entries or leases.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    /// Only names with this prefix.
    #[serde(default)]
    prefix: String,
    /// Only names that sort after this one.
    #[serde(default)]
    after: String,
    /// The maximum number of results.
    #[schemars(range(min = 1, max = PAGE_LIMITS.1), extend("default" = PAGE_LIMITS.0))]
    limit: Option<usize>,
    /// Whether a stale read is acceptable.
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
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ConsistencyQuery {
    /// Whether a stale read is acceptable.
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
    if !(MIN_TTL_S..=MAX_TTL_S).contains(&seconds) {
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
    json_response(StatusCode::OK, &ClusterStatus::of(&status, &lifecycles))
}

/// Formats a member id as hex. Ids have 64 bits, too many for a JSON number.
fn hex(id: u64) -> String {
    format!("{id:016x}")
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
                SseEvent::default().event("lagged").json_data(LaggedEvent { missed })
            }
            Err(RecvError::Closed) => return None,
        };
        Some((sse, events))
    });
    Ok(event_stream(StreamPermit::acquire(&app, &caller)?, events))
}
