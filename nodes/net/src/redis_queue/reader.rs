//! `RedisReader`: a source of the entries of a stream or a list.
//!
//! Each pull first acknowledges the entries of the one before, once they are on disk. Their ids are part of the same
//! checkpoint, so a restart acknowledges them instead of emitting them again. A stop acknowledges the last pull.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, Kind, Map, Result, Value,
    node::{
        Backpressure, Body, BoxFuture, BuildContext, Context, Effect, Emit, Inputs, Item, LocalDevice,
        NodeType, Outputs, Progress, Role, Setup, Source, Spec, StageState,
    },
    ports, value,
};
use kailash_nodes_kit::{
    policy::FileAccess,
    pull::within_pull,
    seconds::{SECOND, Seconds},
};
use redis::pipe;

use super::{
    DATA_FIELD, FRAME_ID_FIELD, QueueKind,
    connection::{RedisConnections, RedisServers},
    default_group, frame_key,
    group::{self, GroupStart},
    queue::{QueueConsumer, QueueEntry, SleepEnd},
    redis_config,
};
use crate::{
    gateway::tcp::frame::TopicFrame,
    messaging::{PayloadFormat, text_or_bytes},
};

const ERROR_CODE: &str = "redis.entry";
/// The most entries in one pull. Frames are large.
const MAX_ENTRIES: usize = 256;
const MAX_FRAMES: usize = 16;

redis_config! {
    /// Receives the entries of a Redis stream as a member of a consumer group, or the elements of a list. Needs Redis 6.2.
    pub(super) struct RedisReader {
        /// The consumer group, which is created if it is missing. Readers that name the same group share the entries of a
        /// stream [default: `FLOW/NODE`, from the names at the first start, and on a device `FLOW/NODE@DEVICE`].
        #[schemars(transform = Role::Data)]
        group: Option<String>,
        /// The name of this member. It must stay the same across restarts, and differ from the others [default: the id of
        /// the node].
        #[schemars(transform = Role::Data)]
        consumer: Option<String>,
        /// Whether a new group skips the entries that the stream has at the first start of the flow. If Redis loses the group
        /// later, nothing more is skipped.
        #[serde(default)]
        only_new: bool,
        /// The time after which the node takes over the entries that another member has not acknowledged [default: 5m].
        claim_after: Option<Seconds>,
        /// How each value is decoded.
        #[serde(default)]
        format: PayloadFormat,
        /// The number of entries after which the node ends.
        max_messages: Option<u64>,
    }
}

ports! {
    outputs Out {
        MESSAGES: new(
            Kind::List,
            "Maps of `id` and `payload`, which has the fields of the entry. An element of a list is the payload \
             itself, and has no id.",
        ).streaming(),
    }
}

impl NodeType for RedisReader {
    fn spec() -> Spec {
        Spec::new("RedisReader", "messaging", "Receives the entries of a Redis stream or list.")
            .ports(Out)
            .effect(Effect::Effectful)
            .with_peer()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.claim_after.map(|time| time.positive("claim_after")).transpose()?;
        self.servers(&FileAccess::default()).map(drop)
    }

    fn is_endless(&self) -> bool {
        self.max_messages.is_none()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let servers = self.servers(&FileAccess::of(cx))?;
        let config = self.clone();
        let node = cx.node.to_string();
        let device = cx.services.get::<LocalDevice>().cloned();
        let format = (!self.edgeflow).then_some(self.format);
        let remaining = self.max_messages.unwrap_or(u64::MAX);
        let only_new = self.only_new && self.kind == QueueKind::Stream;
        let has_joined = Arc::new(AtomicBool::new(false));

        Ok(Body::source(move |_: Inputs, cx: &Context| {
            // A run stores nothing before its node ends, so a failure would lose the acknowledged entries.
            if cx.flow_start().is_none() {
                let error = Error::invalid("redis.flow", "the node must be a source of a flow");
                return Err(error.with_hint("use `kailash flow run`"));
            }

            let consumer = QueueConsumer {
                kind: config.kind,
                key: config.key.clone(),
                group: config.group.clone().unwrap_or_else(|| default_group::own_group(&node, cx)),
                name: config.consumer.clone().unwrap_or_else(|| node.clone()),
                claim_after: config.claim_after.unwrap_or(Seconds(300 * SECOND)).duration(),
                has_backlog: true,
                claimed_at: None,
            };
            Ok(Box::new(QueueSource {
                servers: servers.clone(),
                connections: None,
                bookmark_key: consumer.bookmark_key(),
                consumer,
                has_default_group: config.group.is_none(),
                device: device.clone(),
                only_new,
                has_joined: Arc::clone(&has_joined),
                sleep: None,
                format,
                remaining,
                unacknowledged: 0,
                state: StageState::default(),
            }) as Box<dyn Source>)
        }))
    }
}

