//! One host of a pool: its reservations, and which of them a more important workload would pre-empt.

use std::{cmp::Reverse, collections::BTreeMap};

use kailash_core::Text;

use super::{
    fragmentation::GpuOutlook,
    vacancy::{Demand, ResourceScale, Vacancy},
};

/// The resources that a workload holds.
#[derive(Clone, Debug)]
pub(crate) struct Reservation {
    pub(crate) demand: Demand,
    pub(crate) gpus: Vec<u32>,
    pub(crate) priority: u8,
}

/// The workloads that must leave a host. The least harmful eviction sorts first.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Eviction {
    highest_priority: u8,
    count: usize,
    priority_sum: u64,
    pub(crate) victims: Vec<Text>,
}

/// A host with its reservations.
#[derive(Clone, Debug)]
pub(crate) struct PoolHost {
    pub(crate) id: Text,
    pub(crate) capacity: Vacancy,
    pub(crate) free: Vacancy,
    /// The summary of `free`, which the pool keeps up to date.
    pub(crate) outlook: GpuOutlook,
    pub(crate) reservations: BTreeMap<Text, Reservation>,
}

impl PoolHost {
    pub(crate) fn new(id: &Text, capacity: Vacancy) -> Self {
        Self {
            id: id.clone(),
            free: capacity.clone(),
            capacity,
            outlook: GpuOutlook::default(),
            reservations: BTreeMap::new(),
        }
    }

    /// Adds workloads that already run, at the highest priority. Their GPUs are not recorded, so they are
    /// derived: the largest share first, each on the fullest GPU that it fits.
    pub(crate) fn adopt(&mut self, mut workloads: Vec<(&Text, Demand)>) {
        workloads.sort_by_key(|(_, demand)| Reverse(demand.gpu_total()));
        for (workload, demand) in workloads {
            let mut gpus = self.free.pick_gpus(&demand, f64::from);
            if gpus.len() < demand.gpus {
                // The host is over-subscribed. Blocking all GPUs is the only estimate that is always safe.
                gpus = (0..self.free.gpus.len() as u32).collect();
            }
            self.reserve(workload, Reservation { demand, gpus, priority: u8::MAX });
        }
    }

    pub(crate) fn reserve(&mut self, workload: &Text, reservation: Reservation) {
        self.free.subtract(&reservation.demand, &reservation.gpus);
        self.reservations.insert(workload.clone(), reservation);
    }

    pub(crate) fn release(&mut self, workload: &str) {
        self.reservations.remove(workload);
        self.free = self.free_without(|_, _| false);
    }

    /// Returns what would be free without the reservations that `leaves` selects.
    pub(crate) fn free_without(&self, leaves: impl Fn(&Text, &Reservation) -> bool) -> Vacancy {
        let mut free = self.capacity.clone();
        for (_, stays) in self.reservations.iter().filter(|(workload, held)| !leaves(workload, held)) {
            free.subtract(&stays.demand, &stays.gpus);
        }
        free
    }

    /// Returns workloads below `priority` without which the `demand` of `workload` fits. None of them could stay.
    pub(crate) fn eviction(
        &self,
        workload: &Text,
        demand: &Demand,
        priority: u8,
        priority_of: impl Fn(&Text, u8) -> u8,
        scale: &ResourceScale,
    ) -> Option<Eviction> {
        let ranked =
            self.reservations.iter().map(|(name, held)| (priority_of(name, held.priority), name, held));
        let mut lower: Vec<_> =
            ranked.filter(|(rank, name, _)| *rank < priority && *name != workload).collect();
        if lower.is_empty() && !self.reservations.contains_key(workload) {
            return self.free.fits(demand).then(Eviction::default);
        }
        let mut free =
            self.free_without(|name, held| name == workload || priority_of(name, held.priority) < priority);
        if !free.fits(demand) {
            return None;
        }
        // Sparing high priorities first keeps the victims low, and sparing small workloads first keeps them few.
        let size = |held: &Reservation| scale.size_of(&held.demand);
        lower.sort_by(|left, right| right.0.cmp(&left.0).then(size(left.2).total_cmp(&size(right.2))));
        let mut eviction = Eviction::default();
        for (rank, name, held) in lower {
            let mut spared = free.clone();
            spared.subtract(&held.demand, &held.gpus);
            if spared.fits(demand) {
                free = spared;
            } else {
                eviction.highest_priority = eviction.highest_priority.max(rank);
                eviction.count += 1;
                eviction.priority_sum += u64::from(rank);
                eviction.victims.push(name.clone());
            }
        }
        Some(eviction)
    }
}
