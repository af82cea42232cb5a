//! Evaluates new samples against thresholds and detectors, and updates alerts and edge health.

use super::{
    Comparison, LOCAL, MetricType, Monitor, Severity, Threshold,
    alerts::{Cause, Finding, Resolution},
    cpu_load::SustainedLoad,
    series::{SeriesId, SeriesKey},
    series_state::SeriesState,
};

/// Time without an anomalous value after which an anomaly is resolved, in microseconds.
const ANOMALY_RESOLVE_DELAY: i64 = 60_000_000;

/// Minimum number of series that one [`Monitor::tick`] sweeps; a full sweep takes a few minutes.
const MIN_SWEEP_SERIES: usize = 1024;

impl Monitor {
    /// Evaluates the value that was just recorded.
    #[inline]
    pub(super) fn evaluate(&mut self, now: i64, id: SeriesId, at: i64, value: f64) {
        let Some(state) = self.series_states.get_mut(id) else { return };
        if let Some(edge) = self.edges.get_mut(state.edge) {
            edge.last_seen = now;
        }
        // A late sample does not describe the current state, unless the clock was set back.
        let late = at < state.latest && state.latest <= now;
        if late || now.saturating_sub(at) >= self.settings.health.silence {
            return;
        }
        if state.load.is_some() && at.saturating_sub(state.latest) >= self.settings.health.silence {
            // The load during the gap is unknown.
            state.load = self.store.key(id).and_then(SustainedLoad::for_series);
        }
        state.latest = at;
        state.value = value;
        let previous = state.severity;
        let thresholds = self.store.key(id).and_then(|key| self.thresholds.of(state.metric, key));
        let breached = thresholds.and_then(|set| set.grade(previous, value));
        let level = state.effective_severity(breached, self.settings.health.busy);
        let detector = state.detector.as_mut().filter(|_| self.anomaly_detection);
        let scored = detector.map(|detector| (detector.observe(at, value), detector.alarm()));
        if level.is_some() || previous.is_some() {
            self.update_severity(now, id, level, value);
        }
        if let Some((judgement, alarm)) = scored
            && judgement.score >= alarm
        {
            self.report_anomaly(now, id, value, &judgement.reason);
        }
    }

    /// Sets the severity of a series, and raises or resolves its threshold alerts.
    pub(super) fn update_severity(&mut self, now: i64, id: SeriesId, level: Option<Severity>, value: f64) {
        let (Some(state), Some(key)) = (self.series_states.get_mut(id), self.store.key(id)) else { return };
        if state.severity != level {
            state.severity = level;
            for severity in Severity::ALL.into_iter().filter(|severity| Some(*severity) > level) {
                self.alert_store.resolve(now, key, Cause::Threshold, severity, Resolution::Recovered);
            }
            sync_findings(&mut self.edges, state);
        }

        let thresholds = self.thresholds.of(state.metric, key);
        if let Some(threshold) = level.and_then(|severity| thresholds?.get(severity)) {
            let severity = threshold.severity;
            let finding = Finding {
                series: key,
                cause: Cause::Threshold,
                severity,
                value,
                threshold: Some(threshold.value),
            };
            self.alert_store.report(now, &finding, || breach_message(key, &self.host_id, value, threshold));
        }
    }

    fn report_anomaly(&mut self, now: i64, id: SeriesId, value: f64, reason: &str) {
        let (Some(state), Some(key)) = (self.series_states.get_mut(id), self.store.key(id)) else { return };
        state.last_anomaly = Some(now);
        sync_findings(&mut self.edges, state);
        let severity = Severity::Warning;
        let finding = Finding { series: key, cause: Cause::Anomaly, severity, value, threshold: None };
        let edge = edge_name(key, &self.host_id);
        self.alert_store.report(now, &finding, || format!("{} on {edge} is unusual: {reason}", key.metric()));
    }

