//! Tabulated functions of an observed distribution, so that a decision evaluates each in constant time.

/// The number of steps of a table, and the multiple of the samples' mean at which it ends.
const STEPS: usize = 256;
const RANGE_IN_MEANS: f64 = 8.0;

/// A function that rises from 0 to 1.
#[derive(Clone, Debug)]
pub(super) struct DemandCurve {
    steps_per_unit: f64,
    values: Vec<f64>,
}

impl DemandCurve {
    /// Returns `x -> P(sample <= x)` for pairs of sample and weight. Some sample must be positive.
    pub(super) fn cumulative(samples: impl Iterator<Item = (f64, f64)> + Clone) -> Self {
        let mut curve = Self::histogram(samples);
        for step in 1..=STEPS {
            curve.values[step] += curve.values[step - 1];
        }
        curve
    }

    /// Returns `x -> E[min(1, x / sample)]`: the share of a sample that `x` covers.
    pub(super) fn coverage(samples: impl Iterator<Item = (f64, f64)> + Clone) -> Self {
        let mut curve = Self::histogram(samples);
        let mut above = 0.0;
        let mut slope = 0.0;
        for (step, value) in curve.values.iter_mut().enumerate().rev() {
            let mass = std::mem::replace(value, 1.0 - above + slope * step as f64);
            above += mass;
            slope += mass / step.max(1) as f64;
        }
        curve
    }

    fn histogram(samples: impl Iterator<Item = (f64, f64)> + Clone) -> Self {
        let total: f64 = samples.clone().map(|(_, weight)| weight).sum();
        let mean = samples.clone().map(|(sample, weight)| sample * weight).sum::<f64>() / total;
        let steps_per_unit = STEPS as f64 / (RANGE_IN_MEANS * mean);
        let mut values = vec![0.0; STEPS + 1];
        for (sample, weight) in samples {
            values[((sample * steps_per_unit).ceil() as usize).min(STEPS)] += weight / total;
        }
        Self { steps_per_unit, values }
    }

    /// Returns the value at `x`, interpolated between two steps.
    #[inline]
    pub(super) fn at(&self, x: f64) -> f64 {
        let position = x * self.steps_per_unit;
        let step = position as u32;
        match self.values.get(step as usize..) {
            Some([low, high, ..]) => low + (high - low) * (position - f64::from(step)),
            _ => 1.0,
        }
    }
}
