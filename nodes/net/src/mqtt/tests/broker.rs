//! A Mosquitto test broker on a free local port, with a temporary folder.

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
    process::Stdio,
    sync::{Arc, Mutex},
};

use kailash_core::testing::reserve_address;
use kailash_test_support::wait::wait_until;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
    sync::watch,
};

use super::MqttClients;

/// A broker that runs until it is dropped.
pub(super) struct TestBroker {
    pub(super) port: u16,
    pub(super) folder: tempfile::TempDir,
    pub(super) clients: MqttClients,
    settings: String,
    process: Child,
    log: BrokerLog,
}

/// The log output of a broker.
#[derive(Clone)]
struct BrokerLog {
    lines: Arc<Mutex<Vec<String>>>,
    count: watch::Receiver<usize>,
}

/// Finds a program of the package `mosquitto`, which `tests/slow tools` installs.
fn find_program(name: &str) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/usr/sbin".into(), "/usr/local/sbin".into()]);
    let found = folders.map(|folder| folder.join(name)).find(|path| path.is_file());
    found.unwrap_or_else(|| panic!("`{name}` is needed: install the package mosquitto (tests/slow tools)"))
}

impl TestBroker {
    /// Starts a broker that allows anonymous clients.
    pub(super) async fn start() -> Self {
        Self::start_with(|_| "allow_anonymous true\n".into()).await
    }

    /// Starts a broker with the config that `settings` returns. `settings` may create files in the broker's folder.
    pub(super) async fn start_with(settings: impl FnOnce(&Path) -> String) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let settings = settings(folder.path());
        let port = reserve_address().port();
        let (process, log) = spawn_broker(folder.path(), &settings, port).await.expect("the port is free");
        Self { port, folder, clients: MqttClients::default(), settings, process, log }
    }

    pub(super) fn url(&self) -> String {
        format!("mqtt://127.0.0.1:{}", self.port)
    }

    /// Waits until the broker has logged a line that contains `pattern`.
    pub(super) async fn wait_for_log(&self, pattern: &str) {
        self.wait_for_new_log(pattern, 0).await;
    }

    /// Waits until the broker has logged more than `before` lines that contain `pattern`.
    pub(super) async fn wait_for_new_log(&self, pattern: &str, before: usize) {
        let mut count = self.log.count.clone();
        loop {
            count.borrow_and_update();
            if self.count_log_lines(pattern) > before {
                return;
            }
            count.changed().await.unwrap_or_else(|_| panic!("the broker exited without logging `{pattern}`"));
        }
    }

    /// Counts the log lines that contain `pattern`.
    pub(super) fn count_log_lines(&self, pattern: &str) -> usize {
        self.log.lines.lock().unwrap().iter().filter(|line| line.contains(pattern)).count()
    }

    /// Makes a broker with `persistence` write its state to the disk.
    pub(super) async fn save(&self) {
        let id = self.process.id().unwrap().to_string();
        assert!(Command::new("kill").args(["-USR1", &id]).status().await.unwrap().success());
        wait_until("the state is saved", || self.folder.path().join("mosquitto.db").exists()).await;
    }

    /// Kills the broker, as a power loss would.
    pub(super) async fn kill(&mut self) {
        self.process.kill().await.unwrap();
    }

    /// Restarts the broker with its persisted state.
    pub(super) async fn restart(&mut self) {
        let started = spawn_broker(self.folder.path(), &self.settings, self.port).await;
        (self.process, self.log) = started.expect("the port is free again");
    }
}

/// Starts a broker and waits until it listens. Returns `None` if the port is in use.
async fn spawn_broker(folder: &Path, settings: &str, port: u16) -> Option<(Child, BrokerLog)> {
    let mut config = format!("listener {port} 127.0.0.1\nuser root\nlog_type all\nlog_dest stderr\n");
    writeln!(config, "persistence_location {}/", folder.display()).unwrap();
    config.push_str(settings);
    let file = folder.join("mosquitto.conf");
    std::fs::write(&file, config).unwrap();
    let mut command = Command::new(find_program("mosquitto"));
    command.arg("-c").arg(&file).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut process = command.kill_on_drop(true).spawn().unwrap();
    let mut stderr = BufReader::new(process.stderr.take().unwrap()).lines();
    let lines = Arc::new(Mutex::new(Vec::new()));
    let (sender, count) = watch::channel(0);
    loop {
        let line = stderr.next_line().await.unwrap();
        let Some(line) = line else {
            let output = lines.lock().unwrap().join("\n");
            assert!(output.contains("Address already in use"), "mosquitto did not start:\n{output}");
            return None;
        };
        let is_running = line.contains("running");
        lines.lock().unwrap().push(line);
        if is_running {
            break;
        }
    }
    let log = BrokerLog { lines: Arc::clone(&lines), count };
    tokio::spawn(async move {
        while let Ok(Some(line)) = stderr.next_line().await {
            lines.lock().unwrap().push(line);
            sender.send_modify(|count| *count += 1);
        }
    });
    Some((process, log))
}

/// Returns the settings of a broker that accepts only `name` with `password`.
pub(super) fn password_settings(folder: &Path, name: &str, password: &str) -> String {
    let file = folder.join("passwords");
    let status = std::process::Command::new(find_program("mosquitto_passwd"))
        .args(["-b", "-c"])
        .arg(&file)
        .args([name, password])
        .status()
        .unwrap();
    assert!(status.success());
    format!("allow_anonymous false\npassword_file {}\n", file.display())
}
