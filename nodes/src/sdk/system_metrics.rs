//! Reads system and process metrics from `/proc`.

use std::{fs, path::Path, time::Duration};

use kailash_core::{Error, ErrorKind, Map, Result, Retry, Value, value};
use rustix::fs::statvfs;

/// The time over which CPU usage is measured.
pub(super) const CPU_SAMPLE_WINDOW: Duration = Duration::from_millis(100);

/// A metric sample: name, type, value and labels.
pub(super) type MetricSample = (&'static str, &'static str, Value, Map);

fn read(path: &str) -> Result<String> {
    fs::read_to_string(path).map_err(|error| {
        Error::new(ErrorKind::Unavailable, "metrics.machine", format!("cannot read {path}: {error}"))
            .with_retry(Retry::Never)
            .with_hint("system metrics require Linux; `custom_metrics` work everywhere")
    })
}

fn labels(labels: &[(&str, String)]) -> Map {
    labels.iter().map(|(name, value)| ((*name).into(), value.as_str().into())).collect()
}

/// Returns the total and idle time of each CPU, in ticks.
pub(super) fn cpu_times() -> Result<Vec<(u64, u64)>> {
    let text = read("/proc/stat")?;
    let lines = text.lines().filter(|line| line.starts_with("cpu") && !line.starts_with("cpu "));
    let times = lines.map(|line| {
        let ticks: Vec<u64> = line.split_whitespace().skip(1).filter_map(|part| part.parse().ok()).collect();
        // Guest time is already included in the first two columns.
        (ticks.iter().take(8).sum(), ticks.iter().skip(3).take(2).sum())
    });
    Ok(times.collect())
}

/// Returns the overall and per-core CPU usage since the `before` times, in percent.
pub(super) fn cpu_usage(before: &[(u64, u64)]) -> Result<Vec<MetricSample>> {
    let now = cpu_times()?;
    let used = before.iter().zip(now).map(|((all, idle), (later, idle_later))| {
        let all = later.saturating_sub(*all);
        let idle = idle_later.saturating_sub(*idle);
        if all == 0 { 0.0 } else { round_to_tenths(100.0 * all.saturating_sub(idle) as f64 / all as f64) }
    });
    let used: Vec<f64> = used.collect();
    let mean = used.iter().sum::<f64>() / used.len().max(1) as f64;
    let total = labels(&[("total_cores", used.len().to_string())]);
    let mut samples = vec![("system_cpu_usage_percent", "gauge", mean.into(), total)];
    samples.extend(used.iter().enumerate().map(|(core, used)| {
        let core = labels(&[("core", core.to_string())]);
        ("system_cpu_core_usage_percent", "gauge", (*used).into(), core)
    }));
    Ok(samples)
}

/// Returns the memory metrics of the machine.
pub(super) fn memory() -> Result<Vec<MetricSample>> {
    let text = read("/proc/meminfo")?;
    let field = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let number = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
        number.unwrap_or(0) * 1024
    };
    let total = field("MemTotal");
    let available = field("MemAvailable");
    let used = total.saturating_sub(available);
    let percent = if total == 0 { 0.0 } else { round_to_tenths(100.0 * used as f64 / total as f64) };
    let gauge = |name, value: Value| (name, "gauge", value, Map::new());
    Ok(vec![
        gauge("system_memory_total_bytes", total.into()),
        gauge("system_memory_used_bytes", used.into()),
        gauge("system_memory_available_bytes", available.into()),
        gauge("system_memory_usage_percent", percent.into()),
    ])
}

/// Returns the usage of the file systems on block devices.
pub(super) fn disks() -> Result<Vec<MetricSample>> {
    let mut samples = Vec::new();
    for line in read("/proc/mounts")?.lines() {
        let mut parts = line.split(' ');
        let (Some(device), Some(mountpoint)) = (parts.next(), parts.next()) else { continue };
        if !device.starts_with("/dev/") {
            continue;
        }
        let Ok(stat) = statvfs(Path::new(mountpoint)) else { continue };
        let total = stat.f_blocks * stat.f_frsize;
        let free = stat.f_bfree * stat.f_frsize;
        let used = total.saturating_sub(free);
        let available = stat.f_bavail * stat.f_frsize;
        let percent = if used + available == 0 {
            0.0
        } else {
            round_to_tenths(100.0 * used as f64 / (used + available) as f64)
        };
        let disk_labels = labels(&[("device", device.to_owned()), ("mountpoint", mountpoint.to_owned())]);
        for (name, value) in [
            ("system_disk_total_bytes", Value::from(total)),
            ("system_disk_used_bytes", used.into()),
            ("system_disk_usage_percent", percent.into()),
        ] {
            samples.push((name, "gauge", value, disk_labels.clone()));
        }
    }
    Ok(samples)
}

