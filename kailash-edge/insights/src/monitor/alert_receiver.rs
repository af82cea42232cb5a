//! Lets a program await alerts. It reads the same notifications as the webhook, without confirming them.

use std::collections::VecDeque;

use super::{
    Monitoring,
    alerts::{Alert, AlertFilter},
};

/// Receives the alerts of a monitor: first those that are active, and then each new one. Returned by
/// [`Monitoring::alerts`].
///
/// Each receiver gets every alert. One that falls more than 1,000 notifications behind skips the oldest, and logs that.
pub struct AlertReceiver {
    monitoring: Monitoring,
    /// The alerts that were active at the start and are not yet returned, oldest first.
    active: VecDeque<Alert>,
    /// The sequence number of the next notification.
    next: u64,
    metric: Option<String>,
    includes_resolved: bool,
}

impl Monitoring {
    /// Returns a receiver of the alerts that are active now, and of all later ones.
    #[must_use]
    pub fn alerts(&self) -> AlertReceiver {
        let (active, next) = self.with(|monitor, _| {
            let active = monitor.get_alerts(&AlertFilter { active_only: true, ..AlertFilter::default() });
            // An alert that its cooldown holds back gets a notification later.
            let notified =
                active.into_iter().rev().filter(|alert| alert.notified && alert.acknowledged.is_none());
            (notified.cloned().collect(), monitor.alert_store().outbox().next_sequence())
        });
        AlertReceiver { monitoring: self.clone(), active, next, metric: None, includes_resolved: false }
    }
}

impl AlertReceiver {
    /// Receives only the alerts of `metric`, or of a failure such as `run_failed`.
    #[must_use]
    pub fn of(self, metric: impl Into<String>) -> Self {
        Self { metric: Some(metric.into()), ..self }
    }

    /// Also receives each alert when it ends. [`Alert::is_active`] tells the two apart.
    #[must_use]
    pub fn with_resolved(self) -> Self {
        Self { includes_resolved: true, ..self }
    }

    /// Waits for the next alert. Returns `None` once the host has stopped. Dropping the future loses no alert.
    pub async fn next(&mut self) -> Option<Alert> {
        let monitoring = self.monitoring.clone();
        loop {
            // Register before checking, so that no notification is lost.
            let changed = monitoring.changed();
            let has_ended = monitoring.has_ended();
            while let Some(alert) = self.take() {
                let is_of_metric = self.metric.as_ref().is_none_or(|metric| *metric == alert.metric_type);
                if is_of_metric && (self.includes_resolved || alert.is_active()) {
                    return Some(alert);
                }
            }

            if has_ended {
                return None;
            }
            changed.await;
        }
    }

    fn take(&mut self) -> Option<Alert> {
        if let Some(alert) = self.active.pop_front() {
            return Some(alert);
        }

        let notification = self
            .monitoring
            .with(|monitor, _| monitor.alert_store().outbox().first_from(self.next).cloned())?;
        let skipped = notification.sequence - self.next;
        if skipped > 0 {
            tracing::warn!(target: "kailash_edge::monitor::alerts", skipped, "a receiver of alerts has fallen behind");
        }
        self.next = notification.sequence + 1;
        Some(notification.alert)
    }
}

#[cfg(test)]
mod tests {
    use crate::monitor::{MonitorSettings, Monitoring, Severity, Threshold, alerts::AlertSettings};

    fn monitoring(outbox: usize) -> Monitoring {
        let alerts = AlertSettings { outbox, cooldown: 0, ..AlertSettings::default() };
        let monitoring =
            Monitoring::temporary(MonitorSettings { alerts, ..MonitorSettings::default() }, None);
        monitoring.set_threshold("depth", Threshold::at_least(100.0)).unwrap();
        monitoring
    }

    #[tokio::test]
    async fn receiver_gets_an_active_alert_once_and_then_its_end() {
        let monitoring = monitoring(0);
        monitoring.record("depth", 120.0).unwrap();
        let mut alerts = monitoring.alerts().with_resolved();
        monitoring.record("depth", 130.0).unwrap();
        monitoring.remove_threshold("depth", Severity::Warning);
        monitoring.end();

        assert_eq!(alerts.next().await.unwrap().message, "depth on local is 120: warning from 100 upwards");
        assert!(!alerts.next().await.unwrap().is_active());
        assert_eq!(alerts.next().await, None);
    }

    #[tokio::test]
    async fn receiver_gets_an_alert_that_the_webhook_has_confirmed() {
        let monitoring = monitoring(10);
        let mut alerts = monitoring.alerts().of("depth");
        monitoring.record("latency", 5.0).unwrap();
        monitoring.record("depth", 120.0).unwrap();
        monitoring.record("depth", 0.0).unwrap();
        monitoring.with(|monitor, _| monitor.alert_store_mut().delivered(u64::MAX));
        monitoring.end();

        assert_eq!(alerts.next().await.unwrap().metric_type, "depth");
        assert_eq!(alerts.next().await, None);
    }

    #[tokio::test]
    async fn slow_receiver_gets_the_newest_thousand_notifications() {
        let monitoring = monitoring(0);
        let mut alerts = monitoring.alerts().with_resolved();
        for _ in 0..600 {
            monitoring.record("depth", 120.0).unwrap();
            monitoring.record("depth", 0.0).unwrap();
        }
        monitoring.end();

        let mut count = 0;
        while alerts.next().await.is_some() {
            count += 1;
        }
        assert_eq!(count, 1000);
    }
}
