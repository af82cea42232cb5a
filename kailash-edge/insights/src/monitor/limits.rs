//! Parses the resource limits of a container from its cgroup files.
//!
//! Inside a container, `/proc` describes the whole machine. The effective limits are in `/sys/fs/cgroup`. Its two
//! versions differ in file names and in how they express "no limit" (Linux: Documentation/admin-guide/cgroup-v2.rst and
//! cgroup-v1/).

/// Parses `cpu.max` (version 2: `"200000 100000"`, `"max 100000"`) into cores; `None` if there is no limit.
#[must_use]
pub fn cores_v2(cpu_max: &str) -> Option<f64> {
    let mut fields = cpu_max.split_whitespace();
    let quota = fields.next()?.parse().ok()?;
    cores(quota, fields.next().map_or(Some(100_000), |period| period.parse().ok())?)
}

/// Parses `cpu.cfs_quota_us` and `cpu.cfs_period_us` (version 1: -1 for no limit) into cores.
#[must_use]
pub fn cores_v1(quota: &str, period: &str) -> Option<f64> {
    cores(quota.trim().parse().ok()?, period.trim().parse().ok()?)
}

fn cores(quota: i64, period: i64) -> Option<f64> {
    (quota > 0 && period > 0).then(|| quota as f64 / period as f64)
}

/// Parses `memory.max` (version 2) or `memory.limit_in_bytes` (version 1) into bytes; `None` if there is no limit.
#[must_use]
pub fn memory_limit(text: &str) -> Option<u64> {
    // Version 1 expresses "no limit" as the largest whole number of pages.
    text.trim().parse().ok().filter(|bytes| *bytes < 1 << 60)
}

/// Returns the working set in bytes: `memory.current` (version 2) or `memory.usage_in_bytes` (version 1), minus the
/// reclaimable file pages in `memory.stat`.
#[must_use]
pub fn memory_used(usage: &str, stat: &str) -> Option<u64> {
    let usage: u64 = usage.trim().parse().ok()?;
    let field = |name: &str| {
        let mut lines = stat.lines().filter_map(|line| line.split_once(' '));
        lines.find(|(field, _)| *field == name).and_then(|(_, bytes)| bytes.trim().parse::<u64>().ok())
    };
    // In version 1, `inactive_file` counts only this group, without its descendants.
    let files = field("total_inactive_file").or_else(|| field("inactive_file"));
    Some(usage.saturating_sub(files.unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_limit_is_parsed_in_both_cgroup_versions() {
        assert_eq!(cores_v2("150000 100000\n"), Some(1.5));
        assert_eq!(cores_v2("max 100000\n"), None);
        assert_eq!(cores_v2("50000"), Some(0.5));
        assert_eq!(cores_v1("50000\n", "100000\n"), Some(0.5));
        assert_eq!(cores_v1("-1\n", "100000\n"), None);
        assert_eq!(cores_v1("100", "0"), None);
        assert_eq!(cores_v2(""), None);
    }

    #[test]
    fn memory_limit_is_parsed_in_both_cgroup_versions() {
        assert_eq!(memory_limit("536870912\n"), Some(536_870_912));
        assert_eq!(memory_limit("max\n"), None);
        assert_eq!(memory_limit("9223372036854771712\n"), None);
    }

    #[test]
    fn reclaimable_pages_do_not_count_as_used() {
        let stat = "anon 100\nfile 900\ninactive_file 300\nactive_file 600\n";
        assert_eq!(memory_used("1000\n", stat), Some(700));
        assert_eq!(memory_used("1000", "inactive_file 1\ntotal_inactive_file 400"), Some(600));
        assert_eq!(memory_used("100", "inactive_file 400"), Some(0));
        assert_eq!(memory_used("1000", ""), Some(1000));
        assert_eq!(memory_used("no number", stat), None);
    }
}
