//! Sends every item as a server-sent event, as long as the reader keeps up.

use std::{convert::Infallible, time::Duration};

use axum::{
    extract::{Path, State},
    response::{
        IntoResponse, Response, Sse,
        sse::{Event, KeepAlive},
    },
};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use kailash_core::{Result, Text};
use serde_json::json;
use tokio::sync::broadcast::{Receiver, error::RecvError};

use super::{
    channel::StreamChannel,
    problem::HttpProblem,
    routes::{ViewerPermit, WebState},
};

/// The interval of keep-alive messages on an idle connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// The subscription of a client to the events of one stream.
struct EventReader {
    stream: Text,
    events: Receiver<Event>,
    viewer: ViewerPermit,
}

/// `GET /events`: the events of all streams over one connection, because browsers limit the connections of a page.
pub(super) async fn all_events(State(state): State<WebState>) -> Result<Response, HttpProblem> {
    let viewer = state.acquire_viewer()?;
    let known = state.channels.all();
    let added = state.channels.added_after(known.len()).take_until(viewer.shutdown.clone().cancelled_owned());
    let known: Vec<_> = known.iter().map(|channel| events_of(channel, &viewer)).collect();
    let added = added.map(move |channel| events_of(&channel, &viewer));
    Ok(sse_response(stream::iter(known).chain(added).boxed().flatten_unordered(None).boxed()))
}

/// `GET /streams/{name}/events`
pub(super) async fn stream_events(
    State(state): State<WebState>,
    Path(name): Path<String>,
) -> Result<Response, HttpProblem> {
    let channel = state.channels.get(&name)?;
    Ok(sse_response(events_of(&channel, &state.acquire_viewer()?)))
}

/// Yields the newest item of `channel`, followed by all later items.
fn events_of(channel: &StreamChannel, viewer: &ViewerPermit) -> BoxStream<'static, Event> {
    let (newest, events) = channel.subscribe();
    let reader = EventReader { stream: channel.name.clone(), events, viewer: viewer.clone() };
    stream::iter(newest).chain(stream::unfold(reader, EventReader::next)).boxed()
}

fn sse_response(events: BoxStream<'static, Event>) -> Response {
    let keep_alive = KeepAlive::new().interval(KEEP_ALIVE_INTERVAL);
    Sse::new(events.map(Ok::<_, Infallible>)).keep_alive(keep_alive).into_response()
}

impl EventReader {
    async fn next(mut self) -> Option<(Event, Self)> {
        let event = tokio::select! {
            // Deliver queued events before the shutdown.
            biased;
            event = self.events.recv() => event,
            () = self.viewer.shutdown.cancelled() => return None,
        };
        let event = match event {
            Ok(event) => event,
            Err(RecvError::Lagged(missed)) => {
                let payload = json!({"stream": self.stream, "missed": missed});
                Event::default().event("missed").data(payload.to_string())
            }
            Err(RecvError::Closed) => return None,
        };
        Some((event, self))
    }
}
