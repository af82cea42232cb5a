//! Process 1 of a container: runs the command as its child, passes signals on, and reaps orphans.
//!
//! The kernel drops the signals for which process 1 has no handler, and makes it the parent of every orphan. The
//! command cannot reap those itself, because it would take the exit status of its own children from their owners.

use std::{
    env,
    io::{self, IsTerminal},
    os::unix::process::CommandExt,
    process::{Command, ExitCode},
};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, wait};
use tokio::signal::unix::{SignalKind, signal};

use crate::local::executor::block_on;

/// What a shell adds to the number of the signal that has ended a process.
const SIGNAL_STATUS: i32 = 128;

/// Supervises the command if this is process 1, and returns its exit status.
pub(crate) fn supervise() -> Option<Result<ExitCode>> {
    // Without /proc, the program cannot find itself.
    let program = getpid().is_init().then(env::current_exe)?.ok()?;
    let mut arguments = env::args_os();
    let mut command = Command::new(program);
    command.arg0(arguments.next()?).args(arguments);
    Some(block_on(run(command)).and_then(|status| status.context("cannot run the command as a child")))
}

async fn run(mut command: Command) -> io::Result<ExitCode> {
    let mut child_ended = signal(SignalKind::child())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    let child = Pid::from_child(&command.spawn()?);
    loop {
        let received = tokio::select! {
            _ = child_ended.recv() => None,
            _ = terminate.recv() => Some(Signal::TERM),
            // A terminal sends Ctrl-C to the child too, which would take a second one as a demand to exit at once.
            _ = interrupt.recv() => (!io::stdout().is_terminal()).then_some(Signal::INT),
            _ = hang_up.recv() => Some(Signal::HUP),
        };
        received.into_iter().try_for_each(|received| kill_process(child, received))?;
        while let Some((ended, status)) = wait(WaitOptions::NOHANG)? {
            if ended == child {
                let code =
                    status.exit_status().or(status.terminating_signal().map(|number| SIGNAL_STATUS + number));
                return Ok(code
                    .and_then(|code| u8::try_from(code).ok())
                    .map_or(ExitCode::FAILURE, ExitCode::from));
            }
        }
    }
}
