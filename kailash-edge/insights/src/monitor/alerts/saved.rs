//! What a journal keeps of alerts: all of them once in a while, and what changed in between.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serialize};

use super::{Alert, Book, Event, Notification};
use crate::monitor::Severity;

/// What changed since it was saved.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    /// The numbers of alerts that were raised, told, acknowledged or ended.
    pub(super) alerts: BTreeSet<u64>,
    /// The first notice that was not saved.
    notices: u64,
    pub(super) delivered: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct Saved {
    /// Whether it takes the place of all that was saved before.
    whole: bool,
    next: u64,
    alerts: Vec<Alert>,
    told: Vec<(String, String, Severity, i64)>,
    notices: Vec<Notification>,
    /// The number of the first notice that still waits.
    waiting: u64,
    next_notice: u64,
}

impl Book {
    /// Whether more than the latest values changed since it was saved.
    pub(crate) fn has_changed(&self) -> bool {
        !self.changes.alerts.is_empty() || self.changes.delivered
    }

    /// What is to survive a restart: everything, or only what changed.
    pub(crate) fn save(&mut self, whole: bool) -> impl Serialize + use<> {
        let changes = std::mem::take(&mut self.changes);
        self.changes.notices = self.outbox.next();
        let wanted = |alert: &&Alert| whole || changes.alerts.contains(&alert.alert_id);
        let told = self.told.iter().filter(|_| whole);
        let new = |notice: &&Notification| whole || notice.sequence >= changes.notices;
        Saved {
            whole,
            next: self.next,
            alerts: self.history.iter().chain(self.active.values()).filter(wanted).cloned().collect(),
            told: told
                .map(|((edge, metric, grade), at)| (edge.clone(), metric.clone(), *grade, *at))
                .collect(),
            notices: self.outbox.waiting().filter(new).cloned().collect(),
            waiting: self.outbox.waiting().next().map_or(self.outbox.next(), |notice| notice.sequence),
            next_notice: self.outbox.next(),
        }
    }

    /// Takes in what was saved. The same limits hold as for new alerts.
    pub(crate) fn load<'de, D: Deserializer<'de>>(&mut self, saved: D) -> Result<(), D::Error> {
        let saved = Saved::deserialize(saved)?;
        if saved.whole {
            *self = Self::new(self.settings.clone());
        }
        self.next = self.next.max(saved.next);
        self.told.extend(saved.told.into_iter().map(|(edge, metric, grade, at)| ((edge, metric, grade), at)));
        let known: BTreeSet<_> = saved.alerts.iter().map(|alert| alert.alert_id).collect();
        self.history.retain(|alert| !known.contains(&alert.alert_id));
        self.active.retain(|_, alert| !known.contains(&alert.alert_id));
        for alert in saved.alerts {
            if !alert.is_active() {
                self.remember(alert);
            } else if let Some(series) =
                alert.series().filter(|_| self.active.len() < self.settings.most_active)
            {
                self.active.insert((series, alert.cause, alert.severity), alert);
            }
        }
        for notice in &saved.notices {
            if notice.event == Event::Raised {
                let alert = &notice.alert;
                let kind = (alert.edge_node.clone(), alert.metric_type.clone(), alert.severity);
                self.told.insert(kind, alert.updated);
            }
        }
        self.outbox.load(saved.notices, saved.waiting, saved.next_notice, self.settings.outbox);
        Ok(())
    }
}
