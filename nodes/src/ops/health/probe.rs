//! The HTTP, TCP, disk and process probes.

use std::path::Path;

use kailash_core::{Error, ErrorKind, Map, Result, node::Context};
use kailash_nodes_kit::policy::NodePolicy;
use rustix::{fs::statvfs, process::test_kill_process};

use super::target::{HealthProbe, PidSource};

/// The services that probes need.
#[derive(Clone)]
pub(super) struct HealthProber {
    pub(super) policy: NodePolicy,
    #[cfg(feature = "http")]
    pub(super) http: crate::http::HttpClient,
}

impl HealthProber {
    /// Probes a target and returns its details if it is healthy.
    ///
    /// # Errors
    /// The reason why the target is unhealthy.
    pub(super) async fn probe(&self, check: HealthProbe, cx: &Context) -> Result<Map> {
        match check {
            HealthProbe::Http { url, expected } => self.http(&url, &expected, cx).await,
            HealthProbe::Tcp { address } => tcp(&address, &self.policy).await,
            HealthProbe::Disk { path, min_free_bytes, min_free_percent } => {
                cx.blocking(move || disk(&path, min_free_bytes, min_free_percent)).await
            }
            HealthProbe::Process(pid) => cx.blocking(move || process(&pid)).await,
        }
    }

    #[cfg(feature = "http")]
    async fn http(&self, url: &str, expected: &[u16], cx: &Context) -> Result<Map> {
        let status = kailash_nodes_net::http::probe(&self.http, url, cx).await?;
        let is_healthy =
            if expected.is_empty() { (200..300).contains(&status) } else { expected.contains(&status) };
        if is_healthy {
            return Ok(Map::from_iter([("status_code".into(), status.into())]));
        }
        Err(unhealthy("health.status", format!("the server returned status {status}")))
    }

    #[cfg(not(feature = "http"))]
    async fn http(&self, _: &str, _: &[u16], _: &Context) -> Result<Map> {
        Err(Error::new(ErrorKind::Unavailable, "health.http", "this build has no HTTP support"))
    }
}

async fn tcp(address: &str, policy: &NodePolicy) -> Result<Map> {
    match policy.connect(address, 0).await? {
        Ok(_) => Ok(Map::new()),
        Err(error) => Err(unhealthy("health.connect", format!("cannot connect: {error}"))),
    }
}

/// Checks the free space of the file system at `path`. Blocks.
fn disk(path: &Path, min_free_bytes: u64, min_free_percent: f64) -> Result<Map> {
    let stat = statvfs(path).map_err(|error| Error::io(path, error.into()))?;
    let free = stat.f_bavail * stat.f_frsize;
    let total = stat.f_blocks * stat.f_frsize;
    #[expect(clippy::cast_precision_loss, reason = "a percentage needs no more digits")]
    let percent = if total == 0 { 0.0 } else { free as f64 * 100.0 / total as f64 };
    if free < min_free_bytes || percent < min_free_percent {
        return Err(unhealthy("health.disk", format!("only {free} bytes ({percent:.1} %) are free")));
    }
    Ok(Map::from_iter([
        ("free_bytes".into(), free.into()),
        ("total_bytes".into(), total.into()),
        ("free_percent".into(), percent.into()),
    ]))
}

/// Checks that the process exists. Blocks.
fn process(pid: &PidSource) -> Result<Map> {
    let number = match pid {
        PidSource::Number(number) => *number,
        PidSource::File(path) => {
            let text = std::fs::read_to_string(path).map_err(|error| Error::io(path, error))?;
            let number = text.trim().parse::<i32>().ok().filter(|number| *number > 0);
            number.ok_or_else(|| {
                unhealthy("health.pid", format!("{} does not contain a process id", path.display()))
            })?
        }
    };
    let id = rustix::process::Pid::from_raw(number).ok_or_else(|| Error::internal("a process id of 0"))?;
    match test_kill_process(id) {
        // `EPERM` means that the process exists but belongs to another user.
        Ok(()) | Err(rustix::io::Errno::PERM) => Ok(Map::from_iter([("pid".into(), number.into())])),
        Err(_) => Err(unhealthy("health.process", format!("process {number} is not running"))),
    }
}

fn unhealthy(code: &'static str, message: String) -> Error {
    Error::new(ErrorKind::Unavailable, code, message)
}
