//! Helpers for statistical significance tests.

use super::points::median;

/// Returns the two-sided p-value of `z` under the standard normal distribution.
///
/// Uses Abramowitz and Stegun, 7.1.26; the error is at most 1.5e-7.
pub(super) fn two_sided(z: f64) -> f64 {
    let x = z.abs() / std::f64::consts::SQRT_2;
    let t = 1.0 / (1.0 + 0.327_591_1 * x);
    let series = ((((1.061_405_429 * t - 1.453_152_027) * t + 1.421_413_741) * t - 0.284_496_736) * t
        + 0.254_829_592)
        * t;
    (series * (-x * x).exp()).clamp(0.0, 1.0)
}

/// Returns the factor, at least 1, by which autocorrelation in `residuals` inflates the variance of a test.
///
/// Correlated values carry less information than independent ones. The factor is (1 + r) / (1 - r) for a lag-1
/// correlation r.
pub(super) fn variance_inflation(residuals: &[f64]) -> f64 {
    let mean = residuals.iter().sum::<f64>() / residuals.len().max(1) as f64;
    let centered = |value: &f64| value - mean;
    let sum_squares: f64 = residuals.iter().map(|value| centered(value).powi(2)).sum();
    if sum_squares <= 0.0 {
        return 1.0;
    }
    let neighbours: f64 = residuals.windows(2).map(|pair| centered(&pair[0]) * centered(&pair[1])).sum();
    let correlation = (neighbours / sum_squares).clamp(0.0, 0.95);
    (1.0 + correlation) / (1.0 - correlation)
}

/// Returns the mean absolute deviation of `values` from their median.
pub(super) fn mean_deviation(values: &[f64]) -> f64 {
    let middle = median(&mut values.to_vec());
    values.iter().map(|value| (value - middle).abs()).sum::<f64>() / values.len().max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p_values_match_reference_values() {
        for (z, p) in [(0.0, 1.0), (1.959_964, 0.05), (-2.575_829, 0.01), (40.0, 0.0)] {
            assert!((two_sided(z) - p).abs() < 1e-6, "{z}");
        }
    }

    #[test]
    fn autocorrelation_inflates_the_variance() {
        let smooth: Vec<f64> = (0..100).map(|at| (f64::from(at) / 15.0).sin()).collect();
        assert!(variance_inflation(&smooth) > 10.0);
        let alternating: Vec<f64> = (0..100).map(|at| f64::from(at % 2)).collect();
        assert!((variance_inflation(&alternating) - 1.0).abs() < 1e-9);
        assert!((variance_inflation(&[3.0; 9]) - 1.0).abs() < 1e-9);
    }
}
