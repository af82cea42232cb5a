//! The free resources of a host and the demand of a workload, in integers, so that sums are exact.

/// One core, one megabyte or one whole GPU. All amounts are counted in thousandths.
pub(crate) const UNIT: u16 = 1000;

/// The most GPUs of one host that are used.
pub(crate) const MAX_GPUS: usize = 1024;

/// Converts an amount to thousandths. A positive amount never rounds to nothing.
pub(crate) fn thousandths(amount: f64) -> u64 {
    if amount > 0.0 { ((amount * f64::from(UNIT)).round() as u64).max(1) } else { 0 }
}

/// What a workload needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Demand {
    /// The amount of each resource of the pool, except GPUs.
    pub(crate) amounts: Vec<u64>,
    /// The number of GPUs.
    pub(crate) gpus: usize,
    /// The share of each of them. Only a single GPU can be shared.
    pub(crate) share: u16,
    /// Whether each GPU model of the pool is allowed. Empty allows all.
    pub(crate) models: Vec<bool>,
}

impl Demand {
    /// Creates a demand for `gpu` thousandths: a share of one GPU, or else whole GPUs, rounded up.
    pub(crate) fn new(amounts: Vec<u64>, gpu: u64, models: Vec<bool>) -> Self {
        let gpus = gpu.div_ceil(UNIT.into()).min(MAX_GPUS as u64 + 1) as usize;
        Self { amounts, gpus, share: gpu.min(UNIT.into()) as u16, models }
    }

    /// Returns the thousandths over all its GPUs.
    #[inline]
    pub(crate) fn gpu_total(&self) -> u64 {
        self.gpus as u64 * u64::from(self.share)
    }

    #[inline]
    pub(crate) fn allows(&self, model: usize) -> bool {
        self.models.get(model).is_none_or(|allowed| *allowed)
    }
}

/// What a host has free.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Vacancy {
    /// The amount of each resource of the pool, except GPUs.
    pub(crate) amounts: Vec<u64>,
    /// The free share of each GPU.
    pub(crate) gpus: Vec<u16>,
    /// The index of the GPU model in the pool.
    pub(crate) model: usize,
}

impl Vacancy {
    /// Creates the vacancy of an empty host with `gpu` thousandths of GPUs.
    pub(crate) fn new(amounts: Vec<u64>, gpu: u64, model: usize) -> Self {
        let starts = (0..gpu).step_by(UNIT.into()).take(MAX_GPUS);
        Self { amounts, gpus: starts.map(|start| (gpu - start).min(UNIT.into()) as u16).collect(), model }
    }

    #[inline]
    pub(crate) fn gpu_total(&self) -> u64 {
        self.gpus.iter().map(|free| u64::from(*free)).sum()
    }

    /// Returns the number of GPUs with at least `share` free.
    pub(crate) fn gpus_with(&self, share: u16) -> usize {
        self.gpus.iter().filter(|free| **free >= share).count()
    }

    #[inline]
    pub(crate) fn has_amounts(&self, demand: &Demand) -> bool {
        self.amounts.iter().zip(&demand.amounts).all(|(free, needed)| free >= needed)
    }

    #[inline]
    pub(crate) fn has_gpus(&self, demand: &Demand) -> bool {
        demand.gpus == 0 || self.gpus_with(demand.share) >= demand.gpus
    }

    #[inline]
    pub(crate) fn fits(&self, demand: &Demand) -> bool {
        demand.allows(self.model) && self.has_amounts(demand) && self.has_gpus(demand)
    }

    /// Returns the GPUs for `demand` with the lowest `cost` of their free share. Too few if it does not fit.
    pub(crate) fn pick_gpus(&self, demand: &Demand, cost: impl Fn(u16) -> f64) -> Vec<u32> {
        let mut usable: Vec<_> =
            self.gpus.iter().zip(0..).filter(|(free, _)| **free >= demand.share).collect();
        usable.sort_by(|left, right| cost(*left.0).total_cmp(&cost(*right.0)).then(left.cmp(right)));
        usable.iter().take(demand.gpus).map(|(_, index)| *index).collect()
    }

    /// Subtracts `demand`. Saturates, because a host's capacity can shrink below what its workloads reserved.
    pub(crate) fn subtract(&mut self, demand: &Demand, gpus: &[u32]) {
        for (free, needed) in self.amounts.iter_mut().zip(&demand.amounts) {
            *free = free.saturating_sub(*needed);
        }
        for gpu in gpus {
            let free = &mut self.gpus[*gpu as usize];
            *free = free.saturating_sub(demand.share);
        }
    }

    /// Returns the mean share of `scale` that is left after `demand`, over the resources that it asks for.
    /// It must fit.
    pub(crate) fn leftover(&self, demand: &Demand, scale: &ResourceScale) -> f64 {
        let mut sum = 0.0;
        let mut count = 0_u32;
        for (index, &needed) in demand.amounts.iter().enumerate() {
            if needed > 0 {
                sum += (self.amounts[index] - needed) as f64 / scale.amounts[index] as f64;
                count += 1;
            }
        }
        if demand.gpus > 0 {
            sum += (self.gpu_total() - demand.gpu_total()) as f64 / scale.gpu as f64;
            count += 1;
        }
        sum / f64::from(count.max(1))
    }
}

/// The largest capacity of any host for each resource, which makes resources comparable.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResourceScale {
    amounts: Vec<u64>,
    gpu: u64,
}

impl ResourceScale {
    pub(crate) fn include(&mut self, capacity: &Vacancy) {
        self.amounts.resize(capacity.amounts.len(), 0);
        for (largest, amount) in self.amounts.iter_mut().zip(&capacity.amounts) {
            *largest = (*largest).max(*amount);
        }
        self.gpu = self.gpu.max(capacity.gpu_total());
    }

    /// Returns the largest share of a resource that `demand` takes.
    pub(crate) fn size_of(&self, demand: &Demand) -> f64 {
        let pairs =
            demand.amounts.iter().copied().zip(&self.amounts).chain([(demand.gpu_total(), &self.gpu)]);
        pairs.map(|(needed, largest)| needed as f64 / (*largest).max(1) as f64).fold(0.0, f64::max)
    }
}
