//! Measures the load of this host on demand: CPU, memory, and the free space for its data.

use std::{
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kailash_edge::{
    directory::HostLoad,
    monitor::collect::{Collector, Reading},
};
use kailash_host_base::config::Config;
use kailash_runtime::task;
use tokio::{sync::Mutex, time::Instant};

/// The time for which a sample is reused.
const MAX_AGE: Duration = Duration::from_secs(1);

/// The shortest and the longest time that CPU usage covers. Less is noise, and more hides the present load.
const MIN_CPU_WINDOW: Duration = Duration::from_millis(250);
const MAX_CPU_WINDOW: Duration = Duration::from_secs(30);

/// The longest wait for a sample, since a network file system can block a measurement indefinitely.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// Measures the load of this host. Clones share their samples.
#[derive(Clone)]
pub(crate) struct LoadProbe(Arc<Mutex<LoadSampler>>);

struct LoadSampler {
    data: PathBuf,
    reports_cpu: bool,
    created: Instant,
    /// Created by the first sample, off the async threads.
    collector: Option<Collector>,
    latest: Option<(Instant, HostLoad)>,
}

impl LoadProbe {
    /// Creates a probe. It measures nothing until it is asked.
    pub(crate) fn new(config: &Config) -> Self {
        let data = config.host.data.clone();
        Self(Arc::new(Mutex::new(LoadSampler {
            data,
            reports_cpu: config.placement.report_cpu,
            created: Instant::now(),
            collector: None,
            latest: None,
        })))
    }

    /// Returns the load, without round trips. What cannot be measured is `None`. CPU usage covers the time since the
    /// previous sample. Without a recent one, this takes [`MIN_CPU_WINDOW`].
    pub(crate) async fn sample(&self) -> HostLoad {
        let sample = async {
            // The blocking task owns the lock, so at most one thread waits for a disk that hangs.
            let mut sampler = Arc::clone(&self.0).lock_owned().await;
            if let Some((_, load)) = sampler.latest.as_ref().filter(|(at, _)| at.elapsed() < MAX_AGE) {
                return Some(load.clone());
            }
            // A host without a CPU figure would look idle, and attract the work of those that have one.
            if sampler.needs_cpu_baseline() {
                let read_baseline = move || {
                    sampler.read();
                    sampler
                };
                sampler = task::spawn_blocking(read_baseline).await.ok()?;
                tokio::time::sleep(MIN_CPU_WINDOW).await;
            }
            task::spawn_blocking(move || sampler.measure()).await.ok()
        };
        tokio::time::timeout(MAX_WAIT, sample).await.ok().flatten().unwrap_or_default()
    }
}

impl LoadSampler {
    fn needs_cpu_baseline(&self) -> bool {
        self.reports_cpu && self.latest.as_ref().is_none_or(|(at, _)| at.elapsed() >= MAX_CPU_WINDOW)
    }

    /// Takes a new sample. Blocks.
    fn measure(&mut self) -> HostLoad {
        let readings = self.read();
        let mut load = HostLoad::default();
        load.cpu = usage(&readings, "cpu").filter(|_| self.reports_cpu);
        load.memory = usage(&readings, "memory");
        load.free_disk_bytes = DiskSpace::of(&self.data).map(|disk| disk.free_bytes);
        self.latest = Some((Instant::now(), load.clone()));
        load
    }

    fn read(&mut self) -> Vec<Reading> {
        if self.collector.is_none() {
            self.collector = Collector::new().ok();
        }
        // The collector only subtracts these times from each other.
        let now = i64::try_from(self.created.elapsed().as_micros()).unwrap_or(i64::MAX);
        self.collector.as_mut().map(|collector| collector.read(now)).unwrap_or_default()
    }
}

fn usage(readings: &[Reading], resource: &str) -> Option<f64> {
    let is_match =
        |reading: &&Reading| reading.tags.iter().any(|(tag, value)| *tag == "resource" && value == resource);
    readings.iter().find(is_match).map(|reading| reading.value).filter(|share| share.is_finite())
}

/// The size of a file system, and the part of it that an unprivileged process can still use.
pub struct DiskSpace {
    /// Tells one file system from another.
    pub device: u64,
    /// Its size.
    pub total_bytes: u64,
    /// The part that is free.
    pub free_bytes: u64,
}

impl DiskSpace {
    /// Measures the file system that holds `folder`, or will hold it once it is created. Blocks.
    #[must_use]
    pub fn of(folder: &Path) -> Option<Self> {
        let folder = std::path::absolute(folder).ok()?;
        let existing = folder.ancestors().find(|path| path.exists())?;
        let device = existing.metadata().ok()?.dev();

        let stat = rustix::fs::statvfs(existing).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Some(Self { device, total_bytes: bytes(stat.f_blocks), free_bytes: bytes(stat.f_bavail) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the next sample that was measured in time.
    async fn measured(probe: &LoadProbe) -> HostLoad {
        loop {
            let load = probe.sample().await;
            if load != HostLoad::default() {
                return load;
            }
        }
    }

    #[tokio::test]
    async fn first_sample_has_memory_disk_and_cpu() {
        let folder = tempfile::tempdir().unwrap();
        let mut config = Config::default();
        config.host.data = folder.path().join("not/yet/created");
        let probe = LoadProbe::new(&config);
        let first = measured(&probe).await;
        assert!(first.memory.is_some_and(|share| share > 0.0 && share <= 1.0), "{first:?}");
        let total = DiskSpace::of(folder.path()).unwrap().total_bytes;
        assert!(first.free_disk_bytes.is_some_and(|free| free > 0 && free <= total), "{first:?}");
        assert!(first.cpu.is_some_and(|share| (0.0..=1.0).contains(&share)), "{first:?}");
    }

    #[tokio::test]
    async fn cpu_is_left_out_if_the_config_says_so() {
        let mut config = Config::default();
        config.placement.report_cpu = false;
        let probe = LoadProbe::new(&config);
        let mut sampler = probe.0.lock().await;
        for load in [sampler.measure(), sampler.measure()] {
            assert!(load.cpu.is_none() && load.memory.is_some(), "{load:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn probe_reuses_a_recent_sample_and_does_not_wait_for_a_blocked_one() {
        let probe = LoadProbe::new(&Config::default());
        let mut recent = HostLoad::default();
        recent.cpu = Some(0.25);
        let mut blocked = probe.0.lock().await;
        assert_eq!(probe.sample().await, HostLoad::default());
        blocked.latest = Some((Instant::now(), recent.clone()));
        drop(blocked);
        assert_eq!(probe.sample().await, recent);
    }
}
