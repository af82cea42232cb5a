//! Runs workers and drivers as child processes, by re-executing the test binary.

use std::{
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::Arc,
};

use kailash_runtime::{Queue, Worker, WorkerSettings, testing::override_format};
use rustix::process::{Pid, Signal, kill_process};
use tokio_util::sync::CancellationToken;

use super::{
    LEASE,
    effect_log::{EffectLog, registry_with_edition, services},
};

/// A worker or a driver in a child process, which exits with the test process.
pub(crate) struct ChildProcess(Child);

/// The options of a worker process.
#[derive(Clone, Copy)]
pub(crate) struct WorkerOptions {
    pub(crate) concurrency: usize,
    pub(crate) attempts: u32,
    /// The factor by which its nodes are slowed down.
    pub(crate) slowness: u32,
    /// The comma-separated queues that it serves, each with the same concurrency.
    pub(crate) queues: &'static str,
    /// The offset of its major format version.
    pub(crate) major_offset: i32,
    /// The version of the node type `Edition` in this worker.
    pub(crate) edition: u32,
}

impl Default for WorkerOptions {
    fn default() -> Self {
        Self { concurrency: 4, attempts: 100, slowness: 1, queues: "default", major_offset: 0, edition: 1 }
    }
}

impl ChildProcess {
    /// Spawns a worker for the broker at `url`, whose nodes write to the effect log in `file`.
    pub(crate) fn spawn_worker(url: &str, file: &std::path::Path, options: WorkerOptions) -> Self {
        let vars = [
            ("CONCURRENCY", options.concurrency.to_string()),
            ("ATTEMPTS", options.attempts.to_string()),
            ("SLOWNESS", options.slowness.to_string()),
            ("MAJORS_LATER", options.major_offset.to_string()),
            ("EDITION", options.edition.to_string()),
            ("QUEUES", options.queues.to_owned()),
            ("URL", url.to_owned()),
            ("WORLD", file.display().to_string()),
        ];
        Self::spawn_test(module_path!(), "worker_process", vars)
    }

    /// Spawns this binary to run the ignored test `name` of `module`, and passes `vars` in the environment.
    pub(crate) fn spawn_test(
        module: &str,
        name: &str,
        vars: impl IntoIterator<Item = (&'static str, String)>,
    ) -> Self {
        let (_, module) = module.split_once("::").expect("a module of the program");
        let mut command = Command::new(std::env::current_exe().expect("this program"));
        command.args([&format!("{module}::{name}"), "--exact", "--ignored", "--nocapture"]);
        command.envs(vars.into_iter().map(|(key, value)| (format!("TOLD_{key}"), value)));
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        Self(command.spawn().expect("the process starts"))
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Returns the resident memory of the process, in MB.
    pub(crate) fn resident_mb(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("it has memory");
        line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") / 1024
    }

    /// Whether the process has exited.
    pub(crate) fn has_exited(&mut self) -> bool {
        self.0.try_wait().expect("a child process").is_some()
    }

    /// Sends a signal to the process.
    pub(crate) fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.pid()).ok().and_then(Pid::from_raw).expect("a process");
        kill_process(pid, signal).expect("it runs");
    }

    /// Kills the process with `SIGKILL`.
    pub(crate) fn kill(mut self) {
        self.0.kill().expect("it runs");
        self.0.wait().expect("it ends");
    }

    /// Stops the process gracefully and waits for it to exit.
    pub(crate) fn stop(mut self) {
        drop(self.0.stdin.take());
        assert!(self.0.wait().expect("it ends").success(), "a stopped process exits successfully");
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // A process that has already exited only needs to be reaped.
        if !self.has_exited() {
            self.0.kill().expect("it runs");
            self.0.wait().expect("it ends");
        }
    }
}

/// Reads an option that the parent process has passed.
pub(crate) fn child_option<T: std::str::FromStr>(name: &str) -> T {
    let value = std::env::var(format!("TOLD_{name}")).expect("the parent process sets the option");
    value.parse().ok().expect("the option is valid")
}

/// Returns a token that is cancelled when the parent process closes stdin or exits.
pub(crate) fn stop_on_stdin_close() -> CancellationToken {
    let stop = CancellationToken::new();
    let ended = stop.clone();
    std::thread::spawn(move || {
        std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).expect("a pipe");
        ended.cancel();
    });
    stop
}

/// Not a test: the entry point of the worker process that other tests spawn.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs a worker until its stdin closes"]
async fn worker_process() {
    override_format(child_option("MAJORS_LATER"));
    let effects = EffectLog::new(&child_option::<PathBuf>("WORLD"), child_option("SLOWNESS"));
    let queue = |name: &str| Queue { name: name.into(), concurrency: child_option("CONCURRENCY") };
    let settings = WorkerSettings {
        queues: child_option::<String>("QUEUES").split(',').map(queue).collect(),
        lease: LEASE,
        attempts: child_option("ATTEMPTS"),
        ..WorkerSettings::default()
    };
    let url = child_option::<String>("URL");
    let registry = Arc::new(registry_with_edition(child_option("EDITION")));
    let worker = Worker::connect(&url, settings, registry, services(&effects)).await;
    worker.expect("the broker is reachable").run(stop_on_stdin_close()).await.expect("it works");
}
