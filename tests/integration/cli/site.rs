//! A running host in a folder, for the tests of the commands that operate one.

use kailash_test_support::{process::ChildProcess, wait::Wait};
use serde_json::Value;

use crate::cli::support::{CommandOutput, Folder};

/// A host in a folder, and the commands for it.
pub(crate) struct Site {
    pub(crate) folder: Folder,
    host: ChildProcess,
    pub(crate) url: String,
}

impl Site {
    pub(crate) fn start(folder: Folder, settings: &[&str]) -> Self {
        let mut serve =
            folder.command(&["serve", "--listen", "127.0.0.1:0", "--set", "monitor.interval_s=0"]);
        let (host, url) = ChildProcess::serve(serve.args(settings));
        Self { folder, host, url }
    }

    pub(crate) fn with(document: &str, settings: &[&str]) -> Self {
        let site = Self::start(Folder::with("w.yaml", document), settings);
        site.ok("workflow deploy w.yaml");
        site
    }

    pub(crate) fn restarted(mut self, settings: &[&str]) -> Self {
        self.host.kill_and_wait();
        Self::start(self.folder, settings)
    }

    /// Runs a command against the host. `~` stands for a space inside an argument.
    pub(crate) fn kailash(&self, line: &str) -> CommandOutput {
        let words: Vec<String> = line.split(' ').map(|word| word.replace('~', " ")).collect();
        let mut command = self.folder.command(&[]);
        CommandOutput::from_output(command.args(words).env("KAILASH_URL", &self.url).output().unwrap())
    }

    pub(crate) fn expect(&self, code: i32, line: &str) -> CommandOutput {
        let output = self.kailash(line);
        assert_eq!(output.code, code, "{line}: {output:?}");
        output
    }

    pub(crate) fn ok(&self, line: &str) -> String {
        self.expect(0, line).out
    }

    pub(crate) fn json(&self, line: &str) -> Value {
        self.expect(0, &format!("{line} --json")).json()
    }

    /// Returns the member `field` of each listed run.
    pub(crate) fn listed(&self, filters: &str, field: &str) -> Value {
        let runs = self.json(format!("runs list {filters}").trim_end());
        runs.as_array().unwrap().iter().map(|run| run[field].clone()).collect()
    }

    /// Returns the member `field` of each record in the audit log of the workflows.
    pub(crate) fn audited(&self, field: &str) -> Vec<Value> {
        let log = self.folder.read("log.jsonl");
        log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()[field].take()).collect()
    }

    pub(crate) fn wait_for(&self, line: &str, text: &str) {
        Wait::new(text)
            .logs(|| self.host.log())
            .blocking(|| self.kailash(line).out.contains(text).then_some(()));
    }
}
