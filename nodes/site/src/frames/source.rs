//! The source of `SerialReader` and `SocketReader`: turns the frames in its queue into items.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use async_trait::async_trait;
use jiff::tz::TimeZone;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Value,
    exec::Timestamp,
    node::{Backpressure, Body, Context, Emit, Inputs, Item, Outcome, Outputs, Progress, Source},
    value,
};
use kailash_nodes_kit::pull::within_pull;
use kailash_nodes_net::messaging::{PayloadEncoding, PayloadFormat, text_or_bytes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{
    SocketProtocol,
    connections::{DeclaredReader, FrameConnections, Subscription},
    framing::{Frame, Framing},
    listener::Listener,
    readers::Out,
    receiver::{Arrival, FrameReceiver, Inbox, QUEUE_FRAMES, StreamKind},
    shared_connection::CLOSED,
    syslog,
};
use crate::connection::Peer;

/// How the content of a frame is decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum FrameFormat {
    /// Text.
    #[default]
    Text,
    /// A value parsed from JSON.
    Json,
    /// Raw bytes.
    Bytes,
    /// A map of facility, severity, time, host, app, process, message_id, data and message.
    Syslog,
}

/// Where frames come from.
pub(super) enum FrameOrigin {
    Peer(Peer, StreamKind),
    Listener(Listener),
}

pub(super) struct SourceSettings {
    pub(super) origin: FrameOrigin,
    pub(super) framing: Framing,
    pub(super) max_bytes: usize,
    pub(super) format: FrameFormat,
    pub(super) encoding: Option<PayloadEncoding>,
    pub(super) max_messages: Option<u64>,
    pub(super) duration: Option<Duration>,
}

impl SourceSettings {
    pub(super) fn into_body(self, connections: FrameConnections) -> Body {
        let inlet = match &self.origin {
            FrameOrigin::Listener(listener) => Inlet::Listener(listener.clone()),
            FrameOrigin::Peer(peer, kind) => {
                let framing = self.framing.clone();
                let reader =
                    DeclaredReader { peer: peer.clone(), kind: *kind, framing, max_bytes: self.max_bytes };
                let reader = Arc::new(reader);
                connections.declare(&reader);
                Inlet::Peer(reader, connections)
            }
        };

        let node = Arc::new(ReaderNode { settings: self, inlet });
        let collecting = Arc::clone(&node);
        Body::future(move |_: Inputs, cx: Context| FrameSource::new(&collecting, false).collect(cx))
            .with_source(move |_: Inputs, cx: &Context| {
                Ok(Box::new(FrameSource::new(&node, cx.flow_start().is_some())) as Box<dyn Source>)
            })
    }

    /// Returns the message in `frame`, which arrived at `time`.
    fn decode(&self, frame: Frame, time: Timestamp) -> Result<Value> {
        const CODE: &str = "frame.format";
        let Frame { content, damage } = frame;
        if let Some(damage) = damage {
            return Err(damage);
        }

        match self.format {
            FrameFormat::Text => PayloadFormat::Text.decode(content, self.encoding, CODE),
            FrameFormat::Json => PayloadFormat::Json.decode(content, self.encoding, CODE),
            FrameFormat::Bytes => Ok(Value::bytes(content)),
            FrameFormat::Syslog => {
                // A message with a stray byte is better than none.
                let text = PayloadFormat::Text.decode(content.clone(), self.encoding, CODE);
                let text = text.unwrap_or_else(|_| String::from_utf8_lossy(&content).as_ref().into());
                let time = jiff::Timestamp::from_microsecond(time.unix_micros()).unwrap_or_default();
                Ok(syslog::parse(
                    text.as_str().unwrap_or_default(),
                    &time.to_zoned_datetime(TimeZone::system()),
                ))
            }
        }
    }
}

/// How a built node gets its queue.
enum Inlet {
    Peer(Arc<DeclaredReader>, FrameConnections),
    Listener(Listener),
}

struct ReaderNode {
    settings: SourceSettings,
    inlet: Inlet,
}

impl ReaderNode {
    async fn open(&self, cx: &Context) -> Result<OpenOrigin> {
        let mut tasks = JoinSet::new();
        let (inbox, subscription) = match &self.inlet {
            Inlet::Peer(reader, connections) => {
                let (inbox, subscription) = connections.subscribe(reader, cx).await?;
                (inbox, Some(subscription))
            }
            Inlet::Listener(listener) => {
                let is_tcp = listener.protocol == SocketProtocol::Tcp;
                let (receiver, inbox) =
                    FrameReceiver::new(self.settings.framing.clone(), self.settings.max_bytes, is_tcp);
                listener.clone().start(receiver, &mut tasks, cx.clone()).await?;
                (inbox, None)
            }
        };
        Ok(OpenOrigin { inbox, failure: None, _subscription: subscription, _tasks: tasks })
    }

    /// Returns why the queue has closed without naming a cause.
    fn closed_error(&self) -> Error {
        match &self.inlet {
            Inlet::Peer(reader, _) => reader.peer.unreachable(&CLOSED),
            Inlet::Listener(_) => Error::internal("the task that receives frames has ended"),
        }
    }
}

/// Receives until it is dropped.
struct OpenOrigin {
    inbox: Inbox,
    /// Why nothing more comes.
    failure: Option<Error>,
    _subscription: Option<Subscription>,
    _tasks: JoinSet<()>,
}

