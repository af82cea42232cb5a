//! Collects machine metrics with `sysinfo`.

use std::path::Path;

use kailash_core::{Error, ErrorKind, Result};
use sysinfo::{
    Components, CpuRefreshKind, Disks, MemoryRefreshKind, Networks, ProcessRefreshKind, ProcessesToUpdate,
    System,
};

use super::{Reading, battery, container};

/// Collects machine metrics periodically. Rates cover the time since the previous reading.
pub struct Collector {
    system: System,
    disks: Disks,
    networks: Networks,
    components: Components,
    container: container::CgroupReader,
    /// Time of the previous reading, in microseconds since the epoch.
    last_read: Option<i64>,
}

/// The resource usage of a process.
#[derive(Clone, Debug, PartialEq)]
pub struct ProcessUse {
    /// The process id.
    pub pid: u32,
    /// The process name.
    pub name: String,
    /// Cores in use, 1 for one whole core.
    pub cores: f64,
    /// Memory in bytes.
    pub memory: u64,
}

fn system_error(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Unavailable, "monitor.system", format!("cannot read system metrics: {error}"))
}

/// Returns the memory available to this process in bytes: the lower of the machine's memory and the cgroup limit.
/// Returns `None` if neither is known.
#[must_use]
pub fn usable_memory() -> Option<u64> {
    let machine = System::new().ok().map(|mut system| {
        system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
        system.total_memory()
    });
    let limit = container::CgroupReader::new(container::CGROUP_ROOT).memory_limit();
    machine.into_iter().chain(limit).filter(|bytes| *bytes > 0).min()
}

impl Collector {
    /// Creates a collector.
    ///
    /// # Errors
    /// Code `monitor.system` on a system that `sysinfo` does not support.
    pub fn new() -> Result<Self> {
        Ok(Self {
            system: System::new().map_err(system_error)?,
            disks: Disks::new().map_err(system_error)?,
            networks: Networks::new().map_err(system_error)?,
            components: Components::new().map_err(system_error)?,
            container: container::CgroupReader::new(container::CGROUP_ROOT),
            last_read: None,
        })
    }

    /// Collects the metrics at `now`, in microseconds since the epoch. Blocks for a few milliseconds. Rates and CPU
    /// usage are available from the second call.
    pub fn read(&mut self, now: i64) -> Vec<Reading> {
        let elapsed = self.last_read.replace(now).map(|last_read| now.saturating_sub(last_read) as f64 / 1e6);
        let mut readings = self.cpu(now, elapsed.is_some());
        readings.extend(self.memory());
        readings.extend(self.disks());
        readings.extend(self.network(elapsed.filter(|elapsed| *elapsed > 0.0)));
        readings.extend(self.temperatures());
        readings.extend(battery::read(Path::new(battery::POWER_SUPPLY_DIR)));
        readings
    }

    fn cpu(&mut self, now: i64, has_baseline: bool) -> Vec<Reading> {
        self.system.refresh_cpu_specifics(CpuRefreshKind::nothing().with_usage());
        let machine = f64::from(self.system.global_cpu_usage()) / 100.0;
        let used = self.container.cpu_usage(now).or(has_baseline.then_some(machine));
        let load = System::load_average().ok().map(|load| Reading::new("load_average", load.one));
        used.map(|used| Reading::usage("cpu", used)).into_iter().chain(load).collect()
    }

    fn memory(&mut self) -> Vec<Reading> {
        self.system.refresh_memory_specifics(MemoryRefreshKind::everything());
        let share = |used: u64, total: u64| (total > 0).then(|| used as f64 / total as f64);
        let total = self.system.total_memory();
        let machine = share(total.saturating_sub(self.system.available_memory()), total);
        let used = self.container.memory_usage().or(machine).map(|used| Reading::usage("memory", used));
        let swap = share(self.system.used_swap(), self.system.total_swap());
        used.into_iter().chain(swap.map(|used| Reading::new("swap_usage", used))).collect()
    }

    fn disks(&mut self) -> Vec<Reading> {
        self.disks.refresh(true);
        let mut seen = Vec::new();
        let disks = self.disks.iter().filter(|disk| disk.total_space() > 0 && !disk.is_read_only());
        let disks = disks.filter_map(|disk| {
            // Report a disk with several mount points only once.
            let device = (disk.name().to_owned(), disk.total_space());
            if seen.contains(&device) {
                return None;
            }
            seen.push(device);
            let used = 1.0 - disk.available_space() as f64 / disk.total_space() as f64;
            Some(Reading::usage("disk", used).with_tag("mount", disk.mount_point().display().to_string()))
        });
        disks.collect()
    }

    fn network(&mut self, elapsed: Option<f64>) -> Vec<Reading> {
        self.networks.refresh(true);
        let Some(elapsed) = elapsed else { return Vec::new() };
        let interfaces = self.networks.iter().filter(|(name, _)| *name != "lo");
        let rates = interfaces.flat_map(|(name, data)| {
            [("network_receive", data.received()), ("network_transmit", data.transmitted())].map(
                |(metric, bytes)| {
                    Reading::new(metric, bytes as f64 / elapsed).with_tag("interface", name.to_string_lossy())
                },
            )
        });
        rates.collect()
    }

    fn temperatures(&mut self) -> Vec<Reading> {
        self.components.refresh(true);
        let readings = self.components.iter().filter_map(|component| {
            let celsius = component.temperature().filter(|celsius| celsius.is_finite())?;
            Some(Reading::new("temperature", f64::from(celsius)).with_tag("sensor", component.label()))
        });
        readings.collect()
    }

    /// Returns up to `limit` processes in descending order of their CPU usage since the previous call.
    pub fn processes(&mut self, limit: usize) -> Vec<ProcessUse> {
        let kind = ProcessRefreshKind::nothing().with_cpu().with_memory().without_tasks();
        self.system.refresh_processes_specifics(ProcessesToUpdate::All, true, kind);
        let mut processes: Vec<_> = self.system.processes().values().collect();
        processes.sort_by(|a, b| b.cpu_usage().total_cmp(&a.cpu_usage()).then(b.memory().cmp(&a.memory())));
        let top = processes.into_iter().take(limit).map(|process| ProcessUse {
            pid: process.pid().as_u32(),
            name: process.name().to_string_lossy().into_owned(),
            cores: f64::from(process.cpu_usage()) / 100.0,
            memory: process.memory(),
        });
        top.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collector_reports_memory_and_cpu() {
        let mut collector = Collector::new().unwrap();
        let first = collector.read(0);
        let busy = std::time::Instant::now();
        while busy.elapsed() < sysinfo::MINIMUM_CPU_UPDATE_INTERVAL {
            std::hint::spin_loop();
        }
        let second = collector.read(250_000);
        let used = |readings: &[Reading], resource: &str| {
            let matching =
                readings.iter().find(|reading| reading.tags.iter().any(|(_, value)| value == resource));
            matching.map(|reading| reading.value)
        };
        assert!(used(&first, "memory").is_some_and(|used| used > 0.0 && used < 1.0), "{first:?}");
        assert_eq!(used(&first, "cpu"), None, "CPU usage needs a second reading");
        assert!(used(&second, "cpu").is_some_and(|used| used > 0.0 && used <= 1.0), "{second:?}");
        assert!(collector.processes(1000).iter().any(|process| process.pid == std::process::id()));
    }
}
