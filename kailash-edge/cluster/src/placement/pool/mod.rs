//! A pool of hosts from which workloads reserve CPU, memory, GPUs and any other resource.

mod catalog;
mod curve;
mod fragmentation;
mod host;
mod vacancy;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kailash_core::{
    Error, ErrorKind, Result, Text,
    workflow::{AllocationPolicy, PlaceRules},
};

use self::fragmentation::FragmentationModel;
pub(super) use self::{
    catalog::{GPU, ResourceCatalog},
    fragmentation::GpuOutlook,
    host::{Eviction, PoolHost},
    vacancy::{Demand, UNIT, Vacancy, thousandths},
};
use self::{host::Reservation, vacancy::ResourceScale};
use crate::directory::HostProfile;

/// The priority of a workload whose rules have none.
pub(super) const DEFAULT_PRIORITY: u8 = 5;

/// The number of recent GPU demands that the fragmentation model learns from.
const WINDOW: usize = 2048;

/// The most demands between two updates of the model. The first updates come sooner.
const MAX_LEARNING_INTERVAL: usize = 256;

/// The resources that a workload received.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Allocation {
    /// The id of the host.
    pub host: Text,
    /// The indices of its GPUs on that host.
    pub gpus: Vec<u32>,
    /// The workloads that lost their resources to it.
    pub preempted: Vec<Text>,
}

/// Hosts with the same free resources, which a decision needs to rate only once.
#[derive(Clone, Debug)]
struct HostGroup {
    hosts: BTreeSet<usize>,
    outlook: GpuOutlook,
}

/// Hosts and the resources that workloads have reserved on them.
///
/// The pool considers only `resources`, `gpu_types`, `policy` and `priority` of a workload's rules;
/// [`Placer`](super::Placer) adds the others. It never refuses a workload that fits.
#[derive(Clone, Debug)]
pub struct ResourcePool {
    catalog: ResourceCatalog,
    scale: ResourceScale,
    hosts: Vec<PoolHost>,
    groups: BTreeMap<Vacancy, HostGroup>,
    /// The hosts of each workload. One that is moving has two.
    locations: BTreeMap<Text, Vec<usize>>,
    recent: VecDeque<Demand>,
    until_learning: usize,
    model: FragmentationModel,
    /// The host whose turn it is under round robin.
    turn: usize,
}