struct QueueSource {
    servers: RedisServers,
    connections: Option<RedisConnections>,
    consumer: QueueConsumer,
    /// The entry of the state with the bookmark. It names no device, so a group for a new identity begins at that bookmark.
    bookmark_key: String,
    has_default_group: bool,
    device: Option<LocalDevice>,
    only_new: bool,
    /// Whether the node has joined its group before. A flow without durable links reopens a failed source without its state.
    has_joined: Arc<AtomicBool>,
    /// The wait of an idle consumer. It outlasts a pull that is interrupted, because Redis cannot cancel it.
    sleep: Option<BoxFuture<'static, Result<SleepEnd>>>,
    /// `None` for frames of EdgeFlow.
    format: Option<PayloadFormat>,
    remaining: u64,
    /// The number of entries in the last pull.
    unacknowledged: usize,
    /// The ids of those of a stream, under the name of their key and group. Also the bookmark of the last entry, which is
    /// empty until there is one, and the default group.
    state: StageState,
}

impl QueueSource {
    async fn connect(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<RedisConnections> {
        let mut connections = self.servers.connect(cx).await?;
        if self.has_default_group {
            let device = self.device.as_ref();
            let redis = &mut connections.queue;
            self.consumer.group =
                default_group::choose(&self.consumer, device, &mut self.state, out, redis).await?;
            self.bookmark_key = self.consumer.bookmark_key();
            self.consumer.group = default_group::on_device(&self.consumer.group, device);
        }
        if self.consumer.kind == QueueKind::List {
            return Ok(connections);
        }

        let bookmark = self.state.get(&self.bookmark_key).cloned();
        let is_stored = bookmark.is_some();
        let start = match bookmark {
            Some(bookmark) => GroupStart::After(bookmark),
            None if self.only_new && !self.has_joined.load(Relaxed) => GroupStart::End,
            None => GroupStart::Beginning,
        };
        let skipped = group::join(&self.consumer, start, &mut connections.queue).await?;

        self.has_joined.store(true, Relaxed);
        if self.only_new && !is_stored {
            self.state.set(self.bookmark_key.as_str(), skipped);
        }
        Ok(connections)
    }

    fn has_unacknowledged(&self) -> bool {
        self.unacknowledged > 0 || self.state.get(&self.consumer.unacknowledged_key()).is_some()
    }

    /// Acknowledges the last pull. Its ids stay in the state until Redis has confirmed that.
    async fn acknowledge(&mut self, redis: &mut RedisConnections) -> Result<()> {
        let state_key = self.consumer.unacknowledged_key();
        let stored = self.state.get(&state_key).and_then(Value::as_list).unwrap_or_default();
        let ids: Vec<&str> = stored.iter().filter_map(Value::as_str).collect();
        redis.queue.query::<()>(&self.consumer.acknowledgement(&ids, self.unacknowledged)).await?;

        self.state.remove(&state_key);
        self.unacknowledged = 0;
        Ok(())
    }
}

#[async_trait]
impl Source for QueueSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let mut redis = match self.connections.take() {
            Some(connections) => connections,
            None => self.connect(cx, out).await?,
        };
        if self.has_unacknowledged() {
            out.flush().await?;
            self.acknowledge(&mut redis).await?;
        }
        let redis = self.connections.insert(redis);

        if self.remaining == 0 {
            return Ok(Progress::End);
        }
        let max = if self.format.is_some() { MAX_ENTRIES } else { MAX_FRAMES };
        let limit = out.room().min(max).min(self.remaining.try_into().unwrap_or(usize::MAX));

