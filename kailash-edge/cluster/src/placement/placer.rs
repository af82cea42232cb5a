//! Chooses a host for one workload, and explains the choice.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::ControlFlow,
};

use kailash_core::{
    Text,
    workflow::{PlaceRules, ResourceAmounts},
};
use serde::{Deserialize, Serialize};

use super::{
    Explanation, HostVerdict, Rejection, ScorePart,
    pool::{DEFAULT_PRIORITY, Demand, GpuOutlook, PoolHost, ResourceCatalog, ResourcePool, Vacancy},
    rules::{self, CAPACITY, CandidateView, LOAD},
    scores::{CostRange, Scorer},
};
use crate::directory::{HostLoad, HostProfile};

/// A host that may take a workload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Candidate {
    /// The description of the host.
    pub profile: HostProfile,
    /// Why the host takes no workloads now, such as `offline` or `draining`.
    pub unavailable: Option<Text>,
    /// Its recent measurements.
    pub load: HostLoad,
    /// The workloads that it runs, with the resources that each has reserved.
    pub workloads: BTreeMap<Text, ResourceAmounts>,
}

/// A workload that needs a host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PlacementRequest {
    /// The name of the workload. A candidate that already runs it is judged as if it did not.
    pub workload: Text,
    /// Its rules. `apart_from` names workloads of the candidates.
    pub rules: PlaceRules,
    /// The node types that the host must have.
    pub node_types: BTreeSet<Text>,
    /// The hosts that the workload exchanges data with.
    pub peers: Vec<Text>,
    /// The bytes of the workload's data that each host has.
    pub data: BTreeMap<Text, u64>,
}

/// Applies the hard rules to each candidate, and ranks those that pass.
///
/// Equal scores are ordered by host id. The order of `candidates` matters only to the policy `first_fit`.
#[must_use]
pub fn explain(candidates: &[Candidate], request: &PlacementRequest) -> Explanation {
    Placer::new(candidates).explain(request)
}

/// Returns a host for `request`, and the workloads of lower priority that must leave it first.
///
/// It prefers the host whose most important victim is the least important, and then the fewest victims. There are
/// none if the request fits as it is. The host passes all hard rules except `load`, which the victims may cause.
#[must_use]
pub fn preemption(
    candidates: &[Candidate],
    request: &PlacementRequest,
    priority_of: impl Fn(&Text) -> u8,
) -> Option<(Text, Vec<Text>)> {
    let (host, victims) =
        Placer::new(candidates).preempt(request, &[CAPACITY, LOAD], |name, _| priority_of(name))?;
    Some((candidates[host].profile.id.clone(), victims))
}

/// Candidates with their free resources computed once, for many decisions.
#[derive(Clone, Debug)]
pub struct Placer<'a> {
    candidates: &'a [Candidate],
    costs: Option<CostRange>,
    pub(super) pool: ResourcePool,
}

impl<'a> Placer<'a> {
    /// Adds up the reservations of each candidate, and learns the usual demands from them.
    #[must_use]
    pub fn new(candidates: &'a [Candidate]) -> Self {
        let profiles: Vec<_> = candidates.iter().map(|candidate| &candidate.profile).collect();
        let catalog = ResourceCatalog::new(&profiles);
        let hosts = candidates.iter().map(|Candidate { profile, workloads, .. }| {
            let mut host = PoolHost::new(&profile.id, catalog.capacity(profile));
            host.adopt(
                workloads.iter().map(|(name, amounts)| (name, catalog.demand(amounts, &[]))).collect(),
            );
            host
        });
        Self {
            candidates,
            costs: CostRange::of(candidates),
            pool: ResourcePool::of_hosts(hosts.collect(), catalog),
        }
    }

