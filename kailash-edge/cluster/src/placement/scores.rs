//! The scores that rank eligible hosts.
//!
//! Each score has a fixed scale instead of being stretched between the best and the worst host. A small
//! difference therefore stays small, and a caller can ignore it with a margin.

use std::fmt;

use kailash_core::{
    Text,
    workflow::{AllocationPolicy, Coordinates, PlacementGoal},
};

use super::{
    Candidate, PlacementRequest,
    pool::{Demand, ResourcePool, UNIT},
    rules::CandidateView,
};

const EARTH_RADIUS_KM: f64 = 6371.0;

/// The round trip, the distance and the number of workloads at which their scores are one half.
const HALF_ROUND_TRIP_MS: f64 = 10.0;
const HALF_DISTANCE_KM: f64 = 1000.0;
const HALF_WORKLOADS: f64 = 8.0;

/// The weights of the score that `optimize` names, and of `fit` under an explicit `policy`. Others have 1.
const GOAL_WEIGHT: f64 = 20.0;
const POLICY_WEIGHT: f64 = 5.0;

/// The range of scores over which the preferred hosts after the first are spread.
const FALLBACK_SCORES: (f64, f64) = (0.7, 0.3);

/// Returns the great-circle distance between two positions in kilometres, by the haversine formula.
#[must_use]
pub fn distance_km(from: Coordinates, to: Coordinates) -> f64 {
    let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
    let cosines = from.latitude.to_radians().cos() * to.latitude.to_radians().cos();
    let angle = haversine(to.latitude - from.latitude) + cosines * haversine(to.longitude - from.longitude);
    2.0 * EARTH_RADIUS_KM * angle.sqrt().min(1.0).asin()
}

/// Receives the facts behind a score. A sink that ignores them compiles to nothing.
pub(super) trait ReasonSink: FnMut(fmt::Arguments<'_>) {}

impl<F: FnMut(fmt::Arguments<'_>)> ReasonSink for F {}

/// The lowest and the highest known cost per hour.
#[derive(Clone, Copy, Debug)]
pub(super) struct CostRange {
    lowest: f64,
    highest: f64,
}

impl CostRange {
    /// Returns the range of `candidates`, unless none of them costs anything.
    pub(super) fn of(candidates: &[Candidate]) -> Option<Self> {
        let costs = || candidates.iter().filter_map(cost_per_hour);
        let highest = costs().reduce(f64::max).filter(|highest| *highest > 0.0)?;
        Some(Self { lowest: costs().fold(highest, f64::min), highest })
    }
}

/// One part of the score, with what it needs to know about the other hosts.
pub(super) enum Criterion {
    Preference,
    /// The longest measured round trip to each peer, which stands in for a missing measurement.
    Latency {
        slowest: Vec<f64>,
    },
    Distance {
        near: Coordinates,
    },
    Data {
        most: u64,
    },
    Load,
    Cost(CostRange),
    FirstFit {
        first: usize,
    },
    RoundRobin {
        fewest: usize,
    },
    BestFit,
    Fragmentation,
}

/// Rates hosts for one request.
pub(super) struct Scorer<'a> {
    request: &'a PlacementRequest,
    demand: &'a Demand,
    pool: &'a ResourcePool,
    /// The criteria that apply, with weights that add up to 1.
    pub(super) criteria: Vec<(Criterion, f64)>,
}

impl Criterion {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Preference => "preference",
            Self::Latency { .. } => "latency",
            Self::Distance { .. } => "distance",
            Self::Data { .. } => "data",
            Self::Load => "load",
            Self::Cost(_) => "cost",
            Self::FirstFit { .. } | Self::RoundRobin { .. } | Self::BestFit | Self::Fragmentation => "fit",
        }
    }

    fn goal(&self) -> Option<PlacementGoal> {
        match self {
            Self::Latency { .. } => Some(PlacementGoal::Latency),
            Self::Distance { .. } => Some(PlacementGoal::Geographic),
            Self::Data { .. } => Some(PlacementGoal::DataLocality),
            Self::Load => Some(PlacementGoal::Load),
            Self::Cost(_) => Some(PlacementGoal::Cost),
            _ => None,
        }
    }

    fn fit<'v>(
        request: &PlacementRequest,
        mut eligible: impl Iterator<Item = CandidateView<'v>>,
    ) -> Option<Self> {
        match request.rules.policy.unwrap_or_default() {
            AllocationPolicy::FirstFit => Some(Self::FirstFit { first: eligible.next()?.index }),
            AllocationPolicy::RoundRobin => {
                Some(Self::RoundRobin { fewest: eligible.map(|host| host.workloads).min()? })
            }
            _ if request.rules.resources.is_empty() => None,
            AllocationPolicy::BestFit => Some(Self::BestFit),
            _ => Some(Self::Fragmentation),
        }
    }
}

