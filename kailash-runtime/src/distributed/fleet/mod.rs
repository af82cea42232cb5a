//! Inspection and administration of workers, queues and dead letters in Redis.
//!
//! No operation scans keys: sets list the names of the workers and queues.

mod dead_letters;
mod limits;
mod queues;
mod worker_info;

use kailash_core::Result;

pub use self::{
    dead_letters::DeadLetter,
    limits::RateLimit,
    queues::{PriorityState, QueueState},
    worker_info::WorkerInfo,
};
pub(super) use self::{
    dead_letters::StoredDeadLetter,
    worker_info::{CHANGES, QUEUES, WORKERS, list_workers},
};
use super::broker::{Broker, text};

/// An operator's view of the workers and queues of one prefix.
pub struct Fleet(Broker);

impl Fleet {
    /// Connects to the broker at `url`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `broker.url`; kind `Denied`, code `broker.denied`; kind `Unavailable`, codes
    /// `broker.unreachable` and `broker.too_old`.
    pub async fn connect(url: &str, prefix: &str) -> Result<Self> {
        Broker::connect(url, prefix).await.map(Self)
    }

    /// Creates a view on the broker of a driver, with a separate connection.
    pub(super) fn from_broker(broker: &Broker) -> Self {
        Self(broker.with_separate_connection())
    }

    /// Returns the live workers, sorted by name.
    ///
    /// # Errors
    /// Fails if the broker is unreachable or rejects a command.
    pub async fn workers(&self) -> Result<Vec<WorkerInfo>> {
        list_workers(&self.0).await
    }

    /// Drops the connection, so that the next request reconnects. Call it after a request has timed out.
    pub async fn reset_connection(&self) {
        self.0.reset_shared().await;
    }
}

/// Returns the sorted names in a set.
async fn members(broker: &Broker, set: &str) -> Result<Vec<String>> {
    let mut read = redis::pipe();
    read.cmd("INFO").arg("replication").cmd("SMEMBERS").arg(broker.key("known", set));
    let mut replies = broker.query(&read).await?;
    let reply = replies.pop();
    // A former primary still serves reads, so nothing else would close the connection to it.
    if replies.iter().any(super::broker::is_replica) {
        broker.reset_shared().await;
    }
    if let Some(error) = reply.as_ref().and_then(super::broker::server_error) {
        return Err(error);
    }
    let names = match &reply {
        Some(redis::Value::Array(names) | redis::Value::Set(names)) => {
            names.iter().filter_map(text).collect()
        }
        _ => Vec::new(),
    };
    let mut names: Vec<String> = names.into_iter().map(str::to_owned).collect();
    names.sort_unstable();
    Ok(names)
}
