//! Runs a real `kailash serve` on a free port, with temporary data and workflows.

use std::{
    net::SocketAddr,
    process::{Command, Stdio},
};

use kailash_test_support::process::ChildProcess;
use tempfile::TempDir;

pub(crate) struct TestHost {
    folder: TempDir,
    process: ChildProcess,
    pub(crate) address: SocketAddr,
}

impl TestHost {
    /// Starts a host with these workflows, given as pairs of file name and document.
    pub(crate) fn with(workflows: &[(&str, &str)]) -> Self {
        Self::with_settings(workflows, &[])
    }

    pub(crate) fn with_settings(workflows: &[(&str, &str)], settings: &[&str]) -> Self {
        let folder = TempDir::new().unwrap();
        std::fs::create_dir(folder.path().join("flows")).unwrap();
        for (name, document) in workflows {
            std::fs::write(folder.path().join("flows").join(name), document).unwrap();
        }
        let (process, address) = serve(&folder, "127.0.0.1:0", settings);
        Self { folder, process, address }
    }

    /// Kills the process and starts another with the same data at the same address.
    pub(crate) fn restart(&mut self) {
        self.kill();
        self.start(&[]);
    }

    /// Starts a host that was killed, with the same data at the same address.
    pub(crate) fn start(&mut self, settings: &[&str]) {
        (self.process, self.address) = serve(&self.folder, &self.address.to_string(), settings);
    }

    pub(crate) fn kill(&mut self) {
        self.process.kill_and_wait();
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}/{path}", self.address)
    }

    /// Runs a command against the host, in its folder.
    pub(crate) fn command(&self, arguments: &str) {
        let mut command = kailash(&self.folder, &arguments.split(' ').collect::<Vec<_>>());
        let output = command.env("KAILASH_URL", self.url("")).output().unwrap();
        assert!(output.status.success(), "{arguments}: {output:?}");
    }

    pub(crate) fn path(&self, name: &str) -> std::path::PathBuf {
        self.folder.path().join(name)
    }

    /// Creates an API key.
    pub(crate) fn add_key(&self, scopes: &str) -> String {
        let output =
            kailash(&self.folder, &["keys", "--data", "data", "add", "page", "--scopes", scopes]).output();
        String::from_utf8(output.unwrap().stdout).unwrap().trim().to_owned()
    }
}

fn kailash(folder: &TempDir, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
    command.current_dir(folder.path()).args(arguments).env_remove("RUST_LOG").stdin(Stdio::null());
    command
}

fn serve(folder: &TempDir, listen: &str, settings: &[&str]) -> (ChildProcess, SocketAddr) {
    let mut command =
        kailash(folder, &["serve", "--listen", listen, "--data", "data", "--workflows", "flows"]);
    command.args(settings.iter().flat_map(|setting| ["--set", setting]));
    let (process, url) = ChildProcess::serve(command.stdout(Stdio::null()));
    (process, url.trim_start_matches("http://").parse().unwrap())
}
