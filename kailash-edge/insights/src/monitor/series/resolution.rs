//! The resolutions at which samples are stored, by age.

const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;

/// A downsampling tier: one aggregate per `spacing`, up to `max_age`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SampleResolution {
    /// In microseconds; 0 for every sample.
    pub(super) spacing: i64,
    /// In microseconds.
    pub(super) max_age: i64,
}

/// Every sample of the last hour, then spans of 10 s, 1 min, 10 min and 1 h.
const RESOLUTIONS: [SampleResolution; 5] = [
    SampleResolution { spacing: 0, max_age: HOUR + 5 * MINUTE },
    SampleResolution { spacing: 10 * SECOND, max_age: 3 * HOUR },
    SampleResolution { spacing: MINUTE, max_age: 12 * HOUR },
    SampleResolution { spacing: 10 * MINUTE, max_age: 7 * 24 * HOUR },
    SampleResolution { spacing: HOUR, max_age: i64::MAX },
];

/// Returns the resolutions for a `retention` in microseconds. There are at least two, so that an overflowing series is
/// downsampled instead of truncated.
pub(super) fn for_retention(retention: i64) -> Vec<SampleResolution> {
    let needed = RESOLUTIONS
        .iter()
        .position(|resolution| resolution.max_age >= retention)
        .unwrap_or(RESOLUTIONS.len() - 1)
        .max(1);
    let mut resolutions = RESOLUTIONS[..=needed].to_vec();
    resolutions.iter_mut().for_each(|resolution| resolution.max_age = resolution.max_age.min(retention));
    resolutions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_retention_uses_hourly_spans() {
        assert_eq!(
            for_retention(24 * HOUR).last(),
            Some(&SampleResolution { spacing: 10 * MINUTE, max_age: 24 * HOUR })
        );
        assert_eq!(for_retention(365 * 24 * HOUR).len(), 5);
        let short = for_retention(MINUTE);
        assert!(short.len() == 2 && short.iter().all(|resolution| resolution.max_age == MINUTE));
    }
}