/// Returns the traffic of all network interfaces since boot.
pub(super) fn network() -> Result<Vec<MetricSample>> {
    let mut sums = [0_u64; 4];
    for line in read("/proc/net/dev")?.lines().skip(2) {
        let Some((_, counts)) = line.split_once(':') else { continue };
        let counts: Vec<u64> = counts.split_whitespace().filter_map(|count| count.parse().ok()).collect();
        for (sum, column) in sums.iter_mut().zip([8, 0, 9, 1]) {
            *sum += counts.get(column).copied().unwrap_or(0);
        }
    }
    let names = [
        "system_network_bytes_sent",
        "system_network_bytes_recv",
        "system_network_packets_sent",
        "system_network_packets_recv",
    ];
    Ok(names.into_iter().zip(sums).map(|(name, sum)| (name, "counter", sum.into(), Map::new())).collect())
}

/// Returns the CPU time of a process in hundredths of a second, or `None` if it does not exist.
pub(super) fn process_time(id: u32) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    // The name precedes the numbers in parentheses and may contain spaces.
    let ticks = text.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    Some(ticks.filter_map(|ticks| ticks.parse::<u64>().ok()).sum())
}

/// Returns the CPU, memory and thread metrics of a process, or `None` if it has exited. `before` is its CPU time one
/// [`CPU_SAMPLE_WINDOW`] ago.
pub(super) fn process(id: u32, before: u64) -> Option<Vec<MetricSample>> {
    let seconds = process_time(id)?.saturating_sub(before) as f64 / 100.0;
    let status = fs::read_to_string(format!("/proc/{id}/status")).ok()?;
    let field = |name: &str| {
        status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
    };
    let number = |name: &str| field(name)?.split(' ').next()?.parse::<u64>().ok();
    let process_labels = labels(&[("pid", id.to_string()), ("name", field("Name")?.to_owned())]);
    let gauge = |name, value: Value| (name, "gauge", value, process_labels.clone());
    Some(vec![
        gauge(
            "process_cpu_usage_percent",
            round_to_tenths(100.0 * seconds / CPU_SAMPLE_WINDOW.as_secs_f64()).into(),
        ),
        gauge("process_memory_rss_bytes", (number("VmRSS").unwrap_or(0) * 1024).into()),
        gauge("process_memory_vms_bytes", (number("VmSize").unwrap_or(0) * 1024).into()),
        gauge("process_num_threads", number("Threads").unwrap_or(0).into()),
    ])
}

fn round_to_tenths(number: f64) -> f64 {
    (number * 10.0).round() / 10.0
}

/// Converts a sample to the SDK's metric format.
pub(super) fn metric((name, kind, value, labels): MetricSample, time: f64) -> Value {
    let mut metric = value!({"name": name, "type": kind, "value": value, "timestamp": time});
    if let (false, Value::Map(fields)) = (labels.is_empty(), &mut metric) {
        std::sync::Arc::make_mut(fields).insert("labels", labels);
    }
    metric
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn system_metrics_are_readable() {
        let memory = memory().unwrap();
        assert!(memory[0].2.as_u64().unwrap() > memory[1].2.as_u64().unwrap());
        assert!(cpu_usage(&cpu_times().unwrap()).unwrap().len() > 1);
        assert_eq!(network().unwrap().len(), 4);
        assert!(disks().is_ok());
        let samples = process(std::process::id(), 0).unwrap();
        assert!(samples[1].2.as_u64().unwrap() > 0 && samples[3].2.as_u64().unwrap() > 0);
        assert!(process_time(u32::MAX).is_none());
    }
}
