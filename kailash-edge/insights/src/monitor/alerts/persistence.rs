//! Persistence of alerts in the journal: periodic snapshots, with deltas in between.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serialize};

use super::{Alert, AlertStore, Event, Notification};
use crate::monitor::Severity;

/// Changes since the last save.
#[derive(Clone, Debug, Default)]
pub(super) struct UnsavedChanges {
    /// Ids of alerts that were raised, notified, acknowledged or resolved.
    pub(super) alerts: BTreeSet<u64>,
    /// Sequence number of the first unsaved notification.
    first_unsaved: u64,
    pub(super) delivered: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct SavedAlerts {
    /// Whether this entry replaces all earlier ones.
    #[serde(rename = "whole")]
    is_snapshot: bool,
    next: u64,
    alerts: Vec<Alert>,
    #[serde(rename = "told")]
    last_notified: Vec<(String, String, Severity, i64)>,
    #[serde(rename = "notices")]
    notifications: Vec<Notification>,
    /// Sequence number of the first pending notification.
    waiting: u64,
    next_notice: u64,
}

impl AlertStore {
    /// Returns whether anything other than the latest values has changed since the last save.
    pub(crate) fn has_changed(&self) -> bool {
        !self.changes.alerts.is_empty() || self.changes.delivered
    }

    /// Returns the state to persist: a full snapshot, or only the changes.
    pub(crate) fn save(&mut self, is_snapshot: bool) -> impl Serialize + use<> {
        let changes = std::mem::take(&mut self.changes);
        self.changes.first_unsaved = self.outbox.next_sequence();
        let included = |alert: &&Alert| is_snapshot || changes.alerts.contains(&alert.alert_id);
        let last_notified = self.last_notified.iter().filter(|_| is_snapshot);
        let new =
            |notification: &&Notification| is_snapshot || notification.sequence >= changes.first_unsaved;
        SavedAlerts {
            is_snapshot,
            next: self.last_id,
            alerts: self.history.iter().chain(self.active.values()).filter(included).cloned().collect(),
            last_notified: last_notified
                .map(|((edge, metric, severity), at)| (edge.clone(), metric.clone(), *severity, *at))
                .collect(),
            notifications: self.outbox.waiting().filter(new).cloned().collect(),
            waiting: self
                .outbox
                .waiting()
                .next()
                .map_or(self.outbox.next_sequence(), |notification| notification.sequence),
            next_notice: self.outbox.next_sequence(),
        }
    }

    /// Merges saved state, subject to the same limits as new alerts.
    pub(crate) fn load<'de, D: Deserializer<'de>>(&mut self, saved: D) -> Result<(), D::Error> {
        let saved = SavedAlerts::deserialize(saved)?;
        if saved.is_snapshot {
            *self = Self::new(self.settings.clone());
        }
        self.last_id = self.last_id.max(saved.next);
        self.last_notified.extend(
            saved
                .last_notified
                .into_iter()
                .map(|(edge, metric, severity, at)| ((edge, metric, severity), at)),
        );
        let saved_ids: BTreeSet<_> = saved.alerts.iter().map(|alert| alert.alert_id).collect();
        self.history.retain(|alert| !saved_ids.contains(&alert.alert_id));
        self.active.retain(|_, alert| !saved_ids.contains(&alert.alert_id));
        for alert in saved.alerts {
            if !alert.is_active() {
                self.push_history(alert);
            } else if let Some(series) =
                alert.series().filter(|_| self.active.len() < self.settings.most_active)
            {
                self.active.insert((series, alert.cause, alert.severity), alert);
            }
        }
        for notification in &saved.notifications {
            if notification.event == Event::Raised {
                let alert = &notification.alert;
                let group = (alert.edge_node.clone(), alert.metric_type.clone(), alert.severity);
                self.last_notified.insert(group, alert.updated);
            }
        }
        self.outbox.load(saved.notifications, saved.waiting, saved.next_notice, self.settings.outbox);
        Ok(())
    }
}
