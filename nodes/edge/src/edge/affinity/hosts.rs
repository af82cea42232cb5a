//! Converts between the placer's candidates and the maps that describe hosts.
//!
//! A description has the keys that [`describe`] writes, or those of a location of the Kailash SDK for Python.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{
    Map, Result, Text, Value, from_value, to_value,
    workflow::{Coordinates, ResourceAmounts},
};
use kailash_edge::{
    directory::{HostLoad, HostProfile},
    placement::{self, Candidate, PlacementRequest},
};
use serde::{Deserialize, de::DeserializeOwned};

use super::{check_length, invalid_input, within};

/// The keys of a host that are derived from its other keys, or that no rule reads.
const UNUSED_HOST_KEYS: &str =
    "name provider metadata active_workloads load_factor is_healthy is_available rejections";
/// The metrics of the SDK that no rule reads.
const UNUSED_METRICS: &str = "storage_utilization latency_p50_ms latency_p95_ms latency_p99_ms throughput_rps \
                              uptime_percentage success_rate network_cost_per_gb storage_cost_per_gb_month collected_at";
/// The SDK's capabilities that are amounts, each with its resource and the factor to the unit of that resource.
const SDK_AMOUNTS: [(&str, &str, f64); 4] = [
    ("cpu_cores", "cpu", 1.0),
    ("memory_gb", "memory_mb", 1024.0),
    ("storage_gb", "storage_mb", 1024.0),
    ("bandwidth_gbps", "network_mbps", 1000.0),
];

