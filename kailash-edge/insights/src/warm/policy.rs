//! Decides after each use of a key how long it stays loaded and when it is loaded again.
//!
//! ```text
//! use ─► habits of the key ─► evidence ─► hazards by the model ─► best window at today's price ─► decision
//!             └ a panel of keys ─► trainer: pool, models                        └ ledger: what is held, its price
//! ```
//! A key is worth keeping for as long as the chance of its return in the next tick exceeds the price of a loaded tick.
//! One price for all keys makes the best use of a budget, and the ledger finds it. It starts from what is
//! known of such keys in general ([`Prior`]) and learns from the uses themselves, of all keys together, so that a key seen
//! for the first time profits from what the others did.

use std::hash::Hash;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::bins::{BEGIN, BLOCK, COUNT};
use super::clock::Clock;
use super::config::{Budget, Config, ConfigError};
use super::evidence::Evidence;
use super::habits::Habits;
use super::keys::Keys;
use super::ledger::{Allowance, Ledger};
use super::prior::Prior;
use super::trainer::Trainer;
use super::tuning::Tuning;
use super::window::{Search, Terms, Window};

/// What to do with a key after its use, until it is used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Zero: it stays loaded. Otherwise it is unloaded at once, and loaded again after this time.
    pub prewarm: Duration,
    /// For how long it then stays loaded without a use.
    pub keep_alive: Duration,
}

/// What a policy has seen and done.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Metrics {
    /// Keys known now.
    pub keys: usize,
    /// Ticks in which a key was used.
    pub uses: u64,
    /// Those among them that met the key loaded, as it was decided.
    pub warm: u64,
    /// Keys that gave way to others.
    pub evicted: u64,
    /// Models fitted.
    pub fits: u64,
    /// What is held idle now: bytes, or keys while no sizes are told.
    pub held: u64,
    /// Chance of a return per tick from which on staying loaded pays now.
    pub price: f32,
}

/// The next use of a key, as far as it is foreseen.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Forecast {
    /// Chance that the key is used within the horizon.
    pub chance: f64,
    /// When that is most likely, in microseconds since the Unix epoch.
    pub at: i64,
}

/// What is known of a key.
#[derive(Clone, Debug)]
pub(super) struct Known {
    pub(super) habits: Habits,
    window: Window,
    /// Bytes, or 1.
    pub(super) weight: i64,
}

impl Known {
    /// What a key may weigh: no more than a PiB, so that sums stay exact.
    pub(super) const WEIGHTS: RangeInclusive<i64> = 1..=1 << 50;

    pub(super) fn new(habits: Habits, weight: i64) -> Self {
        Self { habits, window: Window { begin: 0, end: 0 }, weight }
    }
}

/// The keep-alive policy of a host. `K` names what is loaded: a workflow, a model, a function.
#[derive(Clone, Debug)]
pub struct Policy<K> {
    pub(super) config: Config,
    pub(super) prior: std::sync::Arc<Prior>,
    pub(super) clock: Clock,
    pub(super) keys: Keys<K, Known>,
    pub(super) trainer: Option<Trainer>,
    ledger: Ledger,
    /// Sum of the weights of all keys.
    pub(super) weight: i64,
    metrics: Metrics,
}

impl<K: Eq + Hash + Clone> Policy<K> {
    /// A policy that knows no key yet.
    ///
    /// # Errors
    /// The first setting that can't be worked with.
    pub fn new(config: Config) -> Result<Self, ConfigError> {
        Self::with_prior(config, std::sync::Arc::default())
    }

    /// One with another prior.
    ///
    /// # Errors
    /// The first setting that can't be worked with.
    pub fn with_prior(config: Config, prior: std::sync::Arc<Prior>) -> Result<Self, ConfigError> {
        config.validate()?;
        let tick = config.tick;
        let allowance = match config.budget {
            Budget::Share { keep_alive, share } => {
                Allowance::share((keep_alive.as_secs_f64() / tick.as_secs_f64()).ceil() as u32, share)
            }
            Budget::Bytes(bytes) => Allowance::Constant(bytes as f64),
        };
        Ok(Self {
            clock: Clock::new(i64::try_from(tick.as_micros()).unwrap_or(i64::MAX)),
            keys: Keys::new(config.keys),
            trainer: None,
            ledger: Ledger::new(allowance),
            weight: 0,
            metrics: Metrics::default(),
            config,
            prior,
        })
    }

