//! Alerts about faults that no series measures, such as a failed run. They last until their reporter clears them.

use super::{
    LOCAL, Monitor, Severity,
    alerts::{Alert, AlertFilter, Cause, Finding, Resolution},
    series::SeriesKey,
};

/// A class of faults. Each subject, such as one workflow, has at most one active alert of it.
#[derive(Clone, Copy, Debug)]
pub struct FaultKind {
    /// The `metric_type` of its alerts.
    pub name: &'static str,
    /// The tag that names the subject.
    pub tag: &'static str,
}

impl FaultKind {
    fn key(self, subject: &str) -> Option<SeriesKey> {
        SeriesKey::new(self.name, LOCAL, [(self.tag, subject)]).ok()
    }

    /// Returns the subject of `alert`, if it is of this kind.
    #[must_use]
    pub fn subject_of(self, alert: &Alert) -> Option<&str> {
        let is_own = alert.is_fault() && alert.metric_type == self.name;
        alert.tags.get(self.tag).filter(|_| is_own).map(String::as_str)
    }
}

impl Alert {
    pub(crate) fn is_fault(&self) -> bool {
        self.cause == Cause::Threshold && self.threshold.is_none()
    }
}

impl Monitor {
    /// Raises the alert of `subject`, or gives the active one this `message`.
    pub fn raise_fault(&mut self, now: i64, kind: FaultKind, subject: &str, message: String) {
        let Some(series) = &kind.key(subject) else { return };
        let finding = Finding {
            series,
            cause: Cause::Threshold,
            severity: Severity::Error,
            value: 1.0,
            threshold: None,
        };
        self.alert_store.report(now, &finding, || message);
    }

    /// Resolves the alert of `subject`, if it has one.
    pub fn clear_fault(&mut self, now: i64, kind: FaultKind, subject: &str) {
        if let Some(series) = kind.key(subject) {
            self.alert_store.resolve(now, &series, Cause::Threshold, Severity::Error, Resolution::Recovered);
        }
    }

    /// Resolves the alerts of `kind` whose subject `is_faulty` rejects.
    pub fn retain_faults(&mut self, now: i64, kind: FaultKind, is_faulty: impl Fn(&str) -> bool) {
        let active = self.alert_store.alerts(&AlertFilter { active_only: true, ..AlertFilter::default() });
        let subjects = active.into_iter().filter_map(|alert| kind.subject_of(alert));
        let sound: Vec<String> = subjects.filter(|subject| !is_faulty(subject)).map(str::to_owned).collect();
        for subject in sound {
            self.clear_fault(now, kind, &subject);
        }
    }
}
