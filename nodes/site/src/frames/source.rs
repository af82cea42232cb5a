//! The source of `SerialReader` and `SocketReader`: turns the frames in its queue into items.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Value,
    exec::Timestamp,
    node::{Backpressure, Body, Context, Emit, Inputs, Item, Outcome, Outputs, Progress, Source},
    value,
};
use kailash_nodes_kit::{policy::MachineAddress, pull::within_pull};
use kailash_nodes_net::messaging::{PayloadEncoding, PayloadFormat, text_or_bytes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::mpsc::{self, Receiver},
    task::JoinSet,
    time::{Instant, timeout},
};

use super::readers::Out;
use super::{
    SocketProtocol,
    framing::Framing,
    listener::Listener,
    receiver::{Arrival, FrameReceiver},
    syslog,
};
use crate::{connection::Peer, serial_port::PortUse};

/// The frames that wait for the flow take at most this much memory, and are at most this many.
const QUEUE_BYTES: usize = 64 << 20;
const QUEUE_FRAMES: usize = 1024;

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
#[derive(Clone)]
pub(super) enum FrameOrigin {
    Peer(Peer),
    Listener(Listener),
}

#[derive(Clone)]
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
    pub(super) fn into_body(self) -> Body {
        let settings = self.clone();
        let collect = move |_: Inputs, cx: Context| settings.source().collect(cx);
        Body::future(collect)
            .with_source(move |_: Inputs, _: &Context| Ok(Box::new(self.source()) as Box<dyn Source>))
    }

    fn source(&self) -> FrameSource {
        let ends_at = self.duration.map(|duration| Instant::now() + duration);
        FrameSource { settings: self.clone(), ends_at, emitted: 0, open: None }
    }

    async fn open(&self, cx: &Context) -> Result<OpenOrigin> {
        let (queue, arrivals) = mpsc::channel((QUEUE_BYTES / self.max_bytes).clamp(1, QUEUE_FRAMES));
        let is_tcp = match &self.origin {
            FrameOrigin::Listener(listener) => listener.protocol == SocketProtocol::Tcp,
            FrameOrigin::Peer(peer) => matches!(peer.address, MachineAddress::Host(..)),
        };
        let dropped = Arc::default();
        let receiver = FrameReceiver {
            framing: self.framing.clone(),
            max_bytes: self.max_bytes,
            queue,
            dropped: (!is_tcp).then(|| Arc::clone(&dropped)),
        };
        let mut tasks = JoinSet::new();
        match self.origin.clone() {
            FrameOrigin::Listener(listener) => listener.start(receiver, &mut tasks, cx.clone()).await?,
            FrameOrigin::Peer(peer) => {
                let stream = peer.connect(PortUse::Exclusive).await?;
                tasks.spawn(async move {
                    let is_serial = matches!(peer.address, MachineAddress::Device(_));
                    let cause = match receiver
                        .receive_stream(stream, &peer.address.to_string().into(), is_serial)
                        .await
                    {
                        _ if is_serial => "the port is gone".to_owned(),
                        Ok(()) => "the connection was closed".to_owned(),
                        Err(error) => error.to_string(),
                    };
                    drop(receiver.queue.send(Err(peer.unreachable(&cause))).await);
                });
            }
        }
        Ok(OpenOrigin { arrivals, dropped, failure: None, _tasks: tasks })
    }

    fn decode(&self, content: Bytes, now: Timestamp) -> Result<Value> {
        const CODE: &str = "frame.format";
        match self.format {
            FrameFormat::Text => PayloadFormat::Text.decode(content, self.encoding, CODE),
            FrameFormat::Json => PayloadFormat::Json.decode(content, self.encoding, CODE),
            FrameFormat::Bytes => Ok(Value::bytes(content)),
            FrameFormat::Syslog => {
                // A message with a stray byte is better than none.
                let text = PayloadFormat::Text.decode(content.clone(), self.encoding, CODE);
                let text = text.unwrap_or_else(|_| String::from_utf8_lossy(&content).as_ref().into());
                Ok(syslog::parse(text.as_str().unwrap_or_default(), now))
            }
        }
    }
}

