//! Streams the events of one run or of all runs, as server-sent events or over a WebSocket.

use std::{convert::Infallible, pin::Pin, sync::Arc, time::Duration};

use axum::{
    body::Bytes,
    extract::{
        Query, State, WebSocketUpgrade,
        ws::{Message, WebSocket},
    },
    response::{
        IntoResponse, Response, Sse,
        sse::{Event as SseEvent, KeepAlive},
    },
};
use futures_util::{Stream, StreamExt, stream};
use kailash_core::{Error, Event, RunId, event::EventKind, node::BoxFuture};
use kailash_host_base::keys::Scope::Read;
use kailash_host_runs::runs::SubmittedRun;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tokio::{
    sync::broadcast::{self, error::RecvError},
    time::MissedTickBehavior,
};

use crate::{
    access::Visibility::ByWorkflow,
    caller::Caller,
    openapi::Operation,
    path::{PathParams, parse_query, resolve_run, run_in_path},
    problem::Problem,
    route::{Route, Topic},
    run_response::{REDACTED_MESSAGE, RunResponse},
    state::App,
    streams::StreamPermit,
};

pub(crate) const TOPIC: Topic =
    Topic { name: "events", description: "Live events of runs.", routes: &[routes] };

fn routes() -> Vec<Route> {
    vec![
        Route::get("/runs/{run}/events", stream_run).access(Read, ByWorkflow).describe(|api| {
            api.named("watchRun", "Stream new events of a run")
                .description("The stream ends when the run ends or is suspended, and is empty after its end.")
                .with(run_in_path)
                .with(returns_events)
        }),
        Route::get("/events", stream_all).access(Read, ByWorkflow).describe(|api| {
            api.named("watchEvents", "Stream new events of all runs")
                .description("The stream stays open while the host runs.")
                .query::<EventsQuery>()
                .with(returns_events)
        }),
        Route::get("/ws", websocket).access(Read, ByWorkflow).describe(|api| {
            api.named("openSocket", "Stream new events of all runs over a WebSocket")
                .description(WEBSOCKET_DESCRIPTION)
                .query::<EventsQuery>()
                .returns_empty(101, "The WebSocket is open.")
                .error(422, "The query is invalid, or the request is not a WebSocket upgrade.")
        }),
    ]
}

const WEBSOCKET_DESCRIPTION: &str = "\
Each text message is an `Event`, or `{\"type\": \"lagged\", \"data\": {\"missed\": count}}` for a client that is too \
slow. Messages from the client are ignored and limited to 4096 bytes.";

/// What a client gets that was too slow.
#[derive(Serialize, JsonSchema)]
pub(crate) struct LaggedEvent {
    /// The number of dropped events.
    pub(crate) missed: u64,
}

fn returns_events(mut api: Operation) -> Operation {
    let data = [api.response_schema::<Event>(), api.response_schema::<LaggedEvent>()];
    let mut event = sent_event_schema(&api.component("Event")["properties"]["type"]["enum"], &data);
    event["properties"]["id"] = json!({
        "type": "string", "pattern": "^[0-9]+$",
        "description": "The sequence number in the run. `lagged` has no id, so that clients keep the last one.",
    });
    returns_stream(api, "SentEvent", event)
}

/// Returns the schema of a server-sent event that has one of `types`, and JSON that fits one of `data`.
pub(crate) fn sent_event_schema(types: &Json, data: &[Json]) -> Json {
    json!({
        "type": "object", "description": "A server-sent event.", "required": ["event", "data"],
        "properties": {
            "event": { "enum": types, "description": "The event's type." },
            "data": { "type": "string", "contentMediaType": "application/json", "contentSchema": { "anyOf": data } },
        },
    })
}

/// Describes a stream of server-sent events, whose schema becomes the component `name`.
pub(crate) fn returns_stream(mut api: Operation, name: &str, event: Json) -> Operation {
    let event = api.define(name, event);
    api.description("The schema describes one server-sent event. An idle stream sends a comment every 15 s.")
        .returns_as(200, "The events.", "text/event-stream", event)
}

/// The interval of keep-alive messages on an idle stream.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// How long a send to a WebSocket client may block.
const WEBSOCKET_SEND_TIMEOUT: Duration = Duration::from_secs(30);

