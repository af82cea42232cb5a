//! Test helpers: a private Redis on a Unix socket, and worker and host processes that use it.

use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use crate::cli::support::{CommandOutput, Folder, signal};

/// Time that the server may take to start.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);

/// A Redis server that stops when this is dropped.
pub(crate) struct RedisServer {
    child: Child,
    folder: Folder,
}

impl RedisServer {
    /// Starts a server without persistence. It exits when its stdin pipe closes, so it never outlives this process.
    pub(crate) fn start() -> Self {
        let folder = Folder::new();
        let server = "redis-server --port 0 --save '' --appendonly no --unixsocket socket --dir . >log";
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{server} & read -r _; kill $!; wait $!")]);
        command.current_dir(folder.path(".")).stdin(Stdio::piped()).stdout(Stdio::null());
        let child = command.spawn().expect("the shell starts");
        let started = Instant::now();
        while std::os::unix::net::UnixStream::connect(folder.path("socket")).is_err() {
            assert!(
                started.elapsed() < STARTUP_TIMEOUT,
                "redis-server does not start; install the package redis-server"
            );
            std::thread::yield_now();
        }
        Self { child, folder }
    }

    /// Returns the URL of the server's socket.
    pub(crate) fn url(&self) -> String {
        format!("redis+unix://{}", self.folder.path("socket").display())
    }

    /// Runs a command with `redis-cli` and returns its output.
    pub(crate) fn command(&self, arguments: &[&str]) -> String {
        let socket = self.folder.path("socket");
        let output = Command::new("redis-cli").arg("-s").arg(socket).args(arguments).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        self.child.wait().unwrap();
    }
}

/// A worker process, which is killed on drop unless the test has stopped it.
pub(crate) struct WorkerProcess {
    child: Option<Child>,
    /// The URL of its metrics, if it serves them.
    pub(crate) metrics: Option<String>,
}

impl WorkerProcess {
    /// Starts a worker in `folder` and waits until it accepts tasks.
    pub(crate) fn start(folder: &Folder, redis: &RedisServer, arguments: &[&str]) -> Self {
        let mut command = folder.command(&[&["worker"], arguments].concat());
        let mut child = command.env("KAILASH_REDIS", redis.url()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let mut worker = Self { child: Some(child), metrics: None };
        let mut is_ready = |line: String| {
            worker.metrics =
                line.strip_prefix("metrics are at ").map(str::to_owned).or(worker.metrics.take());
            line.starts_with("kailash works as ")
        };
        assert!(lines.any(|line| is_ready(line.unwrap())), "the worker starts");
        // Drain stderr, because a full pipe would block the process.
        std::thread::spawn(move || lines.for_each(drop));
        worker
    }

    /// Sends SIGTERM and waits for the exit.
    pub(crate) fn stop(mut self) -> CommandOutput {
        let child = self.child.take().unwrap();
        signal(&child, "-TERM");
        CommandOutput::from_output(child.wait_with_output().unwrap())
    }
}

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }
}

/// A host process that sends nodes to workers. It is killed on drop unless the test has stopped it.
pub(crate) struct HostProcess {
    child: Child,
    pub(crate) url: String,
}

impl HostProcess {
    /// Starts a host in `folder` with these settings and waits until it serves.
    pub(crate) fn start(folder: &Folder, redis: &RedisServer, settings: &[String]) -> Self {
        let settings = settings.iter().flat_map(|setting| ["--set", setting]);
        let arguments = ["serve", "--listen", "127.0.0.1:0", "--set", "runs.runtime=distributed"];
        let mut command = folder.command(&arguments.into_iter().chain(settings).collect::<Vec<_>>());
        let mut child = command.env("KAILASH_REDIS", redis.url()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let url = lines.find_map(|line| Some(line.unwrap().strip_prefix("kailash serves ")?.to_owned()));
        std::thread::spawn(move || lines.for_each(drop));
        Self { child, url: url.expect("the host starts") }
    }

    /// Sends SIGTERM and waits for the exit.
    #[cfg(feature = "otlp")]
    pub(crate) fn stop(mut self) {
        signal(&self.child, "-TERM");
        assert!(self.child.wait().unwrap().success());
    }
}

impl Drop for HostProcess {
    fn drop(&mut self) {
        if self.child.try_wait().unwrap().is_none() {
            self.child.kill().unwrap();
            self.child.wait().unwrap();
        }
    }
}
