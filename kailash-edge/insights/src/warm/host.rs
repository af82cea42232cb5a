//! The warming of a host, as everything in it reaches it: what one workflow records, the next one predicts from.
//!
//! ```text
//! nodes, runs that ended ──> Warming ─┬─> Policy, Predictor ──> names ──> Warm (the host)
//!                                     └─> Ledger: what that saved ──save──> a file
//! ```

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kailash_core::{
    Error, Result,
    exec::{Clock, SystemClock},
};
use serde::{Deserialize, Serialize};

use super::{
    Auto, Config, Gains, Policy, Snapshot, Tended, Warm,
    auto::Automation,
    gains::Ledger,
    port::NoHost,
    predict::{EDGES, Prediction, Predictor, Question, Score, Strategy, Usage},
};
use crate::kept;

/// The name of the file of all but the policy.
const FILE: &str = "warming";
/// That of the policy.
const POLICY: &str = "policy";

/// A handle to the warming of a host.
#[derive(Clone)]
pub struct Warming(pub(super) Arc<Inner>);

pub(super) struct Inner {
    clock: Arc<dyn Clock>,
    pub(super) state: Mutex<State>,
    pub(super) host: Mutex<Arc<dyn Warm>>,
    /// Where it is written down, if it is; one save at a time.
    folder: Mutex<Option<PathBuf>>,
    pub(super) automation: Mutex<Automation>,
}

pub(super) struct State {
    policy: Policy<Box<str>>,
    predictor: Predictor,
    pub(super) ledger: Ledger,
}

/// What is written down beside the policy.
#[derive(Default, Serialize, Deserialize)]
struct Known {
    predictor: Predictor,
    ledger: Ledger,
    /// What the host does by itself. Earlier releases did not write it down.
    #[serde(default)]
    auto: Option<Auto>,
}

/// What a host did, and how good it was.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct WarmingMetrics {
    /// Uses that were recorded.
    pub patterns_total: u64,
    /// Names that are known.
    pub edge_nodes: usize,
    /// Whether the host warms by itself.
    pub auto_warming_active: bool,
    /// What it did, and what that saved.
    #[serde(flatten)]
    pub gains: Gains,
    /// How good each strategy was.
    pub strategies: Vec<StrategyMetrics>,
    /// What a use of a name takes without and with warming, where both were measured.
    pub response_times: Vec<ResponseTimes>,
}

/// How good a strategy was.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct StrategyMetrics {
    /// Which.
    pub strategy: Strategy,
    /// How much it counts in the hybrid one, which has no weight itself.
    pub weight: Option<f64>,
    /// What came of its predictions.
    #[serde(flatten)]
    pub score: Score,
}