type SseStream = Pin<Box<dyn Stream<Item = Result<SseEvent, Infallible>> + Send>>;

/// The query parameters of the event routes.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct EventsQuery {
    /// Only events of this run.
    run: Option<RunId>,
}

/// The events that one client subscribed to and may see.
struct EventSubscription {
    events: broadcast::Receiver<Arc<Event>>,
    run: Option<RunId>,
    app: App,
    caller: Caller,
}

impl EventSubscription {
    fn new(app: &App, caller: &Caller, run: Option<RunId>) -> Self {
        Self { events: app.0.host.bus.watch(), run, app: app.clone(), caller: caller.clone() }
    }

    async fn next(&mut self) -> Option<SubscriptionItem> {
        loop {
            match self.events.recv().await {
                Ok(event)
                    if self.run.is_none_or(|run| event.run == run)
                        && self.caller.can_see_run(&self.app.0.host, event.run) =>
                {
                    return Some(SubscriptionItem::Event(if self.caller.can_see_outputs() {
                        event
                    } else {
                        redact_messages(event)
                    }));
                }
                Ok(_) => {}
                Err(RecvError::Lagged(missed)) => return Some(SubscriptionItem::Missed(missed)),
                Err(RecvError::Closed) => return None,
            }
        }
    }
}

/// Redacts the message of an event, because messages may quote values.
fn redact_messages(mut event: Arc<Event>) -> Arc<Event> {
    if let EventKind::NodeFailed { message, .. }
    | EventKind::NodeRetrying { message, .. }
    | EventKind::NodeProgress { message, .. } = &mut Arc::make_mut(&mut event).what
    {
        REDACTED_MESSAGE.clone_into(message);
    }
    event
}

async fn stream_all(
    caller: Caller,
    State(app): State<App>,
    params: Result<Query<EventsQuery>, axum::extract::rejection::QueryRejection>,
) -> Result<Response, Problem> {
    let params = parse_query(params)?;
    let permit = StreamPermit::acquire(&app, &caller)?;
    Ok(event_stream(permit, subscription_stream(EventSubscription::new(&app, &caller, params.run), None)))
}

/// Streams until the run ends or is suspended.
async fn stream_run(
    caller: Caller,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
) -> Result<Response, Problem> {
    let run = resolve_run(&app, &run).await?;
    let permit = StreamPermit::acquire(&app, &caller)?;
    // Subscribe before reading the status, so that an end between the two is not missed.
    let events = EventSubscription::new(&app, &caller, Some(run));
    let summary = app.0.host.runs.summary(run)?;
    if summary.status.is_end() {
        return Ok(event_stream(permit, stream::empty::<Result<SseEvent, Infallible>>()));
    }
    Ok(event_stream(permit, subscription_stream(events, Some(app.0.host.runs.wait_until_done(run)))))
}

/// Streams the events of a run that was just submitted, followed by its result.
pub(crate) fn stream_submitted(
    app: &App,
    permit: StreamPermit,
    caller: &Caller,
    mut submitted: SubmittedRun,
) -> Response {
    let events: SseStream = match submitted.events.take() {
        Some(events) => Box::pin(stream::unfold(events, |mut events| async {
            let event = events.next().await?;
            Some((Ok(to_sse_event(&event)), events))
        })),
        // An earlier request started the run. Past events are not replayed.
        None if submitted.is_live() => subscription_stream(
            EventSubscription::new(app, caller, Some(submitted.run)),
            Some(app.0.host.runs.wait_until_done(submitted.run)),
        ),
        None => Box::pin(stream::empty()),
    };
    let end = stream::once(async move {
        let last_event = match submitted.ended().await {
            Ok(ended) => SseEvent::default().event("result").json_data(RunResponse::from_outcome(&ended)),
            Err(error) => SseEvent::default().event("error").json_data(Problem::from(error).into_json()),
        };
        Ok(last_event.unwrap_or_else(|error| SseEvent::default().comment(error.to_string())))
    });
    event_stream(permit, events.chain(end))
}

/// Builds a response of server-sent events, which ends when its permit expires at the latest.
pub(crate) fn event_stream<E>(
    permit: StreamPermit,
    events: impl Stream<Item = Result<SseEvent, E>> + Send + 'static,
) -> Response
where
    E: Into<axum::BoxError> + Send + 'static,
{
    let events = permit.until_expired(events);
    Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE_INTERVAL)).into_response()
}

