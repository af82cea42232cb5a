//! Runs that others may follow: a driver tells the broker what happens in them, and how they ended.
//!
//! ```text
//! run:ID   Begun, Event, Event, ..., Ended with the results     a stream that is kept for a day
//! ```

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Event, Result, RunId, RunStatus, Text, Value, Workflow, workflow::Params};
use redis::Pipeline;
use serde::{Deserialize, Serialize};

use super::{
    DistributedRuntime,
    broker::{Blobs, Broker, refusal},
    wire::encode,
};
use crate::{
    Events, Outcome, RunError, RunHandle, Runtime,
    journal::{Payload, StoredError},
};

/// How long a run can be followed after the last word of it, in s.
const KEPT: u64 = 86_400;
/// How many events are told at once.
const BATCH: usize = 256;
/// How long until a broker that takes nothing is tried again.
const AGAIN: Duration = Duration::from_millis(200);
/// Results beyond this size, in bytes, lie in a blob.
const MAX_INLINE: usize = 256 << 10;

/// What is told of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Word {
    Begun,
    Event(Event),
    Ended(End),
}

/// How a run ended, for those who follow it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct End {
    pub(super) status: RunStatus,
    /// What the nodes that ran gave: `{node: {output: value}}`.
    pub(super) results: Payload,
    pub(super) error: Option<StoredError>,
    /// The nodes that failed.
    pub(super) errors: Vec<(Text, StoredError)>,
}

impl DistributedRuntime {
    /// Begins a run that is driven here, and returns its id as soon as its journal has it, if there is one. Whoever knows
    /// the broker can [`attach`](DistributedRuntime::attach) to it, until a day after its end.
    ///
    /// # Errors
    /// What keeps the run from beginning; a journal or a broker that does not take it.
    pub async fn submit(&self, workflow: &Workflow, params: Params) -> Result<RunId, RunError> {
        let mut handle = Runtime::start(self, workflow, params)?;
        let (run, events) = (handle.id(), handle.events());
        let telling =
            Telling { broker: self.broker().clone(), key: self.broker().key("run", &run.to_string()) };
        let known = async {
            handle.control().recorded().await?;
            telling.tell(&[Word::Begun]).await
        };
        if let Err(error) = known.await {
            // Nobody would ever hear of it.
            handle.cancel();
            return Err(error.into());
        }
        tokio::spawn(telling.follow(handle, events));
        Ok(run)
    }
}

/// Tells the broker of one run.
struct Telling {
    broker: Broker,
    key: String,
}

impl Telling {
    async fn follow(self, handle: RunHandle, events: Option<Events>) {
        let run = handle.id();
        if let Some(mut events) = events {
            while let Some(first) = events.next().await {
                let mut words = vec![Word::Event(Arc::unwrap_or_clone(first))];
                while words.len() < BATCH
                    && let Some(Some(next)) = events.next().now_or_never()
                {
                    words.push(Word::Event(Arc::unwrap_or_clone(next)));
                }
                self.insist(&words).await;
            }
        }
        let end = End::of(handle.await, run, &Blobs(self.broker.clone())).await;
        self.insist(&[Word::Ended(end)]).await;
    }

    /// Tells until the broker takes it: it may be away for a while. Events that pile up meanwhile are told as missed.
    async fn insist(&self, words: &[Word]) {
        while let Err(error) = self.tell(words).await {
            tracing::debug!(%error, "those who follow a run wait for the broker");
            tokio::time::sleep(AGAIN).await;
        }
    }

    async fn tell(&self, words: &[Word]) -> Result<()> {
        let mut commands = Pipeline::new();
        for word in words {
            commands.cmd("XADD").arg(&self.key).arg("*").arg("w").arg(encode(word)?);
        }
        commands.cmd("EXPIRE").arg(&self.key).arg(KEPT);
        self.broker.ask(&commands).await?.iter().find_map(refusal).map_or(Ok(()), Err)
    }
}

impl End {
    async fn of(outcome: Outcome, run: RunId, blobs: &Blobs) -> Self {
        let kept = |errors: &[crate::NodeError]| {
            errors.iter().map(|failed| (failed.node.clone(), (&failed.error).into())).collect()
        };
        let (status, results, error, errors) = match outcome {
            Ok((results, _)) => (RunStatus::Completed, results.to_map(), None, Vec::new()),
            Err(RunError::Unfinished(ended)) => {
                (ended.status, ended.results.to_map(), Some((&ended.error).into()), kept(&ended.errors))
            }
            Err(RunError::Suspended { .. }) => (RunStatus::Suspended, Default::default(), None, Vec::new()),
            Err(error) => {
                let told = kailash_core::Error::internal(error.to_string());
                (RunStatus::Failed, Default::default(), Some((&told).into()), Vec::new())
            }
        };
        let results = apart(results.into(), run, blobs).await;
        Self { status, results, error, errors }
    }
}

/// The results, in a blob if they are large. Without one they are told as they are.
async fn apart(results: Value, run: RunId, blobs: &Blobs) -> Payload {
    let payload = Payload::Inline(results);
    match encode(&payload) {
        Ok(bytes) if bytes.len() > MAX_INLINE => {
            let apart = payload.clone().into_blob(&format!("run/{run}"), blobs).await;
            apart.unwrap_or(payload)
        }
        _ => payload,
    }
}
