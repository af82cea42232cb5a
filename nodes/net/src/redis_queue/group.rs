//! Joins the consumer group of a stream, and decides where a group begins that has to be created.
//!
//! Redis loses a group with its stream, as in a restart without persistence. A device also gets another group with a new
//! identity. So a reader keeps a bookmark: the last entry that it has skipped or emitted.

use kailash_core::{Error, Result, Value, value};
use redis::pipe;

use super::{
    connection::RedisConnection,
    queue::{EntryFields, QueueConsumer, QueueEntry},
};

/// An id after which no stream has an entry in practice.
const LATEST_ID: &str = "18446744073709551615-0";

/// Where a group begins if it is missing.
pub(super) enum GroupStart {
    /// Before the first entry.
    Beginning,
    /// After the last entry.
    End,
    /// After this [`bookmark`] if the stream still has that entry, and otherwise before the first.
    After(Value),
}

/// Returns what identifies `entry`. Its id is not enough, because a writer may number a new stream from 1 again.
pub(super) fn bookmark(entry: &QueueEntry) -> Value {
    let QueueEntry::Stream { id, fields } = entry else { return value!({}) };

    let mut hasher = blake3::Hasher::new();
    for part in fields.iter().flatten() {
        hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
    }
    value!({"id": (id.as_str()), "hash": (&hasher.finalize().to_hex()[..16])})
}

/// Creates the group of `consumer`, unless it exists. Returns the bookmark of the last entry that it skips, which is
/// empty if there is none.
pub(super) async fn join(
    consumer: &QueueConsumer,
    start: GroupStart,
    redis: &mut RedisConnection,
) -> Result<Value> {
    if has_group(consumer, redis).await? {
        return Ok(value!({}));
    }

    let mut skipped = value!({});
    let start_id = match &start {
        GroupStart::Beginning => "0",
        GroupStart::End => {
            skipped = last_entry(&consumer.key, "+", redis).await?;
            "$"
        }
        GroupStart::After(last) => match last.get("id").and_then(Value::as_str) {
            Some(id) if last_entry(&consumer.key, id, redis).await? == *last => id,
            _ => "0",
        },
    };

    let mut create = pipe();
    create.cmd("XGROUP").arg(&["CREATE", &consumer.key, &consumer.group, start_id, "MKSTREAM"]);
    match redis.query::<()>(&create).await {
        Ok(()) => Ok(skipped),
        // Another member was quicker.
        Err(error) if error.message().contains("BUSYGROUP") => Ok(value!({})),
        Err(error) if is_forbidden(&error) => Err(error.with_hint(format!(
            "the group `{}` is missing; create it, or allow this user `XGROUP CREATE`",
            consumer.group
        ))),
        Err(error) => Err(error),
    }
}

/// Asks with a read that finds nothing, because a reader may have no right to other commands.
pub(super) async fn has_group(consumer: &QueueConsumer, redis: &mut RedisConnection) -> Result<bool> {
    let mut read = pipe();
    read.cmd("XREADGROUP").arg(&[
        "GROUP",
        &consumer.group,
        &consumer.name,
        "STREAMS",
        &consumer.key,
        LATEST_ID,
    ]);
    match redis.query::<()>(&read).await {
        Ok(()) => Ok(true),
        Err(error) if error.message().contains("NOGROUP") => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the bookmark of the last entry up to `id`, which is empty if there is none.
async fn last_entry(key: &str, id: &str, redis: &mut RedisConnection) -> Result<Value> {
    let mut range = pipe();
    range.cmd("XREVRANGE").arg(&[key, id, "-", "COUNT", "1"]);
    let (mut entries,): (Vec<(String, EntryFields)>,) = match redis.query(&range).await {
        Ok(reply) => reply,
        // Without a bookmark, entries may come twice, but none is lost.
        Err(error) if is_forbidden(&error) => return Ok(value!({})),
        Err(error) => return Err(error),
    };

    let Some((id, fields)) = entries.pop() else { return Ok(value!({})) };
    Ok(bookmark(&QueueEntry::Stream { id, fields }))
}

pub(super) fn is_forbidden(error: &Error) -> bool {
    error.message().to_uppercase().contains("NOPERM")
}
