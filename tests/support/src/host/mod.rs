//! A host in a child process: its start and its end, its log, its commands and its API.
//!
//! ```text
//! let host = HostProcess::serve(&folder, folder.command(&SERVE).args(["--set", "identity.id=shop"]));
//! host.ok("workflow deploy add.yaml");
//! host.get("/workflows/add").await;
//! ```

mod commands;
mod requests;
mod signals;

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{Read, Seek, SeekFrom},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use tempfile::{NamedTempFile, TempPath};

use crate::{
    folder::WorkFolder,
    process::KillOnDrop,
    wait::{TEST_TIMEOUT, Wait, eventually},
};

/// The arguments of a host with its data in `data`.
pub const SERVE: [&str; 5] = ["serve", "--data", "data", "--listen", "127.0.0.1:0"];

/// The text before the URL in the line with which a host announces its API.
const SERVES: &str = "kailash serves ";

/// A host whose process can be started, paused and killed. The process is killed when this is dropped.
pub struct HostProcess {
    // The process comes first, so that it ends before its folder is deleted.
    child: Option<KillOnDrop>,
    /// Names the host in the messages of failed waits.
    pub name: String,
    /// The folder in which commands against the host run.
    pub folder: WorkFolder,
    /// The data folder that the command of the host names. By default it is `data` in [`Self::folder`].
    pub data: PathBuf,
    /// Its API, as `http://host:port`. A wait for the start reads it from the log.
    pub url: String,
    /// The API key that requests carry.
    pub key: Option<String>,
    /// The program of another release, to run instead of the one in the command.
    pub program: Option<String>,
    /// The settings that the next start adds to the command.
    pub settings: Vec<String>,
    /// Settings that earlier releases lack. A start adds them first, unless [`Self::program`] is set.
    pub recent_settings: Vec<String>,
    /// The wrapper program and the environment of the next start.
    pub launcher: Launcher,
    /// The file to which each start appends its stderr. By default it lies outside of the folder.
    pub log_file: PathBuf,
    /// The size of the log at the last start.
    log_start: u64,
    command: Command,
    _default_log_file: TempPath,
}

/// Defines how the process of a host is started.
#[derive(Clone, Debug, Default)]
pub struct Launcher {
    /// A wrapper program with its arguments, which precede the command of the host.
    pub wrapper: Vec<String>,
    /// Environment variables.
    pub env: Vec<(String, String)>,
}

impl HostProcess {
    /// Prepares a host without starting it. Of `command`, it keeps the program, the arguments, the variables and the
    /// working directory.
    pub fn new(folder: &WorkFolder, command: &Command) -> Self {
        let log_file = NamedTempFile::new().unwrap().into_temp_path();
        Self {
            child: None,
            name: "the host".to_owned(),
            folder: folder.clone(),
            data: folder.path("data"),
            url: String::new(),
            key: None,
            program: None,
            settings: Vec::new(),
            recent_settings: Vec::new(),
            launcher: Launcher::default(),
            log_file: log_file.to_path_buf(),
            log_start: 0,
            command: with_program(command, &[], command.get_program()),
            _default_log_file: log_file,
        }
    }

    /// Starts a host, and does not wait for it.
    pub fn spawn(folder: &WorkFolder, command: &Command) -> Self {
        let mut host = Self::new(folder, command);
        host.start();
        host
    }

    /// Starts a host, and blocks until it serves.
    pub fn serve(folder: &WorkFolder, command: &Command) -> Self {
        let mut host = Self::spawn(folder, command);
        host.block_until_serving();
        host
    }

    /// Starts the process and returns its id.
    pub fn start(&mut self) -> u32 {
        assert!(self.child.is_none(), "{} is already running", self.name);

        let program = self.program.as_ref().map_or(self.command.get_program(), OsStr::new);
        let mut command = with_program(&self.command, &self.launcher.wrapper, program);
        command.envs(self.launcher.env.iter().cloned());
        if self.program.is_none() {
            for setting in &self.recent_settings {
                command.args(["--set", setting]);
            }
        }
        for setting in &self.settings {
            command.args(["--set", setting]);
        }

        let log = File::options().create(true).append(true).open(&self.log_file).unwrap();
        self.log_start = self.log_size();
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap();
        self.child = Some(KillOnDrop(child));
        self.pid()
    }

