//! Streams the changes of the replicated state in order, from any log index that is still retained.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::HeaderMap,
    response::{Response, sse::Event as SseEvent},
};
use futures_util::stream;
use kailash_core::Error;
use kailash_edge::coordination::{
    Watch,
    state::{Change, ChangeKind},
};
use kailash_host_base::keys::Scope::Read;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{MAX_SAFE_INTEGER, is_hidden, local_coordinator, query_integer};
use crate::{
    access::Visibility::Entries,
    caller::Caller,
    events::{event_stream, returns_stream, sent_event_schema},
    openapi::{Operation, reference},
    path::parse_query,
    problem::Problem,
    route::Route,
    state::App,
    streams::StreamPermit,
};

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/cluster/watch", watch).access(Read, Entries).describe(|api| {
        api.named("watchChanges", "Stream every change of the replicated state, in order")
            .description(WATCH_DESCRIPTION)
            .query::<WatchQuery>()
            .with(returns_changes)
    })]
}

const WATCH_DESCRIPTION: &str = "\
A client can resume on any member with the header `Last-Event-ID`. If the requested changes are no longer retained, \
the stream sends the event `error` with the code `watch.forgotten`; read the current state instead. The stream stays \
open while the host runs.";

fn returns_changes(mut api: Operation) -> Operation {
    let types = json!([
        "entry.put",
        "entry.deleted",
        "lease.granted",
        "lease.freed",
        "proposal.accepted",
        "event.ordered",
        "error"
    ]);
    let mut event = sent_event_schema(&types, &[api.response_schema::<ChangeEvent>(), reference("Problem")]);
    event["properties"]["id"] =
        json!({ "type": "string", "description": "The value for `Last-Event-ID`; absent for `error`." });
    let id = json!({ "type": "string", "pattern": "^[0-9]{1,15}\\.[0-9]{1,15}$" });
    let api =
        api.parameter("header", "Last-Event-ID", "The id of the last change that the client received.", id);
    returns_stream(api, "SentChange", event)
}

/// A change of the replicated state.
#[derive(Serialize, JsonSchema)]
struct ChangeEvent {
    /// The log index of the command.
    index: u64,
    at: ClusterTime,
    #[serde(rename = "type")]
    kind: &'static str,
    /// Its members depend on the type.
    #[schemars(extend("type" = "object"))]
    data: Json,
}

/// The cluster time of a command.
#[derive(Serialize, JsonSchema)]
struct ClusterTime {
    /// Milliseconds since 1970-01-01T00:00:00Z.
    millis: u64,
    /// Orders changes within the same millisecond.
    logical: u32,
}

/// The query parameters of `GET /cluster/watch`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WatchQuery {
    /// The first log index to stream; by default, only new changes are streamed.
    #[serde(default, deserialize_with = "query_integer")]
    #[schemars(range(max = MAX_SAFE_INTEGER))]
    from: Option<u64>,
    /// Only changes of entries, leases and groups whose names have this prefix.
    #[serde(default)]
    prefix: String,
}

/// The position of a change: its log index, and its ordinal among the changes of that index.
type ChangePosition = (u64, u64);

async fn watch(
    caller: Caller,
    State(app): State<App>,
    params: Result<Query<WatchQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let WatchQuery { from, prefix } = parse_query(params)?;
    let coordinator = local_coordinator(&app).await?;
    let last =
        headers.get("last-event-id").map(|id| parse_event_id(id.to_str().unwrap_or_default())).transpose()?;
    let from = match (last, from) {
        (Some((index, _)), _) => index,
        (None, Some(from)) => from,
        (None, None) => coordinator.status().applied.map_or(0, |applied| applied + 1),
    };
    let subscription =
        ChangeSubscription { watch: coordinator.watch(from), prefix, resume_after: last, position: None };
    let changes = stream::unfold(Some(subscription), async |subscription| {
        let mut subscription = subscription?;
        match subscription.next().await {
            Ok((change, (index, n))) => {
                let sse = SseEvent::default().id(format!("{index}.{n}")).event(event_type(&change.what));
                Some((sse.json_data(change_event(&change)), Some(subscription)))
            }
            Err(error) => {
                Some((SseEvent::default().event("error").json_data(Problem::from(error).into_json()), None))
            }
        }
    });
    Ok(event_stream(StreamPermit::acquire(&app, &caller)?, changes))
}

fn parse_event_id(id: &str) -> Result<ChangePosition, Problem> {
    let parsed = id.split_once('.').and_then(|(index, n)| Some((index.parse().ok()?, n.parse().ok()?)));
    Ok(parsed.ok_or_else(|| {
        Error::invalid("http.last_event_id", "`Last-Event-ID` is not an id that this route sends")
    })?)
}

/// The stream of changes for one client.
struct ChangeSubscription {
    watch: Watch,
    prefix: String,
    /// The last change that the client already has.
    resume_after: Option<ChangePosition>,
    position: Option<ChangePosition>,
}

impl ChangeSubscription {
    async fn next(&mut self) -> kailash_core::Result<(Change, ChangePosition)> {
        loop {
            let change = self.watch.next().await?;
            let n = self.position.filter(|(index, _)| *index == change.index).map_or(0, |(_, n)| n + 1);
            let position = (change.index, n);
            self.position = Some(position);
            if self.resume_after.is_none_or(|last| position > last)
                && subject_name(&change.what).starts_with(&self.prefix)
            {
                return Ok((change, position));
            }
        }
    }
}

fn subject_name(change: &ChangeKind) -> &str {
    match change {
        ChangeKind::Put { key, .. } | ChangeKind::Deleted { key, .. } => key,
        ChangeKind::Granted { lease, .. } | ChangeKind::Freed { lease, .. } => lease,
        ChangeKind::Accepted { group, .. } | ChangeKind::Ordered { group, .. } => group,
    }
}

fn event_type(change: &ChangeKind) -> &'static str {
    match change {
        ChangeKind::Put { .. } => "entry.put",
        ChangeKind::Deleted { .. } => "entry.deleted",
        ChangeKind::Granted { .. } => "lease.granted",
        ChangeKind::Freed { .. } => "lease.freed",
        ChangeKind::Accepted { .. } => "proposal.accepted",
        ChangeKind::Ordered { .. } => "event.ordered",
    }
}

fn change_event(change: &Change) -> ChangeEvent {
    let value = |encoded: &kailash_edge::coordination::state::Encoded| {
        encoded.value().ok().and_then(|value| serde_json::to_value(value).ok())
    };
    let data = match &change.what {
        ChangeKind::Put { key, value: new_value, version } => {
            let new_value = if is_hidden(key) { None } else { value(new_value) };
            json!({ "key": key, "value": new_value, "version": version })
        }
        ChangeKind::Deleted { key, expired } => json!({ "key": key, "expired": expired }),
        ChangeKind::Granted { lease, holder, token, epoch } => {
            json!({ "lease": lease, "holder": holder, "token": token.0, "epoch": epoch })
        }
        ChangeKind::Freed { lease, token, lapsed } => {
            json!({ "lease": lease, "token": token.0, "lapsed": lapsed })
        }
        ChangeKind::Accepted { group, proposer, proposal } => {
            json!({ "group": group, "proposer": proposer, "proposal": value(proposal) })
        }
        ChangeKind::Ordered { group, id, place, data } => {
            json!({ "group": group, "id": id, "place": place, "data": value(data) })
        }
    };
    let at = ClusterTime { millis: change.at.millis, logical: change.at.logical };
    ChangeEvent { index: change.index, at, kind: event_type(&change.what), data }
}
