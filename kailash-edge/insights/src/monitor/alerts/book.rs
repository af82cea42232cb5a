//! Which alerts are active, which were, and who is to be told.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::{Alert, Cause, Event, Outbox, Resolution, Resolved, saved::Changes};
use crate::monitor::{Severity, series::SeriesKey};

/// How alerts are handled. Times are in microseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AlertSettings {
    /// How long after a notice no other goes out for the same edge, metric and severity.
    pub cooldown: i64,
    /// The most active alerts; more are only counted.
    pub most_active: usize,
    /// How many ended alerts are remembered.
    pub history: usize,
    /// How many notices may wait.
    pub outbox: usize,
}

impl Default for AlertSettings {
    fn default() -> Self {
        Self { cooldown: 300_000_000, most_active: 5000, history: 1000, outbox: 1000 }
    }
}

/// A value that is worth an alert.
#[derive(Clone, Debug)]
pub struct Finding<'f> {
    /// The series.
    pub series: &'f SeriesKey,
    /// What is wrong with the value.
    pub cause: Cause,
    /// How bad it is.
    pub severity: Severity,
    /// The value.
    pub value: f64,
    /// The threshold that it reached.
    pub threshold: Option<f64>,
}

/// Which alerts are asked for; what is none fits all.
#[derive(Clone, Copy, Debug, Default)]
pub struct Asked<'a> {
    /// Those of one edge.
    pub edge: Option<&'a str>,
    /// Those of one severity.
    pub severity: Option<Severity>,
    /// Those that were active at this time or later.
    pub since: Option<i64>,
    /// Only those that still hold.
    pub active_only: bool,
}

impl Asked<'_> {
    fn fits(&self, alert: &Alert) -> bool {
        self.edge.is_none_or(|edge| alert.edge_node == edge)
            && self.severity.is_none_or(|severity| alert.severity == severity)
            && self.since.is_none_or(|since| alert.resolved.is_none_or(|resolved| resolved.at >= since))
    }
}

type Name = (SeriesKey, Cause, Severity);

/// All alerts.
#[derive(Clone, Debug, Default)]
pub struct Book {
    pub(super) settings: AlertSettings,
    pub(super) next: u64,
    pub(super) active: BTreeMap<Name, Alert>,
    /// Ended ones, the latest at the end.
    pub(super) history: VecDeque<Alert>,
    /// When a notice went out last, by edge, metric and severity.
    pub(super) told: BTreeMap<(String, String, Severity), i64>,
    pub(super) outbox: Outbox,
    suppressed: u64,
    /// What a journal does not know yet.
    pub(super) changes: Changes,
}

