//! The keep-alive policy: after each use of a key, decides how long it stays loaded and when to reload it.
//!
//! ```text
//! use ─► key history ─► evidence ─► model hazards ─► best window at the current price ─► decision
//!             └ panel of keys ─► trainer: pool, models            └ ledger: idle load, price
//! ```
//! A key should stay loaded while the probability of its return in the next tick exceeds the price of a loaded tick. A
//! single price for all keys makes the best use of a budget, and the ledger finds that price. The policy starts from
//! population statistics ([`Prior`]) and learns from the uses of all keys together. A new key therefore benefits from
//! the history of the others.

use std::hash::Hash;
use std::ops::RangeInclusive;
use std::time::Duration;

use kailash_core::lru::LruMap;

use super::bins::{BIN_COUNT, BLOCK, START};
use super::budget_ledger::{BudgetLedger, IdleAllowance};
use super::clock::TickClock;
use super::config::{Budget, Config, ConfigError};
use super::evidence::ReturnEvidence;
use super::key_history::KeyHistory;
use super::prior::Prior;
use super::refit::RefitCounts;
use super::trainer::ModelTrainer;
use super::tuning::Tuning;
use super::usage_history::UsageHistory;
use super::window::{LoadWindow, WindowCosts, WindowSearch};

/// The loading schedule of a key, from one use until the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    /// If zero, the key stays loaded. Otherwise it is unloaded immediately and reloaded after this time.
    pub prewarm: Duration,
    /// How long the key then stays loaded without a use.
    pub keep_alive: Duration,
}

/// The counters and gauges of a policy.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Metrics {
    /// The number of tracked keys.
    pub keys: usize,
    /// The number of uses, counted once per key and tick.
    pub uses: u64,
    /// The number of those uses that fell within the decided window.
    pub warm: u64,
    /// The number of evicted keys.
    pub evicted: u64,
    /// The number of model fits.
    pub fits: u64,
    /// The current idle load: bytes, or keys if no sizes are set.
    pub held: u64,
    /// The current price: the probability of a return per tick above which a key is worth keeping loaded.
    pub price: f32,
}

/// The forecast of the next use of a key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct UseForecast {
    /// The probability that the key is used within the horizon.
    pub chance: f64,
    /// The most likely time of that use, in microseconds since the Unix epoch.
    pub at: i64,
}

/// The state of a tracked key.
#[derive(Clone, Debug)]
pub(super) struct KeyState {
    pub(super) history: KeyHistory,
    window: LoadWindow,
    /// The size in bytes, or 1 if no size is set.
    pub(super) weight: i64,
}

impl KeyState {
    /// The valid weights of a key. The limit of one PiB keeps sums exact.
    pub(super) const WEIGHT_RANGE: RangeInclusive<i64> = 1..=1 << 50;

    pub(super) fn new(history: KeyHistory, weight: i64) -> Self {
        Self { history, window: LoadWindow { begin: 0, end: 0 }, weight }
    }
}

/// The keep-alive policy of a host. `K` identifies a loadable item, such as a workflow, model or function.
#[derive(Clone, Debug)]
pub struct Policy<K> {
    pub(super) config: Config,
    pub(super) prior: std::sync::Arc<Prior>,
    pub(super) clock: TickClock,
    pub(super) keys: LruMap<K, KeyState>,
    pub(super) trainer: Option<ModelTrainer>,
    ledger: BudgetLedger,
    /// The sum of the weights of all keys.
    pub(super) weight: i64,
    metrics: Metrics,
    /// The recent uses, if the policy [keeps them](Policy::with_refits).
    pub(super) history: Option<UsageHistory>,
    pub(super) refits: RefitCounts,
}

