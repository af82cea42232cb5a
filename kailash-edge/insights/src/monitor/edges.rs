//! The table of monitored edges, with the findings and health of each.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use super::{
    Severity,
    health::{HealthSettings, HealthStatus, HealthTracker},
    series::SeriesId,
};

/// The state of one monitored edge.
#[derive(Debug)]
pub(super) struct EdgeState {
    pub(super) name: Arc<str>,
    /// Arrival time of the first sample.
    pub(super) first_seen: i64,
    /// Arrival time of the latest sample.
    pub(super) last_seen: i64,
    series_count: usize,
    /// Series that breach a threshold (with the severity) or only have an anomaly (`None`).
    pub(super) findings: BTreeMap<SeriesId, Option<Severity>>,
    pub(super) health: HealthTracker,
}

impl EdgeState {
    /// Returns the instantaneous status, without hysteresis.
    pub(super) fn current_status(&self, now: i64, settings: &HealthSettings) -> HealthStatus {
        if now.saturating_sub(self.last_seen) >= settings.silence {
            return HealthStatus::Unknown;
        }
        match self.findings.values().max() {
            Some(Some(Severity::Critical)) => HealthStatus::Unhealthy,
            Some(Some(Severity::Error)) => HealthStatus::Degraded,
            _ => HealthStatus::Healthy,
        }
    }

    pub(super) fn assess(&mut self, now: i64, settings: &HealthSettings) {
        let status = self.current_status(now, settings);
        self.health.assess(now, status, settings);
    }
}

/// All edges that have a series. The number of series therefore bounds the table.
#[derive(Debug, Default)]
pub(super) struct EdgeTable {
    slots: Vec<Option<EdgeState>>,
    free: Vec<u32>,
    names: HashMap<Arc<str>, u32>,
}

impl EdgeTable {
    /// Registers a new series of the edge `name` and returns the edge's slot.
    pub(super) fn add_series(&mut self, now: i64, name: &str) -> u32 {
        if let Some(slot) = self.names.get(name) {
            if let Some(edge) = self.get_mut(*slot) {
                edge.series_count += 1;
            }
            return self.names[name];
        }
        let name: Arc<str> = name.into();
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() as u32 - 1
        });
        self.slots[slot as usize] = Some(EdgeState {
            name: Arc::clone(&name),
            first_seen: now,
            last_seen: now,
            series_count: 1,
            findings: BTreeMap::new(),
            health: HealthTracker::default(),
        });
        self.names.insert(name, slot);
        slot
    }

    /// Unregisters the series `id`, and removes the edge with its last series.
    pub(super) fn remove_series(&mut self, slot: u32, id: SeriesId) {
        let Some(edge) = self.get_mut(slot) else { return };
        edge.findings.remove(&id);
        edge.series_count -= 1;
        if edge.series_count == 0
            && let Some(edge) = self.slots[slot as usize].take()
        {
            self.names.remove(&edge.name);
            self.free.push(slot);
        }
    }

    #[inline]
    pub(super) fn get_mut(&mut self, slot: u32) -> Option<&mut EdgeState> {
        self.slots.get_mut(slot as usize)?.as_mut()
    }

    pub(super) fn by_name_mut(&mut self, name: &str) -> Option<&mut EdgeState> {
        let slot = *self.names.get(name)?;
        self.get_mut(slot)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &EdgeState> {
        self.slots.iter().flatten()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut EdgeState> {
        self.slots.iter_mut().flatten()
    }
}
