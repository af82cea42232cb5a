//! How finely samples are kept, by their age.

const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;

/// Samples up to an age are kept as one aggregate per spacing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Resolution {
    /// In microseconds; 0 for every sample.
    pub(super) spacing: i64,
    /// Up to which age, in microseconds.
    pub(super) keep: i64,
}

/// Every sample of the last hour, then spans of 10 s, 1 min, 10 min and 1 h.
const ALL: [Resolution; 5] = [
    Resolution { spacing: 0, keep: HOUR + 5 * MINUTE },
    Resolution { spacing: 10 * SECOND, keep: 3 * HOUR },
    Resolution { spacing: MINUTE, keep: 12 * HOUR },
    Resolution { spacing: 10 * MINUTE, keep: 7 * 24 * HOUR },
    Resolution { spacing: HOUR, keep: i64::MAX },
];

/// The resolutions that a series goes through until `retention`, in microseconds; at least two, so that one with more
/// samples than fit is summed up and not cut off.
pub(super) fn until(retention: i64) -> Vec<Resolution> {
    let needed =
        ALL.iter().position(|resolution| resolution.keep >= retention).unwrap_or(ALL.len() - 1).max(1);
    let mut resolutions = ALL[..=needed].to_vec();
    resolutions.iter_mut().for_each(|resolution| resolution.keep = resolution.keep.min(retention));
    resolutions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_needs_no_hourly_spans_and_a_year_does() {
        assert_eq!(until(24 * HOUR).last(), Some(&Resolution { spacing: 10 * MINUTE, keep: 24 * HOUR }));
        assert_eq!(until(365 * 24 * HOUR).len(), 5);
        let short = until(MINUTE);
        assert!(short.len() == 2 && short.iter().all(|resolution| resolution.keep == MINUTE));
    }
}
