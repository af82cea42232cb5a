//! The `Warming` handle, through which all workflows of a host share one usage history, predictor and policy.
//!
//! ```text
//! nodes, finished runs ──> Warming ─┬─> Policy, Predictor ──> names ──> Warm (the host)
//!                                   └─> GainsTracker: time saved ──save──> state file
//! ```

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use kailash_core::{
    Error, Result, SyncBox,
    exec::{Clock, SystemClock},
    locks::MutexExt,
    log::create_private_folder,
};
use serde::{Deserialize, Serialize};

use super::{
    AutoWarmSettings, Config, Gains, ModelReport, Policy, Snapshot, Warm, WarmOutcome,
    auto_warm::AutoWarmState,
    gains::GainsTracker,
    predict::{MAX_EDGES, Prediction, PredictionQuery, Predictor, Score, Strategy, Usage},
    refit::SavedRefits,
    target::NoHost,
};
use crate::state_file;

/// The state file for everything except the policy.
const WARMING_FILE: &str = "warming";
/// The state file of the policy.
const POLICY_FILE: &str = "policy";

/// A handle to the warming state of a host.
#[derive(Clone)]
pub struct Warming(pub(super) Arc<SyncBox<Inner>>);

pub(super) struct Inner {
    clock: Arc<dyn Clock>,
    pub(super) state: Mutex<WarmingState>,
    /// The target that warms, once a host has registered one.
    host: Mutex<Option<Arc<dyn Warm>>>,
    /// The folder of the state files, if the state is persistent. The lock serializes saves.
    folder: Mutex<Option<PathBuf>>,
    pub(super) automation: Mutex<AutoWarmState>,
}

pub(super) struct WarmingState {
    policy: Policy<Box<str>>,
    predictor: Predictor,
    pub(super) gains: GainsTracker,
}

/// The persistent state, except for the policy.
#[derive(Default, Serialize, Deserialize)]
struct SavedWarming {
    predictor: Predictor,
    ledger: GainsTracker,
    /// The settings of automatic warming. Files from earlier releases lack this field.
    #[serde(default)]
    auto: Option<AutoWarmSettings>,
    /// The fits of the policy's prior. Files of format 1.0 lack this field.
    #[serde(default)]
    refits: SavedRefits,
}

/// The warming activity of a host and the accuracy of its predictions.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct WarmingMetrics {
    /// The number of recorded uses.
    pub patterns_total: u64,
    /// The number of tracked names.
    pub edge_nodes: usize,
    /// Whether automatic warming is running.
    pub auto_warming_active: bool,
    /// The warming totals and the time saved.
    #[serde(flatten)]
    pub gains: Gains,
    /// The accuracy of each strategy.
    pub strategies: Vec<StrategyMetrics>,
    /// The cold and warm response times of each name for which both are measured.
    pub response_times: Vec<ResponseTimes>,
}

/// The accuracy of a strategy.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct StrategyMetrics {
    /// The strategy.
    pub strategy: Strategy,
    /// Its weight in the hybrid strategy. `None` for the hybrid strategy itself.
    pub weight: Option<f64>,
    /// The score of its predictions.
    #[serde(flatten)]
    pub score: Score,
}

/// The mean response times of a name, in seconds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ResponseTimes {
    /// The name.
    pub edge_node: String,
    /// The mean without warming, after a pause.
    pub cold_seconds: f64,
    /// The mean with warming.
    pub warm_seconds: f64,
}

impl Warming {
    /// Creates an in-memory instance. It warms nothing until a host calls [`Self::serve`].
    ///
    /// # Errors
    /// None at present.
    pub fn temporary() -> Result<Self> {
        Self::new(None, SavedWarming::default(), None)
    }

