//! A child process with its CPU and memory counters, killed on drop.

use std::{
    fs::{self, File},
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use crate::BenchResult;

/// Length of a kernel clock tick: `USER_HZ` is 100 on Linux.
const TICK: Duration = Duration::from_millis(10);

pub(crate) struct Process {
    child: Child,
    /// Whether the process has been reaped.
    exited: bool,
}

/// The memory of a process, in MB.
#[derive(Clone, Copy)]
pub(crate) struct Memory {
    /// Resident memory.
    pub(crate) resident: f64,
    /// Resident memory that is not backed by the program or other files.
    pub(crate) anonymous: f64,
    /// Peak resident memory.
    pub(crate) max: f64,
}

impl Process {
    /// Starts `command` and appends its output to `log`.
    pub(crate) fn start(command: &mut Command, log: &Path) -> BenchResult<Self> {
        let log = File::options().create(true).append(true).open(log)?;
        let child = command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .map_err(|error| format!("{}: {error}", command.get_program().display()))?;
        Ok(Self { child, exited: false })
    }

    /// Sends SIGKILL without waiting.
    pub(crate) fn kill(&mut self) -> BenchResult {
        Ok(self.child.kill()?)
    }

    /// Waits until the process exits.
    pub(crate) fn wait(&mut self) -> BenchResult {
        self.child.wait()?;
        self.exited = true;
        Ok(())
    }

    /// Returns the user and system CPU time of the process.
    pub(crate) fn cpu(&self) -> BenchResult<Duration> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.child.id()))?;
        // Fields 14 and 15 of proc(5). Field 2, the name, may contain spaces.
        let after_name = stat.rsplit(')').next().unwrap_or_default();
        let ticks = after_name.split_whitespace().skip(11).take(2).map(str::parse::<u32>);
        Ok(TICK * ticks.sum::<Result<u32, _>>()?)
    }

    pub(crate) fn memory(&self) -> BenchResult<Memory> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let megabytes = |name: &str| -> BenchResult<f64> {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            let line = line.ok_or_else(|| format!("no {name}"))?;
            Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? / 1024.0)
        };
        Ok(Memory { resident: megabytes("VmRSS:")?, anonymous: megabytes("RssAnon:")?, max: megabytes("VmHWM:")? })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if !self.exited {
            // The process may have exited already.
            drop(self.child.kill());
            drop(self.child.wait());
        }
    }
}