impl ResourcePool {
    /// Creates a pool of empty hosts. First fit and round robin follow their order.
    #[must_use]
    pub fn new<'a>(profiles: impl IntoIterator<Item = &'a HostProfile>) -> Self {
        let profiles: Vec<_> = profiles.into_iter().collect();
        let catalog = ResourceCatalog::new(&profiles);
        let hosts = profiles.iter().map(|profile| PoolHost::new(&profile.id, catalog.capacity(profile)));
        Self::of_hosts(hosts.collect(), catalog)
    }

    /// Creates a pool of hosts that may have workloads, and learns from those.
    pub(super) fn of_hosts(hosts: Vec<PoolHost>, catalog: ResourceCatalog) -> Self {
        let mut scale = ResourceScale::default();
        let mut locations = BTreeMap::<Text, Vec<usize>>::new();
        let mut demands = Vec::new();
        for (index, host) in hosts.iter().enumerate() {
            scale.include(&host.capacity);
            for (workload, reservation) in &host.reservations {
                locations.entry(workload.clone()).or_default().push(index);
                if reservation.demand.gpus > 0 {
                    demands.push(((workload, &host.id), &reservation.demand));
                }
            }
        }
        // Sampling by name makes the model independent of the order of the hosts.
        demands.sort_unstable_by_key(|(name, _)| *name);
        let stride = demands.len().div_ceil(WINDOW).max(1);
        let recent = demands.into_iter().step_by(stride).map(|(_, demand)| demand.clone()).collect();
        let groups = BTreeMap::new();
        let model = FragmentationModel::learn(&[], &[]);
        let mut pool =
            Self { catalog, scale, hosts, groups, locations, recent, until_learning: 0, model, turn: 0 };
        pool.learn();
        (0..pool.hosts.len()).for_each(|host| pool.join_group(host));
        pool
    }

    /// Reserves the resources of `rules` for `workload` by their policy. Returns `None` if no host has them.
    ///
    /// Fair share orders a batch (see [`allocate_all`](super::allocate_all)), so here it equals the default.
    ///
    /// # Errors
    /// Kind `Conflict`, code `place.allocated`, if the workload already has resources.
    pub fn allocate(&mut self, workload: &Text, rules: &PlaceRules) -> Result<Option<Allocation>> {
        if let Some(&host) = self.hosts_of(workload).first() {
            let message = format!("workload `{workload}` already has resources on `{}`", self.hosts[host].id);
            return Err(Error::new(ErrorKind::Conflict, "place.allocated", message)
                .with_hint("give each workload its own name, or release it first"));
        }
        let demand = self.catalog.demand(&rules.resources, &rules.gpu_types);
        let policy = rules.policy.unwrap_or_default();
        let priority = rules.priority.unwrap_or(DEFAULT_PRIORITY);
        self.observe(&demand);
        let (host, preempted) = match self.select(&demand, policy) {
            Some(host) => (host, Vec::new()),
            None if policy == AllocationPolicy::Priority => {
                let evictions = (0..self.hosts.len()).filter_map(|host| {
                    Some((self.eviction(host, workload, &demand, priority, |_, own| own)?, host))
                });
                let Some((eviction, host)) = evictions.min() else { return Ok(None) };
                (host, eviction.victims)
            }
            None => return Ok(None),
        };
        for victim in &preempted {
            self.release(victim);
        }
        let gpus = self.reserve(host, workload, demand, rules, policy);
        Ok(Some(Allocation { host: self.hosts[host].id.clone(), gpus, preempted }))
    }

    /// Frees the resources of `workload`. Returns whether it had any.
    pub fn release(&mut self, workload: &str) -> bool {
        let Some(hosts) = self.locations.remove(workload) else { return false };
        for host in hosts {
            self.leave_group(host);
            self.hosts[host].release(workload);
            self.join_group(host);
        }
        true
    }

    /// Returns the share of the pool's `resource` that is reserved, from 0 to 1.
    #[must_use]
    pub fn utilization(&self, resource: &str) -> f64 {
        let sum = |part: fn(&PoolHost) -> &Vacancy| -> f64 {
            self.hosts.iter().map(|host| self.catalog.amount(part(host), resource) as f64).sum()
        };
        let capacity = sum(|host| &host.capacity);
        if capacity > 0.0 { (capacity - sum(|host| &host.free)) / capacity } else { 0.0 }
    }

    fn select(&self, demand: &Demand, policy: AllocationPolicy) -> Option<usize> {
        let count = self.hosts.len();
        let fits = |host: &usize| self.hosts[*host].outlook.fits(&self.hosts[*host].free, demand);
        match policy {
            AllocationPolicy::FirstFit => (0..count).find(fits),
            AllocationPolicy::RoundRobin => (self.turn..count).chain(0..self.turn).find(fits),
            AllocationPolicy::BestFit => self.cheapest(demand, |_, _| 0.0),
            _ => self.cheapest(demand, |free, outlook| self.model.stranding(free, outlook, demand)),
        }
    }

    /// Returns the fitting host with the lowest `cost`. Of equal ones, it takes the fullest, and then the first.
    fn cheapest(&self, demand: &Demand, cost: impl Fn(&Vacancy, &GpuOutlook) -> f64) -> Option<usize> {
        let mut best = (f64::INFINITY, f64::INFINITY, None);
        for (free, group) in &self.groups {
            if !group.outlook.fits(free, demand) {
                continue;
            }
            let cost = cost(free, &group.outlook);
            if cost <= best.0 {
                let option = (cost, self.leftover(free, demand), group.hosts.first());
                if option < best {
                    best = option;
                }
            }
        }
        best.2.copied()
    }

    /// Reserves `demand` on a host that it fits, and returns the indices of its GPUs.
    pub(super) fn reserve(
        &mut self,
        host: usize,
        workload: &Text,
        demand: Demand,
        rules: &PlaceRules,
        policy: AllocationPolicy,
    ) -> Vec<u32> {
        let gpus = self.hosts[host].free.pick_gpus(&demand, |free| match policy {
            AllocationPolicy::FirstFit | AllocationPolicy::RoundRobin | AllocationPolicy::BestFit => {
                free.into()
            }
            _ => self.model.gpu_loss(free, demand.share),
        });
        let priority = rules.priority.unwrap_or(DEFAULT_PRIORITY);
        self.leave_group(host);
        self.hosts[host].reserve(workload, Reservation { demand, gpus: gpus.clone(), priority });
        self.join_group(host);
        self.locations.entry(workload.clone()).or_default().push(host);
        self.turn = host + 1;
        gpus
    }

    /// Adds `demand` to what the fragmentation model learns from.
    pub(super) fn observe(&mut self, demand: &Demand) {
        if demand.gpus == 0 {
            return;
        }
        if self.recent.len() == WINDOW {
            self.recent.pop_front();
        }
        self.recent.push_back(demand.clone());
        match self.until_learning.checked_sub(1) {
            Some(remaining) => self.until_learning = remaining,
            None => self.learn(),
        }
    }

    fn learn(&mut self) {
        let mut free_by_model = vec![0; self.catalog.model_count()];
        for host in &self.hosts {
            free_by_model[host.free.model] += host.free.gpu_total();
        }
        self.model = FragmentationModel::learn(self.recent.make_contiguous(), &free_by_model);
        for (free, group) in &mut self.groups {
            group.outlook = self.model.outlook(free);
            group.hosts.iter().for_each(|host| self.hosts[*host].outlook = group.outlook);
        }
        self.until_learning = (self.recent.len() / 2).min(MAX_LEARNING_INTERVAL);
    }

    fn join_group(&mut self, host: usize) {
        let free = &self.hosts[host].free;
        let new = || HostGroup { hosts: BTreeSet::new(), outlook: self.model.outlook(free) };
        let group = self.groups.entry(free.clone()).or_insert_with(new);
        group.hosts.insert(host);
        self.hosts[host].outlook = group.outlook;
    }

    fn leave_group(&mut self, host: usize) {
        let free = &self.hosts[host].free;
        if self.groups.get_mut(free).is_some_and(|group| group.hosts.remove(&host) && group.hosts.is_empty())
        {
            self.groups.remove(free);
        }
    }

    pub(super) fn catalog(&self) -> &ResourceCatalog {
        &self.catalog
    }

    pub(super) fn host(&self, index: usize) -> &PoolHost {
        &self.hosts[index]
    }

    pub(super) fn hosts_of(&self, workload: &str) -> &[usize] {
        self.locations.get(workload).map_or(&[], Vec::as_slice)
    }

    /// Returns the thousandths of a GPU that `demand` makes unusable for later workloads. It must fit.
    pub(super) fn stranding(&self, free: &Vacancy, outlook: &GpuOutlook, demand: &Demand) -> f64 {
        self.model.stranding(free, outlook, demand)
    }

    pub(super) fn outlook(&self, free: &Vacancy) -> GpuOutlook {
        self.model.outlook(free)
    }

    /// Returns how much `demand` leaves free, from 0 to 1 of the largest host.
    pub(super) fn leftover(&self, free: &Vacancy, demand: &Demand) -> f64 {
        free.leftover(demand, &self.scale)
    }

    /// Returns the workloads that must leave a host so that `workload` fits. `priority_of` receives each
    /// of them with the priority of its reservation.
    pub(super) fn eviction(
        &self,
        host: usize,
        workload: &Text,
        demand: &Demand,
        priority: u8,
        priority_of: impl Fn(&Text, u8) -> u8,
    ) -> Option<Eviction> {
        self.hosts[host].eviction(workload, demand, priority, priority_of, &self.scale)
    }
}
