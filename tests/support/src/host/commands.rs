//! Runs the command line against a host.

use serde_json::Value;

use super::HostProcess;
use crate::{folder::CommandOutput, wait::Wait};

impl HostProcess {
    /// Runs a command that finds the host through `KAILASH_URL`. `~` stands for a space inside an argument.
    pub fn kailash(&self, line: &str) -> CommandOutput {
        let words: Vec<String> = line.split(' ').map(|word| word.replace('~', " ")).collect();
        let mut command = self.folder.command(&[]);
        CommandOutput::from_output(command.args(words).env("KAILASH_URL", &self.url).output().unwrap())
    }

    /// Runs a command that must exit with `code`.
    pub fn expect(&self, code: i32, line: &str) -> CommandOutput {
        let output = self.kailash(line);
        assert_eq!(output.code, code, "{line}: {output:?}");
        output
    }

    /// Runs a command that must succeed, and returns its stdout.
    pub fn ok(&self, line: &str) -> String {
        self.expect(0, line).out
    }

    /// Runs a command with `--json`, which must succeed, and returns its JSON.
    pub fn json(&self, line: &str) -> Value {
        self.expect(0, &format!("{line} --json")).json()
    }

    /// Repeats a command until its stdout contains `text`.
    pub fn wait_for(&self, line: &str, text: &str) {
        Wait::new(text).logs(|| self.log()).blocking(|| self.kailash(line).out.contains(text).then_some(()));
    }

    /// Runs a command with `--url` after `arguments`.
    pub fn kailash_with_url(&self, arguments: &[&str]) -> CommandOutput {
        self.folder.kailash(&[arguments, &["--url", &self.url]].concat())
    }

    /// Creates an API key in the data folder, and returns its secret.
    pub fn add_key(&self, name: &str, scopes: &str) -> String {
        let data = self.data.to_str().unwrap();
        let output = self.folder.kailash(&["keys", "--data", data, "add", name, "--scopes", scopes]);
        assert_eq!(output.code, 0, "{output:?}");
        output.out.trim().to_owned()
    }
}
