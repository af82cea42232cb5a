//! Test helpers: worker and host processes that use a private Redis.

use kailash_test_support::{host::HostProcess, process::ChildProcess, redis::RedisServer};

use crate::cli::support::Folder;

/// A worker process, which is killed on drop.
pub(crate) struct WorkerProcess {
    child: ChildProcess,
    /// The URL of its metrics, if it serves them.
    pub(crate) metrics: Option<String>,
}

impl WorkerProcess {
    /// Starts a worker in `folder` and waits until it accepts tasks.
    pub(crate) fn start(folder: &Folder, redis: &RedisServer, arguments: &[&str]) -> Self {
        let mut command = folder.command(&[&["worker"], arguments].concat());
        let mut child = ChildProcess::start(command.env("KAILASH_REDIS", redis.url()));
        child.expect_line("kailash works as ");
        Self { metrics: child.find_line("metrics are at "), child }
    }

    /// Sends SIGTERM and returns the exit code.
    pub(crate) fn stop(mut self) -> Option<i32> {
        self.child.signal("-TERM");
        self.child.wait().unwrap().code()
    }
}

/// Starts a host in `folder` that sends nodes to workers.
pub(crate) fn start_host(folder: &Folder, redis: &RedisServer, settings: &[String]) -> HostProcess {
    let mut command =
        folder.command(&["serve", "--listen", "127.0.0.1:0", "--set", "runs.runtime=distributed"]);
    command.args(settings.iter().flat_map(|setting| ["--set", setting]));
    HostProcess::serve(folder, command.env("KAILASH_REDIS", redis.url()))
}