    /// Runs periodic work: checks every edge, resolves expired alerts, sends deferred notifications and downsamples old
    /// data. Call it every few seconds.
    pub fn tick(&mut self, now: i64) {
        self.store.sweep(now, MIN_SWEEP_SERIES.max(self.store.status().series / 64));
        self.clean_up_removed(now);
        let findings = self.edges.iter().flat_map(|edge| edge.findings.keys().copied());
        for id in findings.collect::<Vec<_>>() {
            self.expire_findings(now, id);
        }
        for edge in self.edges.iter_mut() {
            // After the clock is set back, a future timestamp must not keep the edge active forever.
            edge.last_seen = edge.last_seen.min(now);
            edge.assess(now, &self.settings.health);
        }
        self.alert_store.tick(now);
    }

    /// Resolves the expired findings of a series. The severity of a series without recent samples is unknown.
    fn expire_findings(&mut self, now: i64, id: SeriesId) {
        let (Some(state), Some(key)) = (self.series_states.get_mut(id), self.store.key(id)) else { return };
        let silent = |written: i64| now.saturating_sub(written) >= self.settings.health.silence;
        let previous = (state.severity, state.last_anomaly);
        if state.severity.is_some() && self.store.written(id).is_some_and(silent) {
            state.severity = None;
            for severity in Severity::ALL {
                self.alert_store.resolve(now, key, Cause::Threshold, severity, Resolution::Silent);
            }
        }
        if state
            .last_anomaly
            .is_some_and(|last| !(0..ANOMALY_RESOLVE_DELAY).contains(&now.saturating_sub(last)))
        {
            state.last_anomaly = None;
            self.alert_store.resolve(now, key, Cause::Anomaly, Severity::Warning, Resolution::Recovered);
        }
        if previous != (state.severity, state.last_anomaly) {
            sync_findings(&mut self.edges, state);
        }
    }

    /// Drops the evaluation state and resolves the alerts of series that the store has removed.
    pub(super) fn clean_up_removed(&mut self, now: i64) {
        for (id, key) in self.store.take_removed() {
            let Some(state) = self.series_states.remove(id) else { continue };
            if let Some(journal) = &mut self.journal {
                journal.close(&key);
            }
            if state.severity.is_some() || state.last_anomaly.is_some() {
                for severity in Severity::ALL {
                    self.alert_store.resolve(now, &key, Cause::Threshold, severity, Resolution::Silent);
                }
                self.alert_store.resolve(now, &key, Cause::Anomaly, Severity::Warning, Resolution::Silent);
            }
            self.edges.remove_series(state.edge, id);
        }
    }
}

/// Updates the findings of an edge from the state of one of its series.
pub(super) fn sync_findings(edges: &mut super::edges::EdgeTable, state: &SeriesState) {
    let Some(edge) = edges.get_mut(state.edge) else { return };
    if state.severity.is_some() || state.last_anomaly.is_some() {
        edge.findings.insert(state.id, state.severity);
    } else {
        edge.findings.remove(&state.id);
    }
}

fn edge_name<'a>(key: &'a SeriesKey, host_id: &'a str) -> &'a str {
    if key.edge() == LOCAL { host_id } else { key.edge() }
}

/// Describes a threshold breach: "latency on west is 2.400 s: critical from 2.000 s upwards".
pub(super) fn breach_message(key: &SeriesKey, host_id: &str, value: f64, threshold: Threshold) -> String {
    let edge = if key.edge().is_empty() { String::new() } else { format!(" on {}", edge_name(key, host_id)) };
    let tags: Vec<_> = key.tags().map(|(name, value)| format!("{name} {value}")).collect();
    let tags = if tags.is_empty() { String::new() } else { format!(" ({})", tags.join(", ")) };

    let metric = key.metric();
    let show = |value: f64| match MetricType::from_name(metric) {
        Some(metric) => metric.show(value),
        None => value.to_string(),
    };
    let side = match threshold.comparison {
        Comparison::AtLeast => "upwards",
        Comparison::AtMost => "downwards",
    };
    format!(
        "{metric}{edge}{tags} is {}: {} from {} {side}",
        show(value),
        threshold.severity,
        show(threshold.value)
    )
}
