//! Ends the process group of a program when this process ends, even by SIGKILL.
//!
//! The kernel's own signal for that must be requested between `fork` and `exec`, which needs unsafe code, and it would
//! not reach the program's children. So a shell joins the group, and waits for the end of a pipe that only this process
//! holds open.

use std::{
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
};

/// An orderly stop sends SIGTERM to the whole group, which the program may ignore.
const SCRIPT: &str = "trap '' HUP INT TERM; read -r never; kill -s KILL 0";

/// The shell that watches one group. Dropping it kills what is left of that group.
pub(super) struct Watchdog(Child);

impl Watchdog {
    /// Starts to watch the group that the process `leader` leads, which must not be reaped yet.
    pub(super) fn join(leader: u32) -> Option<Self> {
        let shell = Command::new("/bin/sh")
            .args(["-c", SCRIPT, "kailash-watchdog"])
            .env_clear()
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(i32::try_from(leader).ok()?)
            .spawn();

        match shell {
            Ok(shell) => Some(Self(shell)),
            Err(error) => {
                tracing::warn!(target: "kailash::print", %error, "cannot start /bin/sh, so a program may outlive this process");
                None
            }
        }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // `wait` closes the pipe first.
        drop(self.0.wait());
    }
}
