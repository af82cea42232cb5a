//! What a host warms by itself: what is likely to be used, and what the policy wants to be loaded again.
//!
//! ```text
//! start_auto ──> at it ─┬─ stop_auto ───> no more
//!                       └─ pause_auto ──> saved ── a restart, serve ──> at it
//! ```

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};
use tokio::{runtime::Handle, time::sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Tended, Warming,
    host::lock,
    predict::{Question, Strategy},
};

/// How often a host looks by itself what to warm, at most: what it makes ready may be given up after a minute without use.
const OFTEN: Duration = Duration::from_secs(30);

/// What a host does by itself.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Auto {
    /// How likely a use must be to warm for it, from 0 to 1.
    pub confidence_threshold: f64,
    /// How many names are warmed at a time.
    pub max_prewarmed_nodes: usize,
    /// How far ahead is looked.
    pub prediction_horizon: Duration,
    /// How far back uses count.
    pub history_window: Duration,
}

impl Default for Auto {
    fn default() -> Self {
        Self {
            confidence_threshold: 0.7,
            max_prewarmed_nodes: 10,
            prediction_horizon: Duration::from_secs(300),
            history_window: Duration::from_secs(7 * 86_400),
        }
    }
}

/// What a host was told to do by itself, and whether it is at it.
#[derive(Default)]
pub(super) struct Automation {
    pub(super) auto: Option<Auto>,
    pub(super) task: Option<AbortOnDropHandle<()>>,
}

impl Warming {
    /// Has the host predict and warm by itself from now on, until [`Self::stop_auto`], or until the executor around or the last
    /// handle is gone. What it did so before ends. Once it is saved it goes on after a restart, as soon as a host
    /// [serves](Self::serve).
    ///
    /// # Errors
    /// Kind `Unavailable`, code `warming.executor`, outside of a tokio executor.
    pub fn start_auto(&self, auto: Auto) -> Result<()> {
        let executor = Handle::try_current()
            .map_err(|error| Error::new(ErrorKind::Unavailable, "warming.executor", error.to_string()))?;
        let inner = Arc::downgrade(&self.0);
        let every = OFTEN.min(auto.prediction_horizon / 2).max(Duration::from_millis(1));
        let task = executor.spawn(async move {
            while let Some(inner) = inner.upgrade() {
                Self(inner).tend(auto).await;
                sleep(every).await;
            }
        });
        *lock(&self.0.automation) = Automation { auto: Some(auto), task: Some(AbortOnDropHandle::new(task)) };
        Ok(())
    }

    /// Ends what the host does by itself, for good.
    pub fn stop_auto(&self) {
        *lock(&self.0.automation) = Automation::default();
    }

    /// Ends what the host does by itself until it is [served](Self::serve) again: for a host that stops.
    pub fn pause_auto(&self) {
        lock(&self.0.automation).task = None;
    }

    /// Whether the host predicts and warms by itself.
    #[must_use]
    pub fn is_auto(&self) -> bool {
        lock(&self.0.automation).task.as_ref().is_some_and(|task| !task.is_finished())
    }

    /// Has the host do again by itself what it was told to.
    pub(super) fn resume_auto(&self) {
        let auto = lock(&self.0.automation).auto;
        if let Some(auto) = auto
            && let Err(error) = self.start_auto(auto)
        {
            tracing::warn!(target: "kailash_edge::warm::auto", %error, "cannot resume automatic warming");
        }
    }

    /// Warms what is likely to be used, and what the policy wants to be loaded again.
    async fn tend(&self, auto: Auto) {
        let micros = |time: Duration| i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
        let question = Question {
            strategy: Strategy::Hybrid,
            user_id: None,
            location: None,
            workload_type: None,
            horizon: micros(auto.prediction_horizon),
            history: micros(auto.history_window),
        };
        let likely = self.predict(&question, auto.confidence_threshold, usize::MAX);
        let mut names: Vec<String> = likely.iter().map(|likely| likely.edge_node.to_string()).collect();
        let known: BTreeSet<String> = names.iter().cloned().collect();
        let now = self.now();
        let due = lock(&self.0.state).ledger.due(now).map(str::to_owned).collect::<Vec<_>>();
        names.extend(due.into_iter().filter(|name| !known.contains(name)));
        // What needs no warming takes no place of another.
        let host = Arc::clone(&lock(&self.0.host));
        names.retain(|name| !lock(&self.0.state).ledger.is_in_use(name, now) && host.knows(name));
        names.truncate(auto.max_prewarmed_nodes);
        for Tended { edge_node, outcome } in self.warm(names).await {
            match outcome {
                Ok(warmed) => {
                    tracing::debug!(target: "kailash_edge::warm::auto", %edge_node, what = %warmed.what, "warmed");
                }
                Err(error) => {
                    tracing::debug!(target: "kailash_edge::warm::auto", %edge_node, %error, "not warmed");
                }
            }
        }
    }
}
