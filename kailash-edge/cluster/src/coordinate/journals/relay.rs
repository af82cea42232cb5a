//! What must happen where a run is driven: any host asks the one that drives it.

use std::sync::{Arc, PoisonError};

use kailash_core::{Error, ErrorKind, Result, Retry, RunId, Text, exec::TAKEN_OVER, node::BoxFuture};
use serde::{Deserialize, Serialize};

use super::{Journals, other};
use crate::coordinate::{
    Coordinator,
    net::{Ask, Told},
    owned::is_unreached,
    presence::member,
    state::{Encoded, Timed},
};

/// What is asked of the host that drives a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunAsk {
    /// Let it take a signal.
    Signal {
        /// The signal's name.
        name: Text,
        /// What it brings.
        value: Encoded,
    },
    /// End it.
    Cancel,
}

/// The runs of a host, as others reach them.
pub trait RunDriver: Send + Sync {
    /// Does with a run what another host asks for.
    ///
    /// # Errors
    /// What keeps it from happening; kind `Conflict`, code [`TAKEN_OVER`], for a run that is not driven here.
    fn asked(&self, run: RunId, ask: RunAsk) -> BoxFuture<'static, Result<()>>;
}

impl Journals {
    /// Lets `driver` do what other hosts ask this one for, from now on.
    pub fn serve(&self, driver: Arc<dyn RunDriver>) {
        *self.0.coordinator.0.runs.lock().unwrap_or_else(PoisonError::into_inner) = Some(driver);
    }

    /// Asks the host that drives `run`.
    ///
    /// # Errors
    /// What that host answers; kind `Conflict`, code [`TAKEN_OVER`], if no other host drives it any more; kind `Unavailable`,
    /// code `run.unreached`, if it does not answer: whether it has done it nobody knows.
    pub async fn ask(&self, run: RunId, ask: RunAsk) -> Result<()> {
        let coordinator = &self.0.coordinator;
        let driver = self.head(run)?.and_then(|head| member(&Timed::Lease(head.driver.lease)));
        let Some(driver) = driver.filter(|driver| *driver != coordinator.member()) else {
            return Err(not_driven(run));
        };
        let (peer, ask) = (coordinator.0.peers.member(driver), Ask::Run { run, ask });
        match peer.ask(&ask, coordinator.span(), coordinator.0.settings.patience).await {
            Ok(Told::Run) => Ok(()),
            Ok(_) => Err(other()),
            Err(error) if is_unreached(&error) => {
                let host = coordinator.host_of(driver);
                let message =
                    format!("host `{host}`, which drives run {run}, does not answer: {}", error.message());
                Err(Error::new(ErrorKind::Unavailable, "run.unreached", message).with_retry(Retry::Now))
            }
            Err(error) => Err(error),
        }
    }
}

impl Coordinator {
    /// Does what another host asks this one for.
    pub(in crate::coordinate) async fn as_driver(&self, run: RunId, ask: RunAsk) -> Result<Told> {
        let driver = self.0.runs.lock().unwrap_or_else(PoisonError::into_inner).clone();
        driver.ok_or_else(|| not_driven(run))?.asked(run, ask).await.map(|()| Told::Run)
    }
}

fn not_driven(run: RunId) -> Error {
    Error::new(ErrorKind::Conflict, TAKEN_OVER, format!("run {run} is not driven there"))
        .with_retry(Retry::Now)
}
