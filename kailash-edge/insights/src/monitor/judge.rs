//! What a new value means: for its series, its edge and the alerts.

use super::{
    MetricType, Monitor, Severity,
    alerts::{Cause, Finding, Resolution},
    load::Load,
    series::{SeriesId, SeriesKey},
    watch::Watch,
};

/// How long no unusual value must come until an anomaly is over, in microseconds.
const CALM: i64 = 60_000_000;

/// How many series a [`Monitor::tick`] looks after at least; all in some minutes.
const SWEPT: usize = 1024;

impl Monitor {
    /// Judges the value that was just recorded.
    #[inline]
    pub(super) fn judge(&mut self, now: i64, id: SeriesId, at: i64, value: f64) {
        let Some(watch) = self.watches.get_mut(id) else { return };
        if let Some(edge) = self.edges.get_mut(watch.edge) {
            edge.heard = now;
        }
        // A late value says nothing about now, unless the clock was set back.
        let late = at < watch.latest && watch.latest <= now;
        if late || now.saturating_sub(at) >= self.settings.health.silence {
            return;
        }
        if watch.load.is_some() && at.saturating_sub(watch.latest) >= self.settings.health.silence {
            // Nobody knows what was in between.
            watch.load = self.store.key(id).and_then(Load::of);
        }
        (watch.latest, watch.value) = (at, value);
        let before = watch.grade;
        let found = watch.metric.and_then(|metric| self.thresholds.grade(metric, before, value));
        let grade = watch.graded(found, self.settings.health.busy);
        let detector = watch.detector.as_mut().filter(|_| self.detects);
        let judged = detector.map(|detector| (detector.observe(at, value), detector.alarm()));
        if grade.is_some() || before.is_some() {
            self.regrade(now, id, grade, value);
        }
        if let Some((judgement, alarm)) = judged
            && judgement.score >= alarm
        {
            self.unusual(now, id, value, &judgement.reason);
        }
    }

    /// Notes how bad the latest value of a series is.
    pub(super) fn regrade(&mut self, now: i64, id: SeriesId, grade: Option<Severity>, value: f64) {
        let (Some(watch), Some(key)) = (self.watches.get_mut(id), self.store.key(id)) else { return };
        if watch.grade != grade {
            watch.grade = grade;
            for severity in Severity::ALL.into_iter().filter(|severity| Some(*severity) > grade) {
                self.book.resolve(now, key, Cause::Threshold, severity, Resolution::Recovered);
            }
            note(&mut self.edges, watch);
        }
        if let (Some(severity), Some(metric)) = (grade, watch.metric) {
            let threshold = self.thresholds.get(metric, severity);
            let finding = Finding { series: key, cause: Cause::Threshold, severity, value, threshold };
            self.book.report(now, &finding, || beyond(metric, key, severity, value, threshold));
        }
    }

    fn unusual(&mut self, now: i64, id: SeriesId, value: f64, reason: &str) {
        let (Some(watch), Some(key)) = (self.watches.get_mut(id), self.store.key(id)) else { return };
        watch.unusual = Some(now);
        note(&mut self.edges, watch);
        let severity = Severity::Warning;
        let finding = Finding { series: key, cause: Cause::Anomaly, severity, value, threshold: None };
        self.book
            .report(now, &finding, || format!("{} on {} is unusual: {reason}", key.metric(), key.edge()));
    }

    /// Does what is due as time passes: checks every edge, ends what is over, tells what was held back, ages samples.
    /// Call it every few seconds.
    pub fn tick(&mut self, now: i64) {
        self.store.sweep(now, SWEPT.max(self.store.status().series / 64));
        self.forget_removed(now);
        let findings = self.edges.iter().flat_map(|edge| edge.findings.keys().copied());
        for id in findings.collect::<Vec<_>>() {
            self.review(now, id);
        }
        for edge in self.edges.iter_mut() {
            // A clock that was set back must not make it heard for ever.
            edge.heard = edge.heard.min(now);
            edge.assess(now, &self.settings.health);
        }
        self.book.tick(now);
    }

    /// Ends what is over about a series: nobody knows how bad a value is that stays away.
    fn review(&mut self, now: i64, id: SeriesId) {
        let (Some(watch), Some(key)) = (self.watches.get_mut(id), self.store.key(id)) else { return };
        let silent = |written: i64| now.saturating_sub(written) >= self.settings.health.silence;
        let before = (watch.grade, watch.unusual);
        if watch.grade.is_some() && self.store.written(id).is_some_and(silent) {
            watch.grade = None;
            for severity in Severity::ALL {
                self.book.resolve(now, key, Cause::Threshold, severity, Resolution::Silent);
            }
        }
        if watch.unusual.is_some_and(|unusual| !(0..CALM).contains(&now.saturating_sub(unusual))) {
            watch.unusual = None;
            self.book.resolve(now, key, Cause::Anomaly, Severity::Warning, Resolution::Recovered);
        }
        if before != (watch.grade, watch.unusual) {
            note(&mut self.edges, watch);
        }
    }

    /// Drops what was kept beside series that the store forgot.
    pub(super) fn forget_removed(&mut self, now: i64) {
        for (id, key) in self.store.take_removed() {
            let Some(watch) = self.watches.remove(id) else { continue };
            if let Some(journal) = &mut self.journal {
                journal.close(&key);
            }
            if watch.grade.is_some() || watch.unusual.is_some() {
                for severity in Severity::ALL {
                    self.book.resolve(now, &key, Cause::Threshold, severity, Resolution::Silent);
                }
                self.book.resolve(now, &key, Cause::Anomaly, Severity::Warning, Resolution::Silent);
            }
            self.edges.leave(watch.edge, id);
        }
    }
}

/// Keeps the findings of an edge in step with its series.
pub(super) fn note(edges: &mut super::edges::Edges, watch: &Watch) {
    let Some(edge) = edges.get_mut(watch.edge) else { return };
    if watch.grade.is_some() || watch.unusual.is_some() {
        edge.findings.insert(watch.id, watch.grade);
    } else {
        edge.findings.remove(&watch.id);
    }
}

/// "latency on west is 2.400 s: critical from 2.000 s on".
pub(super) fn beyond(
    metric: MetricType,
    key: &SeriesKey,
    severity: Severity,
    value: f64,
    threshold: Option<f64>,
) -> String {
    let edge = if key.edge().is_empty() { String::new() } else { format!(" on {}", key.edge()) };
    let tags: Vec<_> = key.tags().map(|(name, value)| format!("{name} {value}")).collect();
    let tags = if tags.is_empty() { String::new() } else { format!(" ({})", tags.join(", ")) };
    let threshold = threshold.map_or_else(String::new, |threshold| {
        let side = if metric.lower_is_worse() { "down" } else { "up" };
        format!(" from {} {side}wards", metric.show(threshold))
    });
    format!("{metric}{edge}{tags} is {}: {severity}{threshold}", metric.show(value))
}
