//! Chooses the group of a reader whose config names none.
//!
//! Such a reader has a group of its own, so that two flows each get all entries. Earlier releases put all of them into
//! one group, and stored nothing about it. A reader from there stays in that group, because its position is there.
//!
//! All devices of a fleet run flows of the same name, and their cards are copied with the state. So the state has only the
//! name of a group, and each start adds that of the device.

use std::collections::HashMap;

use kailash_core::{
    Result, Value,
    node::{Context, Emit, LocalDevice, StageState},
};
use redis::pipe;

use super::{
    QueueKind,
    connection::RedisConnection,
    group::{has_group, is_forbidden},
    queue::QueueConsumer,
};

/// The group that earlier releases gave to every reader.
const SHARED_GROUP: &str = "kailash";

/// Returns the name of the group that belongs to `node` alone.
pub(super) fn own_group(node: &str, cx: &Context) -> String {
    format!("{}/{node}", cx.flow_name().unwrap_or_default())
}

/// Returns the name in Redis of the `group` that [`choose`] has returned.
pub(super) fn on_device(group: &str, device: Option<&LocalDevice>) -> String {
    match device {
        Some(LocalDevice(device)) if group != SHARED_GROUP => format!("{group}@{device}"),
        _ => group.to_owned(),
    }
}

/// Returns the group of `consumer`, which is in its [own group](own_group) so far. The choice is stored in `state`, so
/// that it outlasts a new name of the flow or the node.
pub(super) async fn choose(
    consumer: &QueueConsumer,
    device: Option<&LocalDevice>,
    state: &mut StageState,
    out: &mut dyn Emit,
    redis: &mut RedisConnection,
) -> Result<String> {
    let state_key = format!("group:{}", consumer.key);
    if let Some(stored) = state.get(&state_key).and_then(Value::as_str) {
        return Ok(stored.to_owned());
    }

    // A new reader may have the name of one in the shared group, so Redis alone cannot tell them apart.
    let own = QueueConsumer { group: on_device(&consumer.group, device), ..consumer.clone() };
    let is_own = out.is_before_first_checkpoint() || has_read(&own, redis).await?;
    let shared = QueueConsumer { group: SHARED_GROUP.to_owned(), ..consumer.clone() };
    let stays = !is_own && (state.get(&shared.bookmark_key()).is_some() || has_read(&shared, redis).await?);

    let group = if stays { shared.group } else { consumer.group.clone() };
    state.set(state_key, group.as_str());
    Ok(group)
}

/// Returns whether Redis keeps a position for `consumer` in its group.
async fn has_read(consumer: &QueueConsumer, redis: &mut RedisConnection) -> Result<bool> {
    if consumer.kind == QueueKind::List {
        let (taken,): (usize,) = redis.query(pipe().llen(consumer.taken_key())).await?;
        return Ok(taken > 0);
    }

    let mut info = pipe();
    info.cmd("XINFO").arg(&["CONSUMERS", &consumer.key, &consumer.group]);
    let (members,): (Vec<HashMap<String, redis::Value>>,) = match redis.query(&info).await {
        Ok(reply) => reply,
        Err(error) if is_forbidden(&error) => return has_group(consumer, redis).await,
        Err(error) if error.message().contains("NOGROUP") || error.message().contains("no such key") => {
            return Ok(false);
        }
        Err(error) => return Err(error),
    };

    let name = redis::Value::BulkString(consumer.name.clone().into_bytes());
    Ok(members.iter().any(|member| member.get("name") == Some(&name)))
}