    /// Kills the process if it runs, starts another, and blocks until that serves. The host keeps its address only if
    /// its command names a fixed one.
    pub fn restart(&mut self) {
        self.kill_and_wait();
        self.start();
        self.block_until_serving();
    }

    /// Blocks until the host serves. Panics if the process exits first.
    pub fn block_until_serving(&mut self) {
        let wait = Wait::new("the start of the host").within(TEST_TIMEOUT).every_ms(2);
        assert!(wait.blocking(|| self.poll_start()), "the host does not start: {}", self.log());
    }

    /// Waits until the host serves or its process exits. Returns whether it serves.
    pub async fn starts_serving(&mut self) -> bool {
        eventually("the start of the host", async || self.poll_start()).await
    }

    /// Returns whether the host serves, or `None` while it is starting.
    fn poll_start(&mut self) -> Option<bool> {
        // The log is read afterwards, so that it is complete if the process has exited.
        let is_running = self.is_running();
        let log = self.log_since(self.log_start);

        if let Some(url) = log.split_inclusive('\n').find_map(announced_url) {
            self.url = url.to_owned();
            return Some(true);
        }
        if is_running { None } else { Some(false) }
    }

    /// Returns the running process.
    pub fn child(&self) -> &Child {
        &self.child.as_ref().expect("the host is running").0
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child().id()
    }

    /// Returns whether the process is alive.
    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| child.0.try_wait().unwrap().is_none())
    }

    /// Returns whether the test has started the process and not yet stopped it.
    pub fn has_child(&self) -> bool {
        self.child.is_some()
    }

    /// Returns the log of all starts of the host.
    pub fn log(&self) -> String {
        self.log_since(0)
    }

    /// Returns the log of the last start, up to and including the line that announces the API.
    pub fn startup_log(&self) -> String {
        let mut startup_log = String::new();
        for line in self.log_since(self.log_start).split_inclusive('\n') {
            startup_log.push_str(line);
            if announced_url(line).is_some() {
                break;
            }
        }
        startup_log
    }

    /// Returns the size of the log in bytes.
    pub fn log_size(&self) -> u64 {
        fs::metadata(&self.log_file).map_or(0, |file| file.len())
    }

    /// Returns what the host has logged since its log had `size` bytes.
    pub fn log_since(&self, size: u64) -> String {
        let mut bytes = Vec::new();
        if let Ok(mut file) = File::open(&self.log_file) {
            file.seek(SeekFrom::Start(size)).and_then(|_| file.read_to_end(&mut bytes)).unwrap();
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Waits until the log contains `text`, and returns the whole log.
    pub async fn wait_for_log(&self, text: &str) -> String {
        self.wait(text).some(async || Some(self.log()).filter(|log| log.contains(text))).await
    }

    /// Waits until a line of the log starts with `prefix`.
    pub async fn wait_for_line(&self, prefix: &str) {
        self.wait(prefix).until(async || self.log().lines().any(|line| line.starts_with(prefix))).await;
    }

    /// Starts a wait whose timeout shows the log of this host.
    pub fn wait<'a>(&'a self, description: &'a str) -> Wait<'a> {
        Wait::new(description).logs(|| format!("{}:\n{}", self.name, self.log()))
    }
}

/// Returns a copy of `original` that runs `program`, as an argument of `wrapper` unless that is empty.
fn with_program(original: &Command, wrapper: &[String], program: &OsStr) -> Command {
    let mut words = wrapper.iter().map(OsStr::new).chain([program]).chain(original.get_args());
    let mut command = Command::new(words.next().unwrap());
    command.args(words);

    for (name, value) in original.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    if let Some(directory) = original.get_current_dir() {
        command.current_dir(directory);
    }
    command
}

/// Returns the URL that a complete line of a log announces. In a log of JSON, the announcement is a quoted message.
fn announced_url(line: &str) -> Option<&str> {
    let line = line.strip_suffix('\n')?;
    if line.starts_with('{') {
        return line.split_once(SERVES)?.1.split('"').next();
    }
    line.strip_prefix(SERVES)
}
