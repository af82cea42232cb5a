//! Follows a run that some process drives: its events from the first one, and how it ends.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use kailash_core::{Error, Event, Result, RunId, RunStatus, Text, Value};
use redis::{Pipeline, Value as Reply};

use super::{
    DistributedRuntime,
    broker::{Blobs, Connection, streams},
    submit::{End, Word},
    wire::decode,
};

/// How long to wait for news before the next look, in ms, and how many are taken at once.
const WAIT: (u64, usize) = (5000, 256);
/// How long until a broker that cannot be reached is tried again.
const AGAIN: Duration = Duration::from_millis(200);

/// A run that some process drives.
pub struct Attached {
    run: RunId,
    key: String,
    connection: Connection,
    blobs: Blobs,
    /// The last word that was taken, and those that nobody has heard.
    last: String,
    words: VecDeque<Word>,
    end: Option<End>,
    /// Why it cannot be followed any further.
    unreadable: Option<Error>,
}

/// How a run ended.
#[derive(Clone, Debug)]
pub struct Ended {
    /// `Completed`, `Failed`, `Cancelled`, or `Suspended` for one that was put aside.
    pub status: RunStatus,
    /// What the nodes that ran gave: `{node: {output: value}}`.
    pub results: Value,
    /// Why it did not complete.
    pub error: Option<Error>,
    /// The units that failed.
    pub errors: Vec<(Text, Error)>,
}

impl DistributedRuntime {
    /// Follows a run that was [submitted](DistributedRuntime::submit), by this process or another.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`, for one that was never submitted or ended more than a day ago; a broker that
    /// cannot be reached.
    pub async fn attach(&self, run: RunId) -> Result<Attached> {
        let key = self.broker().key("run", &run.to_string());
        let mut exists = Pipeline::new();
        exists.cmd("EXISTS").arg(&key);
        if self.broker().ask(&exists).await?.first() != Some(&Reply::Int(1)) {
            return Err(Error::missing("run.unknown", format!("nobody has submitted run {run}")));
        }
        Ok(Attached {
            run,
            key,
            connection: self.broker().apart(),
            blobs: Blobs(self.broker().clone()),
            last: "0".into(),
            words: VecDeque::new(),
            end: None,
            unreadable: None,
        })
    }
}

impl Attached {
    /// The run.
    #[must_use]
    pub fn id(&self) -> RunId {
        self.run
    }

    /// The next event, from the run's first one; none after the last, or after the last that this release can read. Waits as
    /// long as the run lasts and the broker is away.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        while self.end.is_none() {
            match self.words.pop_front() {
                Some(Word::Event(event)) => return Some(Arc::new(event)),
                Some(Word::Ended(end)) => self.end = Some(end),
                Some(Word::Begun) => {}
                None if self.unreadable.is_some() => return None,
                None => {
                    if let Err(error) = self.hear().await {
                        tracing::debug!(run = %self.run, %error, "a run cannot be followed");
                        tokio::time::sleep(AGAIN).await;
                    }
                }
            }
        }
        None
    }

    /// Waits for the end of the run. Events that nobody has taken are dropped.
    ///
    /// # Errors
    /// Results that are not there any more; code `format.newer` for a run that a later release drives.
    pub async fn end(mut self) -> Result<Ended> {
        while self.next().await.is_some() {}
        let unheard = || self.unreadable.unwrap_or_else(|| Error::internal("a run ended without a word"));
        let end = self.end.ok_or_else(unheard)?;
        Ok(Ended {
            status: end.status,
            results: end.results.load(&self.blobs).await?,
            error: end.error.map(Error::from),
            errors: end.errors.into_iter().map(|(unit, error)| (unit, error.into())).collect(),
        })
    }

    async fn hear(&mut self) -> Result<()> {
        let mut read = Pipeline::new();
        read.cmd("XREAD").arg("COUNT").arg(WAIT.1).arg("BLOCK").arg(WAIT.0);
        read.arg("STREAMS").arg(&self.key).arg(&self.last);
        let reply = self.connection.read(&read).await?;
        for entry in streams(reply).into_iter().flat_map(|(_, entries)| entries) {
            match decode(&entry.body) {
                Ok(word) => self.words.push_back(word),
                Err(error) => {
                    self.unreadable = Some(error);
                    return Ok(());
                }
            }
            self.last = entry.id;
        }
        Ok(())
    }
}