impl<'a> Scorer<'a> {
    /// Selects and weighs the criteria that apply. Only first fit and round robin read the `eligible` hosts.
    pub(super) fn new(
        request: &'a PlacementRequest,
        demand: &'a Demand,
        pool: &'a ResourcePool,
        candidates: &[Candidate],
        costs: Option<CostRange>,
        eligible: impl Iterator<Item = CandidateView<'a>>,
    ) -> Self {
        let rules = &request.rules;
        let slowest = |peer| candidates.iter().filter_map(|host| round_trip(host, peer)).fold(0.0, f64::max);

        let fit = Criterion::fit(request, eligible);
        // An explicit policy decides between packing and spreading, so the load must not work against it.
        let follows_policy = rules.policy.is_some() && fit.is_some();
        let applicable = [
            (!request.peers.is_empty())
                .then(|| Criterion::Latency { slowest: request.peers.iter().map(slowest).collect() }),
            rules.near.map(|near| Criterion::Distance { near }),
            request.data.values().max().filter(|most| **most > 0).map(|&most| Criterion::Data { most }),
            (!follows_policy || rules.optimize == Some(PlacementGoal::Load)).then_some(Criterion::Load),
            costs.map(Criterion::Cost),
            fit,
        ];
        let weigh = |criterion: Criterion| match criterion.goal() {
            None if follows_policy => (criterion, POLICY_WEIGHT),
            Some(goal) if rules.optimize == Some(goal) => (criterion, GOAL_WEIGHT),
            _ => (criterion, 1.0),
        };
        let mut criteria: Vec<_> = applicable.into_iter().flatten().map(weigh).collect();
        let sum = |criteria: &[(Criterion, f64)]| criteria.iter().map(|(_, weight)| weight).sum::<f64>();
        if !rules.prefer.is_empty() {
            // One place in the list outweighs all other scores twice.
            let weight = 2.0 * sum(&criteria) / preference_step(&rules.prefer);
            criteria.insert(0, (Criterion::Preference, weight));
        }
        let total = sum(&criteria);
        criteria.iter_mut().for_each(|(_, weight)| *weight /= total);
        Self { request, demand, pool, criteria }
    }

