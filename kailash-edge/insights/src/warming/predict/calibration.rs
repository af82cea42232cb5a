//! Calibrates the raw probabilities of a strategy against the observed frequency of uses.
//!
//! Uses isotonic regression (pool adjacent violators; M. Ayer and others, 1955) over twenty bins. A bin without
//! outcomes returns the raw probability.

use serde::{Deserialize, Serialize};

const BINS: usize = 20;
/// The number of outcomes needed to outweigh the raw probability.
const PRIOR_STRENGTH: f64 = 8.0;
/// The maximum effective number of outcomes per bin. Older outcomes decay.
const MAX_BIN_COUNT: f64 = 200.0;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct CalibrationBin {
    count: f64,
    #[serde(rename = "said")]
    predicted: f64,
    used: f64,
}

/// Adjacent bins that are pooled to one frequency.
struct PooledBlock {
    weight: f64,
    low: f64,
    high: f64,
    used: f64,
}

/// The outcomes of the predictions of one strategy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct IsotonicCalibration([CalibrationBin; BINS]);

impl IsotonicCalibration {
    /// Records the outcome of a prediction.
    pub(super) fn record(&mut self, predicted: f64, used: bool) {
        let bin = &mut self.0[((predicted * BINS as f64) as usize).min(BINS - 1)];
        if bin.count >= MAX_BIN_COUNT {
            let decay = 1.0 - 1.0 / MAX_BIN_COUNT;
            *bin = CalibrationBin {
                count: bin.count * decay,
                predicted: bin.predicted * decay,
                used: bin.used * decay,
            };
        }
        bin.count += 1.0;
        bin.predicted += predicted;
        bin.used += f64::from(u8::from(used));
    }

    /// Returns the calibrated probability for the raw probability `predicted`.
    pub(super) fn calibrate(&self, predicted: f64) -> f64 {
        let mut blocks: Vec<PooledBlock> = Vec::with_capacity(BINS);
        for (index, bin) in self.0.iter().enumerate() {
            let center = (index as f64 + 0.5) / BINS as f64;
            let weight = bin.count + PRIOR_STRENGTH;
            let mean = (bin.predicted + PRIOR_STRENGTH * center) / weight;
            let used = (bin.used + PRIOR_STRENGTH * center) / weight;
            let mut block = PooledBlock { weight, low: mean, high: mean, used };
            while let Some(last) = blocks.pop_if(|last| last.used > block.used) {
                let weight = last.weight + block.weight;
                let used = (last.weight * last.used + block.weight * block.used) / weight;
                block = PooledBlock { weight, low: last.low, high: block.high, used };
            }
            blocks.push(block);
        }
        // Interpolate linearly between the blocks, and from the origin to the first block. Above the last block, return
        // its observed frequency.
        let mut previous = (0.0, 0.0);
        for point in blocks.iter().flat_map(|block| [(block.low, block.used), (block.high, block.used)]) {
            if predicted <= point.0 {
                let fraction = if point.0 > previous.0 {
                    (predicted - previous.0) / (point.0 - previous.0)
                } else {
                    1.0
                };
                return previous.1 + fraction * (point.1 - previous.1);
            }
            previous = point;
        }
        previous.1
    }

    pub(super) fn is_valid(&self) -> bool {
        let valid = |bin: &CalibrationBin| {
            let CalibrationBin { count, predicted, used } = *bin;
            (0.0..=MAX_BIN_COUNT + 1.0).contains(&count)
                && (0.0..=count).contains(&predicted)
                && (0.0..=count).contains(&used)
        };
        self.0.iter().all(valid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overconfident_predictions_are_scaled_down() {
        let mut calibration = IsotonicCalibration::default();
        for predicted in [0.1, 0.5, 0.9] {
            assert!((calibration.calibrate(predicted) - predicted).abs() < 1e-9, "{predicted}");
        }
        (0..300).for_each(|outcome| calibration.record(0.9, outcome % 2 == 0));
        let calibrated = calibration.calibrate(0.9);
        assert!((0.45..0.6).contains(&calibrated), "{calibrated}");
        let all: Vec<f64> =
            (0..=100).map(|predicted| calibration.calibrate(f64::from(predicted) / 100.0)).collect();
        assert!(
            all.is_sorted() && all.iter().all(|probability| (0.0..=1.0).contains(probability)),
            "{all:?}"
        );
        assert!(calibration.is_valid());
    }
}
