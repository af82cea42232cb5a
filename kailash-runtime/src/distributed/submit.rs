//! Submits runs and publishes their events and results to Redis, so that other processes can attach to them.
//!
//! ```text
//! run:ID   Started, Event, Event, ..., Ended with the results     a stream that expires after a day
//! ```

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Event, Result, RunId, RunStatus, Text, Value, Workflow, workflow::Params};
use redis::Pipeline;
use serde::{Deserialize, Serialize};

use super::{
    DistributedRuntime,
    broker::{Broker, RedisBlobStore, server_error},
    wire::encode,
};
use crate::{
    Events, Outcome, RunError, RunHandle, Runtime,
    journal::{Payload, StoredError},
    task,
};

/// How long the stream of a run stays after its last entry, in seconds.
const RUN_STREAM_TTL_S: u64 = 86_400;
/// The maximum number of events published in one round trip.
const MAX_BATCH_EVENTS: usize = 256;
/// The delay before retrying a failed write to the broker.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Results larger than this many bytes are stored in a blob.
const MAX_INLINE_BYTES: usize = 256 << 10;

/// An entry in the stream of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum RunStreamEntry {
    #[serde(rename = "Begun")]
    Started,
    Event(Event),
    Ended(RunEndEntry),
}

/// The final status and results of a run, as published for attached clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RunEndEntry {
    pub(super) status: RunStatus,
    /// The outputs of the nodes that ran: `{node: {output: value}}`.
    pub(super) results: Payload,
    pub(super) error: Option<StoredError>,
    /// The nodes that failed.
    pub(super) errors: Vec<(Text, StoredError)>,
}

impl DistributedRuntime {
    /// Starts a run that this process drives, and returns its id once the journal, if there is one, has recorded it.
    ///
    /// Any client of the broker can [`attach`](DistributedRuntime::attach) to the run until a day after it ends.
    ///
    /// # Errors
    /// Fails if the run cannot start, or if the journal or the broker rejects it.
    pub async fn submit(&self, workflow: &Workflow, params: Params) -> Result<RunId, RunError> {
        let mut handle = Runtime::start(self, workflow, params)?;
        let run = handle.id();
        let events = handle.events();
        let publisher =
            RunPublisher { broker: self.broker().clone(), key: self.broker().key("run", &run.to_string()) };
        let registered = async {
            handle.control().recorded().await?;
            publisher.publish(&[RunStreamEntry::Started]).await
        };
        if let Err(error) = registered.await {
            // No client could ever attach to this run.
            handle.cancel();
            return Err(error.into());
        }
        task::spawn(publisher.publish_run(handle, events));
        Ok(run)
    }
}

/// Publishes the entries of one run to the broker.
struct RunPublisher {
    broker: Broker,
    key: String,
}

impl RunPublisher {
    async fn publish_run(self, handle: RunHandle, events: Option<Events>) {
        let run = handle.id();
        if let Some(mut events) = events {
            while let Some(first) = events.next().await {
                let mut entries = vec![RunStreamEntry::Event(Arc::unwrap_or_clone(first))];
                while entries.len() < MAX_BATCH_EVENTS
                    && let Some(Some(next)) = events.next().now_or_never()
                {
                    entries.push(RunStreamEntry::Event(Arc::unwrap_or_clone(next)));
                }
                self.publish_with_retry(&entries).await;
            }
        }
        let end = RunEndEntry::from_outcome(handle.await, run, &RedisBlobStore(self.broker.clone())).await;
        self.publish_with_retry(&[RunStreamEntry::Ended(end)]).await;
    }

    /// Publishes `entries`, and retries until the broker accepts them. Events that overflow the buffer in the meantime
    /// are reported as missed.
    async fn publish_with_retry(&self, entries: &[RunStreamEntry]) {
        while let Err(error) = self.publish(entries).await {
            tracing::debug!(%error, "cannot publish the events of a run; retrying");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn publish(&self, entries: &[RunStreamEntry]) -> Result<()> {
        let mut commands = Pipeline::new();
        for entry in entries {
            commands.cmd("XADD").arg(&self.key).arg("*").arg("w").arg(encode(entry)?);
        }
        commands.cmd("EXPIRE").arg(&self.key).arg(RUN_STREAM_TTL_S);
        self.broker.query(&commands).await?.iter().find_map(server_error).map_or(Ok(()), Err)
    }
}

impl RunEndEntry {
    async fn from_outcome(outcome: Outcome, run: RunId, blobs: &RedisBlobStore) -> Self {
        let to_stored = |errors: &[crate::NodeError]| {
            errors.iter().map(|failed| (failed.node.clone(), (&failed.error).into())).collect()
        };
        let (status, results, error, errors) = match outcome {
            Ok((results, _)) => (RunStatus::Completed, results.to_map(), None, Vec::new()),
            Err(RunError::Unfinished(ended)) => {
                (ended.status, ended.results.to_map(), Some((&ended.error).into()), to_stored(&ended.errors))
            }
            Err(RunError::Suspended { .. }) => (RunStatus::Suspended, Default::default(), None, Vec::new()),
            Err(error) => {
                let internal = kailash_core::Error::internal(error.to_string());
                (RunStatus::Failed, Default::default(), Some((&internal).into()), Vec::new())
            }
        };
        let results = to_payload(results.into(), run, blobs).await;
        Self { status, results, error, errors }
    }
}

/// Wraps the results, in a blob if they are large. Falls back to inline results if the blob cannot be stored.
async fn to_payload(results: Value, run: RunId, blobs: &RedisBlobStore) -> Payload {
    let payload = Payload::Inline(results);
    match encode(&payload) {
        Ok(bytes) if bytes.len() > MAX_INLINE_BYTES => {
            let blob = payload.clone().into_blob(&format!("run/{run}"), blobs).await;
            blob.unwrap_or(payload)
        }
        _ => payload,
    }
}
