//! The record that each worker publishes about itself, and the listing of these records.

use std::collections::BTreeMap;

use kailash_core::{FormatVersion, Result, exec::Timestamp};
use redis::Value;
use serde::{Deserialize, Serialize};

use super::members;
use crate::distributed::{
    broker::{Broker, server_error},
    format::{current_format, decode_any_version},
    worker::Queue,
};

/// The names of the sets of workers, queues and rate-limited queues, and of the stream that announces workers joining
/// and leaving.
pub(in super::super) const WORKERS: &str = "workers";
pub(in super::super) const QUEUES: &str = "queues";
pub(super) const LIMITS: &str = "limits";
pub(in super::super) const CHANGES: &str = "changes";

/// The information that a worker publishes about itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WorkerInfo {
    /// The unique name of the worker, which is never reused.
    pub name: String,
    /// The name of its host.
    pub host: String,
    /// The queues that the worker serves. The queue of a capability is named `@` plus the name of the capability.
    pub queues: Vec<Queue>,
    /// The node types that the worker supports, with their versions.
    pub types: BTreeMap<String, u32>,
    /// The number of tasks that the worker held at its last heartbeat.
    pub holds: usize,
    /// When the worker started.
    pub since: Timestamp,
    /// The Kailash release of the worker.
    pub kailash: String,
    /// The message format that the worker writes and reads. It also reads the previous major version.
    #[serde(default = "initial_format")]
    pub format: FormatVersion,
    /// Whether the worker runs warmups. Workers of release 0.2.0 and earlier do not.
    #[serde(default)]
    pub warms: bool,
}

/// Returns the format of workers that do not publish one.
fn initial_format() -> FormatVersion {
    FormatVersion::new(1, 0)
}

impl WorkerInfo {
    /// Whether the worker serves a queue.
    #[must_use]
    pub fn serves(&self, queue: &str) -> bool {
        self.queues.iter().any(|served| served.name == queue)
    }

    /// Whether the worker serves `queue` and has a newer major format, so that it can read tasks that this process
    /// cannot.
    pub(in super::super) fn is_newer_on(&self, queue: &str) -> bool {
        self.format.major > current_format().major && self.serves(queue)
    }
}

/// Returns the live workers of any release. Later releases only add fields to the record.
pub(in super::super) async fn list_workers(broker: &Broker) -> Result<Vec<WorkerInfo>> {
    let names = members(broker, WORKERS).await?;
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let mut read = redis::pipe();
    read.cmd("MGET").arg(names.iter().map(|name| broker.key("worker", name)).collect::<Vec<_>>());
    let reply = broker.query(&read).await?.pop().unwrap_or(Value::Nil);
    if let Some(error) = server_error(&reply) {
        return Err(error);
    }
    let Value::Array(values) = reply else { return Ok(Vec::new()) };
    let mut cleanup = redis::pipe();
    let mut workers = Vec::new();
    for (name, value) in names.iter().zip(values) {
        match value {
            Value::BulkString(bytes) => match decode_any_version(&bytes) {
                Ok(info) => workers.push(info),
                Err(error) => tracing::warn!(worker = name, %error, "cannot decode the record of a worker"),
            },
            // A worker that is still alive adds itself again.
            _ => drop(cleanup.cmd("SREM").arg(broker.key("known", WORKERS)).arg(name)),
        }
    }
    if !cleanup.is_empty() {
        broker.query(&cleanup).await?;
    }
    Ok(workers)
}
