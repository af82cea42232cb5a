//! The alert store: active alerts, their history, and the notification cooldown.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::{Alert, AlertResolution, Cause, Event, Outbox, Resolution, persistence::UnsavedChanges};
use crate::monitor::{Severity, series::SeriesKey};

/// Settings for alerts. Times are in microseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AlertSettings {
    /// Minimum time between notifications for the same edge, metric and severity.
    pub cooldown: i64,
    /// Maximum number of active alerts; further ones are only counted.
    pub most_active: usize,
    /// Number of resolved alerts to retain.
    pub history: usize,
    /// Maximum number of pending notifications.
    pub outbox: usize,
}

impl Default for AlertSettings {
    fn default() -> Self {
        Self { cooldown: 300_000_000, most_active: 5000, history: 1000, outbox: 1000 }
    }
}

/// A value that warrants an alert.
#[derive(Clone, Debug)]
pub struct Finding<'f> {
    /// The series.
    pub series: &'f SeriesKey,
    /// The cause.
    pub cause: Cause,
    /// The severity.
    pub severity: Severity,
    /// The value.
    pub value: f64,
    /// The breached threshold.
    pub threshold: Option<f64>,
}

/// Selects alerts. A field that is `None` matches all alerts.
#[derive(Clone, Copy, Debug, Default)]
pub struct AlertFilter<'a> {
    /// Only alerts of this edge.
    pub edge: Option<&'a str>,
    /// Only alerts of this severity.
    pub severity: Option<Severity>,
    /// Only alerts that were active at this time or later.
    pub since: Option<i64>,
    /// Only unresolved alerts.
    pub active_only: bool,
}

impl AlertFilter<'_> {
    fn matches(&self, alert: &Alert) -> bool {
        self.edge.is_none_or(|edge| alert.edge_node == edge)
            && self.severity.is_none_or(|severity| alert.severity == severity)
            && self.since.is_none_or(|since| alert.resolved.is_none_or(|resolved| resolved.at >= since))
    }
}

type AlertKey = (SeriesKey, Cause, Severity);

/// Holds active and resolved alerts, and their pending notifications.
#[derive(Clone, Debug, Default)]
pub struct AlertStore {
    pub(super) settings: AlertSettings,
    pub(super) last_id: u64,
    pub(super) active: BTreeMap<AlertKey, Alert>,
    /// Resolved alerts, oldest first.
    pub(super) history: VecDeque<Alert>,
    /// Time of the last notification, by edge, metric and severity.
    pub(super) last_notified: BTreeMap<(String, String, Severity), i64>,
    pub(super) outbox: Outbox,
    suppressed: u64,
    /// Changes that are not yet in the journal.
    pub(super) changes: UnsavedChanges,
}

