//! What a container may use, and what it does use, as its control group tells.

use std::{fs, path::PathBuf};

use crate::monitor::limits::{cores_v1, cores_v2, memory_limit, memory_used};

/// Where a container finds its own control group.
pub(super) const ROOT: &str = "/sys/fs/cgroup";

/// The control group of this process.
pub(super) struct Container {
    root: PathBuf,
    /// When the time on processors was read last, and what it was; both in microseconds.
    before: Option<(i64, f64)>,
}

impl Container {
    pub(super) fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into(), before: None }
    }

    /// The first of the files `names` that is there: version 2 and version 1 have other ones.
    fn read(&self, names: [&str; 2]) -> Option<String> {
        names.iter().find_map(|name| fs::read_to_string(self.root.join(name)).ok())
    }

    /// How much memory it may use, in bytes; none if there is no limit.
    pub(super) fn memory_limit(&self) -> Option<u64> {
        memory_limit(&self.read(["memory.max", "memory/memory.limit_in_bytes"])?)
    }

    /// The share of its memory that is in use; none if it has no limit.
    pub(super) fn memory(&self) -> Option<f64> {
        let limit = self.memory_limit()?;
        let usage = self.read(["memory.current", "memory/memory.usage_in_bytes"])?;
        let stat = self.read(["memory.stat", "memory/memory.stat"]).unwrap_or_default();
        Some(memory_used(&usage, &stat)? as f64 / limit.max(1) as f64)
    }

    /// How many cores it may use; none if there is no limit.
    fn cores(&self) -> Option<f64> {
        let v1 = |name| fs::read_to_string(self.root.join("cpu").join(name)).ok();
        match fs::read_to_string(self.root.join("cpu.max")) {
            Ok(limit) => cores_v2(&limit),
            Err(_) => cores_v1(&v1("cpu.cfs_quota_us")?, &v1("cpu.cfs_period_us")?),
        }
    }

    /// The time that it had on processors, in microseconds.
    fn time(&self) -> Option<f64> {
        if let Ok(stat) = fs::read_to_string(self.root.join("cpu.stat"))
            && let Some(usage) = stat.lines().find_map(|line| line.strip_prefix("usage_usec "))
        {
            return usage.trim().parse().ok();
        }
        let nanos = fs::read_to_string(self.root.join("cpuacct/cpuacct.usage")).ok()?;
        nanos.trim().parse::<f64>().ok().map(|nanos| nanos / 1000.0)
    }

    /// The share of its cores that was in use since it was asked last; none at first, and without a limit.
    pub(super) fn processor(&mut self, now: i64) -> Option<f64> {
        let (cores, time) = (self.cores()?, self.time()?);
        let (then, before) = self.before.replace((now, time))?;
        let passed = now.saturating_sub(then);
        (passed > 0).then(|| (time - before).max(0.0) / passed as f64 / cores)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_tell_shares_of_what_the_container_may_use() {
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
            let mut container = Container::new(folder.path());
            assert_eq!(container.memory(), Some(0.5));
            assert_eq!(container.processor(0), None);
            write(time, second);
            assert_eq!(container.processor(1_000_000), Some(0.5), "a quarter of a second of half a core");
            assert_eq!(container.processor(1_000_000), None, "no time passed");
        }
    }

    #[test]
    fn without_limits_the_machine_counts() {
        let folder = tempfile::tempdir().unwrap();
        let mut container = Container::new(folder.path());
        assert_eq!((container.memory(), container.processor(0)), (None, None));
        fs::write(folder.path().join("memory.max"), "max\n").unwrap();
        fs::write(folder.path().join("cpu.max"), "max 100000\n").unwrap();
        assert_eq!((container.memory(), container.processor(1)), (None, None));
    }
}
