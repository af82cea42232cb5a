//! What is remembered of each series beside its samples: how bad its latest value is, and what is usual.

use super::{Detector, MetricType, Severity, load::Load, series::SeriesId};

/// The judge of one series.
pub(super) struct Watch {
    pub(super) id: SeriesId,
    /// The place of its edge.
    pub(super) edge: u32,
    /// The kind of metric, if it has thresholds.
    pub(super) metric: Option<MetricType>,
    pub(super) grade: Option<Severity>,
    /// Of the load of a processor: how long it has been high.
    pub(super) load: Option<Load>,
    /// The latest stamp that was judged.
    pub(super) latest: i64,
    pub(super) value: f64,
    /// When the last unusual value came.
    pub(super) unusual: Option<i64>,
    pub(super) detector: Option<Box<dyn Detector>>,
    /// Whether the journal knows its name.
    pub(super) journalled: bool,
}

impl Watch {
    /// How bad the series counts now that its latest value is `found`.
    #[inline]
    pub(super) fn graded(&mut self, found: Option<Severity>, busy: i64) -> Option<Severity> {
        match &mut self.load {
            Some(load) => load.grade(self.latest, found, self.grade, busy),
            None => found,
        }
    }
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watch").field("id", &self.id).field("grade", &self.grade).finish_non_exhaustive()
    }
}

/// The judges of all series, by their places in the store.
#[derive(Debug, Default)]
pub(super) struct Watches {
    places: Vec<Option<Watch>>,
    /// How many have a detector.
    pub(super) detectors: usize,
}

impl Watches {
    pub(super) fn insert(&mut self, watch: Watch) {
        let place = watch.id.slot as usize;
        if place >= self.places.len() {
            self.places.resize_with(place + 1, || None);
        }
        self.detectors += usize::from(watch.detector.is_some());
        self.places[place] = Some(watch);
    }

    pub(super) fn remove(&mut self, id: SeriesId) -> Option<Watch> {
        let watch = self.places.get_mut(id.slot as usize)?.take_if(|watch| watch.id == id)?;
        self.detectors -= usize::from(watch.detector.is_some());
        Some(watch)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, id: SeriesId) -> Option<&mut Watch> {
        self.places.get_mut(id.slot as usize)?.as_mut().filter(|watch| watch.id == id)
    }

    pub(super) fn get(&self, id: SeriesId) -> Option<&Watch> {
        self.places.get(id.slot as usize)?.as_ref().filter(|watch| watch.id == id)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Watch> {
        self.places.iter_mut().flatten()
    }
}