/// What a use of a name takes, in seconds.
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
    /// One that forgets everything with the process, and that warms nothing until a host [serves](Self::serve) it.
    ///
    /// # Errors
    /// None at present.
    pub fn temporary() -> Result<Self> {
        Self::new(None, Known::default(), None)
    }

    /// One that goes on with what was saved in `folder`, which is made if it is missing. What is damaged there is put aside,
    /// told, and begun anew. Blocks.
    ///
    /// # Errors
    /// A folder that cannot be used.
    pub fn open(folder: &Path) -> Result<Self> {
        fs::create_dir_all(folder).map_err(|error| Error::io(folder, error))?;
        let known = kept::read(folder, FILE, |known: Known| {
            let sound = known.predictor.is_sound() && known.ledger.is_sound();
            if sound { Ok(known) } else { Err("its figures make no sense") }
        })?;
        let policy =
            kept::read(folder, POLICY, |known: Snapshot<Box<str>>| Policy::restore(config(), known))?;
        Self::new(policy, known.unwrap_or_default(), Some(folder.to_owned()))
    }

    fn new(policy: Option<Policy<Box<str>>>, known: Known, folder: Option<PathBuf>) -> Result<Self> {
        let Known { predictor, ledger, auto } = known;
        let policy = policy
            .map_or_else(|| Policy::new(config()), Ok)
            .map_err(|error| Error::internal(error.to_string()))?;
        Ok(Self(Arc::new(Inner {
            clock: Arc::new(SystemClock::default()),
            state: Mutex::new(State { policy, predictor, ledger }),
            host: Mutex::new(Arc::new(NoHost)),
            folder: Mutex::new(folder),
            automation: Mutex::new(Automation { auto, task: None }),
        })))
    }

    /// From now on `host` makes ready what is to be warmed; by itself too, if it was [told to](Self::start_auto) before a
    /// restart. That takes a tokio executor around.
    pub fn serve(&self, host: Arc<dyn Warm>) {
        *lock(&self.0.host) = host;
        self.resume_auto();
    }

    /// Notes a use that took `seconds`, or 0 if that was not measured. Returns how many uses were noted so far.
    ///
    /// # Errors
    /// Kind `Invalid` for names and amounts that are none.
    pub fn record(&self, usage: &Usage<'_>, seconds: f64) -> Result<u64> {
        self.record_at(usage, self.now(), seconds)
    }

    /// [`Self::record`] of a use that began at `at`, in microseconds since the epoch.
    ///
    /// # Errors
    /// As [`Self::record`].
    pub fn record_at(&self, usage: &Usage<'_>, at: i64, seconds: f64) -> Result<u64> {
        if !(0.0..=1e9).contains(&seconds) {
            let message = format!("a use cannot take {seconds} seconds");
            let error = Error::invalid("warming.response_time", message).at("response_time");
            return Err(error.with_hint("give seconds, or 0 if it was not measured"));
        }
        let state = &mut *lock(&self.0.state);
        let patterns = state.predictor.record(usage, at)?;
        let next = state.policy.used(&usage.edge_node.into(), at, 1);
        state.ledger.used(usage.edge_node, at, seconds, next);
        Ok(patterns)
    }

    /// Notes how long a use took that was [recorded](Self::record_at) when it began, at `at`.
    pub fn took(&self, edge_node: &str, at: i64, seconds: f64) {
        if (0.0..=1e9).contains(&seconds) {
            lock(&self.0.state).ledger.took(edge_node, at, seconds);
        }
    }

    /// What is used soon with a probability of `least` or more, the likeliest first and `most` of them.
    #[must_use]
    pub fn predict(&self, question: &Question<'_>, least: f64, most: usize) -> Vec<Prediction> {
        let now = self.now();
        lock(&self.0.state).predictor.predict(question, now, least, most)
    }

    /// Notes whether an edge was used. Returns the confidence of the prediction that this was counted for; none if there was
    /// none, or if what came of it was known already.
    #[must_use]
    pub fn evaluate(&self, edge_node: &str, used: bool) -> Option<f64> {
        lock(&self.0.state).predictor.evaluate(edge_node, used)
    }

    /// Has the host make `names` ready, one after the other, and says of each what came of it.
    pub async fn warm(&self, names: impl IntoIterator<Item = String>) -> Vec<Tended> {
        let mut all = Vec::new();
        for edge_node in names {
            let host = Arc::clone(&lock(&self.0.host));
            let outcome = host.warm(&edge_node).await;
            let took = outcome.as_ref().ok().map(|warmed| warmed.took.as_secs_f64());
            let now = self.now();
            lock(&self.0.state).ledger.warmed(&edge_node, now, took);
            all.push(Tended { edge_node, outcome });
        }
        all
    }

    /// What the host did, and how good it was.
    #[must_use]
    pub fn metrics(&self) -> WarmingMetrics {
        let auto_warming_active = self.is_auto();
        let state = lock(&self.0.state);
        let (patterns_total, edge_nodes) = state.predictor.size();
        let scores = state.predictor.scores().into_iter();
        let times = state.ledger.times();
        WarmingMetrics {
            patterns_total,
            edge_nodes,
            auto_warming_active,
            gains: state.ledger.gains(),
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

    /// Writes down what is known, if this one does so. Blocks.
    ///
    /// # Errors
    /// Failing storage; what was written before stays.
    pub fn save(&self) -> Result<()> {
        let folder = lock(&self.0.folder);
        let Some(folder) = &*folder else { return Ok(()) };
        let auto = lock(&self.0.automation).auto;
        let (policy, known) = {
            let state = lock(&self.0.state);
            let (predictor, ledger) = (state.predictor.clone(), state.ledger.clone());
            (state.policy.snapshot(), Known { predictor, ledger, auto })
        };
        kept::write(folder, POLICY, &policy)?;
        kept::write(folder, FILE, &known)
    }

    pub(super) fn now(&self) -> i64 {
        self.0.clock.now().unix_micros()
    }
}

/// The settings of the policy.
fn config() -> Config {
    Config { keys: EDGES, ..Config::default() }
}

pub(super) fn lock<T: ?Sized>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
