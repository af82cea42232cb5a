//! The distance of the latest readings from the most similar earlier stretch: a left matrix profile.
//!
//! The window decays exponentially, so each lag needs one number and one update for each reading.
use serde::{Deserialize, Serialize};

/// Keeps the distances of a constant stream from becoming subnormal, which is slow.
const MIN_DISTANCE: f32 = 1e-32;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct MatrixProfile {
    /// Newest first.
    history: Box<[f32]>,
    /// The mean absolute difference between the stream and itself at each lag.
    distances: Box<[f32]>,
    filled: usize,
}

impl MatrixProfile {
    pub(super) fn new(lags: usize) -> Self {
        Self { history: vec![0.0; lags].into(), distances: vec![0.0; lags].into(), filled: 0 }
    }

    /// Adds a value. Returns the least distance over about `window` readings, once there are stretches to compare.
    pub(super) fn update(&mut self, value: f32, window: f64) -> Option<f64> {
        // Shorter lags overlap the window, and would match any smooth course.
        let lags = (window as usize).min(self.filled)..self.filled;
        let distances = &mut self.distances[lags.clone()];
        let weight = 1.0 / window.min(lags.len() as f64) as f32;
        // Positive floats are ordered like their bits, and a minimum of integers vectorises.
        let mut least = i32::MAX;
        for (distance, earlier) in distances.iter_mut().zip(&self.history[lags.clone()]) {
            *distance += ((value - earlier).abs() + MIN_DISTANCE - *distance) * weight;
            least = least.min(distance.to_bits().cast_signed());
        }
        if self.filled < self.history.len() {
            self.distances[self.filled] = distances.iter().sum::<f32>() / lags.len().max(1) as f32;
            self.filled += 1;
        }
        self.history.copy_within(..self.filled - 1, 1);
        self.history[0] = value;
        (lags.len() as f64 >= window).then(|| f32::from_bits(least.cast_unsigned()).into())
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.history) + size_of_val(&*self.distances)
    }

    pub(super) fn is_valid(&self, lags: usize) -> bool {
        self.history.len() == lags && self.distances.len() == lags && self.filled <= lags
    }
}
