//! Reads the machine, by sysinfo.

use std::path::Path;

use kailash_core::{Error, ErrorKind, Result};
use sysinfo::{
    Components, CpuRefreshKind, Disks, MemoryRefreshKind, Networks, ProcessRefreshKind, ProcessesToUpdate,
    System,
};

use super::{Reading, battery, container};

/// Reads the machine, again and again: rates are those since the last time.
pub struct Collector {
    system: System,
    disks: Disks,
    networks: Networks,
    components: Components,
    container: container::Container,
    /// When it was read last, in microseconds since the epoch.
    before: Option<i64>,
}

/// What a process takes.
#[derive(Clone, Debug, PartialEq)]
pub struct ProcessUse {
    /// Its number.
    pub pid: u32,
    /// Its name.
    pub name: String,
    /// Cores in use, 1 for one whole core.
    pub cores: f64,
    /// Memory in bytes.
    pub memory: u64,
}

fn unread(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Unavailable, "monitor.system", format!("the system cannot be read: {error}"))
}

/// The memory that this process may use, in bytes: that of the machine, or the limit of its control group if that is less.
/// None if neither is known.
#[must_use]
pub fn usable_memory() -> Option<u64> {
    let machine = System::new().ok().map(|mut system| {
        system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
        system.total_memory()
    });
    let limit = container::Container::new(container::ROOT).memory_limit();
    machine.into_iter().chain(limit).filter(|bytes| *bytes > 0).min()
}

impl Collector {
    /// One that has read nothing yet.
    ///
    /// # Errors
    /// Code `monitor.system` on a system that sysinfo does not know.
    pub fn new() -> Result<Self> {
        Ok(Self {
            system: System::new().map_err(unread)?,
            disks: Disks::new().map_err(unread)?,
            networks: Networks::new().map_err(unread)?,
            components: Components::new().map_err(unread)?,
            container: container::Container::new(container::ROOT),
            before: None,
        })
    }

    /// Reads the machine at `now`, in microseconds since the epoch. It blocks for a few milliseconds. Rates, and the use of processors,
    /// come from the second time on.
    pub fn read(&mut self, now: i64) -> Vec<Reading> {
        let passed = self.before.replace(now).map(|before| now.saturating_sub(before) as f64 / 1e6);
        let mut readings = self.processor(now, passed.is_some());
        readings.extend(self.memory());
        readings.extend(self.disks());
        readings.extend(self.network(passed.filter(|passed| *passed > 0.0)));
        readings.extend(self.temperatures());
        readings.extend(battery::read(Path::new(battery::SUPPLIES)));
        readings
    }

    fn processor(&mut self, now: i64, is_known: bool) -> Vec<Reading> {
        self.system.refresh_cpu_specifics(CpuRefreshKind::nothing().with_usage());
        let machine = f64::from(self.system.global_cpu_usage()) / 100.0;
        let used = self.container.processor(now).or(is_known.then_some(machine));
        let load = System::load_average().ok().map(|load| Reading::new("load_average", load.one));
        used.map(|used| Reading::used("cpu", used)).into_iter().chain(load).collect()
    }

    fn memory(&mut self) -> Vec<Reading> {
        self.system.refresh_memory_specifics(MemoryRefreshKind::everything());
        let share = |used: u64, all: u64| (all > 0).then(|| used as f64 / all as f64);
        let all = self.system.total_memory();
        let machine = share(all.saturating_sub(self.system.available_memory()), all);
        let used = self.container.memory().or(machine).map(|used| Reading::used("memory", used));
        let swap = share(self.system.used_swap(), self.system.total_swap());
        used.into_iter().chain(swap.map(|used| Reading::new("swap_usage", used))).collect()
    }

    fn disks(&mut self) -> Vec<Reading> {
        self.disks.refresh(true);
        let mut seen = Vec::new();
        let disks = self.disks.iter().filter(|disk| disk.total_space() > 0 && !disk.is_read_only());
        let disks = disks.filter_map(|disk| {
            // Mounted at several places it is the same disk.
            let device = (disk.name().to_owned(), disk.total_space());
            if seen.contains(&device) {
                return None;
            }
            seen.push(device);
            let used = 1.0 - disk.available_space() as f64 / disk.total_space() as f64;
            Some(Reading::used("disk", used).of("mount", disk.mount_point().display().to_string()))
        });
        disks.collect()
    }

    fn network(&mut self, passed: Option<f64>) -> Vec<Reading> {
        self.networks.refresh(true);
        let Some(passed) = passed else { return Vec::new() };
        let interfaces = self.networks.iter().filter(|(name, _)| *name != "lo");
        let rates = interfaces.flat_map(|(name, data)| {
            [("network_receive", data.received()), ("network_transmit", data.transmitted())].map(
                |(metric, bytes)| {
                    Reading::new(metric, bytes as f64 / passed).of("interface", name.to_string_lossy())
                },
            )
        });
        rates.collect()
    }

    fn temperatures(&mut self) -> Vec<Reading> {
        self.components.refresh(true);
        let known = self.components.iter().filter_map(|component| {
            let celsius = component.temperature().filter(|celsius| celsius.is_finite())?;
            Some(Reading::new("temperature", f64::from(celsius)).of("sensor", component.label()))
        });
        known.collect()
    }

    /// The `most` processes that use the most of the processors, the greatest first. Their use is that since the last time.
    pub fn processes(&mut self, most: usize) -> Vec<ProcessUse> {
        let kind = ProcessRefreshKind::nothing().with_cpu().with_memory().without_tasks();
        self.system.refresh_processes_specifics(ProcessesToUpdate::All, true, kind);
        let mut processes: Vec<_> = self.system.processes().values().collect();
        processes.sort_by(|one, other| {
            other.cpu_usage().total_cmp(&one.cpu_usage()).then(other.memory().cmp(&one.memory()))
        });
        let told = processes.into_iter().take(most).map(|process| ProcessUse {
            pid: process.pid().as_u32(),
            name: process.name().to_string_lossy().into_owned(),
            cores: f64::from(process.cpu_usage()) / 100.0,
            memory: process.memory(),
        });
        told.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_tells_its_memory_and_processor() {
        let mut collector = Collector::new().unwrap();
        let first = collector.read(0);
        let busy = std::time::Instant::now();
        while busy.elapsed() < sysinfo::MINIMUM_CPU_UPDATE_INTERVAL {
            std::hint::spin_loop();
        }
        let second = collector.read(250_000);
        let used = |readings: &[Reading], resource: &str| {
            let told =
                readings.iter().find(|reading| reading.tags.iter().any(|(_, value)| value == resource));
            told.map(|reading| reading.value)
        };
        assert!(used(&first, "memory").is_some_and(|used| used > 0.0 && used < 1.0), "{first:?}");
        assert_eq!(used(&first, "cpu"), None, "nothing is known before the second time");
        assert!(used(&second, "cpu").is_some_and(|used| used > 0.0 && used <= 1.0), "{second:?}");
        assert!(collector.processes(1000).iter().any(|process| process.pid == std::process::id()));
    }
}