    /// Opens the state saved in `folder`, and creates the folder if it is missing. A damaged file is renamed to
    /// `*.damaged` and logged, and its state starts empty. Blocks.
    ///
    /// # Errors
    /// The folder is not usable.
    pub fn open(folder: &Path) -> Result<Self> {
        create_private_folder(folder).map_err(|error| Error::io(folder, error))?;
        let saved = state_file::read(folder, WARMING_FILE, |saved: SavedWarming| {
            let valid = saved.predictor.is_valid() && saved.ledger.is_valid() && saved.refits.is_valid();
            if valid { Ok(saved) } else { Err("the state contains invalid values") }
        })?;
        let saved = saved.unwrap_or_default();
        let policy = state_file::read(folder, POLICY_FILE, |snapshot: Snapshot<Box<str>>| {
            Policy::restore_with_prior(policy_config(), snapshot, saved.refits.prior())
        })?;
        Self::new(policy, saved, Some(folder.to_owned()))
    }

    fn new(policy: Option<Policy<Box<str>>>, saved: SavedWarming, folder: Option<PathBuf>) -> Result<Self> {
        let SavedWarming { predictor, ledger, auto, refits } = saved;
        let policy = match policy {
            Some(policy) => policy,
            None => Policy::with_prior(policy_config(), refits.prior())
                .map_err(|error| Error::internal(error.to_string()))?,
        };
        let mut policy = policy.with_refits();
        policy.refits = refits.counts;

        Ok(Self(Arc::new(SyncBox::new(Inner {
            clock: Arc::new(SystemClock::default()),
            state: Mutex::new(WarmingState { policy, predictor, gains: ledger }),
            host: Mutex::new(None),
            folder: Mutex::new(folder),
            automation: Mutex::new(AutoWarmState { settings: auto, task: None }),
        }))))
    }

    /// Registers `host` as the target that performs the warming. Resumes automatic warming if it was
    /// [started](Self::start_auto) before a restart, which requires a tokio executor.
    pub fn serve(&self, host: Arc<dyn Warm>) {
        *self.0.host.locked() = Some(host);
        self.resume_auto();
    }

    /// Returns whether a host has called [`Self::serve`]. Without one, nothing can be warmed.
    #[must_use]
    pub fn has_host(&self) -> bool {
        self.0.host.locked().is_some()
    }

    pub(super) fn host(&self) -> Arc<dyn Warm> {
        self.0.host.locked().clone().unwrap_or_else(|| Arc::new(NoHost))
    }

    /// Records a use with a duration of `seconds`, or 0 if it was not measured. Returns the number of uses recorded so
    /// far.
    ///
    /// # Errors
    /// Kind `Invalid` for an invalid name or amount.
    pub fn record(&self, usage: &Usage<'_>, seconds: f64) -> Result<u64> {
        self.record_at(usage, self.now(), seconds)
    }

    /// Like [`Self::record`], for a use that started at `at`, in microseconds since the epoch.
    ///
    /// # Errors
    /// The same as [`Self::record`].
    pub fn record_at(&self, usage: &Usage<'_>, at: i64, seconds: f64) -> Result<u64> {
        if !(0.0..=1e9).contains(&seconds) {
            let message = format!("the response time must be between 0 and 1e9 seconds, but is {seconds}");
            let error = Error::invalid("warming.response_time", message).at("response_time");
            return Err(error.with_hint("use seconds, or 0 if it was not measured"));
        }
        let state = &mut *self.0.state.locked();
        let patterns = state.predictor.record(usage, at)?;
        let next = state.policy.record_use(&usage.edge_node.into(), at, 1);
        state.gains.record_use(usage.edge_node, at, seconds, next);
        Ok(patterns)
    }

    /// Records the duration of a use that was [recorded](Self::record_at) at its start, `at`.
    pub fn record_duration(&self, edge_node: &str, at: i64, seconds: f64) {
        if (0.0..=1e9).contains(&seconds) {
            self.0.state.locked().gains.record_duration(edge_node, at, seconds);
        }
    }

    /// Returns up to `limit` predictions of upcoming uses with a probability of at least `min_confidence`, most likely
    /// first.
    #[must_use]
    pub fn predict(&self, query: &PredictionQuery<'_>, min_confidence: f64, limit: usize) -> Vec<Prediction> {
        let now = self.now();
        self.0.state.locked().predictor.predict(query, now, min_confidence, limit)
    }

