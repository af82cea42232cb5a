//! The supervisor thread that spawns, monitors and kills one worker process.
//!
//! Each worker needs a dedicated thread for two reasons. Landlock confines a thread and its children, so the thread
//! that spawns a confined worker must do nothing else. Also, the kernel kills a worker when its spawning thread exits,
//! so no worker outlives this process. Other programs do not ask the kernel for that, and get a [`Watchdog`].

use std::ffi::OsString;
use std::io::{self, Read};
use std::path::Path;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use tokio::sync::oneshot;

use super::interpreter::Interpreter;
use super::watchdog::Watchdog;
use super::{PythonError, Sandbox, sandbox};

/// The Python program of a worker. Its parts share one namespace.
const HARNESS: &str = concat!(
    include_str!("harness/plain.py"),
    "\n\n",
    include_str!("harness/values.py"),
    "\n\n",
    include_str!("harness/run.py"),
    "\n\n",
    include_str!("harness/environment.py"),
    "\n\n",
    include_str!("harness/failures.py"),
    "\n\n",
    include_str!("harness/seal.py"),
    "\n\n",
    include_str!("harness/main.py"),
);

/// The fixed part of a worker's environment. It disables the thread pools of numeric libraries and the per-thread allocator
/// arenas, which would count against the memory limit.
const ENVIRONMENT: [(&str, &str); 6] = [
    ("LANG", "C.UTF-8"),
    ("PYTHONDONTWRITEBYTECODE", "1"),
    ("OMP_NUM_THREADS", "1"),
    ("OPENBLAS_NUM_THREADS", "1"),
    ("MKL_NUM_THREADS", "1"),
    ("MALLOC_ARENA_MAX", "2"),
];

/// The number and interval of polls for a worker that closed its pipe to exit. Waiting preserves its own exit status,
/// which a kill would replace.
const EXIT_POLLING: (u32, Duration) = (50, Duration::from_millis(2));
/// The maximum size of the startup stderr output that is read.
const MAX_STDERR_BYTES: u64 = 4096;

/// A handle to a worker process. Dropping it kills and reaps the process.
#[derive(Debug)]
pub(crate) struct ProcessSupervisor {
    pid: u32,
    commands: Sender<SupervisorCommand>,
    exit_status: Option<oneshot::Receiver<ProcessExit>>,
}

/// How a process has ended.
#[derive(Debug)]
pub(crate) struct ProcessExit {
    pub(crate) is_success: bool,
    /// The status, and the last line that a worker wrote while it started.
    pub(crate) text: String,
}

/// A spawned worker process and its pipes.
pub(crate) struct SpawnedProcess {
    pub(crate) supervisor: ProcessSupervisor,
    pub(crate) stdin: ChildStdin,
    pub(crate) stdout: ChildStdout,
}

enum SupervisorCommand {
    Kill,
    AwaitExit,
}

impl ProcessSupervisor {
    /// Calls `spawn` on a new thread. The process must lead a process group of its own.
    pub(crate) async fn start<E: From<io::Error> + Send + 'static>(
        spawn: impl FnOnce() -> Result<Child, E> + Send + 'static,
    ) -> Result<SpawnedProcess, E> {
        Self::start_on_thread(spawn, false).await
    }

    /// Like [`Self::start`], for a program that must not outlive this process and does not see to that itself.
    pub(crate) async fn start_watched(
        spawn: impl FnOnce() -> io::Result<Child> + Send + 'static,
    ) -> io::Result<SpawnedProcess> {
        Self::start_on_thread(spawn, true).await
    }

    async fn start_on_thread<E: From<io::Error> + Send + 'static>(
        spawn: impl FnOnce() -> Result<Child, E> + Send + 'static,
        is_watched: bool,
    ) -> Result<SpawnedProcess, E> {
        let (commands, command_rx) = mpsc::channel();
        let (start_tx, started) = oneshot::channel();
        let (exit_tx, exit_status) = oneshot::channel();
        std::thread::Builder::new().name("kailash-python".into()).spawn(move || match spawn() {
            Ok(mut child) => {
                let _watchdog = if is_watched { Watchdog::join(child.id()) } else { None };
                let start = (child.id(), child.stdin.take(), child.stdout.take());
                if start_tx.send(Ok(start)).is_err() {
                    tracing::debug!(
                        target: "kailash_nodes::code::python::supervisor",
                        "python worker start was cancelled"
                    );
                }
                let status = supervise(child, &command_rx);
                if exit_tx.send(status).is_err() {
                    tracing::trace!(
                        target: "kailash_nodes::code::python::supervisor",
                        "python worker exit status was discarded"
                    );
                }
            }
            Err(error) => {
                if start_tx.send(Err(error)).is_err() {
                    tracing::debug!(
                        target: "kailash_nodes::code::python::supervisor",
                        "python worker start was cancelled"
                    );
                }
            }
        })?;
        let (pid, stdin, stdout) = started
            .await
            .map_err(|_| io::Error::other("the supervisor thread exited before the worker started"))??;
        let supervisor = Self { pid, commands, exit_status: Some(exit_status) };
        match (stdin, stdout) {
            (Some(stdin), Some(stdout)) => Ok(SpawnedProcess { supervisor, stdin, stdout }),
            _ => Err(io::Error::other("the worker has no pipes").into()),
        }
    }

    /// Returns the process id, which is not reused while the supervisor exists.
    pub(super) fn pid(&self) -> u32 {
        self.pid
    }

    /// Kills the process and waits for it to exit.
    pub(super) async fn kill(&mut self) {
        self.send_command(SupervisorCommand::Kill).await;
    }

    /// Sends SIGTERM to the process and its children.
    pub(crate) fn interrupt(&self) {
        use rustix::process::{Pid, Signal, kill_process_group};
        // The id of a reaped process may belong to another.
        let group =
            i32::try_from(self.pid).ok().and_then(Pid::from_raw).filter(|_| self.exit_status.is_some());
        if let Some(Err(error)) = group.map(|group| kill_process_group(group, Signal::TERM)) {
            tracing::debug!(target: "kailash_nodes::code::python::supervisor", %error, "cannot signal a process");
        }
    }

    /// Waits briefly for a process that closed its pipe to exit, then kills it. Returns its exit status.
    pub(crate) async fn await_exit(&mut self) -> ProcessExit {
        self.send_command(SupervisorCommand::AwaitExit).await
    }

    async fn send_command(&mut self, command: SupervisorCommand) -> ProcessExit {
        if self.commands.send(command).is_err() {
            tracing::debug!(
                target: "kailash_nodes::code::python::supervisor",
                pid = self.pid,
                "python worker has already exited"
            );
        }
        let exit = match self.exit_status.take() {
            Some(exit_status) => exit_status.await.ok(),
            None => None,
        };
        exit.unwrap_or_else(|| ProcessExit { is_success: false, text: "unknown exit status".to_owned() })
    }
}