    /// Notes that `key` was used `count` times at `at`, in microseconds since the Unix epoch, and decides what to do with
    /// it next. Each use replaces the decision before it.
    pub fn used(&mut self, key: &K, at: i64, count: u64) -> Decision {
        let now = self.clock.tick(at);
        self.ledger.advance(self.clock.now());
        let tuning = &self.config.tuning;
        let trainer = self.trainer.get_or_insert_with(|| Trainer::new(now, tuning, &self.prior));
        if trainer.is_due() {
            let places = self.keys.len();
            let panel = self.keys.values().enumerate().filter(|(place, _)| Trainer::observes(*place, places));
            trainer.train(panel.map(|(_, known)| &known.habits), places, now, tuning);
        }
        let place = match self.keys.touch(key) {
            Some(place) => {
                let places = self.keys.len();
                let known = self.keys.at(place);
                if now <= known.habits.last {
                    known.habits.used_again(count);
                    return decision(known.window, self.config.tick);
                }
                let idle = now - known.habits.last;
                self.metrics.warm += u64::from(known.window.begin <= idle && idle <= known.window.end);
                self.ledger.release(known.habits.last, known.window, known.weight, now);
                if Trainer::observes(place, places) {
                    trainer.returned(&known.habits, now, tuning);
                }
                known.habits.used(now, count, tuning);
                place
            }
            None => {
                let (place, gone) = self.keys.insert(key.clone(), Known::new(Habits::new(now, count), 1));
                self.weight += 1;
                if let Some(gone) = gone {
                    self.weight -= gone.weight;
                    self.ledger.release(gone.habits.last, gone.window, gone.weight, now);
                    self.metrics.evicted += 1;
                }
                place
            }
        };
        self.metrics.uses += 1;
        let mean = self.weight as f32 / self.keys.len() as f32;
        let known = self.keys.at(place);
        // One that was restored has no window yet.
        if known.window.end == 0 || !known.habits.is_steady(tuning.steady) {
            let price = price(&self.ledger, tuning) * known.weight as f32 / mean.max(1.0);
            known.window = window(&known.habits, trainer, price, tuning);
        }
        self.ledger.hold(now, known.window, known.weight);
        decision(known.window, self.config.tick)
    }

    /// Says how much memory a key takes while it is loaded, and whether it is known. A key that takes more than others is
    /// kept for less time. Either all keys have a size or none.
    pub fn weigh(&mut self, key: &K, bytes: u64) -> bool {
        let weight =
            i64::try_from(bytes).unwrap_or(i64::MAX).clamp(*Known::WEIGHTS.start(), *Known::WEIGHTS.end());
        let Some(known) = self.keys.get_mut(key) else {
            return false;
        };
        let (since, now) = (known.habits.last, self.clock.now());
        self.ledger.release(since, known.window, known.weight, now);
        self.weight += weight - known.weight;
        known.weight = weight;
        let elapsed = now.saturating_sub(since);
        let Window { begin, end } = known.window;
        self.ledger.hold(since, Window { begin: begin.max(elapsed), end: end.max(elapsed) }, weight);
        true
    }

    /// The next use of a key, when it was not used since: within `horizon` after `at`. `None` for a key that isn't known.
    ///
    /// The chance is that of the model that decides, fitted to what all keys did.
    #[must_use]
    pub fn forecast(&self, key: &K, at: i64, horizon: Duration) -> Option<Forecast> {
        let (known, trainer) = (self.keys.get(key)?, self.trainer.as_ref()?);
        let now = self.clock.clone().tick(at);
        let tick = self.config.tick.as_secs_f64();
        let begin = now.saturating_sub(known.habits.last) as f64;
        let end = begin + horizon.as_secs_f64() / tick;
        let (mut alive, mut likeliest) = (1.0, (0.0, begin));
        each_hazard(&known.habits, trainer, &self.config.tuning, |bin, hazard| {
            // The bin of n ticks takes the time until they have passed.
            let (from, until) = (f64::from(BEGIN[bin]) - 1.0, f64::from(BEGIN[bin + 1]) - 1.0);
            let overlap = (until.min(end) - from.max(begin)).max(0.0) / (until - from);
            let returns = alive * (1.0 - (1.0 - f64::from(hazard)).powf(overlap));
            let density = returns / (until - from);
            if density > likeliest.0 {
                likeliest = (density, (from.max(begin) + until.min(end)) / 2.0);
            }
            alive -= returns;
            until < end
        });
        let after = ((likeliest.1 - begin) * tick * 1e6) as i64;
        Some(Forecast { chance: 1.0 - alive, at: at.saturating_add(after) })
    }

    /// What it has seen and done.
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

fn price(ledger: &Ledger, tuning: &Tuning) -> f32 {
    tuning.price * ledger.factor(tuning.gain, tuning.settling)
}

fn window(habits: &Habits, trainer: &Trainer, price: f32, tuning: &Tuning) -> Window {
    // A key's own share of cold starts counts too, and each of its first uses weighs much in it.
    let rare = match habits.idles {
        0 => tuning.first_return,
        idles => tuning.rare_return / (1.0 + (idles as f32 / tuning.settled).powi(2)),
    };
    let Tuning { reload, shortest_unload, .. } = *tuning;
    let mut search = Search::new(Terms { worth: 1.0 + rare, price, reload, shortest_unload });
    each_hazard(habits, trainer, tuning, |bin, hazard| search.step(bin, hazard));
    search.window()
}

/// Tells the hazard of each bin in order, until `visit` has seen enough.
fn each_hazard(
    habits: &Habits,
    trainer: &Trainer,
    tuning: &Tuning,
    mut visit: impl FnMut(usize, f32) -> bool,
) {
    let model = trainer.model(habits);
    let mut evidence = Evidence::new(habits, &trainer.pool, trainer.since, tuning);
    let line = model.line(&evidence);
    'bins: for from in (0..COUNT).step_by(BLOCK) {
        let hazards = model.hazards(line, &mut evidence, from);
        for (bin, hazard) in (from..).zip(hazards).skip(usize::from(from == 0)) {
            if !visit(bin, hazard) {
                break 'bins;
            }
        }
    }
}

fn decision(window: Window, tick: Duration) -> Decision {
    Decision { prewarm: tick * window.begin, keep_alive: tick * (window.end - window.begin) }
}