    /// Returns the total score of `host`, from 0 to 1.
    pub(super) fn total(&self, host: &CandidateView<'_>) -> f64 {
        let mut total = 0.0_f64;
        for (criterion, weight) in &self.criteria {
            total += weight * self.rate(criterion, host, &mut |_: fmt::Arguments<'_>| {});
        }
        total.min(1.0)
    }

    /// Returns one part of the score of `host`, from 0 to 1.
    pub(super) fn rate(
        &self,
        criterion: &Criterion,
        host: &CandidateView<'_>,
        reason: &mut impl ReasonSink,
    ) -> f64 {
        let profile = &host.candidate.profile;
        match *criterion {
            Criterion::Preference => self.preference(&profile.id, reason),
            Criterion::Latency { ref slowest } => self.latency(host, slowest, reason),
            Criterion::Distance { near } => {
                let km = profile.location.map(|location| distance_km(near, location));
                let Some(km) = km.filter(|km| km.is_finite()) else {
                    reason(format_args!("its location is unknown"));
                    return 0.0;
                };
                reason(format_args!("{km:.0} km away"));
                falling(km, HALF_DISTANCE_KM)
            }
            Criterion::Data { most } => {
                let bytes = self.request.data.get(&profile.id).copied().unwrap_or(0);
                reason(format_args!("it has {bytes} of {most} bytes"));
                bytes as f64 / most as f64
            }
            Criterion::Load => load(host, reason),
            Criterion::Cost(CostRange { lowest, highest }) => {
                let cost = cost_per_hour(host.candidate);
                match cost {
                    Some(cost) => reason(format_args!("{cost} per hour; the lowest cost is {lowest}")),
                    None => reason(format_args!("its cost is unknown, and counts as {highest} per hour")),
                }
                1.0 - (cost.unwrap_or(highest) - lowest) / highest
            }
            Criterion::FirstFit { first } => {
                reason(format_args!("number {} in the order of the hosts", host.index + 1));
                falling(host.index.saturating_sub(first) as f64, 1.0)
            }
            Criterion::RoundRobin { fewest } => {
                reason(format_args!("workloads: {}; the fewest are {fewest}", host.workloads));
                falling(host.workloads.saturating_sub(fewest) as f64, 1.0)
            }
            Criterion::BestFit => {
                let leftover = self.pool.leftover(host.free, self.demand);
                reason(format_args!(
                    "it keeps {:.0} % of the largest host's resources free",
                    leftover * 100.0
                ));
                1.0 - leftover
            }
            Criterion::Fragmentation => self.fragmentation(host, reason),
        }
    }

    fn preference(&self, host: &Text, reason: &mut impl ReasonSink) -> f64 {
        let prefer = &self.request.rules.prefer;
        let Some(rank) = prefer.iter().position(|preferred| preferred == host) else {
            reason(format_args!("it is not preferred"));
            return 0.0;
        };
        reason(format_args!("choice {} of {}", rank + 1, prefer.len()));
        if rank == 0 { 1.0 } else { FALLBACK_SCORES.0 - (rank - 1) as f64 * preference_step(prefer) }
    }

    fn latency(&self, host: &CandidateView<'_>, slowest: &[f64], reason: &mut impl ReasonSink) -> f64 {
        let mut sum = 0.0;
        for (peer, slowest) in self.request.peers.iter().zip(slowest) {
            let measured = round_trip(host.candidate, peer);
            match measured {
                Some(ms) => reason(format_args!("{ms:.1} ms to {peer}")),
                None => reason(format_args!("no measurement to {peer}")),
            }
            sum += measured.unwrap_or(*slowest);
        }
        falling(sum / slowest.len() as f64, HALF_ROUND_TRIP_MS)
    }

    fn fragmentation(&self, host: &CandidateView<'_>, reason: &mut impl ReasonSink) -> f64 {
        /// As in the pool, the fuller host wins only if both strand about the same.
        const TIE_BREAK: f64 = 0.001;
        let stranded = self.pool.stranding(host.free, host.outlook, self.demand) / f64::from(UNIT);
        let leftover = self.pool.leftover(host.free, self.demand);
        if !host.free.gpus.is_empty() {
            reason(format_args!("stranded GPUs change by {stranded:+.2}"));
        }
        reason(format_args!("it keeps {:.0} % of the largest host's resources free", leftover * 100.0));
        (1.0 - TIE_BREAK) * (0.5 - 0.5 * stranded / (1.0 + stranded.abs())) + TIE_BREAK * (1.0 - leftover)
    }
}

/// Half of the score is the number of workloads, so that idle hosts fill evenly before measurements follow.
fn load(host: &CandidateView<'_>, reason: &mut impl ReasonSink) -> f64 {
    let load = &host.candidate.load;
    let others = host.workloads as f64;
    reason(format_args!("other workloads: {}", host.workloads));
    // A workload takes its own load with it. Counting that against its host would move it back and forth.
    let foreign = if host.runs_workload { others / (others + 1.0) } else { 1.0 };
    let mut idle = |name: &str, share: Option<f64>| {
        let Some(share) = share.filter(|share| *share >= 0.0) else { return 1.0 };
        reason(format_args!("{name} at {:.0} %", share * 100.0));
        1.0 - share.min(1.0) * foreign
    };
    0.5 * falling(others, HALF_WORKLOADS) + 0.35 * idle("CPU", load.cpu) + 0.15 * idle("memory", load.memory)
}

/// Maps 0 to 1, `half` to 0.5, and large values towards 0.
fn falling(value: f64, half: f64) -> f64 {
    half / (half + value)
}

fn preference_step(prefer: &[Text]) -> f64 {
    (FALLBACK_SCORES.0 - FALLBACK_SCORES.1) / prefer.len() as f64
}

fn round_trip(host: &Candidate, peer: &Text) -> Option<f64> {
    if host.profile.id == *peer {
        return Some(0.0);
    }
    host.load.round_trips_ms.get(peer).copied().filter(|ms| ms.is_finite() && *ms >= 0.0)
}

fn cost_per_hour(host: &Candidate) -> Option<f64> {
    host.profile.cost_per_hour.filter(|cost| cost.is_finite() && *cost >= 0.0)
}