impl Book {
    /// No alert yet.
    #[must_use]
    pub fn new(settings: AlertSettings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Changes [`AlertSettings::cooldown`]; it also holds for notices that went out already.
    pub(crate) fn set_cooldown(&mut self, cooldown: i64) {
        self.settings.cooldown = cooldown;
    }

    /// Goes on at `now` after what a journal had. Notices that went out just before a crash are missing there: so that none has
    /// the number of one of those, new ones are numbered from the milliseconds since the epoch on.
    pub(crate) fn resume(&mut self, now: i64) {
        self.outbox.number_from(u64::try_from(now / 1000).unwrap_or_default());
    }

    /// Raises the alert, or notes that it goes on; `message` is asked for only when it is new.
    pub fn report(&mut self, now: i64, finding: &Finding<'_>, message: impl FnOnce() -> String) {
        let name = (finding.series.clone(), finding.cause, finding.severity);
        if let Some(alert) = self.active.get_mut(&name) {
            alert.occurrences += 1;
            (alert.current_value, alert.updated) = (finding.value, now);
            return;
        }
        if self.active.len() >= self.settings.most_active {
            self.suppressed += 1;
            return;
        }
        let mut alert = self.reopened(now, &name).unwrap_or_else(|| {
            self.next += 1;
            new(self.next, now, finding)
        });
        alert.message = message();
        alert.occurrences += 1;
        (alert.current_value, alert.threshold, alert.updated) = (finding.value, finding.threshold, now);
        self.changes.alerts.insert(alert.alert_id);
        self.notify(now, &mut alert);
        self.active.insert(name, alert);
    }

    /// The same alert if it ended only just: a value that comes and goes makes one, not hundreds.
    fn reopened(&mut self, now: i64, name: &Name) -> Option<Alert> {
        let cooldown = self.settings.cooldown;
        let recent = |alert: &Alert| alert.resolved.is_some_and(|end| now.saturating_sub(end.at) < cooldown);
        let same = |alert: &Alert| {
            (alert.cause, alert.severity) == (name.1, name.2)
                && (alert.edge_node.as_str(), alert.metric_type.as_str()) == (name.0.edge(), name.0.metric())
                && alert.series().as_ref() == Some(&name.0)
        };
        let place = self.history.iter().rposition(|alert| recent(alert) && same(alert))?;
        let mut alert = self.history.remove(place)?;
        // Whoever was told of its end is to hear that it is back.
        (alert.resolved, alert.acknowledged, alert.notified) = (None, None, false);
        Some(alert)
    }

    /// Puts a notice into the outbox unless one of its kind went out only just.
    fn notify(&mut self, now: i64, alert: &mut Alert) {
        if alert.notified || alert.acknowledged.is_some() {
            return;
        }
        let kind = (alert.edge_node.clone(), alert.metric_type.clone(), alert.severity);
        // A time ahead of the clock is left from before it was set back.
        let cold = |told: &i64| !(0..self.settings.cooldown).contains(&now.saturating_sub(*told));
        if self.told.get(&kind).is_none_or(cold) {
            self.told.insert(kind, now);
            alert.notified = true;
            self.changes.alerts.insert(alert.alert_id);
            self.outbox.push(Event::Raised, alert, self.settings.outbox);
        }
    }

    /// The series is no longer as bad as `severity`.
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
        alert.resolved = Some(Resolved { at: now, reason });
        if alert.notified {
            self.outbox.push(Event::Resolved, &alert, self.settings.outbox);
        }
        self.remember(alert);
    }

    pub(super) fn remember(&mut self, ended: Alert) {
        self.history.push_back(ended);
        while self.history.len() > self.settings.history
            && let Some(forgotten) = self.history.pop_front()
        {
            // Nothing is left of it to save but notices.
            self.changes.delivered |= self.changes.alerts.remove(&forgotten.alert_id);
        }
    }

    /// Tells of active alerts whose notice was held back, once the cooldown is over. Call it every few seconds.
    pub fn tick(&mut self, now: i64) {
        let mut active = std::mem::take(&mut self.active);
        active.values_mut().for_each(|alert| self.notify(now, alert));
        self.active = active;
        let cooldown = self.settings.cooldown;
        self.told.retain(|_, told| (0..cooldown).contains(&now.saturating_sub(*told)));
    }

    /// Somebody takes care of the active alert `id`: no more notices of it until it ends. False if there is none.
    pub fn acknowledge(&mut self, now: i64, id: u64) -> bool {
        let Some(alert) = self.active.values_mut().find(|alert| alert.alert_id == id) else { return false };
        alert.acknowledged.get_or_insert(now);
        self.changes.alerts.insert(id);
        true
    }

    /// The alerts asked for, the latest first.
    #[must_use]
    pub fn alerts(&self, asked: &Asked<'_>) -> Vec<&Alert> {
        let ended = self.history.iter().filter(|_| !asked.active_only);
        let mut found: Vec<_> = self.active.values().chain(ended).filter(|alert| asked.fits(alert)).collect();
        found.sort_by_key(|alert| std::cmp::Reverse((alert.timestamp, alert.alert_id)));
        found
    }

    /// Notices that wait.
    #[must_use]
    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// All notices up to `sequence` were delivered.
    pub fn delivered(&mut self, sequence: u64) {
        self.changes.delivered |= self.outbox.delivered(sequence);
    }

    /// How many findings made no alert because too many were active.
    #[must_use]
    pub fn suppressed(&self) -> u64 {
        self.suppressed
    }
}

