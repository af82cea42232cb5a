//! Estimates how much of a host's free GPU capacity later workloads can use, from the demands seen so far.
//!
//! The default policy takes the host on which a workload lowers this estimate least. That is the idea of
//! fragmentation gradient descent (Weng et al., USENIX ATC 2023), which asks whether the next workload can use a
//! GPU. This model asks how full the host will become, and counts four causes of stranded capacity:
//!
//! | Cause | Estimate |
//! |---|---|
//! | a remainder of a GPU that no combination of usual shares fills | [`expected_fill`] |
//! | too little CPU, memory or another resource for the free GPUs | [`CompanionResource`] |
//! | too few whole GPUs on one host for workloads that need several | [`gang_bonus`] |
//! | a GPU model that other workloads insist on | [`scarcity`] |
//!
//! All are tables, so rating a host takes the same time however many kinds of demand there are. The weights were
//! chosen on the traces that `tests/checks/accuracy/README.md` names.

use super::{
    curve::DemandCurve,
    vacancy::{Demand, UNIT, Vacancy},
};

/// The number of later GPU workloads from which a remainder can pick the one that fills it best.
const HORIZON: f64 = 50.0;
/// The value of a remainder relative to a whole GPU. Below 1, so that used GPUs fill before new ones open.
const REMAINDER_DISCOUNT: f64 = 0.95;
/// The part of the usual need per GPU that counts, since the pool steers frugal workloads to tight hosts.
const NEED_DISCOUNT: f64 = 0.9;
/// The weight of whether single workloads fit, beside the ratio of a resource to the free GPUs.
const FIT_WEIGHT: f64 = 0.2;
/// The extra value of GPUs that workloads with several GPUs can use.
const GANG_WEIGHT: f64 = 0.2;
/// The price of a GPU whose model is as much in demand as it is in supply, and the highest such ratio that counts.
const SCARCITY_WEIGHT: f64 = 0.05;
const MAX_SCARCITY: f64 = 2.0;

/// Shares are rounded to whole percents, which bounds the time of learning.
const PERCENT: usize = UNIT as usize / 100;

/// A resource that GPU workloads need beside their GPUs.
#[derive(Clone, Debug)]
struct CompanionResource {
    index: usize,
    /// From the free amount per free GPU to the share of those GPUs that it can supply.
    supplied: DemandCurve,
    /// From the free amount to the share of workloads that fit in it.
    fitting: DemandCurve,
}

/// The model's summary of a host's free GPUs. Capacities are in thousandths of a GPU.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GpuOutlook {
    /// What later workloads would fill if only GPUs counted.
    fill: f64,
    /// The number of unused GPUs.
    whole: usize,
    /// The largest free share of a GPU.
    largest: u16,
    /// The value of the free GPUs, given the other resources.
    value: f64,
}

impl GpuOutlook {
    /// Equals [`Vacancy::fits`] for the vacancy that it summarises, without reading each GPU.
    #[inline]
    pub(crate) fn fits(&self, vacancy: &Vacancy, demand: &Demand) -> bool {
        let has_gpus = self.largest >= demand.share && (demand.gpus <= 1 || self.whole >= demand.gpus);
        has_gpus && demand.allows(vacancy.model) && vacancy.has_amounts(demand)
    }
}

/// What a pool has learned about its workloads.
#[derive(Clone, Debug)]
pub(crate) struct FragmentationModel {
    /// By free share of a GPU.
    fill: Vec<f64>,
    companions: Vec<CompanionResource>,
    /// By number of unused GPUs.
    gang_bonus: Vec<f64>,
    /// By GPU model.
    scarcity: Vec<f64>,
}

impl FragmentationModel {
    /// Learns from `demands`, which all need GPUs. Without any, it expects demands for whole GPUs.
    pub(crate) fn learn(demands: &[Demand], free_by_model: &[u64]) -> Self {
        let volume = |demand: &Demand| demand.gpu_total() as f64;
        let total = demands.iter().map(volume).sum::<f64>().max(1.0);
        let resources = 0..demands.first().map_or(0, |demand| demand.amounts.len());
        let needed = resources.filter(|index| demands.iter().any(|demand| demand.amounts[*index] > 0));
        let companions = needed.map(|index| {
            let amount = |demand: &Demand| demand.amounts[index] as f64;
            let per_gpu = |demand| (NEED_DISCOUNT * amount(demand) / volume(demand), volume(demand));
            CompanionResource {
                index,
                supplied: DemandCurve::coverage(demands.iter().map(per_gpu)),
                fitting: DemandCurve::cumulative(demands.iter().map(|demand| (amount(demand), 1.0))),
            }
        });
        Self {
            fill: expected_fill(demands),
            companions: companions.collect(),
            gang_bonus: gang_bonus(demands, total),
            scarcity: scarcity(demands, total, free_by_model),
        }
    }

    pub(crate) fn outlook(&self, vacancy: &Vacancy) -> GpuOutlook {
        let mut fill = 0.0;
        let mut whole = 0;
        let mut largest = 0;
        for &free in &vacancy.gpus {
            fill += self.fill[usize::from(free)];
            whole += usize::from(free == UNIT);
            largest = largest.max(free);
        }
        GpuOutlook { fill, whole, largest, value: self.value(fill, whole, |index| vacancy.amounts[index]) }
    }

