//! The hard rules: the reasons for which a host cannot take a workload.

use std::{fmt, ops::ControlFlow};

use kailash_core::Text;

use super::{
    Candidate, PlacementRequest,
    pool::{Demand, GPU, GpuOutlook, ResourcePool, UNIT, Vacancy, thousandths},
};
use crate::directory::{HostLoad, HostProfile, mismatched_labels, missing_capabilities};

/// The rule that closes a busy host to new workloads.
pub(super) const LOAD: &str = "load";
/// The rule that a host must have the resources free.
pub(super) const CAPACITY: &str = "capacity";

/// A host is unhealthy above any of these three.
const MAX_FAILED_CHECKS: u32 = 3;
const MAX_UTILIZATION: f64 = 0.95;
const MAX_ERROR_RATE: f64 = 0.1;
/// A host is open to new workloads only below this share of its CPU.
const BUSY_CPU: f64 = 0.8;

/// Receives each broken rule with its reason, which is formatted only on demand. `Break` ends the check.
pub(super) type RejectionSink<'a> = &'a mut dyn FnMut(&'static str, fmt::Arguments<'_>) -> ControlFlow<()>;

/// A candidate as a request sees it: without the workload itself.
pub(super) struct CandidateView<'a> {
    /// Its position among the candidates.
    pub(super) index: usize,
    pub(super) candidate: &'a Candidate,
    pub(super) free: &'a Vacancy,
    pub(super) outlook: &'a GpuOutlook,
    /// The number of its other workloads.
    pub(super) workloads: usize,
    pub(super) runs_workload: bool,
}

/// Reports every hard rule that `host` breaks.
pub(super) fn check(
    host: &CandidateView<'_>,
    request: &PlacementRequest,
    demand: &Demand,
    pool: &ResourcePool,
    reject: RejectionSink<'_>,
) -> ControlFlow<()> {
    let Candidate { profile, unavailable, load, .. } = host.candidate;
    if let Some(reason) = unavailable {
        reject("availability", format_args!("it is {reason}"))?;
    }
    if profile.maintenance {
        reject("maintenance", format_args!("it is in maintenance"))?;
    }
    check_health(load, reject)?;
    if let Some(cpu) = load.cpu.filter(|cpu| *cpu >= BUSY_CPU && !host.runs_workload) {
        let cpu = cpu * 100.0;
        let limit = BUSY_CPU * 100.0;
        reject(
            LOAD,
            format_args!("its CPU is at {cpu:.0} %, and new workloads need less than {limit:.0} %"),
        )?;
    }
    check_profile(profile, request, reject)?;
    if !demand.allows(host.free.model) {
        let model = profile.gpu_type.as_deref().unwrap_or("unknown");
        let allowed = &request.rules.gpu_types;
        reject("gpu_types", format_args!("its GPU type is {model}, not {}", Alternatives(allowed)))?;
    }
    for other in request.rules.apart_from.iter().filter(|other| **other != request.workload) {
        if pool.host(host.index).reservations.contains_key(other) {
            reject("apart_from", format_args!("it runs `{other}`"))?;
        }
    }
    check_capacity(host.free, request, demand, pool, reject)
}

fn check_health(load: &HostLoad, reject: RejectionSink<'_>) -> ControlFlow<()> {
    if load.failed_checks > MAX_FAILED_CHECKS {
        let failed = load.failed_checks;
        reject("health", format_args!("it failed {failed} health checks, more than {MAX_FAILED_CHECKS}"))?;
    }
    for (name, share, limit) in [
        ("CPU", load.cpu, MAX_UTILIZATION),
        ("memory", load.memory, MAX_UTILIZATION),
        ("error rate", load.error_rate, MAX_ERROR_RATE),
    ] {
        if let Some(share) = share.filter(|share| *share > limit) {
            let share = share * 100.0;
            let limit = limit * 100.0;
            reject("health", format_args!("its {name} is at {share:.1} %, above {limit:.0} %"))?;
        }
    }
    ControlFlow::Continue(())
}

fn check_profile(
    profile: &HostProfile,
    request: &PlacementRequest,
    reject: RejectionSink<'_>,
) -> ControlFlow<()> {
    let rules = &request.rules;
    if !rules.hosts.is_empty() && !rules.hosts.contains(&profile.id) {
        reject("hosts", format_args!("it is not {}", Alternatives(&rules.hosts)))?;
    }
    for zone in &rules.zones {
        if !profile.zones.iter().any(|own| own.eq_ignore_ascii_case(zone)) {
            reject("zones", format_args!("it is not in the zone `{zone}`"))?;
        }
    }
    let is_own = |region: &Text| profile.region.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(region));
    if !rules.regions.is_empty() && !rules.regions.iter().any(is_own) {
        let region = profile.region.as_deref().unwrap_or("unknown");
        reject("regions", format_args!("its region is {region}, not {}", Alternatives(&rules.regions)))?;
    }
    for capability in missing_capabilities(&profile.capabilities, &rules.capabilities) {
        reject("capabilities", format_args!("it lacks the capability `{capability}`"))?;
    }
    if !profile.node_types.is_empty() {
        for node_type in request.node_types.iter().filter(|name| !profile.node_types.contains(*name)) {
            reject("node_types", format_args!("its program lacks the node type `{node_type}`"))?;
        }
    }
    for (label, value, own) in mismatched_labels(&profile.labels, &rules.labels) {
        match own {
            Some(own) => reject("labels", format_args!("its label `{label}` is `{own}`, not `{value}`"))?,
            None => reject("labels", format_args!("it lacks the label `{label}` = `{value}`"))?,
        }
    }
    ControlFlow::Continue(())
}

fn check_capacity(
    free: &Vacancy,
    request: &PlacementRequest,
    demand: &Demand,
    pool: &ResourcePool,
    reject: RejectionSink<'_>,
) -> ControlFlow<()> {
    let units = |thousandths: u64| thousandths as f64 / f64::from(UNIT);
    if !free.has_amounts(demand) {
        for (name, needed) in request.rules.resources.iter().filter(|(name, _)| *name != GPU) {
            let left = pool.catalog().amount(free, name);
            if left < thousandths(*needed) {
                reject(CAPACITY, format_args!("it has {} `{name}` free, less than {needed}", units(left)))?;
            }
        }
    }
    if free.has_gpus(demand) {
        ControlFlow::Continue(())
    } else if demand.share < UNIT {
        let left = units(free.gpus.iter().copied().max().unwrap_or(0).into());
        let needed = units(demand.share.into());
        reject(CAPACITY, format_args!("it has at most {left} of one `gpu` free, less than {needed}"))
    } else {
        let left = free.gpus_with(UNIT);
        let needed = request.rules.resources.get(GPU).map_or(0.0, |gpu| gpu.ceil());
        reject(CAPACITY, format_args!("it has {left} whole `gpu` free, less than {needed}"))
    }
}

/// Displays names as `a or b`.
struct Alternatives<'a>(&'a [Text]);

impl fmt::Display for Alternatives<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, name) in self.0.iter().enumerate() {
            write!(f, "{}`{name}`", if index == 0 { "" } else { " or " })?;
        }
        Ok(())
    }
}
