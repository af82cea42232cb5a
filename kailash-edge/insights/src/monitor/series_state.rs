//! Per-series evaluation state: the current severity and the anomaly detector.

use super::{Detector, MetricType, Severity, cpu_load::SustainedLoad, series::SeriesId};

/// The evaluation state of one series.
pub(super) struct SeriesState {
    pub(super) id: SeriesId,
    /// The slot of the series' edge in the edge table.
    pub(super) edge: u32,
    /// The metric type, if the metric is a built-in one.
    pub(super) metric: Option<MetricType>,
    pub(super) severity: Option<Severity>,
    /// For CPU usage: how long the load has been high.
    pub(super) load: Option<SustainedLoad>,
    /// Timestamp of the latest evaluated sample.
    pub(super) latest: i64,
    pub(super) value: f64,
    /// Arrival time of the latest anomalous value.
    pub(super) last_anomaly: Option<i64>,
    pub(super) detector: Option<Box<dyn Detector>>,
    /// Whether the series' key has been written to the journal.
    pub(super) journalled: bool,
    /// Whether a program or a node records the series, as opposed to the host, which has metrics for its own.
    pub(super) is_exported: bool,
}

impl SeriesState {
    /// Returns the effective severity, given that the latest value reaches `breached`.
    #[inline]
    pub(super) fn effective_severity(
        &mut self,
        breached: Option<Severity>,
        min_duration: i64,
    ) -> Option<Severity> {
        match &mut self.load {
            Some(load) => load.update(self.latest, breached, self.severity, min_duration),
            None => breached,
        }
    }
}

impl std::fmt::Debug for SeriesState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SeriesState")
            .field("id", &self.id)
            .field("severity", &self.severity)
            .finish_non_exhaustive()
    }
}

/// The evaluation states of all series, indexed by their slots in the store.
#[derive(Debug, Default)]
pub(super) struct SeriesStates {
    slots: Vec<Option<SeriesState>>,
    /// Number of series with a detector.
    pub(super) detectors: usize,
}

impl SeriesStates {
    pub(super) fn insert(&mut self, state: SeriesState) {
        let slot = state.id.slot as usize;
        if slot >= self.slots.len() {
            self.slots.resize_with(slot + 1, || None);
        }
        self.detectors += usize::from(state.detector.is_some());
        self.slots[slot] = Some(state);
    }

    pub(super) fn remove(&mut self, id: SeriesId) -> Option<SeriesState> {
        let state = self.slots.get_mut(id.slot as usize)?.take_if(|state| state.id == id)?;
        self.detectors -= usize::from(state.detector.is_some());
        Some(state)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, id: SeriesId) -> Option<&mut SeriesState> {
        self.slots.get_mut(id.slot as usize)?.as_mut().filter(|state| state.id == id)
    }

    pub(super) fn get(&self, id: SeriesId) -> Option<&SeriesState> {
        self.slots.get(id.slot as usize)?.as_ref().filter(|state| state.id == id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &SeriesState> {
        self.slots.iter().flatten()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut SeriesState> {
        self.slots.iter_mut().flatten()
    }
}