struct OpenOrigin {
    arrivals: Receiver<Result<Arrival>>,
    dropped: Arc<AtomicU64>,
    /// Fails the next pull. In the same one, a flow would discard the frames before it.
    failure: Option<Error>,
    /// They end when this is dropped.
    _tasks: JoinSet<()>,
}

struct FrameSource {
    settings: SourceSettings,
    ends_at: Option<Instant>,
    emitted: u64,
    open: Option<OpenOrigin>,
}

impl FrameSource {
    /// Returns all messages as a list, for a run.
    async fn collect(mut self, cx: Context) -> Result<Outcome> {
        if self.ends_at.is_none() && self.settings.max_messages.is_none() {
            return Err(Error::invalid("config.invalid", "the node never ends")
                .with_hint("use `kailash flow run`, or set `max_messages` or `duration`"));
        }
        let mut list = MessageList { messages: Vec::new(), cx: &cx };
        while self.pull(&cx, &mut list).await? == Progress::More {}
        Ok(Outputs::one(list.messages).into())
    }
}

struct MessageList<'c> {
    messages: Vec<Value>,
    cx: &'c Context,
}

#[async_trait]
impl Emit for MessageList<'_> {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        self.messages.extend(Item::values(items));
        Ok(())
    }

    async fn leave_out(&mut self, _: Item, error: Error) -> Result<()> {
        self.cx.warn(error.code(), 1, || error.clone());
        Ok(())
    }
}

#[async_trait]
impl Source for FrameSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let open = match &mut self.open {
            Some(open) => open,
            unopened => unopened.insert(self.settings.open(cx).await?),
        };
        open.failure.take().map_or(Ok(()), Err)?;
        let remaining = self.settings.max_messages.map_or(u64::MAX, |max| max - self.emitted);
        if remaining == 0 || self.ends_at.is_some_and(|end| end <= Instant::now()) {
            return Ok(Progress::End);
        }
        let limit = out.room().min(QUEUE_FRAMES).min(remaining.try_into().unwrap_or(usize::MAX));
        let mut arrivals = Vec::new();
        let remaining_time =
            self.ends_at.map_or(Duration::MAX, |end| end.saturating_duration_since(Instant::now()));
        if within_pull(out, timeout(remaining_time, open.arrivals.recv_many(&mut arrivals, limit))).await
            == Some(Ok(0))
        {
            return Err(Error::internal("the task that receives frames has ended"));
        }
        let now = cx.clock().now();
        let mut items = Vec::with_capacity(arrivals.len());
        for arrival in arrivals {
            let Arrival { frame, sender, at } = match arrival {
                Ok(arrival) => arrival,
                // Without frames it is returned at once, because a successful pull would reset the flow's backoff.
                Err(error) if items.is_empty() => return Err(error),
                Err(error) => {
                    open.failure = Some(error);
                    break;
                }
            };
            let time = Timestamp::from_unix_micros(now.unix_micros() - at.elapsed().as_micros() as i64);
            let content = frame.content;
            match frame.damage.map_or_else(|| self.settings.decode(content.clone(), time), Err) {
                Ok(payload) => items.push(message(payload, sender, time)),
                Err(error) => out.leave_out(message(text_or_bytes(&content), sender, time), error).await?,
            }
        }
        self.emitted += items.len() as u64;
        out.emit(Out::MESSAGES, items).await?;
        if let count @ 1.. = open.dropped.swap(0, Relaxed) {
            let message = format!("{count} messages were dropped, because the flow was too slow");
            let error = Error::new(ErrorKind::Limit, "frame.dropped", message).with_retry(Retry::Never);
            out.leave_out(Item::default(), error.with_hint("raise the `capacity` of the node's link"))
                .await?;
        }
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}

fn message(payload: Value, sender: Text, time: Timestamp) -> Item {
    value!({"payload": payload, "sender": sender, "time": (time.to_string())}).into()
}
