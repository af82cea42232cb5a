//! The chance of a return in each bin of idle times, given none before: a logistic model over the signs of a key.
//!
//! Discrete-time survival analysis (D. R. Cox, 1972): each bin that an idle time reaches is one trial, and the model weighs
//! several opinions about its chance.

use serde::{Deserialize, Serialize};

use super::bins::{self, BLOCK, COUNT};
use super::evidence::{Evidence, PLAIN, SIGNS};
use super::learner::Row;
use super::math::{chance, ln, log_odds};
use super::pool::{LEVELS, Pool};

/// How many numbers describe one trial: the signs, three that depend on the bin alone, and the plain ones.
pub(super) const FEATURES: usize = SIGNS + 3 + PLAIN + SCALES;
/// How many time scales a key has: the last of the plain figures. Each bends the hazard over the idle time.
const SCALES: usize = 2;

/// What the model weighs in one bin.
pub(super) type Features = [f32; FEATURES];

/// Weights of the features.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Weights {
    pub(super) intercept: f32,
    pub(super) features: Features,
}

impl Weights {
    /// Those before anything was learnt at all: the matches alone count.
    #[cfg(any(test, feature = "learn-prior"))]
    pub(super) const PRIOR: Self = {
        let mut features = [0.0; FEATURES];
        features[0] = 1.0;
        Self { intercept: 0.0, features }
    };

    /// Of the features in order, and the intercept last.
    pub(super) fn from_row(row: &Row) -> Self {
        Self { intercept: row[FEATURES], features: std::array::from_fn(|at| row[at]) }
    }

    /// The features in order, and the intercept last.
    pub(super) fn to_row(self) -> Row {
        std::array::from_fn(|at| *self.features.get(at).unwrap_or(&self.intercept))
    }

    /// Whether numbers read from outside can be worked with.
    pub(super) fn is_sound(&self) -> bool {
        self.intercept.is_finite() && self.features.iter().all(|weight| weight.is_finite())
    }
}

/// A logistic model, with what depends on the bin alone worked out beforehand.
#[derive(Clone, Debug)]
pub(super) struct Model {
    pub(super) weights: Weights,
    table: [[f32; COUNT]; LEVELS],
    /// Logarithm of where each bin begins.
    doublings: [f32; COUNT],
}

impl Model {
    pub(super) fn new(weights: Weights, pool: &Pool) -> Self {
        let mut table = [[0.0; COUNT]; LEVELS];
        for (level, row) in table.iter_mut().enumerate() {
            for (bin, sum) in row.iter_mut().enumerate().skip(1) {
                let by_bin = by_bin(bin, level, pool);
                let weighed =
                    by_bin.iter().zip(&weights.features[SIGNS..]).map(|(value, weight)| value * weight);
                *sum = weights.intercept + weighed.sum::<f32>();
            }
        }
        let doublings = std::array::from_fn(|bin| ln(bins::BEGIN[bin].max(1) as f32));
        Self { weights, table, doublings }
    }

    /// What the evidence adds to the log odds of every bin, and what it adds per doubling of the idle time.
    pub(super) fn line(&self, evidence: &Evidence<'_>) -> (f32, f32) {
        let plain = &self.weights.features[SIGNS + 3..];
        let (plain, bends) = plain.split_at(PLAIN);
        let sum =
            |values: &[f32], weights: &[f32]| values.iter().zip(weights).map(|(a, b)| a * b).sum::<f32>();
        (sum(&evidence.plain, plain), sum(&evidence.plain[PLAIN - SCALES..], bends))
    }

    /// The hazards of the bins from `from` on.
    pub(super) fn hazards(
        &self,
        (plain, bend): (f32, f32),
        evidence: &mut Evidence<'_>,
        from: usize,
    ) -> [f32; BLOCK] {
        let table = bins::lanes(&self.table[evidence.level], from);
        let doublings = bins::lanes(&self.doublings, from);
        let [matched, rhythm, coarse] = evidence.block(from);
        let [first, second, third, ..] = self.weights.features;
        let mut hazards = [0.0; BLOCK];
        for step in 0..BLOCK {
            let signs = first * matched[step] + second * rhythm[step] + third * coarse[step];
            hazards[step] = chance(plain + bend * doublings[step] + table[step] + signs);
        }
        hazards
    }
}

fn by_bin(bin: usize, level: usize, pool: &Pool) -> [f32; 3] {
    [log_odds(pool.hazards[level][bin], 1.0), ln(bins::WIDTH[bin]), ln(bins::BEGIN[bin] as f32)]
}

/// The features of `bin`, of which `signs` holds the block it lies in.
pub(super) fn features(
    bin: usize,
    signs: &[[f32; BLOCK]; SIGNS],
    evidence: &Evidence<'_>,
    pool: &Pool,
) -> Features {
    let [matched, rhythm, coarse] = signs.map(|sign| sign[bin % BLOCK]);
    let [pooled, width, begin] = by_bin(bin, evidence.level, pool);
    let [newness, burst, rate, newest] = evidence.plain;
    [
        matched,
        rhythm,
        coarse,
        pooled,
        width,
        begin,
        newness,
        burst,
        rate,
        newest,
        begin * rate,
        begin * newest,
    ]
}
