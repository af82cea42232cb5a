//! A process of `kailash serve` or `kailash edge start` with its own data folder.

use std::{
    fs::File,
    io::{Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use kailash_test_support::{free_address, wait::Wait};
use rustix::process::Signal;
use serde_json::Value as Json;
use tokio::{
    process::{Child, Command},
    time::Instant,
};

use super::process::{self, state};
use crate::http_client;

/// A host whose process can be started, paused and killed.
pub(crate) struct HostProcess {
    pub(crate) name: String,
    pub(crate) data: PathBuf,
    /// Its API, as `http://host:port`.
    pub(crate) url: String,
    /// The program of another release, to run instead of the one under test.
    pub(crate) program: Option<String>,
    pub(crate) settings: Vec<String>,
    is_device: bool,
    /// The wrapper program and the environment of the process.
    pub(crate) launcher: Launcher,
    pub(super) child: Option<Child>,
}

/// Defines how the process of a host is started.
#[derive(Clone, Debug, Default)]
pub(crate) struct Launcher {
    /// A wrapper program with its arguments, which precede the command of the host.
    pub(crate) wrapper: Vec<String>,
    /// Environment variables.
    pub(crate) env: Vec<(String, String)>,
}

impl HostProcess {
    pub(super) fn new(root: &Path, name: &str, settings: Vec<String>, launcher: Launcher) -> Self {
        let data = root.join(name);
        std::fs::create_dir_all(&data).unwrap();
        let url = format!("http://{}", free_address());
        Self {
            name: name.into(),
            data,
            url,
            program: None,
            settings,
            is_device: false,
            launcher,
            child: None,
        }
    }

    /// A host without a cluster, not yet started.
    pub(crate) fn standalone(root: &Path, settings: &[&str], launcher: Launcher) -> Self {
        Self::new(root, "alone", settings.iter().map(|setting| (*setting).to_owned()).collect(), launcher)
    }

    /// A hub, not yet started.
    pub(crate) fn hub(root: &Path) -> Self {
        // Any key of `[devices]` makes a host a hub.
        Self::new(root, "hub", vec!["devices.sync=true".into()], Launcher::default())
    }

    /// A device, not yet started.
    pub(crate) fn device(root: &Path) -> Self {
        Self { is_device: true, ..Self::new(root, "device", Vec::new(), Launcher::default()) }
    }

    /// Starts the process and returns its id.
    pub(crate) fn start(&mut self) -> u32 {
        assert!(self.child.is_none(), "{} is already running", self.name);
        let log = File::options().create(true).append(true).open(self.data.with_extension("log")).unwrap();
        let program = self.program.as_deref().unwrap_or(env!("CARGO_BIN_EXE_kailash")).to_owned();
        let arguments: Vec<String> = self.launcher.wrapper.iter().cloned().chain([program]).collect();
        let mut command = Command::new(&arguments[0]);
        command.args(&arguments[1..]);
        let address = self.url.trim_start_matches("http://");
        if self.is_device {
            let (_, port) = address.rsplit_once(':').unwrap();
            command.args(["edge", "-d"]).arg(&self.data).args(["start", "-p", port]);
        } else {
            command.args(["serve", "--data"]).arg(&self.data).args(["--listen", address]);
        }
        // Hosts are killed so often that innocent runs would be quarantined. Earlier releases lack the key.
        if self.program.is_none() {
            command.args(["--set", "runs.max_crashes=0"]);
        }
        for setting in &self.settings {
            command.args(["--set", setting]);
        }
        command.envs(self.launcher.env.iter().cloned()).env_remove("RUST_LOG");
        command.kill_on_drop(true).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let child = command.spawn().unwrap();
        let pid = child.id().unwrap();
        self.child = Some(child);
        pid
    }

    /// Returns the process id.
    pub(crate) fn pid(&self) -> u32 {
        self.child.as_ref().and_then(Child::id).expect("the host is running")
    }

    /// Returns whether the process is alive.
    pub(crate) fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| child.try_wait().unwrap().is_none())
    }

    /// Returns whether the test has started the process and not yet stopped it.
    pub(crate) fn has_child(&self) -> bool {
        self.child.is_some()
    }

    /// Kills the process, as `kill -9` does.
    pub(crate) async fn kill(&mut self) {
        let mut child = self.child.take().expect("the host is running");
        child.start_kill().unwrap();
        let status = child.wait().await.unwrap();
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(9), "{status}");
    }

    /// Stops the process with SIGTERM and asserts a clean exit.
    pub(crate) async fn terminate(&mut self) {
        let mut child = self.child.take().expect("the host is running");
        process::signal(child.id().unwrap(), Signal::TERM);
        let status = child.wait().await.unwrap();
        assert!(status.success(), "{} {status}\n{}", self.name, self.log());
    }

    /// Pauses the process with SIGSTOP.
    pub(crate) fn pause(&self) {
        process::signal(self.pid(), Signal::STOP);
        while state(self.pid()) != 'T' {
            std::thread::yield_now();
        }
    }

    /// Resumes the process with SIGCONT.
    pub(crate) fn resume(&self) {
        assert_eq!(state(self.pid()), 'T', "the process is paused");
        process::signal(self.pid(), Signal::CONT);
    }

    /// Waits for the process to exit by itself. Returns whether it did within `limit`.
    pub(crate) async fn exits_within(&mut self, limit: Duration) -> bool {
        let child = self.child.as_mut().expect("the host was started");
        let exited = tokio::time::timeout(limit, child.wait()).await.is_ok();
        if exited {
            self.child = None;
        }
        exited
    }

    /// Returns the log of the host.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.data.with_extension("log")).unwrap_or_default()
    }

    /// Returns the size of the log in bytes.
    pub(crate) fn log_size(&self) -> u64 {
        std::fs::metadata(self.data.with_extension("log")).map_or(0, |file| file.len())
    }

    /// Returns what the host has logged since its log had `size` bytes.
    pub(crate) fn log_since(&self, size: u64) -> String {
        let mut bytes = Vec::new();
        if let Ok(mut file) = File::open(self.data.with_extension("log")) {
            file.seek(SeekFrom::Start(size)).and_then(|_| file.read_to_end(&mut bytes)).unwrap();
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Waits until the log contains `text`, and returns the whole log.
    pub(crate) async fn wait_for_log(&self, text: &str) -> String {
        self.wait(text).some(async || Some(self.log()).filter(|log| log.contains(text))).await
    }

    /// Starts a wait whose timeout shows the log of this host.
    pub(crate) fn wait<'a>(&'a self, description: &'a str) -> Wait<'a> {
        Wait::new(description).logs(|| format!("{}:\n{}", self.name, self.log()))
    }

    /// Returns the cluster status that the host reports, or `None` if it does not respond.
    pub(crate) async fn status(&self) -> Option<Json> {
        let client = http_client::with_timeout(Duration::from_secs(3));
        let response = client.get(format!("{}/cluster", self.url)).send().await.ok()?;
        response.json().await.ok()
    }

    /// Waits until the cluster status satisfies `condition`. Returns the status and how long that took.
    pub(crate) async fn wait_for_status(
        &self,
        description: &str,
        condition: impl Fn(&Json) -> bool,
    ) -> (Json, Duration) {
        let started = Instant::now();
        let is_reached = |status: &Option<Json>| status.as_ref().is_some_and(&condition);
        let status = self.wait(description).value(async || self.status().await, is_reached).await;
        (status.unwrap(), started.elapsed())
    }
}
