//! The workers that a driver knows of, so that a run that none of them can do is refused before it begins.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kailash_core::{
    Error, ErrorKind, Retry,
    validate::{Issue, Issues},
};
use tokio_util::sync::CancellationToken;

use super::{
    broker::{Broker, streams},
    fleet::{CHANGES, Presence, present},
    format::spoken,
};
use crate::plan::RemoteNode;

/// How long until the workers are looked at again if nobody tells of a change, in ms. Less than an answer may take.
const LOOK: u64 = 5000;
/// How long until a broker that cannot be reached is tried again.
const AGAIN: std::time::Duration = std::time::Duration::from_millis(200);
/// How many workers a refusal lists.
const LISTED: usize = 5;

/// The workers that a driver knows of.
#[derive(Clone, Default)]
pub(super) struct Staff(Arc<Mutex<Vec<Presence>>>);

impl Staff {
    fn lock(&self) -> MutexGuard<'_, Vec<Presence>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The workers that there are.
    pub(super) fn workers(&self) -> Vec<Presence> {
        self.lock().clone()
    }

    /// Looks at the workers, and goes on to do so until `stop`.
    pub(super) async fn watched(broker: Broker, stop: CancellationToken) -> kailash_core::Result<Self> {
        let staff = Self::default();
        *staff.lock() = present(&broker).await?;
        if staff.lock().is_empty() {
            tracing::warn!("there is no worker yet: runs wait for one");
        }
        tokio::spawn(stop.run_until_cancelled_owned(staff.clone().watch(broker)));
        Ok(staff)
    }

    async fn watch(self, broker: Broker) {
        let mut connection = broker.apart();
        // Changes of old cost one more look.
        let mut last = "0".to_owned();
        loop {
            let mut read = redis::pipe();
            read.cmd("XREAD")
                .arg("BLOCK")
                .arg(LOOK)
                .arg("STREAMS")
                .arg(broker.key("known", CHANGES))
                .arg(&last);
            let heard = connection.read(&read).await.map(streams);
            let looked = match heard {
                Ok(changes) => {
                    let newest = changes.into_iter().flat_map(|(_, changes)| changes).next_back();
                    last = newest.map_or(last, |change| change.id);
                    present(&broker).await
                }
                Err(error) => Err(error),
            };
            match looked {
                Ok(workers) => *self.lock() = workers,
                Err(error) => {
                    tracing::debug!(%error, "nobody knows which workers there are");
                    // Better a run that waits than one that is refused for what is not known.
                    self.lock().clear();
                    tokio::time::sleep(AGAIN).await;
                }
            }
        }
    }

    /// Checks that for each errand there is a worker that can do it. Without any worker all of them wait for one.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `worker.none_knows`, for each node type that no worker of its queue knows.
    pub(super) fn check(&self, errands: &[RemoteNode], usual: &str) -> Result<(), Issues> {
        let workers = self.lock();
        let mut refused: Vec<Issue> = Vec::new();
        for errand in errands {
            let queue = errand.queue.as_deref().unwrap_or(usual);
            let lacking: Vec<String> =
                workers.iter().map_while(|worker| lack(worker, errand, queue)).collect();
            if lacking.len() < workers.len() || workers.is_empty() {
                continue;
            }
            let more = lacking.len().saturating_sub(LISTED);
            let more = if more > 0 { format!("; {more} more lack it too") } else { String::new() };
            let listed = lacking[..lacking.len().min(LISTED)].join("; ");
            let message =
                format!("no worker can run `{}` of the queue `{queue}`: {listed}{more}", errand.type_name);
            if refused.iter().all(|known| known.message != message) {
                let error =
                    Error::new(ErrorKind::Unavailable, "worker.none_knows", message).with_retry(Retry::Never);
                let error = error.with_hint(
                    "start one that can, or ask for another queue; `kailash workers` tells what there is",
                );
                refused.push(Issue { node: Some(errand.node.clone()), ..Issue::from_error(&error) });
            }
        }
        if refused.is_empty() { Ok(()) } else { Err(Issues(refused)) }
    }
}

/// What a worker lacks to do an errand.
fn lack(worker: &Presence, errand: &RemoteNode, queue: &str) -> Option<String> {
    let name = &worker.name;
    if !worker.serves(queue) {
        return Some(format!("{name} does not serve the queue"));
    }
    if worker.format.check(spoken()).is_err() {
        let (theirs, ours) = (worker.format, spoken());
        return Some(format!("{name} is of another release: it reads tasks of format {theirs}, not {ours}"));
    }
    match worker.types.get(errand.type_name) {
        None => Some(format!("{name} does not know the type")),
        Some(version) if *version != errand.version => {
            Some(format!("{name} knows it in version {version}, not {}", errand.version))
        }
        Some(_) => None,
    }
}
