//! The handler that streams the frames of a flow, for the page.
//!
//! All videos share one response, because a browser opens only six connections to a host. Each viewer has its own
//! taps, which keep the newest frame, and takes from them only when its connection has room.

use std::time::Duration;

use axum::{
    extract::State,
    response::{Response, sse::Event as SseEvent},
};
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use kailash_core::{
    Result, Text, Value,
    exec::{Clock, SystemClock, Timestamp},
    frames::{find_frame, is_image_file},
};
use kailash_host::lifecycle::Host;
use kailash_host_base::keys::Scope::Read;
use kailash_nodes_kit::{
    frames::Frames,
    rate_meter::{RateMeter, SILENT_AFTER},
};
use kailash_runtime::{FlowControl, Tap, TapMode, TappedItem, task};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout};

use super::{DeployedFlow, flow_in_path, tap::check_may_tap};
use crate::{
    access::Visibility::ByWorkflow,
    caller::Caller,
    events::{event_stream, returns_stream, sent_event_schema},
    openapi::Operation,
    path::PathParams,
    problem::Problem,
    route::Route,
    state::App,
    streams::StreamPermit,
};

/// The maximum number of videos of a flow.
const MAX_VIDEOS: usize = 16;

/// The shortest time between two events of a video. It bounds what a viewer costs.
const MIN_INTERVAL: Duration = Duration::from_millis(16);

/// The time without a frame after which an event reports the state of a video.
const STATE_INTERVAL: Duration = Duration::from_millis(200);

const DESCRIPTION: &str = "\
For each of the flow's `videos`, at most 16: the newest frame, up to 60 times a second, and without frames its state \
five times a second. A slow client misses frames. The stream ends with the nodes. It is refused where a tap is.";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/flows/{name}/video", video).access(Read, ByWorkflow).describe(|api| {
        api.with(returns_videos)
            .named("watchFlow", "Stream the frames that the nodes of a flow emit on this host")
            .description(DESCRIPTION)
            .with(flow_in_path)
    })]
}

pub(crate) fn returns_videos(mut api: Operation) -> Operation {
    let event = sent_event_schema(&json!(["video"]), &[api.response_schema::<VideoEvent>()]);
    returns_stream(api, "SentVideoEvent", event)
        .error(503, "The flow does not run in the process of this host.")
}

/// The state of a video, with its newest frame if the client has not had that.
#[derive(Serialize, JsonSchema)]
struct VideoEvent {
    /// The output, as `NODE.OUTPUT`.
    from: String,
    /// The items a second that it emits, with those that the client misses.
    per_second: f64,
    /// The time since the source created the newest frame, in ms.
    age_ms: Option<f64>,
    /// Why there is no current frame.
    problem: Option<String>,
    frame: Option<VideoFrame>,
}

/// A frame of a video.
#[derive(Serialize, JsonSchema)]
struct VideoFrame {
    /// A JPEG or PNG file, in base64.
    image: String,
    /// The item, masked and cut, if it is a map that holds the frame.
    value: Option<Value>,
    /// The metadata of the item, masked and cut.
    meta: Option<Value>,
}

/// An output that carries frames.
struct VideoOutput {
    control: FlowControl,
    node: Text,
    output: Text,
}

impl VideoOutput {
    fn all(host: &Host, flow: &str) -> Result<Vec<Self>> {
        let controls = DeployedFlow::named(host, flow).controls()?;
        let outputs = controls.iter().flat_map(|control| {
            let outputs = control.video_outputs().into_iter();
            outputs.map(|(node, output)| Self { control: control.clone(), node, output })
        });
        Ok(outputs.take(MAX_VIDEOS).collect())
    }

    fn name(&self) -> String {
        format!("{}.{}", self.node, self.output)
    }
}

/// Returns the names of the videos of `flow` on this host.
pub(super) fn names(host: &Host, flow: &str) -> Vec<String> {
    VideoOutput::all(host, flow).iter().flatten().map(VideoOutput::name).collect()
}

async fn video(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let host = &app.0.host;
    check_may_tap(host, &caller, &name)?;
    let events = video_events(host, &name, |_| true)?;
    Ok(event_stream(StreamPermit::acquire(&app, &caller)?, events))
}

