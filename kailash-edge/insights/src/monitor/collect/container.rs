//! Reads the limits and resource usage of a container from its cgroup.

use std::{fs, path::PathBuf};

use crate::monitor::limits::{cores_v1, cores_v2, memory_limit, memory_used};

/// The mount point of a container's own cgroup.
pub(super) const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// Reads the cgroup of this process.
pub(super) struct CgroupReader {
    root: PathBuf,
    /// The time of the last reading and the CPU time at that point, both in microseconds.
    last_cpu_time: Option<(i64, f64)>,
}

impl CgroupReader {
    pub(super) fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into(), last_cpu_time: None }
    }

    /// Reads the first of the files `names` that exists; cgroup versions 2 and 1 use different names.
    fn read(&self, names: [&str; 2]) -> Option<String> {
        names.iter().find_map(|name| fs::read_to_string(self.root.join(name)).ok())
    }

    /// Returns the memory limit in bytes, if there is one.
    pub(super) fn memory_limit(&self) -> Option<u64> {
        memory_limit(&self.read(["memory.max", "memory/memory.limit_in_bytes"])?)
    }

    /// Returns the fraction of the memory limit in use; `None` without a limit.
    pub(super) fn memory_usage(&self) -> Option<f64> {
        let limit = self.memory_limit()?;
        let usage = self.read(["memory.current", "memory/memory.usage_in_bytes"])?;
        let stat = self.read(["memory.stat", "memory/memory.stat"]).unwrap_or_default();
        Some(memory_used(&usage, &stat)? as f64 / limit.max(1) as f64)
    }

    /// Returns the CPU limit in cores, if there is one.
    fn cores(&self) -> Option<f64> {
        let v1 = |name| fs::read_to_string(self.root.join("cpu").join(name)).ok();
        match fs::read_to_string(self.root.join("cpu.max")) {
            Ok(limit) => cores_v2(&limit),
            Err(_) => cores_v1(&v1("cpu.cfs_quota_us")?, &v1("cpu.cfs_period_us")?),
        }
    }

    /// Returns the accumulated CPU time in microseconds.
    fn cpu_time(&self) -> Option<f64> {
        if let Ok(stat) = fs::read_to_string(self.root.join("cpu.stat"))
            && let Some(usage) = stat.lines().find_map(|line| line.strip_prefix("usage_usec "))
        {
            return usage.trim().parse().ok();
        }
        let nanos = fs::read_to_string(self.root.join("cpuacct/cpuacct.usage")).ok()?;
        nanos.trim().parse::<f64>().ok().map(|nanos| nanos / 1000.0)
    }

    /// Returns the fraction of the CPU limit used since the previous call; `None` on the first call or without a limit.
    pub(super) fn cpu_usage(&mut self, now: i64) -> Option<f64> {
        let cores = self.cores()?;
        let time = self.cpu_time()?;
        let (previous_at, previous) = self.last_cpu_time.replace((now, time))?;
        let elapsed = now.saturating_sub(previous_at);
        (elapsed > 0).then(|| (time - previous).max(0.0) / elapsed as f64 / cores)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_relative_to_the_limits_in_both_cgroup_versions() {
        let v2 = [
            ("memory.max", "1000\n"),
            ("memory.current", "600\n"),
            ("memory.stat", "inactive_file 100\n"),
            ("cpu.max", "50000 100000\n"),
        ];
        let v1 = [
            ("memory/memory.limit_in_bytes", "1000\n"),
            ("memory/memory.usage_in_bytes", "500\n"),
            ("cpu/cpu.cfs_quota_us", "50000\n"),
            ("cpu/cpu.cfs_period_us", "100000\n"),
        ];
        let times = [
            ("cpu.stat", ["usage_usec 1000000\n", "usage_usec 1250000\n"]),
            ("cpuacct/cpuacct.usage", ["1000000000\n", "1250000000\n"]),
        ];
        for (files, (time, [first, second])) in [v2, v1].into_iter().zip(times) {
            let folder = tempfile::tempdir().unwrap();
            let write = |name: &str, text: &str| {
                let path = folder.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            };
            files.iter().for_each(|(name, text)| write(name, text));
            write(time, first);
            let mut container = CgroupReader::new(folder.path());
            assert_eq!(container.memory_usage(), Some(0.5));
            assert_eq!(container.cpu_usage(0), None);
            write(time, second);
            assert_eq!(container.cpu_usage(1_000_000), Some(0.5), "a quarter of a second of half a core");
            assert_eq!(container.cpu_usage(1_000_000), None, "no time passed");
        }
    }

    #[test]
    fn container_without_limits_reports_no_usage() {
        let folder = tempfile::tempdir().unwrap();
        let mut container = CgroupReader::new(folder.path());
        assert_eq!((container.memory_usage(), container.cpu_usage(0)), (None, None));
        fs::write(folder.path().join("memory.max"), "max\n").unwrap();
        fs::write(folder.path().join("cpu.max"), "max 100000\n").unwrap();
        assert_eq!((container.memory_usage(), container.cpu_usage(1)), (None, None));
    }
}
