//! Samples, percentiles, and a description of the machine and its load.

use std::{fs, process::Command};

use crate::BenchResult;

/// Returns the quantile `share` of the sorted `values`.
pub(crate) fn percentile(values: &[f64], share: f64) -> f64 {
    let index = (values.len() as f64 * share) as usize;
    values.get(index.min(values.len().saturating_sub(1))).copied().unwrap_or(f64::NAN)
}

/// Prints one sample for `benches/run`.
pub(crate) fn report(row: &str, column: &str, value: f64) {
    println!("{row}\t{column}\t{value:.4}");
}

/// Describes the processors and the etcd version.
pub(crate) fn machine() -> BenchResult<String> {
    let info = fs::read_to_string("/proc/cpuinfo")?;
    let model = info.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or_default();
    let cores = std::thread::available_parallelism()?;
    let etcd = Command::new("etcd").arg("--version").output();
    let etcd =
        etcd.map(|output| String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().to_owned());
    let model = model.trim_start_matches(['\t', ' ', ':']);
    Ok(format!("{cores} cores, {model}; {}", etcd.unwrap_or_else(|_| "no etcd".to_owned())))
}

/// The load averages over 1, 5 and 15 minutes.
pub(crate) fn load() -> BenchResult<String> {
    let output = fs::read_to_string("/proc/loadavg")?;
    Ok(output.split_whitespace().take(3).collect::<Vec<_>>().join(" "))
}
