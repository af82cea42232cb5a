//! Takes entries from a stream or a list so that Redis keeps them until they are acknowledged.

use std::time::{Duration, Instant};

use kailash_core::Result;
use redis::{Pipeline, pipe};

use super::{QueueKind, connection::RedisConnection};

/// The longest wait for an entry, so that the flow can stop.
const BLOCK_TIME: Duration = Duration::from_millis(500);

/// The names and values of a stream entry, in turn; `None` if the entry was trimmed after its delivery.
pub(super) type EntryFields = Option<Vec<Vec<u8>>>;
type StreamReply = Option<Vec<(String, Vec<(String, EntryFields)>)>>;

pub(super) enum QueueEntry {
    Stream { id: String, fields: EntryFields },
    List(Vec<u8>),
}

impl QueueEntry {
    pub(super) fn id(&self) -> Option<&str> {
        if let Self::Stream { id, .. } = self { Some(id) } else { None }
    }

    /// Returns the `field` of a stream entry, or the element of a list.
    pub(super) fn content(&self, field: &str) -> Option<&[u8]> {
        match self {
            Self::List(element) => Some(element),
            Self::Stream { fields, .. } => {
                let mut pairs = fields.as_ref()?.as_chunks().0.iter();
                pairs.find(|[name, _]| name == field.as_bytes()).map(|[_, value]| &value[..])
            }
        }
    }
}

/// A consumer of one key.
#[derive(Clone)]
pub(super) struct QueueConsumer {
    pub(super) kind: QueueKind,
    pub(super) key: String,
    pub(super) group: String,
    pub(super) name: String,
    /// The id after which a new group begins.
    pub(super) start: &'static str,
    pub(super) claim_after: Duration,
    /// Whether Redis may hold entries that this consumer has taken before.
    pub(super) has_backlog: bool,
    pub(super) claimed_at: Option<Instant>,
}

impl QueueConsumer {
    /// The list that holds the taken elements of a list.
    fn taken_key(&self) -> String {
        format!("{}:taken:{}:{}", self.key, self.group, self.name)
    }

    /// Creates the group of a stream, unless it exists.
    pub(super) async fn join(&self, redis: &mut RedisConnection) -> Result<()> {
        if self.kind == QueueKind::List {
            return Ok(());
        }
        let mut create = pipe();
        create.cmd("XGROUP").arg(&["CREATE", &self.key, &self.group, self.start, "MKSTREAM"]);
        redis
            .query::<()>(&create)
            .await
            .or_else(|error| if error.message().contains("BUSYGROUP") { Ok(()) } else { Err(error) })
    }

    /// Takes up to `limit` entries. Those before them must be acknowledged.
    pub(super) async fn take(
        &mut self,
        redis: &mut RedisConnection,
        limit: usize,
    ) -> Result<Vec<QueueEntry>> {
        match self.kind {
            QueueKind::Stream => self.take_entries(redis, limit).await,
            QueueKind::List => {
                Ok(self.take_elements(redis, limit).await?.into_iter().map(QueueEntry::List).collect())
            }
        }
    }

    async fn take_entries(&mut self, redis: &mut RedisConnection, limit: usize) -> Result<Vec<QueueEntry>> {
        if self.claimed_at.is_none_or(|at| at.elapsed() > self.claim_after / 2) {
            let trimmed = self.claim(redis).await?;
            if !trimmed.is_empty() {
                return Ok(trimmed.into_iter().map(|id| QueueEntry::Stream { id, fields: None }).collect());
            }
        }
        let mut commands = pipe();
        commands.cmd("XREADGROUP").arg(&["GROUP", &self.group, &self.name]).arg("COUNT").arg(limit);
        commands.arg("BLOCK").arg(BLOCK_TIME.as_millis() as u64);
        commands.arg(&["STREAMS", &self.key, if self.has_backlog { "0" } else { ">" }]);
        let (streams,): (StreamReply,) = redis.query(&commands).await?;
        let entries = streams.into_iter().flatten().flat_map(|(_, entries)| entries);
        let entries: Vec<_> = entries.map(|(id, fields)| QueueEntry::Stream { id, fields }).collect();
        self.has_backlog &= !entries.is_empty();
        Ok(entries)
    }

    /// Adds the entries that other consumers have left unacknowledged for too long to the backlog. Returns the ids of
    /// those that were trimmed meanwhile, which Redis 7 reports only here.
    async fn claim(&mut self, redis: &mut RedisConnection) -> Result<Vec<String>> {
        let mut trimmed = Vec::new();
        let mut cursor = "0-0".to_owned();
        loop {
            let mut claim = pipe();
            claim
                .cmd("XAUTOCLAIM")
                .arg(&[&self.key, &self.group, &self.name])
                .arg(self.claim_after.as_millis() as u64);
            claim.arg(&[&cursor, "COUNT", "1000", "JUSTID"]);
            let (reply,): (Vec<redis::Value>,) = redis.query(&claim).await?;
            let mut parts = reply.into_iter();
            cursor = parts.next().and_then(|next| redis::from_redis_value(next).ok()).unwrap_or_default();
            let ids: Option<Vec<String>> = parts.nth(1).and_then(|ids| redis::from_redis_value(ids).ok());
            trimmed.extend(ids.unwrap_or_default());
            if cursor.is_empty() || cursor == "0-0" {
                self.has_backlog = true;
                self.claimed_at = Some(Instant::now());
                return Ok(trimmed);
            }
        }
    }

    async fn take_elements(&mut self, redis: &mut RedisConnection, limit: usize) -> Result<Vec<Vec<u8>>> {
        let taken_key = self.taken_key();
        let keys = [&*self.key, &taken_key, "LEFT", "RIGHT"];
        if self.has_backlog {
            let (elements,): (Vec<_>,) =
                redis.query(pipe().lrange(&taken_key, 0, limit.cast_signed() - 1)).await?;
            self.has_backlog = !elements.is_empty();
            return Ok(elements);
        }
        let mut wait = pipe();
        wait.cmd("BLMOVE").arg(&keys).arg(BLOCK_TIME.as_secs_f64()).llen(&self.key);
        let (Some(first), waiting): (Option<Vec<u8>>, usize) = redis.query(&wait).await? else {
            return Ok(Vec::new());
        };
        let mut moves = pipe();
        for _ in 0..waiting.min(limit - 1) {
            moves.cmd("LMOVE").arg(&keys);
        }
        let others: Vec<Option<Vec<u8>>> =
            if moves.is_empty() { Vec::new() } else { redis.query(&moves).await? };
        Ok(std::iter::once(first).chain(others.into_iter().flatten()).collect())
    }

    /// Returns the command that acknowledges the entries `ids` of a stream, or the first `count` taken from a list.
    pub(super) fn acknowledgement(&self, ids: &[&str], count: usize) -> Pipeline {
        let mut commands = pipe();
        match self.kind {
            QueueKind::Stream => commands.xack(&self.key, &self.group, ids),
            QueueKind::List => commands.ltrim(self.taken_key(), count.cast_signed(), -1),
        };
        commands
    }
}
