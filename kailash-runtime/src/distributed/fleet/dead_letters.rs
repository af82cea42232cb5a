//! The dead-letter queue: tasks on which too many workers were lost.
//!
//! The driver of such a task is notified, and its run fails or continues without the task. A retry executes the node
//! again, but its outputs reach no run.

use kailash_core::{
    Error, Map, Result, UnitId, Value,
    exec::{Priority, Timestamp},
    value,
};
use redis::Value as Reply;
use serde::{Deserialize, Serialize};

use super::Fleet;
use crate::{
    distributed::{
        broker::{Broker, RedisBlobStore, StreamEntry, entries, server_error},
        format::{decode_stored, encode_for},
        wire::{NodeDefinition, TaskMessage, call_name, encode, markers_key},
    },
    journal::{Payload, StoredError},
};

/// The approximate maximum length of the dead-letter queue.
const MAX_DEAD_LETTERS: usize = 10_000;

/// Moves a dead letter back to its queue. An at-most-once task gets a marker that allows it to start. Returns whether
/// the dead letter existed.
///
/// KEYS: dead letters, queue, markers. ARGV: id, task, the call of an at-most-once task or else an empty string, TTL of
/// the markers in seconds.
const RETRY: &str = r"
local deleted = redis.call('XDEL', KEYS[1], ARGV[1])
if deleted == 1 then
  local entry = redis.call('XADD', KEYS[2], '*', 't', ARGV[2])
  if ARGV[3] ~= '' then
    redis.call('HSET', KEYS[3], ARGV[3], entry)
    redis.call('EXPIRE', KEYS[3], ARGV[4])
  end
end
return deleted
";
/// The TTL of the marker of a retried task, in seconds. It equals the TTL of the input blobs.
const MARKER_TTL_S: u64 = 86_400;

/// The stored form of a dead letter.
#[derive(Serialize, Deserialize)]
pub(in super::super) struct StoredDeadLetter {
    /// The stream that the task came from.
    pub(in super::super) queue: String,
    /// The encoded task.
    pub(in super::super) task: Vec<u8>,
    /// The number of workers that held the task.
    pub(in super::super) workers: u64,
    /// The error that the driver receives.
    pub(in super::super) error: StoredError,
}

impl StoredDeadLetter {
    /// Adds this entry to the dead-letter queue. It also holds the input blobs of `task`, because the driver releases
    /// them.
    pub(in super::super) async fn dead_letter(
        &self,
        blobs: &RedisBlobStore,
        task: &TaskMessage,
    ) -> Result<()> {
        let mut commands = redis::pipe();
        for input in task.inputs.iter().flatten() {
            if let Payload::Blob(blob) = input {
                blobs.add_hold(&mut commands, &holder(task), blob);
            }
        }
        commands.cmd("XADD").arg(dead_letters_key(&blobs.0)).arg("MAXLEN").arg("~").arg(MAX_DEAD_LETTERS);
        commands.arg("*").arg("t").arg(encode(self)?);
        blobs.0.query(&commands).await?.iter().find_map(server_error).map_or(Ok(()), Err)
    }
}

/// Returns the holder name for the input blobs of a dead letter.
fn holder(task: &TaskMessage) -> String {
    format!("letter/{}", call_name(&task.reply_to, task.call))
}

fn dead_letters_key(broker: &Broker) -> String {
    broker.key("dead", "letters")
}

/// A task in the dead-letter queue. For an entry that cannot be decoded, only `id`, `at` and `error` are set, and
/// `error` is the decoding error.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct DeadLetter {
    /// The id in the dead-letter queue.
    pub id: String,
    /// The queue that the task came from.
    pub queue: String,
    /// The priority of the task.
    pub priority: Priority,
    /// The id of the run.
    pub run: String,
    /// The node within the run.
    pub unit: String,
    /// The node's type.
    pub node_type: String,
    /// The attempt number of the node.
    pub attempt: u32,
    /// The number of workers that held the task.
    pub workers: u64,
    /// When the task was moved to the dead-letter queue.
    pub at: Timestamp,
    /// The reason why it was moved.
    pub error: String,
}

impl Fleet {
    /// Returns one page of dead letters, oldest first, starting after the id `after`.
    ///
    /// # Errors
    /// Fails if the broker is unreachable or rejects a command.
    pub async fn dead_letters(&self, after: Option<&str>) -> Result<Vec<DeadLetter>> {
        /// Small, because a dead letter can be as large as 256 KiB.
        const PAGE_SIZE: usize = 100;
        let from = after.map_or_else(|| "-".to_owned(), |after| format!("({after}"));
        let stored = self.read_range(&from, "+", PAGE_SIZE).await?;
        Ok(stored
            .iter()
            .map(|entry| self.parse_entry(entry).unwrap_or_else(|error| undecodable(entry, &error)))
            .collect())
    }

    /// Returns the number of tasks in the dead-letter queue.
    ///
    /// # Errors
    /// As [`Fleet::dead_letters`].
    pub async fn dead_letter_count(&self) -> Result<u64> {
        let mut count = redis::pipe();
        count.cmd("XLEN").arg(dead_letters_key(&self.0));
        let reply = self.0.query(&count).await?.pop().unwrap_or(Reply::Nil);
        match (server_error(&reply), reply) {
            (Some(error), _) => Err(error),
            (None, Reply::Int(count)) => Ok(u64::try_from(count).unwrap_or(0)),
            (None, _) => Ok(0),
        }
    }

