//! Converts the fields of a host or a pod, from a table or from a line of stdin.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use kailash_core::{Text, workflow::PlaceRules};
use kailash_edge::directory::HostProfile;

pub(super) const CPU: &str = "cpu";
pub(super) const MEMORY: &str = "memory_mb";
pub(super) const GPU: &str = "gpu";

const MAX_HOSTS: usize = 100_000;
const MAX_PODS: usize = 1_000_000;
const MAX_GPUS: f64 = 1024.0;
const MAX_AMOUNT: f64 = 1e12;
const MILLI: f64 = 1000.0;

/// The hosts of a simulation, in the order of the input.
#[derive(Default)]
pub(super) struct SimulatedHosts {
    pub(super) profiles: Vec<HostProfile>,
    names: BTreeSet<Text>,
}

impl SimulatedHosts {
    /// Adds a host with its `cpu_milli`, `memory_mib` and `gpu`.
    pub(super) fn add(
        &mut self,
        name: &str,
        [cpu, memory, gpus]: [Option<f64>; 3],
        model: &str,
    ) -> Result<()> {
        ensure!(!name.is_empty(), "the host has no name");
        ensure!(self.profiles.len() < MAX_HOSTS, "there are more than {MAX_HOSTS} hosts (a fixed limit)");
        ensure!(self.names.insert(name.into()), "host `{name}` is listed twice");
        let mut profile = HostProfile::default();
        profile.id = name.into();
        profile.gpu_type = (!model.is_empty()).then(|| model.into());
        profile.capacity = [
            (CPU.into(), whole("cpu_milli", cpu, MAX_AMOUNT)? / MILLI),
            (MEMORY.into(), whole("memory_mib", memory, MAX_AMOUNT)?),
            (GPU.into(), whole("gpu", gpus.or(Some(0.0)), MAX_GPUS)?),
        ]
        .into();
        self.profiles.push(profile);
        Ok(())
    }
}

/// Returns the rules of a pod with its `cpu_milli`, `memory_mib`, `num_gpu` and `gpu_milli`, after `earlier` pods.
pub(super) fn pod(
    earlier: usize,
    [cpu, memory, gpus, share]: [Option<f64>; 4],
    models: &str,
) -> Result<PlaceRules> {
    ensure!(earlier < MAX_PODS, "there are more than {MAX_PODS} pods (a fixed limit)");
    let gpus = whole("num_gpu", gpus.or(Some(0.0)), MAX_GPUS)?;
    let share = whole("gpu_milli", share.or(Some(MILLI)), MILLI)?;
    ensure!(
        gpus <= 1.0 || share == MILLI,
        "gpu_milli is {share}, but a pod with {gpus} GPUs takes 1000 of each"
    );
    ensure!(gpus == 0.0 || share > 0.0, "gpu_milli is 0, but a pod with a GPU takes from 1 to 1000 of it");
    let mut rules = PlaceRules::default();
    rules.resources = [
        (CPU.into(), whole("cpu_milli", cpu, MAX_AMOUNT)? / MILLI),
        (MEMORY.into(), whole("memory_mib", memory, MAX_AMOUNT)?),
        (GPU.into(), gpus * share / MILLI),
    ]
    .into();
    if gpus > 0.0 {
        let models = models.split('|').map(str::trim);
        rules.gpu_types = models.filter(|model| !model.is_empty()).map(Text::from).collect();
    }
    Ok(rules)
}

fn whole(name: &str, value: Option<f64>, max: f64) -> Result<f64> {
    let Some(value) = value else { bail!("{name} is missing") };
    ensure!(
        (0.0..=max).contains(&value) && value.fract() == 0.0,
        "{name} must be a whole number from 0 to {max}, not {value}"
    );
    Ok(value)
}
