//! The constants that trade missed anomalies against false alarms. `tests/checks/accuracy/run tune` chooses them.

/// Windows and lengths count readings.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(
    feature = "tune-detector",
    derive(serde::Serialize, serde::Deserialize),
    serde(deny_unknown_fields)
)]
pub(super) struct Tuning {
    /// How far the limit of each view lies beyond its threshold, in mean excesses of its largest peaks.
    pub(super) spike_margin: f64,
    pub(super) burst_margin: f64,
    pub(super) season_margin: f64,
    pub(super) offset_margin: f64,
    pub(super) level_margin: f64,
    pub(super) shape_margin: f64,
    /// The windows of the views, and that of the slow level and spread.
    pub(super) burst_window: f64,
    pub(super) level_window: f64,
    pub(super) shape_window: f64,
    pub(super) baseline_window: f64,
    /// Models learn a reading as at most this many spreads from the level.
    pub(super) clip_spreads: f64,
    /// The step of the linear forecast.
    pub(super) learning_rate: f64,
    /// A cluster has this many readings, and this many windows of its view.
    pub(super) cluster_length: f64,
    pub(super) cluster_windows: f64,
    /// The factor on that length during an incident, which must not fill the tail, while a lasting change must.
    pub(super) cluster_stretch: f64,
    /// The mean excess that a tail assumes, and the number of peaks that this assumption is worth.
    pub(super) prior_excess: f64,
    pub(super) prior_peaks: f64,
    /// The same number for the views of single readings, whose tails differ more between streams.
    pub(super) single_prior_peaks: f64,
    /// An excess counts as at most this many median excesses, because earlier anomalies are among the peaks.
    pub(super) excess_cap: f64,
    /// A value may exceed its precedents by this factor.
    pub(super) precedent_slack: f64,
    /// The departure that means nothing: in steps of a quantised stream, and for profiles in large forecast errors.
    pub(super) resolution_steps: f64,
    pub(super) profile_noise: f64,
    /// A flatline is this many times as long as the longest earlier run.
    pub(super) flat_factor: f64,
    /// An excursion starts this many mean deviations from the recent level.
    pub(super) excursion_spreads: f64,
    /// A reading belongs to a rare event if it is this many spreads from the level.
    pub(super) event_spreads: f64,
    /// The logarithm of the odds at which the rate of rare events has changed, and the power of their clustering
    /// that it is multiplied by.
    pub(super) rate_evidence: f64,
    pub(super) clustering_power: f64,
    /// An incident ends after this many readings without a finding.
    pub(super) incident_pause: f64,
}

impl Tuning {
    pub(super) const CHOSEN: Self = Self {
        spike_margin: 6.5,
        burst_margin: 4.0,
        season_margin: 7.0,
        offset_margin: 5.0,
        level_margin: 5.0,
        shape_margin: 4.0,
        burst_window: 4.0,
        level_window: 5.0,
        shape_window: 32.0,
        baseline_window: 300.0,
        clip_spreads: 6.0,
        learning_rate: 0.1,
        cluster_length: 16.0,
        cluster_windows: 1.5,
        cluster_stretch: 2.0,
        prior_excess: 0.16,
        prior_peaks: 24.0,
        single_prior_peaks: 6.0,
        excess_cap: 5.0,
        precedent_slack: 1.4,
        resolution_steps: 8.0,
        profile_noise: 0.8,
        flat_factor: 3.0,
        excursion_spreads: 5.0,
        event_spreads: 6.0,
        rate_evidence: 14.0,
        clustering_power: 3.0,
        incident_pause: 16.0,
    };
}