    /// Returns the dead letter `id`, with the config of its node and the inputs that are not stored in blobs.
    ///
    /// # Errors
    /// Kind `Missing`, code `letter.missing`; as [`Fleet::dead_letters`].
    pub async fn dead_letter(&self, id: &str) -> Result<(DeadLetter, Value)> {
        let entry = self.read_entry(id).await?;
        let task: TaskMessage = decode_stored(&decode_stored::<StoredDeadLetter>(&entry.body)?.task)?;
        let definition: NodeDefinition = decode_stored(&task.definition)?;
        let named = definition.inputs.iter().zip(task.inputs);
        let inline = named.filter_map(|(name, input)| Some((name.clone(), input?.into_inline()?)));
        let inputs: Map = inline.collect();
        Ok((self.parse_entry(&entry)?, value!({"config": (definition.config), "inputs": (inputs)})))
    }

    /// Moves a dead letter back to its queue. Inputs over 256 KiB expire a day after the task became a dead letter.
    ///
    /// # Errors
    /// As [`Fleet::dead_letter`].
    pub async fn retry(&self, id: &str) -> Result<()> {
        let letter: StoredDeadLetter = decode_stored(&self.read_entry(id).await?.body)?;
        let mut task = TaskMessage::decode(&letter.task)?;
        // The original driver and its markers may no longer exist.
        task.reply_to = self.0.key("retried", id).into();
        let once = if task.at_most_once { task.call.to_string() } else { String::new() };
        let mut retry = redis::pipe();
        retry.cmd("EVAL").arg(RETRY).arg(3).arg(dead_letters_key(&self.0)).arg(&letter.queue);
        retry
            .arg(markers_key(&task.reply_to))
            .arg(id)
            .arg(encode_for(task.format, &task)?)
            .arg(once)
            .arg(MARKER_TTL_S);
        self.remove_entry(&retry, id).await
    }

    /// Deletes a dead letter.
    ///
    /// # Errors
    /// As [`Fleet::dead_letter`].
    pub async fn forget(&self, id: &str) -> Result<()> {
        let letter = self.read_entry(id).await?;
        let mut delete = redis::pipe();
        // The input blobs of an entry that cannot be decoded expire after a day.
        if let Ok(task) = decode_stored::<StoredDeadLetter>(&letter.body)
            .and_then(|letter| decode_stored::<TaskMessage>(&letter.task))
        {
            RedisBlobStore(self.0.clone()).add_release(&mut delete, &holder(&task));
        }
        delete.cmd("XDEL").arg(dead_letters_key(&self.0)).arg(id);
        self.remove_entry(&delete, id).await
    }

    async fn remove_entry(&self, command: &redis::Pipeline, id: &str) -> Result<()> {
        match self.0.query(command).await?.pop() {
            Some(Reply::Int(1)) => Ok(()),
            Some(error @ Reply::ServerError(_)) => Err(server_error(&error).unwrap_or_else(|| missing(id))),
            _ => Err(missing(id)),
        }
    }

    async fn read_entry(&self, id: &str) -> Result<StreamEntry> {
        if !id.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-') {
            return Err(missing(id));
        }
        self.read_range(id, id, 1).await?.pop().ok_or_else(|| missing(id))
    }

    async fn read_range(&self, from: &str, to: &str, max_count: usize) -> Result<Vec<StreamEntry>> {
        let mut read = redis::pipe();
        read.cmd("XRANGE").arg(dead_letters_key(&self.0)).arg(from).arg(to).arg("COUNT").arg(max_count);
        let reply = self.0.query(&read).await?.pop().unwrap_or(Reply::Nil);
        server_error(&reply).map_or_else(|| Ok(entries(reply)), Err)
    }

    fn parse_entry(&self, entry: &StreamEntry) -> Result<DeadLetter> {
        let letter: StoredDeadLetter = decode_stored(&entry.body)?;
        let task: TaskMessage = decode_stored(&letter.task)?;
        let definition: NodeDefinition = decode_stored(&task.definition)?;
        let (queue, priority) = self.0.queue_of(&letter.queue);
        Ok(DeadLetter {
            id: entry.id.clone(),
            queue: queue.to_owned(),
            priority,
            run: task.run.to_string(),
            unit: UnitId { run: task.run, path: task.unit }.to_string(),
            node_type: definition.type_name.to_string(),
            attempt: task.attempt,
            workers: letter.workers,
            at: dead_lettered_at(entry),
            error: Error::from(letter.error).to_string(),
        })
    }
}

/// Returns the time at which an entry was added to the dead-letter queue.
fn dead_lettered_at(entry: &StreamEntry) -> Timestamp {
    let unix_ms = entry.id.split('-').next().and_then(|millis| millis.parse().ok());
    Timestamp::from_unix_millis(unix_ms.unwrap_or(0))
}

/// Describes an entry that another release wrote, so that an operator can at least delete it.
fn undecodable(entry: &StreamEntry, error: &Error) -> DeadLetter {
    DeadLetter {
        id: entry.id.clone(),
        queue: String::new(),
        priority: Priority::default(),
        run: String::new(),
        unit: String::new(),
        node_type: String::new(),
        attempt: 0,
        workers: 0,
        at: dead_lettered_at(entry),
        error: error.to_string(),
    }
}

fn missing(id: &str) -> Error {
    Error::missing("letter.missing", format!("no dead letter has the id `{id}`"))
        .with_hint("`kailash dlq list` lists the dead letters")
}
