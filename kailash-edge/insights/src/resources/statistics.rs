//! Robust statistics over short samples.

/// Returns the interpolated quantile at `level` of sorted values, or 0 if there are none.
pub(crate) fn quantile(sorted: &[f64], level: f64) -> f64 {
    let Some(last) = sorted.len().checked_sub(1) else { return 0.0 };
    let position = level.clamp(0.0, 1.0) * last as f64;
    let below = position.floor() as usize;
    let above = (below + 1).min(last);
    sorted[below] + (position - below as f64) * (sorted[above] - sorted[below])
}

/// Returns the values in ascending order.
pub(crate) fn sorted(values: impl IntoIterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values
}

/// Returns the median of unsorted values.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    quantile(&sorted(values), 0.5)
}

/// Returns the median and the robust scale: 1.4826 times the median absolute deviation. For normal data, that equals
/// the standard deviation.
pub(crate) fn center_and_scale(values: &[f64]) -> (f64, f64) {
    let center = median(values.iter().copied());
    (center, 1.4826 * median(values.iter().map(|value| (value - center).abs())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn center_and_scale_ignore_an_outlier() {
        let (center, scale) = center_and_scale(&[1.0, 2.0, 3.0, 4.0, 1e9]);
        assert_eq!((center, scale), (3.0, 1.4826));
        assert_eq!(quantile(&[], 0.5), 0.0);
    }
}