/// Returns the events of the videos of `flow` whose nodes are `wanted`.
pub(crate) fn video_events(
    host: &Host,
    flow: &str,
    wanted: impl Fn(&str) -> bool,
) -> Result<BoxStream<'static, Result<SseEvent, axum::Error>>> {
    let mut outputs = VideoOutput::all(host, flow)?;
    outputs.retain(|output| wanted(&output.node));

    let frames = Frames::of(host.flows.services());
    let videos = outputs
        .into_iter()
        .map(|output| Ok(stream::unfold(VideoTap::open(output, frames.clone())?, VideoTap::next).boxed()));
    let events = stream::select_all(videos.collect::<Result<Vec<_>>>()?);
    Ok(events.map(|event| SseEvent::default().event("video").json_data(event)).boxed())
}

/// One viewer's tap on one video.
struct VideoTap {
    source: VideoOutput,
    /// `None` after the node has ended.
    tap: Option<Tap>,
    frames: Frames,
    rate: RateMeter,
    opened_at: Instant,
    next_event_at: Instant,
    /// When the last frame was taken, or else the tap was opened.
    frame_at: Instant,
    /// When the source created that frame.
    created_at: Option<Timestamp>,
    /// Why that frame could not be encoded.
    encoding_failure: Option<String>,
}

impl VideoTap {
    fn open(source: VideoOutput, frames: Frames) -> Result<Self> {
        let (tap, feed) = Tap::with_feed(TapMode::Newest);
        source.control.feed_tap(feed, &source.node, Some(&source.output))?;
        let now = Instant::now();
        Ok(Self {
            source,
            tap: Some(tap),
            frames,
            rate: RateMeter::default(),
            opened_at: now,
            next_event_at: now,
            frame_at: now,
            created_at: None,
            encoding_failure: None,
        })
    }

    async fn next(mut self) -> Option<(VideoEvent, Self)> {
        sleep_until(self.next_event_at).await;
        // The wait ends when the video becomes silent, so that the viewer learns it at once.
        let until_silent = SILENT_AFTER.checked_sub(self.frame_at.elapsed()).unwrap_or(STATE_INTERVAL);
        let arrival = timeout(until_silent.min(STATE_INTERVAL), self.tap.as_mut()?.next()).await;
        self.next_event_at = Instant::now() + MIN_INTERVAL;
        let mut frame = None;
        match arrival {
            Ok(Some(item)) => frame = self.receive(item).await,
            Ok(None) => self.tap = None,
            Err(_) => {}
        }
        let age = self.created_at.map(|at| SystemClock::default().now().saturating_since(at));
        let event = VideoEvent {
            from: self.source.name(),
            per_second: self.rate.per_second(self.opened_at.elapsed()),
            age_ms: age.map(|age| age.as_secs_f64() * 1e3),
            problem: if frame.is_some() { None } else { self.problem() },
            frame,
        };
        Some((event, self))
    }

    async fn receive(&mut self, item: TappedItem) -> Option<VideoFrame> {
        self.rate.record(self.opened_at.elapsed(), item.skipped + 1);
        let frame = find_frame(&item.value)?.clone();
        self.frame_at = Instant::now();
        self.created_at = Some(item.origin.map_or(item.at, |origin| origin.at));
        let frames = self.frames.clone();
        let file =
            if is_image_file(&frame) { Ok(frame) } else { task::blocking(move || frames.jpeg(&frame)).await };
        self.encoding_failure = file.as_ref().err().map(ToString::to_string);
        Some(VideoFrame {
            image: BASE64.encode(file.ok()?.as_bytes()?),
            value: item.value.as_map().map(|_| item.value.preview()),
            meta: item.meta.map(|meta| Value::Map(meta).preview()),
        })
    }

    fn problem(&self) -> Option<String> {
        let VideoOutput { control, node, .. } = &self.source;
        let silence = self.frame_at.elapsed();
        let has_stopped = silence >= SILENT_AFTER || self.tap.is_none();
        // While frames arrive, a node that fails upstream is not their source.
        let failure = control.failure_upstream_of(node).filter(|(failing, _)| has_stopped || failing == node);
        if let Some((failing, error)) = failure {
            Some(format!("`{failing}` fails: {error}"))
        } else if self.tap.is_none() {
            Some(format!("`{node}` has ended"))
        } else if !has_stopped {
            self.encoding_failure.clone()
        } else if self.created_at.is_some() {
            Some(format!("No signal for {:.0} s", silence.as_secs_f64()))
        } else {
            Some("No signal".to_owned())
        }
    }
}