    /// Returns the host that [`explain`](Self::explain) chooses, without formatting any reason.
    #[must_use]
    pub fn choose(&self, request: &PlacementRequest) -> Option<&'a Text> {
        self.best(request).map(|host| &self.candidates[host].profile.id)
    }

    /// Applies the hard rules to each candidate, and ranks those that pass.
    #[must_use]
    pub fn explain(&self, request: &PlacementRequest) -> Explanation {
        let demand = self.demand(request);
        let vacated = self.vacated(request);
        let mut eligible = Vec::new();
        let mut hosts = Vec::with_capacity(self.candidates.len());
        for host in self.views(&vacated) {
            let mut rejections = Vec::new();
            let _complete = rules::check(&host, request, &demand, &self.pool, &mut |rule, reason| {
                rejections.push(Rejection { rule: rule.into(), reason: reason.to_string().into() });
                ControlFlow::Continue(())
            });
            if rejections.is_empty() {
                eligible.push(host);
            } else {
                let host = host.candidate.profile.id.clone();
                hosts.push(HostVerdict { host, rejections, score: None, parts: Vec::new() });
            }
        }
        let scorer = self.scorer(request, &demand, &vacated);
        hosts.extend(eligible.iter().map(|host| verdict(&scorer, host)));
        let key = |verdict: &HostVerdict| verdict.score.unwrap_or(-1.0);
        hosts.sort_by(|left, right| best_first((key(left), &left.host), (key(right), &right.host)));
        let chosen = hosts.first().filter(|best| best.score.is_some()).map(|best| best.host.clone());
        Explanation { workload: request.workload.clone(), chosen, hosts }
    }

    /// Returns the index of the best host.
    pub(super) fn best(&self, request: &PlacementRequest) -> Option<usize> {
        let demand = self.demand(request);
        let vacated = self.vacated(request);
        let scorer = self.scorer(request, &demand, &vacated);
        let mut best: Option<((f64, &Text), usize)> = None;
        for index in 0..self.candidates.len() {
            let host = self.view(index, &vacated);
            if !host.outlook.fits(host.free, &demand) {
                continue;
            }
            let rank = (scorer.total(&host), &host.candidate.profile.id);
            // The rules compare strings and cost more than the score, so only a new leader is checked.
            let leads = best.is_none_or(|(leader, _)| best_first(rank, leader).is_lt());
            if leads && self.passes(&host, request, &demand, &[]) {
                best = Some((rank, host.index));
            }
        }
        best.map(|(_, index)| index)
    }

    fn scorer<'v>(
        &'v self,
        request: &'v PlacementRequest,
        demand: &'v Demand,
        vacated: &'v [VacatedHost],
    ) -> Scorer<'v> {
        let eligible = self.views(vacated).filter(|host| self.passes(host, request, demand, &[]));
        Scorer::new(request, demand, &self.pool, self.candidates, self.costs, eligible)
    }

    /// Returns the index of the host with the least harmful eviction, of those that break only `waived` rules.
    pub(super) fn preempt(
        &self,
        request: &PlacementRequest,
        waived: &[&str],
        priority_of: impl Fn(&Text, u8) -> u8,
    ) -> Option<(usize, Vec<Text>)> {
        let demand = self.demand(request);
        let priority = request.rules.priority.unwrap_or(DEFAULT_PRIORITY);
        let vacated = self.vacated(request);
        let allowed = self.views(&vacated).filter(|host| self.passes(host, request, &demand, waived));
        let evictions = allowed.filter_map(|host| {
            let eviction =
                self.pool.eviction(host.index, &request.workload, &demand, priority, &priority_of)?;
            Some((eviction, &host.candidate.profile.id, host.index))
        });
        evictions.min().map(|(eviction, _, index)| (index, eviction.victims))
    }

    pub(super) fn demand(&self, request: &PlacementRequest) -> Demand {
        self.pool.catalog().demand(&request.rules.resources, &request.rules.gpu_types)
    }

    fn passes(
        &self,
        host: &CandidateView<'_>,
        request: &PlacementRequest,
        demand: &Demand,
        waived: &[&str],
    ) -> bool {
        let mut reject = |rule: &'static str, _: fmt::Arguments<'_>| {
            if waived.contains(&rule) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        rules::check(host, request, demand, &self.pool, &mut reject).is_continue()
    }

    fn vacated(&self, request: &PlacementRequest) -> Vec<VacatedHost> {
        let vacate = |&index| {
            let free = self.pool.host(index).free_without(|name, _| *name == request.workload);
            VacatedHost { index, outlook: self.pool.outlook(&free), free }
        };
        self.pool.hosts_of(&request.workload).iter().map(vacate).collect()
    }

    fn views<'v>(&'v self, vacated: &'v [VacatedHost]) -> impl Iterator<Item = CandidateView<'v>> {
        (0..self.candidates.len()).map(move |index| self.view(index, vacated))
    }

    #[inline]
    fn view<'v>(&'v self, index: usize, vacated: &'v [VacatedHost]) -> CandidateView<'v> {
        let candidate = &self.candidates[index];
        let host = self.pool.host(index);
        let own = vacated.iter().find(|own| own.index == index);
        let (free, outlook) = own.map_or((&host.free, &host.outlook), |own| (&own.free, &own.outlook));
        let workloads = host.reservations.len() - usize::from(own.is_some());
        CandidateView { index, candidate, free, outlook, workloads, runs_workload: own.is_some() }
    }
}

/// A host that runs the workload of a request, with what it would have free without it.
struct VacatedHost {
    index: usize,
    free: Vacancy,
    outlook: GpuOutlook,
}

fn best_first(left: (f64, &Text), right: (f64, &Text)) -> Ordering {
    right.0.total_cmp(&left.0).then_with(|| left.1.cmp(right.1))
}

fn verdict(scorer: &Scorer<'_>, host: &CandidateView<'_>) -> HostVerdict {
    let parts = scorer.criteria.iter().map(|(criterion, weight)| {
        let mut facts = Vec::new();
        let score =
            scorer.rate(criterion, host, &mut |fact: fmt::Arguments<'_>| facts.push(fact.to_string()));
        ScorePart { name: criterion.name().into(), score, weight: *weight, reason: facts.join(", ").into() }
    });
    HostVerdict {
        host: host.candidate.profile.id.clone(),
        rejections: Vec::new(),
        score: Some(scorer.total(host)),
        parts: parts.collect(),
    }
}
