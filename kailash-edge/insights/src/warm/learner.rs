//! Learns the weights of the model as idle times come in: Bayesian logistic regression, one batch of trials after the other.
//!
//! What is known of the weights is a normal distribution. Each batch turns it into the next one by Laplace's approximation
//! (D. J. Spiegelhalter and S. L. Lauritzen, 1990), so that every trial counts once, none has to be kept, and the weights
//! leave the prior only as far as the trials say so.

use super::math::chance;
use super::model::{FEATURES, Features, Weights};
#[cfg(feature = "learn-prior")]
use super::regression;

/// The features and the intercept.
pub(super) const SIZE: usize = FEATURES + 1;
/// More trials than this are learnt from at once.
const BATCH: usize = 8192;
/// No more trials than this count at a time.
const MEMORY: f32 = 1e6;
/// At most so many steps of Newton's method; mostly three are enough.
const STEPS: usize = 30;
/// No step changes the log odds of a trial by more; and a step that changes none by the second number is the last.
const REACH: [f32; 2] = [4.0, 0.02];

/// A number for each weight.
pub(super) type Row = [f32; SIZE];
/// A number for each pair of weights.
pub(super) type Matrix = [Row; SIZE];

#[derive(Clone, Copy, Debug)]
struct Trial {
    features: Row,
    returned: f32,
}

/// What is known of the weights, and new trials.
#[derive(Clone, Debug)]
pub(super) struct Learner {
    mean: Row,
    precision: Matrix,
    trials: Vec<Trial>,
    /// How many trials are learnt from at once.
    batch: usize,
    /// How many trials the certainty comes from.
    seen: f32,
}

impl Learner {
    /// One that knows the weights as well as `strength` times `precision` says.
    pub(super) fn new(weights: &Weights, precision: &Matrix, strength: f32) -> Self {
        let precision = precision.map(|row| row.map(|value| value * strength));
        Self { mean: weights.to_row(), precision, trials: Vec::new(), batch: BATCH, seen: 0.0 }
    }

    /// Notes whether a key returned in a bin that its idle time reached.
    pub(super) fn add(&mut self, features: &Features, returned: bool) {
        let features = std::array::from_fn(|at| *features.get(at).unwrap_or(&1.0));
        self.trials.push(Trial { features, returned: f32::from(u8::from(returned)) });
        if self.trials.len() >= self.batch {
            self.learn();
        }
    }

    /// Keeps all trials until [`Learner::study`].
    #[cfg(feature = "learn-prior")]
    pub(super) fn collect(&mut self) {
        self.batch = usize::MAX;
    }

    /// Takes the trials of another.
    #[cfg(feature = "learn-prior")]
    pub(super) fn join(&mut self, other: Self) {
        self.trials.extend(other.trials);
    }

    /// How certain the weights are.
    #[cfg(feature = "learn-prior")]
    pub(super) fn precision(&self) -> Matrix {
        self.precision
    }

    /// The most likely weights.
    pub(super) fn weights(&self) -> Weights {
        Weights::from_row(&self.mean)
    }

    /// Learns from the trials since, and forgets them. False if there were none.
    pub(super) fn learn(&mut self) -> bool {
        if self.trials.is_empty() {
            return false;
        }
        let mut weights = self.mean;
        let mut precision = self.precision;
        for _ in 0..STEPS {
            let slope;
            (precision, slope) = self.curve(&weights);
            let Some(step) = solve(&precision, &slope) else {
                self.trials.clear();
                return false;
            };
            let reach = self.trials.iter().map(|trial| dot(&trial.features, &step).abs()).fold(0.0, f32::max);
            let share = (REACH[0] / reach.max(1e-9)).min(1.0);
            weights.iter_mut().zip(&step).for_each(|(weight, step)| *weight -= share * step);
            if reach < REACH[1] {
                break;
            }
        }
        self.settle(weights, precision);
        true
    }

    /// Learns from all trials at once what is to be believed beforehand, by [`regression`]. Nothing if they can't tell.
    #[cfg(feature = "learn-prior")]
    pub(super) fn study(&mut self) {
        if let Some(weights) =
            regression::fit(self.trials.iter().map(|trial| (&trial.features, trial.returned > 0.5)))
        {
            let (precision, _) = self.curve(&weights);
            self.settle(weights, precision);
        }
    }