    /// Returns how much less a GPU with `free` is worth after it gives away `share`.
    #[inline]
    pub(crate) fn gpu_loss(&self, free: u16, share: u16) -> f64 {
        self.fill[usize::from(free)] - self.fill[usize::from(free - share)]
    }

    /// Returns the thousandths of a GPU that `demand` costs later workloads beyond what it takes. It must fit.
    /// The result is negative if it uses capacity that was stranded.
    pub(crate) fn stranding(&self, vacancy: &Vacancy, outlook: &GpuOutlook, demand: &Demand) -> f64 {
        let mut fill = outlook.fill;
        let mut whole = outlook.whole;
        let taken = demand.gpu_total() as f64;
        if demand.share == UNIT {
            fill -= taken;
            whole -= demand.gpus;
        } else if demand.gpus > 0 {
            let mut best = (f64::INFINITY, UNIT);
            for &free in &vacancy.gpus {
                if free >= demand.share && (self.gpu_loss(free, demand.share), free) < best {
                    best = (self.gpu_loss(free, demand.share), free);
                }
            }
            fill -= best.0;
            whole -= usize::from(best.1 == UNIT);
        }
        let after = self.value(fill, whole, |index| vacancy.amounts[index] - demand.amounts[index]);
        outlook.value - after - taken + self.scarcity[vacancy.model] * taken
    }

    #[inline]
    fn value(&self, fill: f64, whole: usize, amount: impl Fn(usize) -> u64) -> f64 {
        if fill <= 0.0 {
            return 0.0;
        }
        let mut supplied = 1.0_f64;
        let mut fitting = 1.0_f64;
        for companion in &self.companions {
            let free = amount(companion.index) as f64;
            supplied = supplied.min(companion.supplied.at(free / fill));
            fitting = fitting.min(companion.fitting.at(free));
        }
        let bonus = self.gang_bonus[whole.min(self.gang_bonus.len() - 1)] * whole as f64;
        (fill + bonus) * supplied * (1.0 - FIT_WEIGHT + FIT_WEIGHT * fitting)
    }
}

/// Returns, for each free share of a GPU, how much of it later workloads are expected to fill.
///
/// A remainder receives the best share that arrives within the horizon, and the rest of it is filled likewise.
fn expected_fill(demands: &[Demand]) -> Vec<f64> {
    if demands.is_empty() {
        let mut fill = vec![0.0; usize::from(UNIT) + 1];
        fill[usize::from(UNIT)] = UNIT.into();
        return fill;
    }
    let percent = |share: usize| (share + PERCENT / 2) / PERCENT;
    let mut counts = [0.0_f64; 101];
    for demand in demands {
        counts[percent(demand.share.into()).max(1)] += 1.0;
    }
    let arrives = counts.map(|count| 1.0 - (-HORIZON * count / (demands.len() + 1) as f64).exp());
    let mut fill = [0.0; 101];
    for free in 1..fill.len() {
        let shares = (1..=free).filter(|share| counts[*share] > 0.0);
        let mut options: Vec<_> =
            shares.map(|share| (share as f64 + fill[free - share], arrives[share])).collect();
        options.sort_by(|left, right| right.0.total_cmp(&left.0));
        let mut none_better = 1.0;
        for (filled, probability) in options {
            fill[free] += none_better * probability * filled;
            none_better *= 1.0 - probability;
        }
    }
    let remainders = (0..UNIT).map(|free| REMAINDER_DISCOUNT * fill[percent(free.into())] * PERCENT as f64);
    remainders.chain([UNIT.into()]).collect()
}

/// Returns, for each number of unused GPUs on a host, the extra value of each of them. It grows with the share of
/// the `total` demand that needs several GPUs, and no more than that number.
fn gang_bonus(demands: &[Demand], total: f64) -> Vec<f64> {
    let mut bonus = vec![0.0; demands.iter().map(|demand| demand.gpus).max().unwrap_or(0) + 1];
    for demand in demands.iter().filter(|demand| demand.gpus > 1) {
        bonus[demand.gpus] += GANG_WEIGHT * f64::from(UNIT) * demand.gpu_total() as f64 / total;
    }
    for gpus in 1..bonus.len() {
        bonus[gpus] += bonus[gpus - 1];
    }
    bonus
}

/// Returns the price of each GPU model: the share of the `total` demand that is restricted to it, divided by its
/// share of the free GPUs. A demand that allows several models competes for all of them together.
fn scarcity(demands: &[Demand], total: f64, free_by_model: &[u64]) -> Vec<f64> {
    let free = free_by_model.iter().sum::<u64>() as f64;
    let mut pressure = vec![0.0; free_by_model.len()];
    for demand in demands.iter().filter(|demand| !demand.models.is_empty()) {
        let allowed = (0..free_by_model.len()).filter(|model| demand.allows(*model));
        let supply = allowed.clone().map(|model| free_by_model[model]).sum::<u64>().max(1) as f64;
        allowed.for_each(|model| pressure[model] += demand.gpu_total() as f64 / total * free / supply);
    }
    pressure.iter().map(|pressure| SCARCITY_WEIGHT * pressure.min(MAX_SCARCITY)).collect()
}
