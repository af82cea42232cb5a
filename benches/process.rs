//! A host in a child process.
//!
//! The benches cannot use the fixture of the tests, because that would switch on the feature `testing` of the core in
//! the program that they measure.

use std::{
    fs::{self, File},
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use tokio::net::TcpStream;

/// The time within which a server must accept connections.
pub const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A host that is killed, as `kill -9` does, when this is dropped.
pub struct HostProcess {
    child: Child,
    /// The port of its API on loopback.
    pub port: u16,
}

impl HostProcess {
    /// Starts `command`, which serves at `port`, and appends its stderr to the file `log`.
    ///
    /// # Errors
    /// The log cannot be opened, or the program cannot be started.
    pub fn spawn(command: &mut Command, port: u16, log: &Path) -> Result<Self> {
        let file = File::options().create(true).append(true).open(log)?;
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(file).spawn()?;
        Ok(Self { child, port })
    }

    /// Like [`Self::spawn`], but returns as soon as the process accepts connections.
    ///
    /// # Errors
    /// The process exits, or does not listen within [`START_TIMEOUT`].
    pub async fn serve(command: &mut Command, port: u16, log: &Path) -> Result<Self> {
        let started = Instant::now();
        let mut host = Self::spawn(command, port, log)?;

        while TcpStream::connect(("127.0.0.1", port)).await.is_err() {
            let is_starting = host.child.try_wait()?.is_none() && started.elapsed() < START_TIMEOUT;
            ensure!(is_starting, "{command:?} has not started:\n{}", fs::read_to_string(log)?);
            std::thread::yield_now();
        }
        Ok(host)
    }

    /// Returns the process id.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for HostProcess {
    fn drop(&mut self) {
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}