/// Returns those of the variables `names` that this process has.
pub(crate) fn inherited_variables(names: &[&'static str]) -> Vec<(&'static str, OsString)> {
    names.iter().filter_map(|name| Some((*name, std::env::var_os(name)?))).collect()
}

/// Spawns a worker in `folder`. A restricted one confines the calling thread too.
pub(super) fn spawn_worker(
    interpreter: &Interpreter,
    confinement: Sandbox,
    folder: &Path,
) -> Result<Child, PythonError> {
    // Restricted code can write no temporary file.
    let inherited: &[&str] = if confinement == Sandbox::Trusted { &["TMPDIR", "TZ"] } else { &["TZ"] };
    let mut command = Command::new(&interpreter.executable);
    command
        .args(["-I", "-B", "-X", "utf8", "-c", HARNESS])
        .env_clear()
        .envs(ENVIRONMENT)
        .envs(inherited_variables(inherited))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    #[cfg(unix)]
    {
        use std::os::unix::process::CommandExt;
        command.current_dir(folder).process_group(0);
    }
    if confinement == Sandbox::Restricted {
        sandbox::confine_this_thread(interpreter)?;
    }
    Ok(command.spawn()?)
}

/// Waits for a command, terminates the process and returns its exit status.
fn supervise(mut child: Child, commands: &Receiver<SupervisorCommand>) -> ProcessExit {
    if let Ok(SupervisorCommand::AwaitExit) = commands.recv() {
        for _ in 0..EXIT_POLLING.0 {
            if has_exited(&mut child) {
                break;
            }
            // No further command arrives, so this only sleeps.
            if commands.recv_timeout(EXIT_POLLING.1).is_ok() {
                break;
            }
        }
    }
    let stderr = child.stderr.take();
    let status = kill_and_reap(&mut child);
    let is_success = status.as_ref().is_ok_and(std::process::ExitStatus::success);
    let status = match status {
        Ok(status) => status.to_string(),
        Err(error) => format!("unknown exit status: {error}"),
    };
    let text = match stderr.map(last_line) {
        Some(line) if !line.is_empty() => format!("{status}: {line}"),
        _ => status,
    };
    ProcessExit { is_success, text }
}

/// Returns whether the process has exited. Does not reap it, so its id is not reused.
#[cfg(unix)]
fn has_exited(child: &mut Child) -> bool {
    use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    !matches!(waitid(WaitId::Pid(Pid::from_child(child)), options), Ok(None))
}

#[cfg(not(unix))]
fn has_exited(child: &mut Child) -> bool {
    !matches!(child.try_wait(), Ok(None))
}

/// Kills the process group and reaps the process.
fn kill_and_reap(child: &mut Child) -> io::Result<std::process::ExitStatus> {
    #[cfg(unix)]
    {
        use rustix::process::{Signal, kill_process_group};
        // The group exists as long as the worker is not reaped, or has other members.
        if let Err(error) = kill_process_group(rustix::process::Pid::from_child(child), Signal::KILL) {
            tracing::trace!(
                target: "kailash_nodes::code::python::supervisor",
                %error,
                "cannot kill the process group of the python worker"
            );
        }
    }
    child.kill()?;
    child.wait()
}

/// Returns the last stderr line that the worker wrote during startup. It closes the pipe once it is ready.
fn last_line(stderr: ChildStderr) -> String {
    let mut output = Vec::new();
    if let Err(error) = stderr.take(MAX_STDERR_BYTES).read_to_end(&mut output) {
        tracing::debug!(
            target: "kailash_nodes::code::python::supervisor",
            %error,
            "cannot read the stderr of the python worker"
        );
    }
    String::from_utf8_lossy(&output).trim_end().lines().last().unwrap_or_default().to_owned()
}
