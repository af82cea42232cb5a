//! Automatic warming: a background task that warms predicted names and those that the policy schedules for reloading.
//!
//! ```text
//! start_auto ──> running ─┬─ stop_auto ───> stopped
//!                         └─ pause_auto ──> saved ── restart, serve ──> running
//! ```

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, locks::MutexExt};
use serde::{Deserialize, Serialize};
use tokio::{runtime::Handle, time::sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{
    WarmOutcome, Warming,
    predict::{PredictionQuery, Strategy},
};

/// The longest interval between two rounds of warming. Warmed resources may be released after a minute without use.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Settings of automatic warming.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct AutoWarmSettings {
    /// The minimum probability of a use that triggers warming, from 0 to 1.
    pub confidence_threshold: f64,
    /// The maximum number of names warmed per round.
    pub max_prewarmed_nodes: usize,
    /// How far ahead to predict.
    pub prediction_horizon: Duration,
    /// The maximum age of the uses that predictions consider.
    pub history_window: Duration,
}

impl Default for AutoWarmSettings {
    fn default() -> Self {
        Self {
            confidence_threshold: 0.7,
            max_prewarmed_nodes: 10,
            prediction_horizon: Duration::from_secs(300),
            history_window: Duration::from_secs(7 * 86_400),
        }
    }
}

/// The settings of automatic warming if it is enabled, and its task if it is running.
#[derive(Default)]
pub(super) struct AutoWarmState {
    pub(super) settings: Option<AutoWarmSettings>,
    pub(super) task: Option<AbortOnDropHandle<()>>,
}

impl Warming {
    /// Starts automatic warming, and replaces a task that is already running. The task runs until [`Self::stop_auto`]
    /// is called, the executor shuts down or the last handle is dropped. Once saved, it resumes after a restart when
    /// the host calls [`Self::serve`].
    ///
    /// # Errors
    /// Kind `Unavailable`, code `warming.executor`, if called outside a tokio executor.
    pub fn start_auto(&self, settings: AutoWarmSettings) -> Result<()> {
        let executor = Handle::try_current()
            .map_err(|error| Error::new(ErrorKind::Unavailable, "warming.executor", error.to_string()))?;
        let inner = Arc::downgrade(&self.0);
        let interval = MAX_POLL_INTERVAL.min(settings.prediction_horizon / 2).max(Duration::from_millis(1));
        let task = executor.spawn(async move {
            while let Some(inner) = inner.upgrade() {
                Self(inner).warm_candidates(settings).await;
                sleep(interval).await;
            }
        });
        *self.0.automation.locked() =
            AutoWarmState { settings: Some(settings), task: Some(AbortOnDropHandle::new(task)) };
        Ok(())
    }

    /// Stops automatic warming. It does not resume after a restart.
    pub fn stop_auto(&self) {
        *self.0.automation.locked() = AutoWarmState::default();
    }

    /// Pauses automatic warming until the next call of [`Self::serve`]. A host calls this when it shuts down.
    pub fn pause_auto(&self) {
        self.0.automation.locked().task = None;
    }

    /// Returns whether automatic warming is running.
    #[must_use]
    pub fn is_auto(&self) -> bool {
        self.0.automation.locked().task.as_ref().is_some_and(|task| !task.is_finished())
    }

    /// Restarts automatic warming if it is enabled.
    pub(super) fn resume_auto(&self) {
        let settings = self.0.automation.locked().settings;
        if let Some(settings) = settings
            && let Err(error) = self.start_auto(settings)
        {
            tracing::warn!(target: "kailash_edge::warm::auto", %error, "cannot resume automatic warming");
        }
    }

    /// Warms the names that are likely to be used, and those that the policy schedules for reloading.
    async fn warm_candidates(&self, settings: AutoWarmSettings) {
        let micros = |time: Duration| i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
        let query = PredictionQuery {
            strategy: Strategy::Hybrid,
            user_id: None,
            location: None,
            workload_type: None,
            horizon: micros(settings.prediction_horizon),
            history: micros(settings.history_window),
        };
        let predictions = self.predict(&query, settings.confidence_threshold, usize::MAX);
        let mut names: Vec<String> =
            predictions.iter().map(|prediction| prediction.edge_node.to_string()).collect();
        let predicted: BTreeSet<String> = names.iter().cloned().collect();
        let now = self.now();
        let due = self.0.state.locked().gains.due(now).map(str::to_owned).collect::<Vec<_>>();
        names.extend(due.into_iter().filter(|name| !predicted.contains(name)));
        // Names that need no warming do not count towards the limit.
        let host = self.host();
        names.retain(|name| !self.0.state.locked().gains.is_in_use(name, now) && host.knows(name));
        names.truncate(settings.max_prewarmed_nodes);
        for WarmOutcome { edge_node, outcome } in self.warm(names).await {
            match outcome {
                Ok(warmed) => {
                    tracing::debug!(target: "kailash_edge::warm::auto", %edge_node, action = %warmed.what, "warmed");
                }
                Err(error) => {
                    tracing::debug!(target: "kailash_edge::warm::auto", %edge_node, %error, "cannot warm");
                }
            }
        }
    }
}
