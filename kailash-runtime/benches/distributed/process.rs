//! The child processes of the benchmark: Redis and workers. Each is killed on drop.

use std::{
    net::TcpStream,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use kailash_core::testing::reserve_address;

use crate::BenchResult;

pub(crate) struct RedisProcess {
    child: Child,
    port: u16,
    _folder: tempfile::TempDir,
}

pub(crate) struct WorkerProcess(Child);

impl RedisProcess {
    pub(crate) fn start() -> BenchResult<Self> {
        let folder = tempfile::tempdir_in(".")?;
        let port = reserve_address().port();
        let child = Command::new("redis-server")
            .args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", ""])
            .args(["--appendonly", "yes", "--appendfsync", "everysec"])
            .current_dir(folder.path())
            .stdout(Stdio::null())
            .spawn()
            .map_err(|error| format!("redis-server: {error}"))?;
        let redis = Self { child, port, _folder: folder };
        let started = Instant::now();
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            if started.elapsed() > Duration::from_secs(10) {
                return Err("redis-server did not start".into());
            }
            std::thread::yield_now();
        }
        Ok(redis)
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://127.0.0.1:{}/0", self.port)
    }

    pub(crate) fn cpu(&self) -> BenchResult<f64> {
        cpu(self.child.id())
    }
}

/// Spawns workers that serve all queues.
pub(crate) fn spawn_workers(redis: &RedisProcess, count: usize) -> BenchResult<Vec<WorkerProcess>> {
    let spawn = |_| {
        let mut command = Command::new(std::env::current_exe()?);
        Ok(WorkerProcess(command.args(["worker", &redis.url()]).stdout(Stdio::null()).spawn()?))
    };
    (0..count).map(spawn).collect()
}

impl WorkerProcess {
    pub(crate) fn cpu(&self) -> BenchResult<f64> {
        cpu(self.0.id())
    }

    pub(crate) fn resident_mb(&self) -> BenchResult<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).ok_or("no VmRSS")?;
        Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? / 1024.0)
    }
}

/// Returns the CPU time of a process in seconds, from fields 14 and 15 of proc(5) (ticks of 10 ms).
pub(crate) fn cpu(process: u32) -> BenchResult<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let ticks = after_name.split_whitespace().skip(11).take(2).map(str::parse::<f64>);
    Ok(ticks.sum::<Result<f64, _>>()? / 100.0)
}

impl Drop for RedisProcess {
    fn drop(&mut self) {
        kill(&mut self.child);
    }
}

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        kill(&mut self.0);
    }
}

fn kill(child: &mut Child) {
    // The process may have exited already.
    drop(child.kill());
    drop(child.wait());
}
