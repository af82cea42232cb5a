//! The figures of each topic, in the shapes of EdgeFlow.
//!
//! Its `buffers` hold frames for viewers: here that is the newest one. Its `queues` hold what consumers have not read:
//! here those are the events that wait for the slowest reader.

use std::time::Duration;

use axum::{
    Json,
    extract::{
        State, WebSocketUpgrade,
        ws::{Message, WebSocket},
    },
    response::Response,
};
use serde_json::{Value as JsonValue, json};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::super::{
    channel::{MAX_QUEUED_EVENTS, StreamChannel},
    channels::StreamChannels,
    json::JsonView,
    problem::HttpProblem,
    routes::WebState,
};

const PUSH_INTERVAL: Duration = Duration::from_millis(100);

/// How long a client may leave a message unread before it loses its viewer slot.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// Clients have nothing to say but pings and a close frame.
const MAX_INCOMING_BYTES: usize = 1024;

/// Returns an object with the figure of each topic that has one.
fn by_topic(channels: &StreamChannels, figure: fn(&StreamChannel) -> Option<JsonValue>) -> JsonValue {
    channels.all().iter().filter_map(|channel| Some((channel.name.to_string(), figure(channel)?))).collect()
}

/// The metadata of the newest item. Clients expect `topic` and `trace` in it.
fn status(channel: &StreamChannel) -> Option<JsonValue> {
    let latest = channel.latest();
    let newest = latest.newest.as_ref()?;
    let mut status = newest.meta.as_ref().map_or_else(|| json!({}), |meta| json!(JsonView(meta)));
    let entries = status.as_object_mut()?;
    entries.entry("trace").or_insert_with(|| json!({"t0": newest.at.unix_micros() as f64 / 1e6}));
    entries.insert("topic".to_owned(), json!(channel.name));
    Some(status)
}

fn fps(channel: &StreamChannel) -> Option<JsonValue> {
    let rounded = |rate: f64| (rate * 100.0).round() / 100.0;
    let (total, workers) = channel.rates()?;
    let workers: JsonValue = workers.iter().map(|(worker, rate)| (worker.as_str(), rounded(*rate))).collect();
    Some(json!({"total": rounded(total), "workers": workers}))
}

fn buffer(channel: &StreamChannel) -> Option<JsonValue> {
    let latest = channel.latest();
    latest.newest.as_ref().map(|_| json!({"current": u8::from(latest.frame.is_some()), "max": 1}))
}

fn queue(channel: &StreamChannel) -> Option<JsonValue> {
    let has_items = channel.latest().newest.is_some();
    has_items.then(|| json!({"current": channel.queued_events(), "max": MAX_QUEUED_EVENTS}))
}

/// `GET /api/status`
pub(super) async fn get_status(State(state): State<WebState>) -> Json<JsonValue> {
    Json(by_topic(&state.channels, status))
}

/// `GET /api/fps`
pub(super) async fn get_fps(State(state): State<WebState>) -> Json<JsonValue> {
    Json(by_topic(&state.channels, fps))
}

/// `GET /api/resources`, where a queue is a plain number.
pub(super) async fn get_resources(State(state): State<WebState>) -> Json<JsonValue> {
    let queues = by_topic(&state.channels, |channel| Some(queue(channel)?["current"].take()));
    Json(json!({"buffers": by_topic(&state.channels, buffer), "queues": queues}))
}

/// `GET /ws/stats`: all figures, ten times a second.
pub(super) async fn websocket(
    State(state): State<WebState>,
    upgrade: WebSocketUpgrade,
) -> Result<Response, HttpProblem> {
    let viewer = state.acquire_viewer()?;
    let upgrade = upgrade.max_message_size(MAX_INCOMING_BYTES).max_frame_size(MAX_INCOMING_BYTES);
    Ok(upgrade.on_upgrade(move |socket| async move {
        viewer.shutdown.run_until_cancelled(push_stats(socket, &state.channels)).await;
        drop(viewer);
    }))
}

async fn push_stats(mut socket: WebSocket, channels: &StreamChannels) {
    let mut ticks = interval(PUSH_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            incoming = socket.recv() => match incoming {
                Some(Ok(_)) => continue,
                _ => return,
            },
        }
        let stats = json!({
            "fps": by_topic(channels, fps),
            "buffers": by_topic(channels, buffer),
            "queues": by_topic(channels, queue),
            "status": by_topic(channels, status),
        });
        if !matches!(timeout(SEND_TIMEOUT, socket.send(Message::text(stats.to_string()))).await, Ok(Ok(()))) {
            return;
        }
    }
}
