//! The kernel's counters of a process and of a disk.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

use anyhow::{Context, Result};

/// Returns the number after `name` in the file `/proc/PID/FILE`.
fn proc_field(pid: u32, file: &str, name: &str) -> Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(value.with_context(|| format!("/proc/{pid}/{file} lacks `{name}`"))?.parse()?)
}

/// The resident memory of a process in MB.
#[derive(Clone, Copy)]
pub(crate) struct ResidentMemory {
    pub(crate) anonymous: f64,
    /// Mostly code, which the kernel can drop and read again.
    pub(crate) file_backed: f64,
}

impl ResidentMemory {
    pub(crate) fn of(pid: u32) -> Result<Self> {
        let megabytes = |name| proc_field(pid, "status", name).map(|kibibytes| kibibytes * 1024.0 / 1e6);
        Ok(Self { anonymous: megabytes("RssAnon:")?, file_backed: megabytes("RssFile:")? })
    }

    pub(crate) fn total(self) -> f64 {
        self.anonymous + self.file_backed
    }
}

/// Returns the CPU time that a process has used, in seconds.
pub(crate) fn cpu_seconds(pid: u32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // Fields 14 and 15 of proc(5), in ticks of 10 ms. Field 2, the name, may contain spaces.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    Ok(fields.skip(11).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()? / 100.0)
}

/// Returns the bytes of file contents that a process has caused to be written.
pub(crate) fn process_write_bytes(pid: u32) -> Result<f64> {
    proc_field(pid, "io", "write_bytes:")
}

/// Returns the bytes that all processes have written to the block device of `folder`, if it has one. They include the
/// journal and the metadata of the file system.
pub(crate) fn disk_write_bytes(folder: &Path) -> Option<f64> {
    rustix::fs::syncfs(fs::File::open(folder).ok()?).ok()?;
    let device = fs::metadata(folder).ok()?.dev();
    let major = rustix::fs::major(device);
    let minor = rustix::fs::minor(device);
    let stat = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    Some(stat.split_whitespace().nth(6)?.parse::<f64>().ok()? * 512.0)
}
