//! Follows a run that any process drives: replays its events and returns its result.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use kailash_core::{Error, Event, Result, RunId, RunStatus, Text, Value};
use redis::{Pipeline, Value as Reply};

use super::{
    DistributedRuntime,
    broker::{DedicatedConnection, RedisBlobStore, streams},
    submit::{RunEndEntry, RunStreamEntry},
    wire::decode,
};

/// The timeout of one blocking read in ms, and the maximum number of entries per read.
const READ_LIMITS: (u64, usize) = (5000, 256);
/// The delay before retrying an unreachable broker.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A subscription to a run that this or another process drives.
pub struct AttachedRun {
    run: RunId,
    key: String,
    connection: DedicatedConnection,
    blobs: RedisBlobStore,
    /// The id of the last entry read, and the entries that the caller has not consumed yet.
    last_id: String,
    buffered: VecDeque<RunStreamEntry>,
    end: Option<RunEndEntry>,
    /// The error that prevents reading further entries.
    decode_error: Option<Error>,
}

/// The final status and results of an attached run.
#[derive(Clone, Debug)]
pub struct FinishedRun {
    /// `Completed`, `Failed`, `Cancelled` or `Suspended`.
    pub status: RunStatus,
    /// The outputs of the nodes that ran: `{node: {output: value}}`.
    pub results: Value,
    /// The reason why the run did not complete.
    pub error: Option<Error>,
    /// The units that failed.
    pub errors: Vec<(Text, Error)>,
}

impl DistributedRuntime {
    /// Attaches to a run that this or another process has [submitted](DistributedRuntime::submit).
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`, if the run was never submitted or ended more than a day ago. Also fails if
    /// the broker is unreachable.
    pub async fn attach(&self, run: RunId) -> Result<AttachedRun> {
        let key = self.broker().key("run", &run.to_string());
        let mut exists = Pipeline::new();
        exists.cmd("EXISTS").arg(&key);
        if self.broker().query(&exists).await?.first() != Some(&Reply::Int(1)) {
            return Err(Error::missing(
                "run.unknown",
                format!("run {run} was not submitted, or ended more than a day ago"),
            ));
        }
        Ok(AttachedRun {
            run,
            key,
            connection: self.broker().dedicated_connection(),
            blobs: RedisBlobStore(self.broker().clone()),
            last_id: "0".into(),
            buffered: VecDeque::new(),
            end: None,
            decode_error: None,
        })
    }
}

impl AttachedRun {
    /// Returns the id of the run.
    #[must_use]
    pub fn id(&self) -> RunId {
        self.run
    }

    /// Returns the next event, starting with the first event of the run.
    ///
    /// Returns `None` after the last event, or after the last event that this release can decode. Keeps waiting while
    /// the run is in progress or the broker is unreachable.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        while self.end.is_none() {
            match self.buffered.pop_front() {
                Some(RunStreamEntry::Event(event)) => return Some(Arc::new(event)),
                Some(RunStreamEntry::Ended(end)) => self.end = Some(end),
                Some(RunStreamEntry::Started) => {}
                None if self.decode_error.is_some() => return None,
                None => {
                    if let Err(error) = self.read_entries().await {
                        tracing::debug!(run = %self.run, %error, "cannot read the events of a run");
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
            }
        }
        None
    }

    /// Waits for the run to end. Discards events that were not consumed.
    ///
    /// # Errors
    /// Fails if the results are no longer stored, or with code `format.newer` if a later release drives the run.
    pub async fn end(mut self) -> Result<FinishedRun> {
        while self.next().await.is_some() {}
        let missing_end =
            || self.decode_error.unwrap_or_else(|| Error::internal("the stream of a run has no end entry"));
        let end = self.end.ok_or_else(missing_end)?;
        Ok(FinishedRun {
            status: end.status,
            results: end.results.load(&self.blobs).await?,
            error: end.error.map(Error::from),
            errors: end.errors.into_iter().map(|(unit, error)| (unit, error.into())).collect(),
        })
    }

    async fn read_entries(&mut self) -> Result<()> {
        let mut read = Pipeline::new();
        read.cmd("XREAD").arg("COUNT").arg(READ_LIMITS.1).arg("BLOCK").arg(READ_LIMITS.0);
        read.arg("STREAMS").arg(&self.key).arg(&self.last_id);
        let reply = self.connection.read(&read).await?;
        for entry in streams(reply).into_iter().flat_map(|(_, entries)| entries) {
            match decode(&entry.body) {
                Ok(decoded) => self.buffered.push_back(decoded),
                Err(error) => {
                    self.decode_error = Some(error);
                    return Ok(());
                }
            }
            self.last_id = entry.id;
        }
        Ok(())
    }
}
