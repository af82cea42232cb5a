//! Finds what runs the program, and restarts it.

use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    process::{self, Command},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};

use crate::terminal::term::err;

/// How long a restarted unit must keep its process. Without `Type=notify`, that is its only sign of readiness.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Something that can restart with another program.
pub(super) enum ServiceControl {
    Unit(String),
    /// A shell command that succeeds once the service is ready.
    Script(String),
}

impl ServiceControl {
    /// Returns the system units whose main process is one of `processes`.
    pub(super) fn units_of(processes: &[u32]) -> Vec<Self> {
        let unit_of = |process: &u32| {
            let groups = fs::read_to_string(entry(*process, "cgroup")).ok()?;
            let unit = groups.split(['/', '\n']).rfind(|name| name.ends_with(".service"))?;
            (main_process(unit)? == *process).then(|| Self::Unit(unit.to_owned()))
        };
        processes.iter().filter_map(unit_of).collect()
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "it waits for the absence of an event, and no other task runs"
    )]
    pub(super) fn restart(&self) -> Result<()> {
        let (Self::Unit(name) | Self::Script(name)) = self;
        // The terminal may be gone, and the upgrade must still end.
        drop(writeln!(err(), "restarting: {name}"));
        match self {
            Self::Script(script) => ensure!(succeeds("sh", &["-c", script])?, "`{script}` has failed"),
            Self::Unit(unit) => {
                // A program that keeps failing may have used up the starts of its unit.
                succeeds("systemctl", &["reset-failed", unit])?;
                let started =
                    succeeds("systemctl", &["restart", unit])?.then(|| main_process(unit)).flatten();
                thread::sleep(SETTLE_TIME);
                let is_ready = started.is_some() && started == main_process(unit);
                ensure!(is_ready, "{unit} has not become ready; see `journalctl --unit {unit}`");
            }
        }
        Ok(())
    }
}

/// Returns the other processes that run a file which has since been replaced by the one at `program`.
pub(super) fn outdated_processes(program: &Path) -> Vec<u32> {
    let mut replaced = program.as_os_str().to_owned();
    replaced.push(" (deleted)");
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter(|id| {
        *id != process::id() && fs::read_link(entry(*id, "exe")).is_ok_and(|file| file == replaced)
    })
    .collect()
}

fn entry(process: u32, name: &str) -> PathBuf {
    format!("/proc/{process}/{name}").into()
}

fn main_process(unit: &str) -> Option<u32> {
    let shown =
        Command::new("systemctl").args(["show", "--value", "--property=MainPID", unit]).output().ok()?;
    String::from_utf8_lossy(&shown.stdout).trim().parse().ok().filter(|id| *id != 0)
}

fn succeeds(program: &str, arguments: &[&str]) -> Result<bool> {
    let status = Command::new(program).args(arguments).stdout(io::stderr()).status();
    Ok(status.with_context(|| format!("cannot run `{program}`"))?.success())
}