impl OpenOrigin {
    /// Returns the error that tells a machine whose frames end in another way from a silent one.
    fn unended_frame(&self) -> Option<Error> {
        let count = self.inbox.pending_bytes.load(Relaxed);
        if count == 0 {
            return None;
        }

        let error =
            Error::invalid("frame.incomplete", format!("{count} bytes have arrived, but no frame has ended"));
        Some(error.with_hint("check that `framing` fits the sender"))
    }
}

struct FrameSource {
    node: Arc<ReaderNode>,
    /// Whether a flow opens the source again after a failure. Otherwise a failure would discard its messages.
    is_reopened: bool,
    ends_at: Option<Instant>,
    emitted: u64,
    open: Option<OpenOrigin>,
}

impl FrameSource {
    fn new(node: &Arc<ReaderNode>, is_reopened: bool) -> Self {
        let ends_at = node.settings.duration.map(|duration| Instant::now() + duration);
        Self { node: Arc::clone(node), is_reopened, ends_at, emitted: 0, open: None }
    }

    /// Returns all messages as a list, for a run.
    async fn collect(mut self, cx: Context) -> Result<Outcome> {
        if self.ends_at.is_none() && self.node.settings.max_messages.is_none() {
            return Err(Error::invalid("config.invalid", "the node never ends")
                .with_hint("use `kailash flow run`, or set `max_messages` or `duration`"));
        }
        let mut list = MessageList(Vec::new());
        while self.pull(&cx, &mut list).await? == Progress::More {}
        Ok(Outputs::one(list.0).into())
    }

    /// Ends the source, and frees its port or connection for the nodes after it.
    fn end(&mut self) -> Progress {
        self.open = None;
        Progress::End
    }

    /// Fails, or ends with the messages so far, because the peer is gone.
    fn lose_peer(&mut self, cause: Error, cx: &Context) -> Result<Progress> {
        if self.is_reopened || self.emitted == 0 {
            self.open = None;
            return Err(cause);
        }

        let message =
            format!("the node has ended early, after {} messages: {}", self.emitted, cause.message());
        let warning = Error::new(ErrorKind::Unavailable, "frame.ended", message).with_hint(
            "if the machine always sends that many, set `max_messages`; a flow would connect again",
        );
        cx.warn("frame.ended", 1, || warning);
        Ok(self.end())
    }
}

struct MessageList(Vec<Value>);

#[async_trait]
impl Emit for MessageList {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        self.0.extend(Item::values(items));
        Ok(())
    }
}

#[async_trait]
impl Source for FrameSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let settings = &self.node.settings;
        let remaining = settings.max_messages.map_or(u64::MAX, |max| max - self.emitted);
        if remaining == 0 {
            return Ok(self.end());
        }

        let open = match &mut self.open {
            Some(open) => open,
            unopened => unopened.insert(self.node.open(cx).await?),
        };
        if let Some(cause) = open.failure.take() {
            return self.lose_peer(cause, cx);
        }

        // What has arrived in time is still emitted after the end.
        let remaining_time =
            self.ends_at.map_or(Duration::MAX, |end| end.saturating_duration_since(Instant::now()));
        if remaining_time.is_zero() && open.inbox.arrivals.is_empty() {
            if self.emitted == 0
                && let Some(error) = open.unended_frame()
            {
                out.leave_out(Item::default(), error).await?;
            }
            return Ok(self.end());
        }

        let limit = out.room().min(QUEUE_FRAMES).min(remaining.try_into().unwrap_or(usize::MAX));
        let mut arrivals = Vec::new();
        let next = timeout(remaining_time, open.inbox.arrivals.recv_many(&mut arrivals, limit));
        if within_pull(out, next).await == Some(Ok(0)) {
            open.failure = Some(self.node.closed_error());
        }

        let now = cx.clock().now();
        let mut items = Vec::with_capacity(arrivals.len());
        let mut is_over = false;
        for arrival in arrivals {
            match arrival {
                Arrival::Frame { at, .. } if self.ends_at.is_some_and(|end| at > end) => is_over = true,
                Arrival::Frame { frame, sender, at } => {
                    let time =
                        Timestamp::from_unix_micros(now.unix_micros() - at.elapsed().as_micros() as i64);
                    let content = frame.content.clone();
                    match settings.decode(frame, time) {
                        Ok(payload) => items.push(message(payload, sender, time)),
                        Err(error) => {
                            out.leave_out(message(text_or_bytes(&content), sender, time), error).await?;
                        }
                    }
                }
                Arrival::Warning(warning) => cx.warn(warning.code(), 1, || warning.clone()),
                Arrival::End(cause) => open.failure = Some(cause),
            }
        }

        // A failure waits for the next pull, or a flow would discard the items before it. Without items it is returned
        // at once, because a successful pull would reset the flow's backoff.
        if items.is_empty()
            && let Some(cause) = open.failure.take()
        {
            return self.lose_peer(cause, cx);
        }

        self.emitted += items.len() as u64;
        out.emit(Out::MESSAGES, items).await?;
        if let count @ 1.. = open.inbox.dropped.swap(0, Relaxed) {
            let message = format!("{count} messages were dropped, because the flow was too slow");
            let error = Error::new(ErrorKind::Limit, "frame.dropped", message).with_retry(Retry::Never);
            out.leave_out(Item::default(), error.with_hint("raise the `capacity` of the node's link"))
                .await?;
        }
        Ok(if is_over { self.end() } else { Progress::More })
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}

fn message(payload: Value, sender: Text, time: Timestamp) -> Item {
    value!({"payload": payload, "sender": sender, "time": (time.to_string())}).into()
}