    /// Records whether an edge was used, and returns the confidence of the prediction that this resolves. Returns
    /// `None` if there was no prediction, or if it is already resolved.
    #[must_use]
    pub fn evaluate(&self, edge_node: &str, used: bool) -> Option<f64> {
        self.0.state.locked().predictor.evaluate(edge_node, used)
    }

    /// Warms `names` on the host, one at a time, and returns the outcome for each.
    pub async fn warm(&self, names: impl IntoIterator<Item = String>) -> Vec<WarmOutcome> {
        let mut outcomes = Vec::new();
        for edge_node in names {
            let host = self.host();
            let outcome = host.warm(&edge_node).await;
            let seconds = outcome.as_ref().ok().map(|warmed| warmed.took.as_secs_f64());
            let now = self.now();
            self.0.state.locked().gains.record_warming(&edge_node, now, seconds);
            outcomes.push(WarmOutcome { edge_node, outcome });
        }
        outcomes
    }

    /// Returns the warming activity and the accuracy of the predictions.
    #[must_use]
    pub fn metrics(&self) -> WarmingMetrics {
        let auto_warming_active = self.is_auto();
        let state = self.0.state.locked();
        let (patterns_total, edge_nodes) = state.predictor.size();
        let scores = state.predictor.scores().into_iter();
        let times = state.gains.mean_durations();
        WarmingMetrics {
            patterns_total,
            edge_nodes,
            auto_warming_active,
            gains: state.gains.gains(),
            strategies: scores
                .map(|(strategy, score, weight)| StrategyMetrics { strategy, weight, score })
                .collect(),
            response_times: times
                .map(|(name, cold_seconds, warm_seconds)| ResponseTimes {
                    edge_node: name.to_owned(),
                    cold_seconds,
                    warm_seconds,
                })
                .collect(),
        }
    }

    /// Returns which model the keep-alive policy uses, and how well it predicts.
    #[must_use]
    pub fn model(&self) -> ModelReport {
        self.0.state.locked().policy.model_report()
    }

    /// Fits the prior of the keep-alive policy to the recorded uses if that is due, and adopts it if it predicts better.
    /// Returns the comparison. Blocks, but no other call waits for it. It gives up after `time_limit`.
    #[cfg(feature = "learn-prior")]
    pub fn refit(&self, time_limit: std::time::Duration) -> Option<super::RefitComparison> {
        let trial = self.0.state.locked().policy.begin_refit()?;
        let deadline = self.0.clock.monotonic().after(time_limit);
        let is_late = || self.0.clock.monotonic() >= deadline;
        let outcome = trial.run(is_late);
        if outcome.is_none() && is_late() {
            tracing::warn!(target: "kailash_edge::warm::refit", ?time_limit, "gave up a fit of the warming model");
        }
        let outcome = outcome?;

        let comparison = outcome.comparison;
        self.0.state.locked().policy.finish_refit(outcome);
        Some(comparison)
    }

    /// Saves the state if this instance is persistent. Blocks.
    ///
    /// # Errors
    /// A storage failure. The previous state files stay intact.
    pub fn save(&self) -> Result<()> {
        let folder = self.0.folder.locked();
        let Some(folder) = &*folder else { return Ok(()) };
        let auto = self.0.automation.locked().settings;
        let (policy, saved) = {
            let state = self.0.state.locked();
            let predictor = state.predictor.clone();
            let ledger = state.gains.clone();
            let refits = state.policy.saved_refits();
            (state.policy.snapshot(), SavedWarming { predictor, ledger, auto, refits })
        };
        state_file::write(folder, POLICY_FILE, &policy)?;
        state_file::write(folder, WARMING_FILE, &saved)
    }

    pub(super) fn now(&self) -> i64 {
        self.0.clock.now().unix_micros()
    }
}

fn policy_config() -> Config {
    Config { keys: MAX_EDGES, ..Config::default() }
}