impl<K: Eq + Hash + Clone> Policy<K> {
    /// Creates a policy without keys.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn new(config: Config) -> Result<Self, ConfigError> {
        Self::with_prior(config, std::sync::Arc::default())
    }

    /// Creates a policy with a custom prior.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn with_prior(config: Config, prior: std::sync::Arc<Prior>) -> Result<Self, ConfigError> {
        config.validate()?;
        let tick = config.tick;
        let allowance = match config.budget {
            Budget::Share { keep_alive, share } => {
                IdleAllowance::share((keep_alive.as_secs_f64() / tick.as_secs_f64()).ceil() as u32, share)
            }
            Budget::Bytes(bytes) => IdleAllowance::Constant(bytes as f64),
        };
        Ok(Self {
            clock: TickClock::new(i64::try_from(tick.as_micros()).unwrap_or(i64::MAX)),
            keys: LruMap::new(config.keys),
            trainer: None,
            ledger: BudgetLedger::new(allowance),
            weight: 0,
            metrics: Metrics::default(),
            history: None,
            refits: RefitCounts::default(),
            config,
            prior,
        })
    }

    /// Records `count` uses of `key` at `at`, in microseconds since the Unix epoch, and returns the loading schedule
    /// until its next use. Each use replaces the previous decision.
    pub fn record_use(&mut self, key: &K, at: i64, count: u64) -> Decision {
        let now = self.clock.tick(at);
        self.ledger.advance(self.clock.now());
        let tuning = &self.config.tuning;
        let trainer = self.trainer.get_or_insert_with(|| ModelTrainer::new(now, tuning, &self.prior));
        if trainer.is_due() {
            let key_count = self.keys.len();
            let panel =
                self.keys.values().enumerate().filter(|(index, _)| ModelTrainer::in_panel(*index, key_count));
            trainer.train(panel.map(|(_, state)| &state.history), key_count, now, tuning);
        }
        let index = match self.keys.touch(key) {
            Some(index) => {
                let key_count = self.keys.len();
                let state = self.keys.get_index_mut(index);
                if now <= state.history.last {
                    state.history.record_repeat(count);
                    return decision(state.window, self.config.tick);
                }
                let idle = now - state.history.last;
                self.metrics.warm += u64::from(state.window.begin <= idle && idle <= state.window.end);
                self.ledger.release(state.history.last, state.window, state.weight, now);
                if ModelTrainer::in_panel(index, key_count) {
                    trainer.record_return(&state.history, now, tuning);
                }
                state.history.record_use(now, count, tuning);
                index
            }
            None => {
                let (index, evicted) =
                    self.keys.insert(key.clone(), KeyState::new(KeyHistory::new(now, count), 1));
                self.weight += 1;
                if let Some(evicted) = evicted {
                    self.weight -= evicted.weight;
                    self.ledger.release(evicted.history.last, evicted.window, evicted.weight, now);
                    self.metrics.evicted += 1;
                }
                index
            }
        };
        self.metrics.uses += 1;
        if let Some(history) = &mut self.history {
            history.record(key, self.clock.now(), count);
        }
        let mean = self.weight as f32 / self.keys.len() as f32;
        let state = self.keys.get_index_mut(index);
        // A restored key has no window yet.
        if state.window.end == 0 || !state.history.is_steady(tuning.steady) {
            let price = price(&self.ledger, tuning) * state.weight as f32 / mean.max(1.0);
            state.window = best_window(&state.history, trainer, price, tuning);
        }
        self.ledger.hold(now, state.window, state.weight);
        decision(state.window, self.config.tick)
    }

    /// Sets the memory size of a loaded key, and returns whether the key is tracked. Larger keys stay loaded for less
    /// time. Set a size for all keys or for none.
    pub fn set_size(&mut self, key: &K, bytes: u64) -> bool {
        let weight = i64::try_from(bytes)
            .unwrap_or(i64::MAX)
            .clamp(*KeyState::WEIGHT_RANGE.start(), *KeyState::WEIGHT_RANGE.end());
        let Some(state) = self.keys.get_mut(key) else {
            return false;
        };
        let since = state.history.last;
        let now = self.clock.now();
        self.ledger.release(since, state.window, state.weight, now);
        self.weight += weight - state.weight;
        state.weight = weight;
        let elapsed = now.saturating_sub(since);
        let LoadWindow { begin, end } = state.window;
        self.ledger.hold(since, LoadWindow { begin: begin.max(elapsed), end: end.max(elapsed) }, weight);
        true
    }

    /// Forecasts the next use of a key within `horizon` after `at`, given no use since the last recorded one. Returns
    /// `None` for an unknown key.
    ///
    /// The probability comes from the model that makes the decisions, which is fitted to all keys.
    #[must_use]
    pub fn forecast(&self, key: &K, at: i64, horizon: Duration) -> Option<UseForecast> {
        let state = self.keys.get(key)?;
        let trainer = self.trainer.as_ref()?;
        let now = self.clock.clone().tick(at);
        let tick = self.config.tick.as_secs_f64();
        let begin = now.saturating_sub(state.history.last) as f64;
        let end = begin + horizon.as_secs_f64() / tick;
        let mut survival = 1.0;
        let mut peak = (0.0, begin);
        for_each_hazard(&state.history, trainer, &self.config.tuning, |bin, hazard| {
            // The bin of n ticks covers the tick that ends at n.
            let from = f64::from(START[bin]) - 1.0;
            let until = f64::from(START[bin + 1]) - 1.0;
            let overlap = (until.min(end) - from.max(begin)).max(0.0) / (until - from);
            let returns = survival * (1.0 - (1.0 - f64::from(hazard)).powf(overlap));
            let density = returns / (until - from);
            if density > peak.0 {
                peak = (density, (from.max(begin) + until.min(end)) / 2.0);
            }
            survival -= returns;
            until < end
        });
        let after = ((peak.1 - begin) * tick * 1e6) as i64;
        Some(UseForecast { chance: 1.0 - survival, at: at.saturating_add(after) })
    }

    /// Returns the counters and gauges.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        Metrics {
            keys: self.keys.len(),
            fits: self.trainer.as_ref().map_or(0, |trainer| trainer.fits),
            held: u64::try_from(self.ledger.held()).unwrap_or(0),
            price: price(&self.ledger, &self.config.tuning),
            ..self.metrics
        }
    }
}