    /// How certain the trials make `weights`, and where better ones lie.
    fn curve(&self, weights: &Row) -> (Matrix, Row) {
        let mut precision = self.precision;
        let off: Row = std::array::from_fn(|at| weights[at] - self.mean[at]);
        let mut slope: Row = std::array::from_fn(|at| dot(&self.precision[at], &off));
        for trial in &self.trials {
            let chance = chance(dot(&trial.features, weights));
            let error = chance - trial.returned;
            let spread = chance * (1.0 - chance);
            for (at, value) in trial.features.iter().enumerate() {
                slope[at] += error * value;
                let share = spread * value;
                for (sum, other) in precision[at].iter_mut().zip(&trial.features) {
                    *sum += share * other;
                }
            }
        }
        (precision, slope)
    }

    /// Believes `weights` from now on, and forgets the trials that they come from.
    fn settle(&mut self, weights: Row, precision: Matrix) {
        self.seen += self.trials.len() as f32;
        self.trials.clear();
        if weights.iter().all(|weight| weight.is_finite()) {
            self.mean = weights;
            // What was learnt long ago gives way, so that the weights can follow what changes.
            let kept = (MEMORY / self.seen).min(1.0);
            self.seen *= kept;
            self.precision = precision.map(|row| row.map(|value| value * kept));
            // Signs that are always alike must stay apart.
            self.precision.iter_mut().enumerate().for_each(|(at, row)| row[at] += 1.0 - kept);
        }
    }
}

fn dot(a: &Row, b: &Row) -> f32 {
    a.iter().zip(b).map(|(a, b)| a * b).sum()
}

/// Solves `matrix * x = right` for a positive definite matrix (Cholesky).
fn solve(matrix: &Matrix, right: &Row) -> Option<Row> {
    let mut lower = [[0.0_f64; SIZE]; SIZE];
    let mut x = [0.0_f64; SIZE];
    for row in 0..SIZE {
        for column in 0..=row {
            let known: f64 = (0..column).map(|at| lower[row][at] * lower[column][at]).sum();
            let rest = f64::from(matrix[row][column]) - known;
            lower[row][column] = if row == column {
                if rest <= 0.0 || !rest.is_finite() {
                    return None;
                }
                rest.sqrt()
            } else {
                rest / lower[column][column]
            };
        }
        let known: f64 = (0..row).map(|at| lower[row][at] * x[at]).sum();
        x[row] = (f64::from(right[row]) - known) / lower[row][row];
    }
    for row in (0..SIZE).rev() {
        let known: f64 = (row + 1..SIZE).map(|at| lower[at][row] * x[at]).sum();
        x[row] = (x[row] - known) / lower[row][row];
    }
    Some(x.map(|value| value as f32))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ignorant() -> Learner {
        let one = std::array::from_fn(|row| std::array::from_fn(|column| f32::from(u8::from(row == column))));
        Learner::new(&Weights::PRIOR, &one, 1.0)
    }

    /// Trials whose returns follow the second feature alone.
    fn teach(learner: &mut Learner, trials: u32) {
        let mut state = 7_u32;
        let mut random = || {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> 8) as f32 / (1 << 24) as f32
        };
        for _ in 0..trials {
            let mut features: Features = std::array::from_fn(|_| random() - 0.5);
            features[1] *= 8.0;
            let returned = random() < chance(features[1]);
            learner.add(&features, returned);
        }
        learner.learn();
    }

    #[test]
    fn a_sign_that_tells_returns_gets_the_weight() {
        let mut learner = ignorant();
        teach(&mut learner, 20_000);
        let weights = learner.weights();
        assert!((weights.features[1] - 1.0).abs() < 0.1, "{weights:?}");
        assert!(weights.features[0].abs() < 0.3 && weights.features[2].abs() < 0.3, "{weights:?}");
    }

    #[test]
    fn few_trials_hardly_move_the_weights() {
        let mut learner = ignorant();
        teach(&mut learner, 3);
        assert!((learner.weights().features[0] - 1.0).abs() < 0.2);
        assert!(!learner.learn(), "nothing new");
    }

    #[test]
    fn trials_that_are_no_numbers_leave_the_weights_as_they_were() {
        let mut learner = ignorant();
        learner.add(&[f32::NAN; FEATURES], true);
        learner.learn();
        assert_eq!(learner.weights(), Weights::PRIOR);
        assert!(learner.trials.is_empty());
    }
}