/// The number of GPUs that the placer can track on one host.
const MAX_GPUS: f64 = 1024.0;
/// The maximum number of resource names. The placer stores an amount for each name on each host.
const MAX_RESOURCES: usize = 256;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct HostDescription {
    #[serde(alias = "location_id")]
    id: Text,
    #[serde(alias = "endpoint_url")]
    url: Option<Text>,
    labels: BTreeMap<Text, Text>,
    region: Option<Text>,
    #[serde(alias = "coordinates")]
    location: Option<Coordinates>,
    #[serde(alias = "compliance_zones")]
    zones: Vec<Text>,
    /// A list of names, or the SDK's map.
    capabilities: Value,
    node_types: BTreeSet<Text>,
    capacity: ResourceAmounts,
    gpu_type: Option<Text>,
    cost_per_hour: Option<f64>,
    maintenance: bool,
    status: LocationStatus,
    unavailable: Option<Text>,
    #[serde(alias = "metrics")]
    load: Map,
    health_check_failures: u32,
    workloads: BTreeMap<Text, ResourceAmounts>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum LocationStatus {
    #[default]
    Active,
    Degraded,
    Maintenance,
    Offline,
    Draining,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct LoadDescription {
    #[serde(alias = "cpu_utilization")]
    cpu: Option<f64>,
    #[serde(alias = "memory_utilization")]
    memory: Option<f64>,
    error_rate: Option<f64>,
    failed_checks: u32,
    free_disk_bytes: Option<u64>,
    round_trips_ms: BTreeMap<Text, f64>,
    compute_cost_per_hour: Option<f64>,
}

/// Describes each candidate, and says whether it is open to new work.
pub(super) fn describe(candidates: &[Candidate]) -> Result<Value> {
    let verdicts = placement::explain(candidates, &PlacementRequest::default()).hosts;
    let mut rejections: BTreeMap<_, _> =
        verdicts.into_iter().map(|verdict| (verdict.host, verdict.rejections)).collect();
    let described = candidates.iter().map(|candidate| {
        let rejections = rejections.remove(&candidate.profile.id).unwrap_or_default();
        let mut host = to_value(&candidate.profile)?.into_map().unwrap_or_default();
        host.insert("unavailable", candidate.unavailable.clone());
        host.insert("load", to_value(&candidate.load)?);
        host.insert("workloads", to_value(&candidate.workloads)?);
        host.insert("is_available", rejections.is_empty());
        host.insert("rejections", to_value(&rejections)?);
        Ok(Value::from(host))
    });
    described.collect()
}

/// Reads the input `hosts`.
pub(super) fn parse(descriptions: &[Value]) -> Result<Vec<Candidate>> {
    check_length("hosts", descriptions.len())?;
    let mut ids = BTreeSet::new();
    let mut parse = |description: &Value| {
        let candidate = read::<HostDescription>(description.clone(), UNUSED_HOST_KEYS)?.into_candidate()?;
        let id = &candidate.profile.id;
        if id.is_empty() || !ids.insert(id.clone()) {
            let message =
                if id.is_empty() { "the host has no id".to_owned() } else { format!("`{id}` occurs twice") };
            return Err(invalid_input("id", message, "give each host its own `id`"));
        }
        check_ranges(&candidate).map(|()| candidate)
    };
    let hosts = descriptions.iter().enumerate();
    let hosts =
        hosts.map(|(index, host)| parse(host).map_err(|error| within(&format!("hosts[{index}]"), &error)));
    let candidates = hosts.collect::<Result<Vec<_>>>()?;
    let resources: BTreeSet<_> =
        candidates.iter().flat_map(|candidate| candidate.profile.capacity.keys()).collect();
    if resources.len() > MAX_RESOURCES {
        let message = format!("the hosts have {} different resources", resources.len());
        return Err(invalid_input(
            "hosts",
            message,
            &format!("use at most {MAX_RESOURCES} names (a fixed limit)"),
        ));
    }
    Ok(candidates)
}

/// Deserializes a map without its nulls and its `unused` keys. Other unknown keys are errors, because a misspelled
/// status or metric would make an unfit host eligible.
fn read<T: DeserializeOwned>(value: Value, unused: &str) -> Result<T> {
    let cleaned = value.into_map().map(|mut map| {
        map.retain(|key, value| !value.is_null() && !unused.split(' ').any(|unused| *key == unused));
        Value::from(map)
    });
    from_value(&cleaned.unwrap_or_else(|other| other))
}

impl HostDescription {
    fn into_candidate(self) -> Result<Candidate> {
        let metrics: LoadDescription =
            read(self.load.into(), UNUSED_METRICS).map_err(|error| within("load", &error))?;
        let mut load = HostLoad::default();
        load.cpu = metrics.cpu;
        load.memory = metrics.memory;
        load.error_rate = metrics.error_rate;
        load.failed_checks = metrics.failed_checks.max(self.health_check_failures);
        load.free_disk_bytes = metrics.free_disk_bytes;
        load.round_trips_ms = metrics.round_trips_ms;

        let mut profile = HostProfile::default();
        profile.id = self.id;
        profile.url = self.url;
        profile.labels = self.labels;
        profile.region = self.region;
        profile.location = self.location;
        profile.zones = self.zones.iter().map(|zone| zone.to_lowercase().into()).collect();
        profile.node_types = self.node_types;
        profile.capacity = self.capacity;
        profile.gpu_type = self.gpu_type;
        profile.cost_per_hour = self.cost_per_hour.or(metrics.compute_cost_per_hour);
        profile.maintenance = self.maintenance || self.status == LocationStatus::Maintenance;
        add_capabilities(&mut profile, &self.capabilities).map_err(|error| within("capabilities", &error))?;

        let mut candidate = Candidate::default();
        candidate.profile = profile;
        candidate.load = load;
        candidate.workloads = self.workloads;
        candidate.unavailable = match self.status {
            LocationStatus::Offline => Some("offline".into()),
            LocationStatus::Draining => Some("draining".into()),
            LocationStatus::Active | LocationStatus::Degraded | LocationStatus::Maintenance => {
                self.unavailable
            }
        };
        Ok(candidate)
    }
}

/// Adds a list of capabilities, or the SDK's map. There, a number is a resource, `true` is the capability `KEY`, and text
/// is the capability `KEY:TEXT`. What the profile already states takes precedence.
fn add_capabilities(profile: &mut HostProfile, capabilities: &Value) -> Result<()> {
    let Some(map) = capabilities.as_map() else {
        profile.capabilities = from_value::<Option<_>>(capabilities)?.unwrap_or_default();
        return Ok(());
    };
    for (key, value) in map.iter() {
        match (value, value.as_f64()) {
            (Value::Null | Value::Bool(false), _) => {}
            (Value::Bool(true), _) => {
                if *key == "gpu_available" {
                    profile.capacity.entry("gpu".into()).or_insert(1.0);
                }
                profile.capabilities.insert(key.clone());
            }
            (Value::Str(model), _) if *key == "gpu_type" => {
                profile.gpu_type.get_or_insert_with(|| model.clone());
            }
            (Value::Str(text), _) => {
                profile.capabilities.insert(format!("{key}:{text}").into());
            }
            (_, Some(amount)) => {
                let known = SDK_AMOUNTS.into_iter().find(|(name, ..)| *key == *name);
                let (resource, factor) =
                    known.map_or((key.as_str(), 1.0), |(_, resource, factor)| (resource, factor));
                profile.capacity.entry(resource.into()).or_insert(amount * factor);
            }
            _ => {
                let texts: Vec<Text> = from_value(value).map_err(|error| error.at(key.as_str()))?;
                profile.capabilities.extend(texts.iter().map(|text| Text::from(format!("{key}:{text}"))));
            }
        }
    }
    Ok(())
}

fn check_ranges(candidate: &Candidate) -> Result<()> {
    let profile = &candidate.profile;
    let load = &candidate.load;
    let check = |name: &str, number: Option<f64>, min: f64, max: f64| match number {
        Some(number) if !number.is_finite() || number < min || number > max => {
            let range =
                if max.is_finite() { format!("from {min} to {max}") } else { format!("of at least {min}") };
            Err(invalid_input(
                name,
                format!("{number} is out of range"),
                &format!("use a finite number {range}"),
            ))
        }
        _ => Ok(()),
    };
    check("latitude", profile.location.map(|location| location.latitude), -90.0, 90.0)?;
    check("longitude", profile.location.map(|location| location.longitude), -180.0, 180.0)?;
    check("cost_per_hour", profile.cost_per_hour, 0.0, f64::INFINITY)?;
    for (name, share) in [("cpu", load.cpu), ("memory", load.memory), ("error_rate", load.error_rate)] {
        check(name, share, 0.0, 1.0).map_err(|error| within("load", &error))?;
    }
    let reserved = candidate.workloads.values().map(|amounts| ("workloads", amounts));
    for (key, amounts) in
        reserved.chain([("capacity", &profile.capacity), ("round_trips_ms", &load.round_trips_ms)])
    {
        for (name, amount) in amounts {
            let max = if *name == "gpu" && key != "round_trips_ms" { MAX_GPUS } else { f64::INFINITY };
            check(name, Some(*amount), 0.0, max).map_err(|error| within(key, &error))?;
        }
    }
    Ok(())
}