fn new(alert_id: u64, now: i64, finding: &Finding<'_>) -> Alert {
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

    fn report(book: &mut Book, second: i64, series: &SeriesKey, severity: Severity) {
        let finding = Finding { series, cause: Cause::Threshold, severity, value: 1.0, threshold: Some(0.5) };
        book.report(second * SECOND, &finding, || format!("{severity}"));
    }

    fn resolve(book: &mut Book, second: i64, series: &SeriesKey, severity: Severity) {
        book.resolve(second * SECOND, series, Cause::Threshold, severity, Resolution::Recovered);
    }

    fn notices(book: &Book) -> Vec<(Event, Severity)> {
        book.outbox().waiting().map(|notice| (notice.event, notice.alert.severity)).collect()
    }

    fn latency(service: &str) -> SeriesKey {
        SeriesKey::new("latency", "west", [("service", service)]).unwrap()
    }

    #[test]
    fn a_warning_does_not_hide_a_later_critical() {
        let (mut book, api) = (Book::default(), latency("api"));
        report(&mut book, 0, &api, Severity::Warning);
        report(&mut book, 1, &api, Severity::Critical);
        report(&mut book, 2, &api, Severity::Critical);
        assert_eq!(notices(&book), [(Event::Raised, Severity::Warning), (Event::Raised, Severity::Critical)]);
        let alerts = book.alerts(&Asked { severity: Some(Severity::Critical), ..Asked::default() });
        assert_eq!((alerts.len(), alerts[0].occurrences), (1, 2));
    }

    #[test]
    fn a_notice_that_the_cooldown_held_back_goes_out_after_it() {
        let mut book = Book::default();
        report(&mut book, 0, &latency("api"), Severity::Error);
        report(&mut book, 1, &latency("web"), Severity::Error);
        assert_eq!(
            book.alerts(&Asked { active_only: true, ..Asked::default() }).len(),
            2,
            "both are to be seen"
        );
        book.tick(299 * SECOND);
        assert_eq!(notices(&book).len(), 1);
        book.tick(300 * SECOND);
        assert_eq!(notices(&book).len(), 2);
        book.tick(9000 * SECOND);
        assert_eq!(notices(&book).len(), 2);
    }

    #[test]
    fn one_that_comes_and_goes_stays_the_same_alert() {
        let (mut book, api) = (Book::default(), latency("api"));
        for second in 0..100 {
            report(&mut book, second * 2, &api, Severity::Error);
            resolve(&mut book, second * 2 + 1, &api, Severity::Error);
        }
        let alerts = book.alerts(&Asked::default());
        assert_eq!((alerts.len(), alerts[0].occurrences, alerts[0].is_active()), (1, 100, false));
        assert_eq!(notices(&book).len(), 2, "one that it began and one that it ended");
        report(&mut book, 200, &api, Severity::Error);
        book.tick(301 * SECOND);
        assert_eq!(notices(&book).len(), 3, "it stays, and those who heard of its end must know");
        resolve(&mut book, 302, &api, Severity::Error);
        report(&mut book, 5000, &api, Severity::Error);
        assert_eq!(book.alerts(&Asked::default()).len(), 2, "much later it is another one");
    }

    #[test]
    fn who_acknowledges_is_told_no_more_until_it_ends() {
        let mut book = Book::default();
        report(&mut book, 0, &latency("api"), Severity::Error);
        report(&mut book, 1, &latency("web"), Severity::Error);
        let held_back = book.alerts(&Asked::default())[0].alert_id;
        assert!(book.acknowledge(2 * SECOND, held_back) && !book.acknowledge(2 * SECOND, 77));
        book.tick(1000 * SECOND);
        assert_eq!(notices(&book).len(), 1);
    }

    #[test]
    fn everything_is_bounded_and_counted() {
        let settings = AlertSettings { most_active: 10, history: 5, outbox: 3, cooldown: 0 };
        let mut book = Book::new(settings);
        for number in 0..100 {
            report(&mut book, number, &latency(&number.to_string()), Severity::Error);
        }
        assert_eq!((book.suppressed(), book.outbox().dropped()), (90, 7));
        for number in 0..10 {
            resolve(&mut book, 200, &latency(&number.to_string()), Severity::Error);
        }
        assert_eq!(book.alerts(&Asked::default()).len(), 5);
        let last = book.outbox().waiting().last().unwrap().sequence;
        book.delivered(last - 1);
        assert_eq!(book.outbox().waiting().len(), 1);
        for second in 300..400 {
            report(&mut book, second, &latency("api"), Severity::Error);
            resolve(&mut book, second, &latency("api"), Severity::Error);
        }
        assert!(book.changes.alerts.len() <= 5, "also where nobody writes down what changed");
    }
}
