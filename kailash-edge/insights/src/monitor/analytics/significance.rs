//! How likely it is that chance alone made a pattern.

use super::points::median;

/// The probability that a standard normal value is as far from 0 as `z`, on either side.
///
/// After Abramowitz and Stegun, 7.1.26; off by at most 1.5e-7.
pub(super) fn two_sided(z: f64) -> f64 {
    let x = z.abs() / std::f64::consts::SQRT_2;
    let t = 1.0 / (1.0 + 0.327_591_1 * x);
    let series = ((((1.061_405_429 * t - 1.453_152_027) * t + 1.421_413_741) * t - 0.284_496_736) * t
        + 0.254_829_592)
        * t;
    (series * (-x * x).exp()).clamp(0.0, 1.0)
}

/// By how much the variance of a test grows because neighbours resemble each other, from what is left of the values when
/// the pattern is taken away; at least 1.
///
/// Each value then tells less than a new one would: (1 + r) / (1 - r) for a correlation r of neighbours.
pub(super) fn inflation(rest: &[f64]) -> f64 {
    let mean = rest.iter().sum::<f64>() / rest.len().max(1) as f64;
    let apart = |value: &f64| value - mean;
    let all: f64 = rest.iter().map(|value| apart(value).powi(2)).sum();
    if all <= 0.0 {
        return 1.0;
    }
    let neighbours: f64 = rest.windows(2).map(|pair| apart(&pair[0]) * apart(&pair[1])).sum();
    let correlation = (neighbours / all).clamp(0.0, 0.95);
    (1.0 + correlation) / (1.0 - correlation)
}

/// The mean distance of `values` from their median.
pub(super) fn spread(values: &[f64]) -> f64 {
    let middle = median(&mut values.to_vec());
    values.iter().map(|value| (value - middle).abs()).sum::<f64>() / values.len().max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_probabilities_come_out() {
        for (z, p) in [(0.0, 1.0), (1.959_964, 0.05), (-2.575_829, 0.01), (40.0, 0.0)] {
            assert!((two_sided(z) - p).abs() < 1e-6, "{z}");
        }
    }

    #[test]
    fn resembling_neighbours_count_for_less() {
        let smooth: Vec<f64> = (0..100).map(|at| (f64::from(at) / 15.0).sin()).collect();
        assert!(inflation(&smooth) > 10.0);
        let alternating: Vec<f64> = (0..100).map(|at| f64::from(at % 2)).collect();
        assert!((inflation(&alternating) - 1.0).abs() < 1e-9);
        assert!((inflation(&[3.0; 9]) - 1.0).abs() < 1e-9);
    }
}
