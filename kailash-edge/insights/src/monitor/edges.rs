//! The edges whose metrics come in, and what is wrong with each.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use super::{
    Severity,
    health::{HealthSettings, HealthStatus, Machine},
    series::SeriesId,
};

/// One edge.
#[derive(Debug)]
pub(super) struct Edge {
    pub(super) name: Arc<str>,
    /// When its first sample came.
    pub(super) first: i64,
    /// When its last sample came.
    pub(super) heard: i64,
    /// How many series it has.
    series: usize,
    /// Series with a value beyond a threshold, or only an unusual one.
    pub(super) findings: BTreeMap<SeriesId, Option<Severity>>,
    pub(super) machine: Machine,
}

impl Edge {
    /// How it is at this moment, without memory.
    pub(super) fn found(&self, now: i64, settings: &HealthSettings) -> HealthStatus {
        if now.saturating_sub(self.heard) >= settings.silence {
            return HealthStatus::Unknown;
        }
        match self.findings.values().max() {
            Some(Some(Severity::Critical)) => HealthStatus::Unhealthy,
            Some(Some(Severity::Error)) => HealthStatus::Degraded,
            _ => HealthStatus::Healthy,
        }
    }

    pub(super) fn assess(&mut self, now: i64, settings: &HealthSettings) {
        let found = self.found(now, settings);
        self.machine.assess(now, found, settings);
    }
}

/// All edges that have a series. So there are never more than series.
#[derive(Debug, Default)]
pub(super) struct Edges {
    places: Vec<Option<Edge>>,
    free: Vec<u32>,
    names: HashMap<Arc<str>, u32>,
}

impl Edges {
    /// A series of the edge `name` begins; gives its place.
    pub(super) fn join(&mut self, now: i64, name: &str) -> u32 {
        if let Some(place) = self.names.get(name) {
            if let Some(edge) = self.get_mut(*place) {
                edge.series += 1;
            }
            return self.names[name];
        }
        let name: Arc<str> = name.into();
        let place = self.free.pop().unwrap_or_else(|| {
            self.places.push(None);
            self.places.len() as u32 - 1
        });
        self.places[place as usize] = Some(Edge {
            name: Arc::clone(&name),
            first: now,
            heard: now,
            series: 1,
            findings: BTreeMap::new(),
            machine: Machine::default(),
        });
        self.names.insert(name, place);
        place
    }

    /// The series `id` of the edge ends; with the last one the edge is forgotten.
    pub(super) fn leave(&mut self, place: u32, id: SeriesId) {
        let Some(edge) = self.get_mut(place) else { return };
        edge.findings.remove(&id);
        edge.series -= 1;
        if edge.series == 0
            && let Some(edge) = self.places[place as usize].take()
        {
            self.names.remove(&edge.name);
            self.free.push(place);
        }
    }

    #[inline]
    pub(super) fn get_mut(&mut self, place: u32) -> Option<&mut Edge> {
        self.places.get_mut(place as usize)?.as_mut()
    }

    pub(super) fn named_mut(&mut self, name: &str) -> Option<&mut Edge> {
        let place = *self.names.get(name)?;
        self.get_mut(place)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Edge> {
        self.places.iter().flatten()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Edge> {
        self.places.iter_mut().flatten()
    }
}