impl AlertStore {
    /// Creates an empty store.
    #[must_use]
    pub fn new(settings: AlertSettings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Changes [`AlertSettings::cooldown`], including for cooldowns that have already started.
    pub(crate) fn set_cooldown(&mut self, cooldown: i64) {
        self.settings.cooldown = cooldown;
    }

    /// Resumes at `now` after a journal replay. The journal may lack notifications sent just before a crash. To avoid
    /// reusing their sequence numbers, numbering continues from the milliseconds since the epoch.
    pub(crate) fn resume(&mut self, now: i64) {
        self.outbox.advance_to(u64::try_from(now / 1000).unwrap_or_default());
    }

    /// Raises an alert or updates the active one. Its message describes the latest finding.
    pub fn report(&mut self, now: i64, finding: &Finding<'_>, message: impl FnOnce() -> String) {
        let key = (finding.series.clone(), finding.cause, finding.severity);
        if let Some(alert) = self.active.get_mut(&key) {
            alert.occurrences += 1;
            alert.current_value = finding.value;
            alert.message = message();
            alert.updated = now;
            return;
        }
        if self.active.len() >= self.settings.most_active {
            self.suppressed += 1;
            return;
        }
        let mut alert = self.reopen(now, &key).unwrap_or_else(|| {
            self.last_id += 1;
            new_alert(self.last_id, now, finding)
        });
        alert.message = message();
        alert.occurrences += 1;
        alert.current_value = finding.value;
        alert.threshold = finding.threshold;
        alert.updated = now;
        self.changes.alerts.insert(alert.alert_id);
        self.notify(now, &mut alert);
        self.active.insert(key, alert);
    }

    /// Reopens a matching alert that was resolved within the cooldown, so that a flapping value produces only one
    /// alert.
    fn reopen(&mut self, now: i64, key: &AlertKey) -> Option<Alert> {
        let cooldown = self.settings.cooldown;
        let recent = |alert: &Alert| alert.resolved.is_some_and(|end| now.saturating_sub(end.at) < cooldown);
        let same = |alert: &Alert| {
            (alert.cause, alert.severity) == (key.1, key.2)
                && (alert.edge_node.as_str(), alert.metric_type.as_str()) == (key.0.edge(), key.0.metric())
                && alert.series().as_ref() == Some(&key.0)
        };
        let index = self.history.iter().rposition(|alert| recent(alert) && same(alert))?;
        let mut alert = self.history.remove(index)?;
        // Receivers that were notified of the resolution must be notified again.
        alert.resolved = None;
        alert.acknowledged = None;
        alert.notified = false;
        Some(alert)
    }

    /// Queues a notification, unless the edge, metric and severity of the alert are in cooldown.
    fn notify(&mut self, now: i64, alert: &mut Alert) {
        if alert.notified || alert.acknowledged.is_some() {
            return;
        }
        let group = (alert.edge_node.clone(), alert.metric_type.clone(), alert.severity);
        // A future timestamp means that the clock was set back.
        let cooled_down =
            |notified_at: &i64| !(0..self.settings.cooldown).contains(&now.saturating_sub(*notified_at));
        if self.last_notified.get(&group).is_none_or(cooled_down) {
            self.last_notified.insert(group, now);
            alert.notified = true;
            self.changes.alerts.insert(alert.alert_id);
            self.outbox.push(Event::Raised, alert, self.settings.outbox);
        }
    }

    /// Resolves the active alert of `series` with this cause and severity, if there is one.
    pub fn resolve(
        &mut self,
        now: i64,
        series: &SeriesKey,
        cause: Cause,
        severity: Severity,
        reason: Resolution,
    ) {
        let Some(mut alert) = self.active.remove(&(series.clone(), cause, severity)) else { return };
        self.changes.alerts.insert(alert.alert_id);
        alert.resolved = Some(AlertResolution { at: now, reason });
        if alert.notified {
            self.outbox.push(Event::Resolved, &alert, self.settings.outbox);
        }
        self.push_history(alert);
    }

    pub(super) fn push_history(&mut self, alert: Alert) {
        self.history.push_back(alert);
        while self.history.len() > self.settings.history
            && let Some(evicted) = self.history.pop_front()
        {
            // Only the notifications of an evicted alert remain to be saved.
            self.changes.delivered |= self.changes.alerts.remove(&evicted.alert_id);
        }
    }

    /// Queues the deferred notifications of active alerts whose cooldown has expired. Call it every few seconds.
    pub fn tick(&mut self, now: i64) {
        let mut active = std::mem::take(&mut self.active);
        active.values_mut().for_each(|alert| self.notify(now, alert));
        self.active = active;
        let cooldown = self.settings.cooldown;
        self.last_notified.retain(|_, notified_at| (0..cooldown).contains(&now.saturating_sub(*notified_at)));
    }

    /// Acknowledges the active alert `id`, which suppresses its notifications until it is resolved. Returns false if
    /// there is no such alert.
    pub fn acknowledge(&mut self, now: i64, id: u64) -> bool {
        let Some(alert) = self.active.values_mut().find(|alert| alert.alert_id == id) else { return false };
        alert.acknowledged.get_or_insert(now);
        self.changes.alerts.insert(id);
        true
    }

    /// Returns the alerts that match `filter`, newest first.
    #[must_use]
    pub fn alerts(&self, filter: &AlertFilter<'_>) -> Vec<&Alert> {
        let resolved = self.history.iter().filter(|_| !filter.active_only);
        let mut alerts: Vec<_> =
            self.active.values().chain(resolved).filter(|alert| filter.matches(alert)).collect();
        alerts.sort_by_key(|alert| std::cmp::Reverse((alert.timestamp, alert.alert_id)));
        alerts
    }

    /// Returns the pending notifications.
    #[must_use]
    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Marks all notifications up to and including `sequence` as delivered.
    pub fn delivered(&mut self, sequence: u64) {
        self.changes.delivered |= self.outbox.mark_delivered(sequence);
    }

    /// Returns the number of findings that raised no alert because too many alerts were active.
    #[must_use]
    pub fn suppressed(&self) -> u64 {
        self.suppressed
    }
}

fn new_alert(alert_id: u64, now: i64, finding: &Finding<'_>) -> Alert {
    Alert {
        alert_id,
        timestamp: now,
        edge_node: finding.series.edge().to_owned(),
        severity: finding.severity,
        metric_type: finding.series.metric().to_owned(),
        message: String::new(),
        current_value: finding.value,
        threshold: finding.threshold,
        tags: finding.series.tags().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        cause: finding.cause,
        occurrences: 0,
        updated: now,
        acknowledged: None,
        resolved: None,
        notified: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;

    fn report(store: &mut AlertStore, second: i64, series: &SeriesKey, severity: Severity) {
        let finding = Finding { series, cause: Cause::Threshold, severity, value: 1.0, threshold: Some(0.5) };
        store.report(second * SECOND, &finding, || format!("{severity}"));
    }

    fn resolve(store: &mut AlertStore, second: i64, series: &SeriesKey, severity: Severity) {
        store.resolve(second * SECOND, series, Cause::Threshold, severity, Resolution::Recovered);
    }

    fn notifications(store: &AlertStore) -> Vec<(Event, Severity)> {
        store
            .outbox()
            .waiting()
            .map(|notification| (notification.event, notification.alert.severity))
            .collect()
    }

    fn latency(service: &str) -> SeriesKey {
        SeriesKey::new("latency", "west", [("service", service)]).unwrap()
    }

    #[test]
    fn warning_does_not_hide_a_later_critical_alert() {
        let mut store = AlertStore::default();
        let api = latency("api");
        report(&mut store, 0, &api, Severity::Warning);
        report(&mut store, 1, &api, Severity::Critical);
        report(&mut store, 2, &api, Severity::Critical);
        assert_eq!(
            notifications(&store),
            [(Event::Raised, Severity::Warning), (Event::Raised, Severity::Critical)]
        );
        let alerts =
            store.alerts(&AlertFilter { severity: Some(Severity::Critical), ..AlertFilter::default() });
        assert_eq!((alerts.len(), alerts[0].occurrences), (1, 2));
    }

    #[test]
    fn message_follows_the_latest_value() {
        let mut store = AlertStore::default();
        let series = &latency("api");
        for value in [0.6, 1.0] {
            let severity = Severity::Error;
            let finding = Finding { series, cause: Cause::Threshold, severity, value, threshold: Some(0.5) };
            store.report(SECOND, &finding, || format!("is {value}"));
        }
        assert_eq!(store.alerts(&AlertFilter::default())[0].message, "is 1");
    }

    #[test]
    fn deferred_notification_is_queued_after_the_cooldown() {
        let mut store = AlertStore::default();
        report(&mut store, 0, &latency("api"), Severity::Error);
        report(&mut store, 1, &latency("web"), Severity::Error);
        assert_eq!(
            store.alerts(&AlertFilter { active_only: true, ..AlertFilter::default() }).len(),
            2,
            "both alerts are visible"
        );
        store.tick(299 * SECOND);
        assert_eq!(notifications(&store).len(), 1);
        store.tick(300 * SECOND);
        assert_eq!(notifications(&store).len(), 2);
        store.tick(9000 * SECOND);
        assert_eq!(notifications(&store).len(), 2);
    }

    #[test]
    fn flapping_value_reopens_the_same_alert() {
        let mut store = AlertStore::default();
        let api = latency("api");
        for second in 0..100 {
            report(&mut store, second * 2, &api, Severity::Error);
            resolve(&mut store, second * 2 + 1, &api, Severity::Error);
        }
        let alerts = store.alerts(&AlertFilter::default());
        assert_eq!((alerts.len(), alerts[0].occurrences, alerts[0].is_active()), (1, 100, false));
        assert_eq!(notifications(&store).len(), 2, "one for the raise and one for the resolution");
        report(&mut store, 200, &api, Severity::Error);
        store.tick(301 * SECOND);
        assert_eq!(notifications(&store).len(), 3, "a reopened alert that stays active is notified again");
        resolve(&mut store, 302, &api, Severity::Error);
        report(&mut store, 5000, &api, Severity::Error);
        assert_eq!(store.alerts(&AlertFilter::default()).len(), 2, "a much later breach raises a new alert");
    }

    #[test]
    fn acknowledgement_suppresses_notifications() {
        let mut store = AlertStore::default();
        report(&mut store, 0, &latency("api"), Severity::Error);
        report(&mut store, 1, &latency("web"), Severity::Error);
        let deferred = store.alerts(&AlertFilter::default())[0].alert_id;
        assert!(store.acknowledge(2 * SECOND, deferred) && !store.acknowledge(2 * SECOND, 77));
        store.tick(1000 * SECOND);
        assert_eq!(notifications(&store).len(), 1);
    }

    #[test]
    fn alerts_history_and_outbox_are_bounded() {
        let settings = AlertSettings { most_active: 10, history: 5, outbox: 3, cooldown: 0 };
        let mut store = AlertStore::new(settings);
        for number in 0..100 {
            report(&mut store, number, &latency(&number.to_string()), Severity::Error);
        }
        assert_eq!((store.suppressed(), store.outbox().dropped()), (90, 7));
        for number in 0..10 {
            resolve(&mut store, 200, &latency(&number.to_string()), Severity::Error);
        }
        assert_eq!(store.alerts(&AlertFilter::default()).len(), 5);
        let last = store.outbox().waiting().last().unwrap().sequence;
        store.delivered(last - 1);
        assert_eq!(store.outbox().waiting().len(), 1);
        for second in 300..400 {
            report(&mut store, second, &latency("api"), Severity::Error);
            resolve(&mut store, second, &latency("api"), Severity::Error);
        }
        assert!(store.changes.alerts.len() <= 5, "the change set is bounded even without a journal");
    }
}
