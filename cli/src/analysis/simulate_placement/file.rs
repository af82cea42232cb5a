//! Batch mode of `kailash simulate-placement`: compares policies on a table of hosts and a table of pods.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use kailash_core::workflow::PlaceRules;
use kailash_edge::{directory::HostProfile, placement::ResourcePool};
use kailash_nodes::data::table::ColumnType;
use serde::Serialize;

use super::{
    Args, SimulatedPolicy,
    records::{self, CPU, GPU, MEMORY, SimulatedHosts},
};
use crate::{
    analysis::series::{self, TableOptions},
    terminal::file,
};

/// The result of one policy.
#[derive(Serialize)]
struct PolicyReport {
    policy: &'static str,
    placed: usize,
    not_placed: usize,
    allocated: AllocatedShares,
}

/// The shares of the capacity that are allocated, from 0 to 1.
#[derive(Serialize)]
struct AllocatedShares {
    cpu: f64,
    memory: f64,
    gpu: f64,
}

/// A column to read: its name, and whether the table must have it.
type ColumnRequest = (&'static str, bool);

/// Allocates the pods with each policy, and prints the results.
pub(super) fn compare(args: &Args, host_path: &Path, pod_path: &Path) -> Result<()> {
    let hosts = read_hosts(host_path, &args.table)?;
    let mut pods = read_pods(pod_path, &args.table)?;
    let policies =
        if args.policy.is_empty() { SimulatedPolicy::value_variants() } else { args.policy.as_slice() };
    let reports = policies.iter().map(|policy| simulate(&hosts, &mut pods, *policy));
    let reports = reports.collect::<Result<Vec<_>>>()?;
    let text = if args.json { format!("{}\n", serde_json::to_string(&reports)?) } else { render(&reports) };
    file::write(None, &text)
}

fn simulate(hosts: &[HostProfile], pods: &mut [PlaceRules], policy: SimulatedPolicy) -> Result<PolicyReport> {
    let mut pool = ResourcePool::new(hosts);
    let mut placed = 0;
    let (policy, name) = policy.resolve();
    for (number, pod) in pods.iter_mut().enumerate() {
        pod.policy = Some(policy);
        placed += usize::from(pool.allocate(&number.to_string().into(), pod)?.is_some());
    }
    let [cpu, memory, gpu] = [CPU, MEMORY, GPU].map(|resource| pool.utilization(resource));
    let allocated = AllocatedShares { cpu, memory, gpu };
    Ok(PolicyReport { policy: name, placed, not_placed: pods.len() - placed, allocated })
}

fn render(reports: &[PolicyReport]) -> String {
    let header = format!(
        "{:<20}{:>8}{:>12}{:>9}{:>10}{:>9}\n",
        "policy", "placed", "not placed", "CPU %", "memory %", "GPU %"
    );
    let rows = reports.iter().map(|PolicyReport { policy, placed, not_placed, allocated }| {
        let [cpu, memory, gpu] = [allocated.cpu, allocated.memory, allocated.gpu].map(|share| share * 100.0);
        format!("{policy:<20}{placed:>8}{not_placed:>12}{cpu:>9.2}{memory:>10.2}{gpu:>9.2}\n")
    });
    [header].into_iter().chain(rows).collect()
}

fn read_hosts(path: &Path, options: &TableOptions) -> Result<Vec<HostProfile>> {
    let mut hosts = SimulatedHosts::default();
    let numbers = [("cpu_milli", true), ("memory_mib", true), ("gpu", false)];
    read(path, options, numbers, [("sn", true), ("model", false)], |numbers, [name, model]| {
        hosts.add(name, numbers, model)
    })?;
    ensure!(!hosts.profiles.is_empty(), "`{}`: the table contains no hosts", path.display());
    Ok(hosts.profiles)
}

fn read_pods(path: &Path, options: &TableOptions) -> Result<Vec<PlaceRules>> {
    let mut pods = Vec::new();
    let numbers = [("cpu_milli", true), ("memory_mib", true), ("num_gpu", false), ("gpu_milli", false)];
    read(path, options, numbers, [("gpu_spec", false)], |numbers, [models]| {
        pods.push(records::pod(pods.len(), numbers, models)?);
        Ok(())
    })?;
    ensure!(!pods.is_empty(), "`{}`: the table contains no pods", path.display());
    Ok(pods)
}

/// Calls `on_row` with the cells of each row. A column that the table lacks has empty cells.
fn read<const N: usize, const T: usize>(
    path: &Path,
    options: &TableOptions,
    numbers: [ColumnRequest; N],
    texts: [ColumnRequest; T],
    mut on_row: impl FnMut([Option<f64>; N], [&str; T]) -> Result<()>,
) -> Result<()> {
    let mut table = series::open(path, options)?;
    let with_path = |error: kailash_core::Error| series::file_error(path, &error);
    for (name, _) in texts.iter().chain(&numbers).filter(|(_, is_required)| *is_required) {
        series::column_by_name(table.columns(), name).with_context(|| format!("`{}`", path.display()))?;
    }
    let position = |(name, _): ColumnRequest| series::column_by_name(table.columns(), name).ok();
    let numbers = numbers.map(position);
    let texts = texts.map(position);
    for column in numbers.into_iter().flatten() {
        table.set_type(column, ColumnType::Number).map_err(with_path)?;
    }
    while let Some(batch) = table.next_batch().map_err(with_path)? {
        for row in 0..batch.len() {
            let mut values = [None; N];
            for (value, column) in values.iter_mut().zip(numbers) {
                *value = column.map_or(Ok(None), |column| batch.number(row, column)).map_err(with_path)?;
            }
            let cells = texts.map(|column| column.map_or("", |column| batch.text(row, column).trim()));
            on_row(values, cells)
                .with_context(|| format!("`{}`: line {}", path.display(), batch.line(row)))?;
        }
    }
    series::warn_of_skipped_rows(&mut table)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pods(text: &str) -> Result<Vec<PlaceRules>> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(file.path(), text)?;
        read_pods(file.path(), &TableOptions::default())
    }

    #[test]
    fn pod_table_may_differ_in_delimiter_case_and_columns() {
        let plain =
            pods("cpu_milli,memory_mib,num_gpu,gpu_milli,gpu_spec\n2000,512,1,1000,\n500,64,0,0,\n").unwrap();
        assert_eq!([plain[0].resources[CPU], plain[0].resources[GPU]], [2.0, 1.0]);
        let export = "\u{feff}name;NUM_GPU;Memory_MiB;cpu_milli\r\nx;1;512;2000\r\ny;0;64;500\r\n";
        assert_eq!(pods(export).unwrap(), plain);
    }

    #[test]
    fn invalid_pod_table_is_reported_with_its_location() {
        for (text, expected) in [
            ("cpu_milli,memory\n1,2\n", "no column `memory_mib`; available columns: cpu_milli, memory"),
            ("cpu_milli,memory_mib\n1,2\n-1,2\n", "line 3: cpu_milli must be a whole number"),
            ("cpu_milli,memory_mib\n1,2\n1,\n", "line 3: memory_mib is missing"),
            ("cpu_milli,memory_mib\n", "the table contains no pods"),
        ] {
            let message = format!("{:#}", pods(text).unwrap_err());
            assert!(message.contains(expected), "{message}");
        }
    }
}