fn price(ledger: &BudgetLedger, tuning: &Tuning) -> f32 {
    tuning.price * ledger.price_factor(tuning.gain, tuning.settling)
}

/// Returns the extra value of a warm return, for its effect on the cold start rate of the key.
///
/// One cold start changes that rate only for a key with few uses. A new key with short idle times soon has many, so
/// the budget prevents more cold starts elsewhere.
fn rarity_bonus(history: &KeyHistory, tuning: &Tuning) -> f32 {
    if history.idles == 0 {
        return tuning.first_return;
    }
    let idles = history.idles as f32;
    let mean_idle = (history.last - history.first).max(1) as f32 / idles;
    let falloff = |ratio: f32| 1.0 / (1.0 + ratio * ratio);
    tuning.rare_return * falloff(idles / tuning.settled) * falloff(tuning.rare_idle / mean_idle)
}

fn best_window(history: &KeyHistory, trainer: &ModelTrainer, price: f32, tuning: &Tuning) -> LoadWindow {
    let bonus = rarity_bonus(history, tuning);
    let Tuning { reload, shortest_unload, .. } = *tuning;
    let mut search =
        WindowSearch::new(WindowCosts { return_value: 1.0 + bonus, price, reload, shortest_unload });
    for_each_hazard(history, trainer, tuning, |bin, hazard| search.step(bin, hazard));
    search.window()
}

/// Calls `visit` with the hazard of each bin in order, until it returns false.
fn for_each_hazard(
    history: &KeyHistory,
    trainer: &ModelTrainer,
    tuning: &Tuning,
    mut visit: impl FnMut(usize, f32) -> bool,
) {
    let model = trainer.model(history);
    let mut evidence = ReturnEvidence::new(history, &trainer.pool, trainer.since, tuning);
    let terms = model.offset_and_slope(&evidence);
    'bins: for from in (0..BIN_COUNT).step_by(BLOCK) {
        let hazards = model.hazards(terms, &mut evidence, from);
        for (bin, hazard) in (from..).zip(hazards).skip(usize::from(from == 0)) {
            if !visit(bin, hazard) {
                break 'bins;
            }
        }
    }
}

fn decision(window: LoadWindow, tick: Duration) -> Decision {
    Decision { prewarm: tick * window.begin, keep_alive: tick * (window.end - window.begin) }
}
