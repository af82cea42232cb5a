//! Queue statistics: waiting, in-flight and redelivered tasks.

use kailash_core::{Result, exec::Priority};
use redis::Value;
use serde::Serialize;

use super::{
    Fleet, RateLimit, members,
    worker_info::{LIMITS, QUEUES},
};
use crate::distributed::broker::{GROUP, RELEASED_CONSUMER, entries, server_error, text};

/// The maximum number of in-flight tasks per priority that are inspected for [`QueueState::again`].
const MAX_INSPECTED: usize = 10_000;

/// The task counts and the rate limit of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct QueueState {
    /// The name of the queue.
    pub name: String,
    /// Tasks that no worker holds, including released tasks.
    pub waiting: u64,
    /// Tasks in flight: a worker holds them.
    pub under_way: u64,
    /// The age of the oldest task, in ms.
    pub oldest_ms: Option<u64>,
    /// Redelivered tasks: in-flight tasks that were delivered more than once, because a worker was lost or released
    /// them.
    pub again: u64,
    /// The rate limit, which applies to all workers together.
    pub limit: Option<RateLimit>,
    /// The same counts by priority, highest first.
    pub priorities: Vec<PriorityState>,
}

/// The task counts of one priority of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PriorityState {
    /// The priority.
    pub priority: Priority,
    /// As in [`QueueState`].
    pub waiting: u64,
    /// As in [`QueueState`].
    pub under_way: u64,
    /// As in [`QueueState`].
    pub oldest_ms: Option<u64>,
    /// As in [`QueueState`].
    pub again: u64,
}

impl Fleet {
    /// Returns the queues that have or had a worker, received a task from a driver, or have a rate limit.
    ///
    /// # Errors
    /// Fails if the broker is unreachable or rejects a command.
    pub async fn queues(&self) -> Result<Vec<QueueState>> {
        let mut names = members(&self.0, QUEUES).await?;
        names.extend(members(&self.0, LIMITS).await?);
        names.sort_unstable();
        names.dedup();
        let mut states = Vec::new();
        for name in names {
            states.push(self.queue(name).await?);
        }
        Ok(states)
    }

    async fn queue(&self, name: String) -> Result<QueueState> {
        let mut commands = redis::pipe();
        commands.cmd("TIME").cmd("HGET").arg(self.0.limit_key(&name)).arg("rate");
        for stream in &self.0.streams(&name) {
            commands.cmd("XLEN").arg(stream);
            commands.cmd("XRANGE").arg(stream).arg("-").arg("+").arg("COUNT").arg(1);
            commands.cmd("XPENDING").arg(stream).arg(GROUP);
            commands.cmd("XPENDING").arg(stream).arg(GROUP).arg("-").arg("+").arg(MAX_INSPECTED);
        }
        let replies = self.0.query(&commands).await?;
        // A queue that no worker has served has no group yet.
        let error =
            replies.iter().filter_map(server_error).find(|error| !error.message().contains("NOGROUP"));
        if let Some(error) = error {
            return Err(error);
        }
        let mut replies = replies.into_iter();
        let mut next = || replies.next().unwrap_or(Value::Nil);
        let now = millis(&next());
        let limit = next();
        let priorities = Priority::ALL.map(|priority| {
            let length = number(&next());
            let oldest = next();
            let pending = next();
            let deliveries = next();
            let added_ms = entries(oldest).first().and_then(|entry| entry.id.split('-').next()?.parse().ok());
            let in_flight = count_in_flight(&pending);
            PriorityState {
                priority,
                waiting: length.saturating_sub(in_flight),
                under_way: in_flight,
                oldest_ms: added_ms.map(|added_ms| now.saturating_sub(added_ms)),
                again: count_redelivered(&deliveries),
            }
        });
        let sum = |count: fn(&PriorityState) -> u64| priorities.iter().map(count).sum();
        Ok(QueueState {
            name,
            waiting: sum(|state| state.waiting),
            under_way: sum(|state| state.under_way),
            oldest_ms: priorities.iter().filter_map(|state| state.oldest_ms).max(),
            again: sum(|state| state.again),
            limit: text(&limit).and_then(|rate| rate.parse().ok()),
            priorities: priorities.into(),
        })
    }
}

fn number(reply: &Value) -> u64 {
    match reply {
        Value::Int(number) => u64::try_from(*number).unwrap_or(0),
        other => text(other).and_then(|text| text.parse().ok()).unwrap_or(0),
    }
}

/// Counts the entries that workers hold, from the summary form of XPENDING: total, first id, last id, and the count per
/// consumer.
fn count_in_flight(reply: &Value) -> u64 {
    let Value::Array(parts) = reply else { return 0 };
    let Some(Value::Array(holders)) = parts.get(3) else { return 0 };
    let pending_count = |holder: &Value| match holder {
        Value::Array(holder) if holder.first().and_then(text) != Some(RELEASED_CONSUMER) => {
            holder.get(1).map_or(0, number)
        }
        _ => 0,
    };
    holders.iter().map(pending_count).sum()
}

/// Converts a reply to TIME (seconds and microseconds) to milliseconds.
fn millis(reply: &Value) -> u64 {
    let Value::Array(parts) = reply else { return 0 };
    let [seconds, micros] = [0, 1].map(|index| parts.get(index).map_or(0, number));
    seconds * 1000 + micros / 1000
}

/// Counts the entries in a reply to XPENDING that a worker holds and that were delivered more than once.
fn count_redelivered(reply: &Value) -> u64 {
    let Value::Array(deliveries) = reply else { return 0 };
    let is_redelivered = |delivery: &&Value| {
        let Value::Array(parts) = delivery else { return false };
        parts.get(1).and_then(text) != Some(RELEASED_CONSUMER) && parts.get(3).map_or(0, number) > 1
    };
    deliveries.iter().filter(is_redelivered).count() as u64
}