fn to_sse_event(event: &Event) -> SseEvent {
    let name = match serde_json::to_value(&event.what) {
        Ok(serde_json::Value::Object(fields)) => {
            fields.get("type").and_then(|name| name.as_str().map(str::to_owned))
        }
        _ => None,
    };
    let sse = SseEvent::default().event(name.unwrap_or_else(|| "event".into()));
    // A `lagged` event has no id, so that clients keep the last one.
    let sse = match event.what {
        EventKind::Lagged { .. } => sse,
        _ => sse.id(event.seq.to_string()),
    };
    sse.json_data(event).unwrap_or_else(|error| SseEvent::default().comment(error.to_string()))
}

/// Streams the events of a subscription. With `run_end`, the stream stops when that run ends or is suspended.
fn subscription_stream(events: EventSubscription, run_end: Option<BoxFuture<'static, ()>>) -> SseStream {
    Box::pin(stream::unfold(Some((events, run_end)), async |state| {
        let (mut events, mut run_end) = state?;
        let event = tokio::select! {
            biased;
            event = events.next() => event?,
            // The last event may be among the dropped ones.
            () = wait_for_end(&mut run_end) => return None,
        };
        let last = run_end.is_some() && matches!(event, SubscriptionItem::Event(ref event) if is_last(event));
        let sse = match &event {
            SubscriptionItem::Event(event) => to_sse_event(event),
            SubscriptionItem::Missed(missed) => {
                SseEvent::default().event("lagged").data(format!("{{\"missed\":{missed}}}"))
            }
        };
        Some((Ok(sse), (!last).then_some((events, run_end))))
    }))
}

async fn wait_for_end(run_end: &mut Option<BoxFuture<'static, ()>>) {
    match run_end {
        Some(run_end) => run_end.await,
        None => std::future::pending().await,
    }
}

enum SubscriptionItem {
    Event(Arc<Event>),
    Missed(u64),
}

fn is_last(event: &Event) -> bool {
    matches!(event.what, EventKind::RunFinished { .. } | EventKind::RunSuspended { .. })
}

async fn websocket(
    caller: Caller,
    State(app): State<App>,
    params: Result<Query<EventsQuery>, axum::extract::rejection::QueryRejection>,
    upgrade: Result<WebSocketUpgrade, axum::extract::ws::rejection::WebSocketUpgradeRejection>,
) -> Result<Response, Problem> {
    let params = parse_query(params)?;
    let upgrade = upgrade.map_err(|error| Error::invalid("http.websocket", error.body_text()))?;
    // The client is expected to send only control frames.
    let upgrade = upgrade.max_message_size(4096).max_frame_size(4096);
    let permit = StreamPermit::acquire(&app, &caller)?;
    // Before the response, so that a client misses nothing of a run that it starts once it is connected.
    let events = EventSubscription::new(&app, &caller, params.run);
    Ok(upgrade.on_upgrade(move |socket| async move {
        tokio::select! {
            () = forward_events(socket, events) => {}
            () = permit.expired() => {}
        }
    }))
}

async fn forward_events(mut socket: WebSocket, mut events: EventSubscription) {
    let mut keep_alive = tokio::time::interval(KEEP_ALIVE_INTERVAL);
    keep_alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Skip the first tick, which would fire immediately.
    keep_alive.reset();
    loop {
        let message = tokio::select! {
            event = events.next() => match event {
                Some(SubscriptionItem::Event(event)) => {
                    Message::Text(serde_json::to_string(&*event).unwrap_or_default().into())
                }
                Some(SubscriptionItem::Missed(missed)) => {
                    Message::Text(format!("{{\"type\":\"lagged\",\"data\":{{\"missed\":{missed}}}}}").into())
                }
                None => return,
            },
            _ = keep_alive.tick() => Message::Ping(Bytes::new()),
            received = socket.recv() => match received {
                Some(Ok(_)) => continue,
                Some(Err(_)) | None => return,
            },
        };
        // A client that reads nothing for this long is considered disconnected.
        match tokio::time::timeout(WEBSOCKET_SEND_TIMEOUT, socket.send(message)).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) | Err(_) => return,
        }
    }
}
