//! `RedisWriter`: adds items to a stream or a list.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, Kind, Result, Text, Value,
    node::{Body, BuildContext, Context, Effect, Item, NodeType, Setup, Spec},
    ports,
};
use kailash_nodes_kit::policy::FileAccess;
use redis::{Pipeline, pipe};
use tokio::sync::Mutex;

use super::{
    DATA_FIELD, FRAME_ID_FIELD, QueueKind,
    connection::{RedisConnections, RedisServers},
    frame_key, redis_config,
};
use crate::{
    gateway::tcp::frame::encode_frame,
    messaging::{MessagePublisher, RejectedMessage, encode, publishing_body},
};

const ERROR_CODE: &str = "redis.entry";
/// What EdgeFlow uses.
const FRAME_QUEUE_LENGTH: usize = 100;
const FRAME_SECONDS: u64 = 60;

redis_config! {
    /// Adds each item to a Redis stream or list.
    pub(super) struct RedisWriter {
        /// The number of entries beyond which the oldest are removed, read or not. A stream may keep some more
        /// [default: no limit, or 100 with `edgeflow`].
        max_length: Option<std::num::NonZeroUsize>,
    }
}

ports! {
    inputs In {
        DATA as Data: required(
            Kind::List,
            "The items. In a stream, the keys of a map are the fields of its entry, and any other item is the field \
             `data`. Text and bytes are sent as they are, and other values as JSON.",
        ).streaming(),
    }
    outputs Out {
        WRITTEN: new(Kind::Int, "The number of entries that were added."),
    }
}

impl NodeType for RedisWriter {
    fn spec() -> Spec {
        Spec::new("RedisWriter", "messaging", "Adds items to a Redis stream or list.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Effectful)
            .with_peer()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.servers(&FileAccess::default()).map(drop)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let writer = QueueWriter {
            servers: self.servers(&FileAccess::of(cx))?,
            connections: Mutex::default(),
            kind: self.kind,
            key: self.key.clone(),
            max_length: self.max_length.map(usize::from).or(self.edgeflow.then_some(FRAME_QUEUE_LENGTH)),
        };
        let layout = match self.kind {
            _ if self.edgeflow => EntryLayout::Frame,
            QueueKind::Stream => EntryLayout::Fields,
            QueueKind::List => EntryLayout::Whole,
        };
        Ok(publishing_body(Arc::new(writer), layout))
    }
}

#[derive(Clone, Copy)]
enum EntryLayout {
    Fields,
    Whole,
    Frame,
}

/// The fields of an entry, at least one. A list takes only the first value.
type NewEntry = Vec<(Text, Bytes)>;

struct QueueWriter {
    servers: RedisServers,
    connections: Mutex<Option<RedisConnections>>,
    kind: QueueKind,
    key: String,
    max_length: Option<usize>,
}

#[async_trait]
impl MessagePublisher for QueueWriter {
    type Defaults = EntryLayout;
    type Message = NewEntry;

    const ERROR_CODE: &str = ERROR_CODE;

    fn from_value(layout: &EntryLayout, item: &Value) -> Result<NewEntry> {
        Self::from_item(layout, &item.clone().into())
    }

    fn from_item(layout: &EntryLayout, item: &Item) -> Result<NewEntry> {
        let whole = match (layout, &item.value) {
            (EntryLayout::Fields, Value::Map(fields)) if !fields.is_empty() => {
                return fields
                    .iter()
                    .map(|(name, value)| Ok((name.clone(), encode(value, ERROR_CODE)?)))
                    .collect();
            }
            (EntryLayout::Frame, Value::Bytes(payload)) => encode_frame(item, payload)?,
            (EntryLayout::Frame, other) => {
                return Err(Error::invalid(
                    ERROR_CODE,
                    format!("a frame must be bytes, such as a JPEG file, not {}", other.kind()),
                ));
            }
            (_, value) => encode(value, ERROR_CODE)?,
        };
        Ok(vec![(DATA_FIELD.into(), whole)])
    }

    async fn publish(&self, entries: &[NewEntry], cx: &Context) -> Result<Vec<RejectedMessage>> {
        if entries.is_empty() {
            return Ok(Vec::new());
        }
        let mut redis = self.take_connections(cx).await?;
        let additions = match &mut redis.frames {
            Some(server) => {
                let (frames, references) = self.split_frames(entries, cx);
                server.query::<()>(&frames).await?;
                self.additions(&references)
            }
            None => self.additions(entries),
        };
        redis.queue.query::<()>(&additions).await?;
        *self.connections.lock().await = cx.flow_start().map(|_| redis);
        Ok(Vec::new())
    }

    async fn check_peer(&self, cx: &Context) -> Result<()> {
        let mut redis = self.take_connections(cx).await?;
        for server in redis.frames.iter_mut().chain([&mut redis.queue]) {
            server.query::<()>(pipe().cmd("PING")).await?;
        }
        self.connections.lock().await.get_or_insert(redis);
        Ok(())
    }
}

impl QueueWriter {
    /// Returns the kept connections, or new ones. They are taken out, so that a failure closes them.
    async fn take_connections(&self, cx: &Context) -> Result<RedisConnections> {
        let kept = self.connections.lock().await.take();
        match kept {
            Some(connections) => Ok(connections),
            None => self.servers.connect(cx).await,
        }
    }

    /// Returns the commands that store the frames on the second server, and the entries that name them.
    fn split_frames(&self, entries: &[NewEntry], cx: &Context) -> (Pipeline, Vec<NewEntry>) {
        let mut frames = pipe();
        // The ids in the frames repeat when several items derive from one.
        let ids =
            (cx.clock().now().unix_micros().cast_unsigned() * 1000..).map(|id| Bytes::from(id.to_string()));
        let references = entries.iter().zip(ids).map(|(entry, id)| {
            frames.set_ex(frame_key(&self.key, &id), &entry[0].1[..], FRAME_SECONDS);
            vec![(FRAME_ID_FIELD.into(), id)]
        });
        let references = references.collect();
        (frames, references)
    }

    /// Returns one transaction, so that a batch that is sent again was added whole or not at all.
    fn additions(&self, entries: &[NewEntry]) -> Pipeline {
        let mut commands = pipe();
        commands.atomic();
        for entry in entries {
            match self.kind {
                QueueKind::Stream => {
                    let fields: Vec<_> =
                        entry.iter().map(|(name, value)| (name.as_str(), &value[..])).collect();
                    commands.xadd(&self.key, "*", &fields)
                }
                QueueKind::List => commands.rpush(&self.key, &entry[0].1[..]),
            };
        }
        match (self.kind, self.max_length) {
            (_, None) => &mut commands,
            (QueueKind::Stream, Some(length)) => {
                commands.cmd("XTRIM").arg(&[&self.key, "MAXLEN", "~"]).arg(length)
            }
            (QueueKind::List, Some(length)) => commands.ltrim(&self.key, -length.cast_signed(), -1),
        };
        commands
    }
}
