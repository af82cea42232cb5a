//! Worker processes and their Redis, for takeover tests with distributed runs.

use std::{os::unix::net::UnixStream, path::Path, process::Stdio};

use tempfile::TempDir;
use tokio::{
    process::{Child, Command},
    time::{Instant, sleep},
};

/// A private Redis and its workers, which are killed on drop.
pub(super) struct WorkerFleet {
    pub(super) url: String,
    _processes: Vec<Child>,
    _folder: TempDir,
}

impl WorkerFleet {
    /// Starts `count` workers, each with a lease of one second.
    pub(super) async fn start(count: usize) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        let server =
            ["--port", "0", "--save", "", "--appendonly", "no", "--unixsocket", "socket", "--dir", "."];
        let mut processes = vec![spawn(Command::new("redis-server").args(server), folder.path())];
        let started = Instant::now();
        while UnixStream::connect(&socket).is_err() {
            assert!(
                started.elapsed().as_secs() < 10,
                "redis-server does not start; install the package redis-server"
            );
            sleep(std::time::Duration::from_millis(10)).await;
        }
        let url = format!("redis+unix://{}", socket.display());
        for _ in 0..count {
            let mut worker = Command::new(env!("CARGO_BIN_EXE_kailash"));
            worker.args(["worker", "--lease", "1", "--concurrency", "16"]).env("KAILASH_REDIS", &url);
            processes.push(spawn(&mut worker, folder.path()));
        }
        Self { url, _processes: processes, _folder: folder }
    }
}

fn spawn(command: &mut Command, folder: &Path) -> Child {
    let command = command.current_dir(folder).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}