        if self.sleep.is_none() && self.consumer.may_sleep() && out.interruption().is_some() {
            self.sleep = Some(self.consumer.sleep(&redis.queue, limit));
        }
        let entries = match &mut self.sleep {
            None => self.consumer.take(&mut redis.queue, limit).await?,
            Some(sleep) => {
                let Some(end) = within_pull(out, sleep).await else { return Ok(Progress::More) };
                self.sleep = None;
                match end? {
                    SleepEnd::Entries(entries) => entries,
                    SleepEnd::ElementWaits => self.consumer.take(&mut redis.queue, limit).await?,
                }
            }
        };

        let mut items = Vec::with_capacity(entries.len());
        for entry in &entries {
            let item = match self.format {
                Some(format) => decode(entry, format),
                None => fetch_frame(entry, &self.consumer.key, redis).await?,
            };
            match item {
                Ok(item) => items.push(item),
                Err(error) => out.leave_out(undecoded(entry), error).await?,
            }
        }
        out.emit(Out::MESSAGES, items).await?;
        self.unacknowledged = entries.len();
        self.remaining = self.remaining.saturating_sub(entries.len() as u64);
        if self.consumer.kind == QueueKind::Stream
            && let Some(last) = entries.last()
        {
            let ids: Value = entries.iter().filter_map(QueueEntry::id).map(Value::from).collect();
            self.state.set(self.consumer.unacknowledged_key(), ids);
            self.state.set(self.bookmark_key.as_str(), group::bookmark(last));
        }
        Ok(Progress::More)
    }

    async fn finish(&mut self, cx: &Context) -> Result<Outputs> {
        // A flow that is cancelled drops the items in its memory, so Redis must keep them.
        if cx.check().is_ok()
            && self.has_unacknowledged()
            && let Some(mut redis) = self.connections.take()
            && let Err(error) = self.acknowledge(&mut redis).await
        {
            tracing::warn!(target: "kailash_nodes::redis_queue::reader", %error, "cannot acknowledge the last entries of Redis; they may come again");
        }
        Ok(Outputs::default())
    }

    /// Lets a flow without durable links reopen the source, which then repeats at most one pull.
    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }

    fn peer_keeps_items(&self) -> bool {
        true
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

/// Returns the item of `entry`, with each value converted by `convert`.
fn item_of(entry: &QueueEntry, convert: impl Fn(&[u8]) -> Result<Value>) -> Result<Item> {
    let payload = match entry {
        QueueEntry::List(element) => convert(element)?,
        QueueEntry::Stream { fields, .. } => {
            let pairs = fields
                .as_ref()
                .ok_or_else(|| lost_error("the entry was trimmed before it was acknowledged"))?;
            let field = |[name, value]: &[Vec<u8>; 2]| {
                Ok((String::from_utf8_lossy(name).as_ref().into(), convert(value)?))
            };
            pairs.as_chunks().0.iter().map(field).collect::<Result<Map>>()?.into()
        }
    };
    Ok(value!({"id": (entry.id()), "payload": payload}).into())
}

fn decode(entry: &QueueEntry, format: PayloadFormat) -> Result<Item> {
    item_of(entry, |value| format.decode(Bytes::copy_from_slice(value), None, ERROR_CODE))
}

fn undecoded(entry: &QueueEntry) -> Item {
    item_of(entry, |value| Ok(text_or_bytes(value))).unwrap_or_else(|_| value!({"id": (entry.id())}).into())
}

fn lost_error(message: &str) -> Error {
    Error::missing(ERROR_CODE, message)
        .with_hint("read faster, or let the writer keep its entries for longer")
}

/// Returns the frame of EdgeFlow that `entry` holds or names. The inner error concerns only this entry.
async fn fetch_frame(entry: &QueueEntry, key: &str, redis: &mut RedisConnections) -> Result<Result<Item>> {
    let field = if redis.frames.is_some() { FRAME_ID_FIELD } else { DATA_FIELD };
    let Some(content) = entry.content(field) else {
        let error = Error::invalid(ERROR_CODE, format!("the entry has no field `{field}`"));
        return Ok(Err(error.with_hint("set `data_url` for a dual broker, and only for that")));
    };
    let (frame,): (Option<Vec<u8>>,) = match &mut redis.frames {
        Some(frames) => frames.query(pipe().get(frame_key(key, content))).await?,
        None => (Some(content.to_vec()),),
    };
    let frame = frame.ok_or_else(|| lost_error("the frame has expired on the second server"));
    Ok(frame.and_then(|frame| TopicFrame::parse(frame.into())).map(|frame| frame.item))
}
