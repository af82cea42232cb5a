//! Takes entries from a stream or a list so that Redis keeps them until they are acknowledged.

use std::time::{Duration, Instant};

use kailash_core::{Result, node::BoxFuture};
use redis::{Pipeline, pipe};

use super::{QueueKind, connection::RedisConnection};

/// The longest wait for an entry that a stop of the flow cannot interrupt.
const BLOCK_TIME: Duration = Duration::from_millis(500);

/// The longest wait of an idle consumer. The empty answer after it shows that the server is still there.
const SLEEP_TIME: Duration = Duration::from_secs(5);

/// Moves up to `ARGV[1]` elements from the list `KEYS[1]` to the list `KEYS[2]`, and returns them.
///
/// Above `maxmemory`, Redis refuses `LMOVE` unless a script has written before, and only a reader can free that memory.
/// The `LTRIM` changes nothing, but counts as such a write.
const TAKE_ELEMENTS: &str = r"
redis.call('LTRIM', KEYS[2], 0, -1)
local taken = {}
while #taken < tonumber(ARGV[1]) do
  local element = redis.call('LMOVE', KEYS[1], KEYS[2], 'LEFT', 'RIGHT')
  if not element then break end
  taken[#taken + 1] = element
end
return taken
";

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

/// How the sleep of a consumer has ended.
pub(super) enum SleepEnd {
    /// It has taken these entries, or none if its time is over.
    Entries(Vec<QueueEntry>),
    /// A list may have an element, which is not taken yet.
    ElementWaits,
}

/// A consumer of one key.
#[derive(Clone)]
pub(super) struct QueueConsumer {
    pub(super) kind: QueueKind,
    pub(super) key: String,
    pub(super) group: String,
    pub(super) name: String,
    pub(super) claim_after: Duration,
    /// Whether Redis may hold entries that this consumer has taken before.
    pub(super) has_backlog: bool,
    pub(super) claimed_at: Option<Instant>,
}

impl QueueConsumer {
    /// The list that holds the taken elements of a list.
    pub(super) fn taken_key(&self) -> String {
        format!("{}:taken:{}:{}", self.key, self.group, self.name)
    }

    /// The entry of the node's state with the ids of the last pull.
    pub(super) fn unacknowledged_key(&self) -> String {
        format!("unacknowledged:{}:{}", self.key, self.group)
    }

    /// The entry of the node's state with the bookmark of the last entry.
    pub(super) fn bookmark_key(&self) -> String {
        format!("bookmark:{}:{}", self.key, self.group)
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

    /// Returns whether only a new entry can give it work.
    pub(super) fn may_sleep(&self) -> bool {
        !self.has_backlog && (self.kind == QueueKind::List || !self.is_claim_due())
    }

    /// Waits until an entry arrives, or a few seconds have passed. Dropping the future with its connection loses nothing.
    pub(super) fn sleep(
        &self,
        redis: &RedisConnection,
        limit: usize,
    ) -> BoxFuture<'static, Result<SleepEnd>> {
        if self.kind == QueueKind::Stream {
            // An entry that Redis delivers too late stays pending, and the next claim finds it.
            let wait = (self.claim_after / 2).clamp(BLOCK_TIME, SLEEP_TIME);
            let reply = redis.start_query(self.read_group(limit, wait));
            return Box::pin(async move { Ok(SleepEnd::Entries(entries_of(reply.await?))) });
        }

        self.wait_for_element(redis, SLEEP_TIME)
    }

    /// Waits up to `wait` until a list has an element.
    fn wait_for_element(
        &self,
        redis: &RedisConnection,
        wait: Duration,
    ) -> BoxFuture<'static, Result<SleepEnd>> {
        // Moving the first element to its own place waits for one without taking it. An element that Redis took for a
        // consumer which has left would be acknowledged by the next one, because lists have no ids.
        let mut peek = pipe();
        peek.cmd("BLMOVE").arg(&[&*self.key, &self.key, "LEFT", "LEFT"]).arg(wait.as_secs_f64());
        let reply = redis.start_query::<(Option<Vec<u8>>,)>(peek);

        Box::pin(async move {
            match reply.await {
                Ok((Some(_),)) => Ok(SleepEnd::ElementWaits),
                Ok((None,)) => Ok(SleepEnd::Entries(Vec::new())),
                // A full server refuses to wait, so the consumer has to look for itself.
                Err(error) if error.message().contains("maxmemory") => {
                    tokio::time::sleep(BLOCK_TIME).await;
                    Ok(SleepEnd::ElementWaits)
                }
                Err(error) => Err(error),
            }
        })
    }

    fn is_claim_due(&self) -> bool {
        self.claimed_at.is_none_or(|at| at.elapsed() > self.claim_after / 2)
    }

    /// Returns the command that takes up to `limit` entries of a stream, and waits up to `wait` for the first.
    fn read_group(&self, limit: usize, wait: Duration) -> Pipeline {
        let mut commands = pipe();
        commands.cmd("XREADGROUP").arg(&["GROUP", &self.group, &self.name]).arg("COUNT").arg(limit);
        commands.arg("BLOCK").arg(wait.as_millis() as u64);
        commands.arg(&["STREAMS", &self.key, if self.has_backlog { "0" } else { ">" }]);
        commands
    }

    async fn take_entries(&mut self, redis: &mut RedisConnection, limit: usize) -> Result<Vec<QueueEntry>> {
        if self.is_claim_due() {
            let trimmed = self.claim(redis).await?;
            if !trimmed.is_empty() {
                return Ok(trimmed.into_iter().map(|id| QueueEntry::Stream { id, fields: None }).collect());
            }
        }

        let entries = entries_of(redis.query(&self.read_group(limit, BLOCK_TIME)).await?);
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
        if self.has_backlog {
            let (elements,): (Vec<_>,) =
                redis.query(pipe().lrange(&taken_key, 0, limit.cast_signed() - 1)).await?;
            self.has_backlog = !elements.is_empty();
            return Ok(elements);
        }

        let mut take = pipe();
        take.cmd("EVAL").arg(TAKE_ELEMENTS).arg(2).arg(&[&self.key, &taken_key]).arg(limit);
        let (mut elements,): (Vec<Vec<u8>>,) = redis.query(&take).await?;
        if elements.is_empty()
            && let SleepEnd::ElementWaits = self.wait_for_element(redis, BLOCK_TIME).await?
        {
            (elements,) = redis.query(&take).await?;
        }
        Ok(elements)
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

fn entries_of((streams,): (StreamReply,)) -> Vec<QueueEntry> {
    let entries = streams.into_iter().flatten().flat_map(|(_, entries)| entries);
    entries.map(|(id, fields)| QueueEntry::Stream { id, fields }).collect()
}
