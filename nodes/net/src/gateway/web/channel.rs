//! Publishes the items of one stream to its viewers.
//!
//! ```text
//! item ──> latest (watch) ─────> single requests; videos, notified of each image
//!      └─> events (broadcast) ─> readers of every item, with a count of the items that they missed
//! ```

use std::{collections::BTreeMap, time::Duration};

use axum::response::sse::Event;
use kailash_core::{
    Text, Value,
    exec::{Clock, SystemClock, Timestamp},
    node::Item,
};
use kailash_nodes_kit::rate_meter::RateMeter;
use serde::Serialize;
use tokio::{
    sync::{broadcast, watch},
    time::Instant,
};

use super::{image::split_frame, json::JsonView};

/// The number of events queued for a slow reader before it misses some.
pub(super) const MAX_QUEUED_EVENTS: usize = 1024;

/// The number of workers of a stream that have a rate of their own.
const MAX_WORKERS: usize = 64;

/// The latest state and the event broadcast of one stream.
pub(super) struct StreamChannel {
    pub(super) name: Text,
    started: Instant,
    latest: watch::Sender<StreamSnapshot>,
    events: broadcast::Sender<Event>,
}

/// The latest state of a stream.
#[derive(Default)]
pub(super) struct StreamSnapshot {
    items: u64,
    rate: RateMeter,
    /// The rate of the items with each `worker_id` in their metadata.
    worker_rates: BTreeMap<Text, RateMeter>,
    pub(super) newest: Option<NewestItem>,
    /// The newest frame, and when it arrived. Other items may have arrived after it.
    pub(super) frame: Option<(Value, Instant)>,
}

impl StreamSnapshot {
    fn count(&mut self, worker: Option<&str>, now: Duration) {
        self.items += 1;
        self.rate.record(now, 1);
        let Some(worker) = worker.map(Text::from) else { return };
        let is_known = self.worker_rates.contains_key(&worker);
        if !is_known {
            self.worker_rates.retain(|_, rate| rate.per_second(now) > 0.0);
        }
        if is_known || self.worker_rates.len() < MAX_WORKERS {
            self.worker_rates.entry(worker).or_default().record(now, 1);
        }
    }
}

/// The newest item of a stream.
pub(super) struct NewestItem {
    number: u64,
    /// The creation time of the item, or its arrival time if that is unknown.
    pub(super) at: Timestamp,
    pub(super) is_image: bool,
    /// The part of the item that is sent as JSON.
    pub(super) value: Value,
    pub(super) meta: Option<Value>,
}

/// The JSON payload of the event for an item.
#[derive(Serialize)]
struct ItemEvent<'a> {
    stream: &'a str,
    at: Timestamp,
    picture: bool,
    value: JsonView<'a>,
    meta: Option<JsonView<'a>>,
}

/// An entry of `GET /streams`.
#[derive(Serialize)]
pub(super) struct StreamStatus<'a> {
    name: &'a str,
    items: u64,
    per_second: f64,
    /// The creation time of the newest item. `age_s` is its age in seconds, because the clock of a viewer may be wrong.
    at: Option<Timestamp>,
    age_s: Option<f64>,
    pictures: bool,
}

impl NewestItem {
    fn to_event(&self, stream: &str) -> Event {
        let at = self.at;
        let is_image = self.is_image;
        let value = JsonView(&self.value);
        let meta = self.meta.as_ref().map(JsonView);
        let event = Event::default().id(self.number.to_string());
        let event = event.json_data(ItemEvent { stream, at, picture: is_image, value, meta });
        event.unwrap_or_else(|error| Event::default().comment(error.to_string()))
    }
}

impl StreamChannel {
    /// Creates a stream without items.
    pub(super) fn new(name: Text) -> Self {
        let latest = watch::Sender::default();
        let events = broadcast::Sender::new(MAX_QUEUED_EVENTS);
        Self { name, started: Instant::now(), latest, events }
    }

    /// Publishes an item to all viewers.
    pub(super) fn publish(&self, item: &Item) {
        let at = item.origin.map_or_else(|| SystemClock::default().now(), |origin| origin.at);
        let (frame, value) = split_frame(&item.value);
        let is_image = frame.is_some();
        let worker = item.meta.as_ref().and_then(|meta| meta.get("worker_id")?.as_str());
        let meta = item.meta.clone().map(Value::Map);
        self.latest.send_if_modified(|latest| {
            latest.count(worker, self.started.elapsed());
            let newest = NewestItem { number: latest.items, at, is_image, value, meta };
            if self.events.receiver_count() > 0 {
                // The last reader may have just disconnected.
                drop(self.events.send(newest.to_event(&self.name)));
            }
            latest.newest = Some(newest);
            if let Some(frame) = frame {
                latest.frame = Some((frame, Instant::now()));
            }
            // Only video streams watch for changes.
            is_image
        });
    }

    /// Returns the latest state.
    pub(super) fn latest(&self) -> watch::Ref<'_, StreamSnapshot> {
        self.latest.borrow()
    }

    /// Returns a receiver that is notified of each new frame, and initially of the current one.
    pub(super) fn watch_frames(&self) -> watch::Receiver<StreamSnapshot> {
        let mut latest = self.latest.subscribe();
        latest.mark_changed();
        latest
    }

    /// Returns the event of the newest item, and a receiver for all later events.
    pub(super) fn subscribe(&self) -> (Option<Event>, broadcast::Receiver<Event>) {
        // While this borrow is held, no item can arrive between the snapshot and the subscription.
        let latest = self.latest.borrow();
        (latest.newest.as_ref().map(|newest| newest.to_event(&self.name)), self.events.subscribe())
    }

    /// Returns the items a second of the stream and of each active worker, once there was an item.
    pub(super) fn rates(&self) -> Option<(f64, Vec<(Text, f64)>)> {
        let latest = self.latest.borrow();
        let now = self.started.elapsed();
        let workers = latest.worker_rates.iter().map(|(worker, rate)| (worker.clone(), rate.per_second(now)));
        let active = workers.filter(|(_, rate)| *rate > 0.0);
        (latest.items > 0).then(|| (latest.rate.per_second(now), active.collect()))
    }

    /// Returns the number of events that the slowest reader has not received.
    pub(super) fn queued_events(&self) -> usize {
        self.events.len()
    }

    /// Returns the status of the stream.
    pub(super) fn status(&self) -> StreamStatus<'_> {
        let latest = self.latest.borrow();
        let now = SystemClock::default().now();
        let at = latest.newest.as_ref().map(|newest| newest.at);
        StreamStatus {
            name: &self.name,
            items: latest.items,
            per_second: latest.rate.per_second(self.started.elapsed()),
            at,
            age_s: at.map(|at| now.saturating_since(at).as_secs_f64()),
            pictures: latest.frame.is_some(),
        }
    }
}
