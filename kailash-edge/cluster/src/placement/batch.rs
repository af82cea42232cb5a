//! Allocates many workloads at once: in order, by priority, or in fair shares among tenants.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kailash_core::{
    Text,
    workflow::{AllocationPolicy, ResourceAmounts},
};
use serde::{Deserialize, Serialize};

use super::{Candidate, PlacementRequest, Placer, rules::CAPACITY};

/// What one request of a batch received.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AllocationOutcome {
    /// The name of the workload.
    pub workload: Text,
    /// Its host, if it has one at the end of the batch.
    pub host: Option<Text>,
    /// The indices of its GPUs on that host.
    pub gpus: Vec<u32>,
    /// The workload that took its resources, if it then found no other host.
    pub preempted_by: Option<Text>,
    /// Why it has no host.
    pub reason: Option<Text>,
}

/// Returns the largest share of any resource of the candidates that the selected workloads hold together.
#[must_use]
pub fn dominant_share(candidates: &[Candidate], belongs: impl Fn(&Text) -> bool) -> f64 {
    let workloads = candidates.iter().flat_map(|candidate| &candidate.workloads);
    let held = sum(workloads.filter(|(name, _)| belongs(name)).map(|(_, amounts)| amounts));
    largest_share(&held, &total_capacity(candidates))
}

/// Allocates the `requests` of tenants under all their rules, and returns the outcomes in the same order.
///
/// `policy` replaces the policy in the rules. Requests are served in order, except under `fair_share`, where the
/// tenant with the smallest dominant share of this batch is next. Under `priority`, a request that fits nowhere
/// pre-empts lower ones of the batch, which then try other hosts. The candidates' own workloads always stay.
#[must_use]
pub fn allocate_all(
    candidates: &[Candidate],
    requests: &[(Text, PlacementRequest)],
    policy: AllocationPolicy,
) -> Vec<AllocationOutcome> {
    let mut batch = AllocationBatch::new(candidates, requests, policy);
    if policy == AllocationPolicy::FairShare {
        share_fairly(&mut batch, requests, &total_capacity(candidates));
    } else {
        (0..requests.len()).for_each(|index| batch.serve(index));
    }
    batch.outcomes
}

/// Dominant resource fairness (Ghodsi et al., NSDI 2011). Of equal shares, the earlier request is next.
fn share_fairly(
    batch: &mut AllocationBatch<'_>,
    requests: &[(Text, PlacementRequest)],
    capacity: &ResourceAmounts,
) {
    let mut queues = BTreeMap::<&Text, (VecDeque<usize>, ResourceAmounts)>::new();
    for (index, (tenant, _)) in requests.iter().enumerate() {
        queues.entry(tenant).or_default().0.push_back(index);
    }
    // The bits of non-negative floats sort as the floats do.
    let mut turns: BTreeSet<_> =
        queues.values_mut().filter_map(|(queue, _)| Some((0.0_f64.to_bits(), queue.pop_front()?))).collect();
    while let Some((_, index)) = turns.pop_first() {
        batch.serve(index);
        let (tenant, request) = &requests[index];
        let (queue, held) = queues.entry(tenant).or_default();
        if batch.outcomes[index].host.is_some() {
            *held = sum([&*held, &request.rules.resources].into_iter());
        }
        turns.extend(queue.pop_front().map(|next| (largest_share(held, capacity).to_bits(), next)));
    }
}

struct AllocationBatch<'a> {
    placer: Placer<'a>,
    policy: AllocationPolicy,
    requests: Vec<PlacementRequest>,
    outcomes: Vec<AllocationOutcome>,
    /// The first request for each workload.
    indices: BTreeMap<Text, usize>,
}

impl<'a> AllocationBatch<'a> {
    fn new(
        candidates: &'a [Candidate],
        given: &[(Text, PlacementRequest)],
        policy: AllocationPolicy,
    ) -> Self {
        let mut requests: Vec<_> = given.iter().map(|(_, request)| request.clone()).collect();
        let mut indices = BTreeMap::new();
        let mut outcomes = Vec::new();
        for (index, request) in requests.iter_mut().enumerate() {
            request.rules.policy = Some(policy);
            indices.entry(request.workload.clone()).or_insert(index);
            outcomes.push(AllocationOutcome { workload: request.workload.clone(), ..Default::default() });
        }
        // Anti-affinity must hold whichever of the two workloads is placed first.
        for (_, request) in given {
            for other in request.rules.apart_from.iter().filter_map(|other| indices.get(other)) {
                let apart_from = &mut requests[*other].rules.apart_from;
                if !apart_from.contains(&request.workload) {
                    apart_from.push(request.workload.clone());
                }
            }
        }
        Self { placer: Placer::new(candidates), policy, requests, outcomes, indices }
    }

    fn serve(&mut self, index: usize) {
        let request = &self.requests[index];
        if self.indices.get(&request.workload) != Some(&index) {
            let reason = format!("an earlier request is also named `{}`", request.workload);
            self.outcomes[index].reason = Some(reason.into());
            return;
        }
        self.placer.pool.observe(&self.placer.demand(request));
        // This ends, because each victim has a lower priority than the workload that displaced it.
        let mut waiting = VecDeque::from([(index, None)]);
        while let Some((index, preempted_by)) = waiting.pop_front() {
            let victims = self.place(index, preempted_by);
            let workload = &self.requests[index].workload;
            let victims = victims.iter().filter_map(|victim| self.indices.get(victim));
            waiting.extend(victims.map(|victim| (*victim, Some(workload.clone()))));
        }
    }

    /// Records the outcome of a request, and returns the workloads that it pre-empted.
    fn place(&mut self, index: usize, preempted_by: Option<Text>) -> Vec<Text> {
        let placer = &mut self.placer;
        let request = &self.requests[index];
        let workload = request.workload.clone();
        let choice = match placer.best(request) {
            None if self.policy == AllocationPolicy::Priority => {
                placer.preempt(request, &[CAPACITY], |_, own| own)
            }
            best => best.map(|host| (host, Vec::new())),
        };
        let Some((host, victims)) = choice else {
            let reason = match &preempted_by {
                Some(winner) => {
                    Some(format!("`{winner}` pre-empted it, and no other host can take it").into())
                }
                None => placer.explain(request).require().err().map(|error| error.message().into()),
            };
            self.outcomes[index] = AllocationOutcome { workload, preempted_by, reason, ..Default::default() };
            return Vec::new();
        };
        for leaving in victims.iter().chain([&workload]) {
            placer.pool.release(leaving);
        }
        let gpus = placer.pool.reserve(host, &workload, placer.demand(request), &request.rules, self.policy);
        let host = Some(placer.pool.host(host).id.clone());
        self.outcomes[index] = AllocationOutcome { workload, host, gpus, ..Default::default() };
        victims
    }
}

fn total_capacity(candidates: &[Candidate]) -> ResourceAmounts {
    sum(candidates.iter().map(|candidate| &candidate.profile.capacity))
}

fn sum<'a>(amounts: impl Iterator<Item = &'a ResourceAmounts>) -> ResourceAmounts {
    let mut total = ResourceAmounts::new();
    for (name, amount) in amounts.flatten().filter(|(_, amount)| **amount > 0.0) {
        *total.entry(name.clone()).or_default() += amount;
    }
    total
}

fn largest_share(held: &ResourceAmounts, capacity: &ResourceAmounts) -> f64 {
    held.iter().filter_map(|(name, amount)| Some(amount / capacity.get(name)?)).fold(0.0, f64::max)
}
