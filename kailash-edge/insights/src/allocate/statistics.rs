//! Robust statistics over short samples.

/// The quantile at `level` of sorted values, by interpolation; 0 of none.
pub(crate) fn quantile(sorted: &[f64], level: f64) -> f64 {
    let Some(last) = sorted.len().checked_sub(1) else { return 0.0 };
    let place = level.clamp(0.0, 1.0) * last as f64;
    let below = place.floor() as usize;
    let above = (below + 1).min(last);
    sorted[below] + (place - below as f64) * (sorted[above] - sorted[below])
}

/// The values in ascending order.
pub(crate) fn sorted(values: impl IntoIterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values
}

/// The median of values in any order.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    quantile(&sorted(values), 0.5)
}

/// Median and robust scale: 1.4826 times the median absolute deviation, which is the standard deviation of normal data.
pub(crate) fn centre_and_scale(values: &[f64]) -> (f64, f64) {
    let centre = median(values.iter().copied());
    (centre, 1.4826 * median(values.iter().map(|value| (value - centre).abs())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_outlier_moves_neither_centre_nor_scale() {
        let (centre, scale) = centre_and_scale(&[1.0, 2.0, 3.0, 4.0, 1e9]);
        assert_eq!((centre, scale), (3.0, 1.4826));
        assert_eq!(quantile(&[], 0.5), 0.0);
    }
}
