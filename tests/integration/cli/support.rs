//! Test helpers: a temporary folder in which the binary runs, and its captured output.

use std::{
    io::Write,
    path::PathBuf,
    process::{Command, Output, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;

/// A workflow of one node that adds two inputs.
pub(crate) const ADD: &str = r#"{
  "format": "1.0",
  "name": "add",
  "nodes": {"sum": {"type": "Expression", "config": {"expression": "a + b"}}},
  "parameters": {"sum": {"a": 1, "b": 2}}
}"#;

/// A folder in which the binary is run.
pub(crate) struct Folder(TempDir);

impl Folder {
    pub(crate) fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    /// A folder with one file.
    pub(crate) fn with(name: &str, text: impl AsRef<[u8]>) -> Self {
        let folder = Self::new();
        folder.write(name, text);
        folder
    }

    pub(crate) fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// The complete lines that a `JSONLinesLog` has written to the folder `name`.
    pub(crate) fn logged(&self, name: &str) -> Vec<Value> {
        let files = std::fs::read_dir(self.path(name)).into_iter().flatten();
        let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
        files.sort();
        let text: String = files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        lines.map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
        command.current_dir(self.0.path()).args(arguments).env_remove("RUST_LOG").stdin(Stdio::null());
        command
    }

    /// The binary with at most `mebibytes` of address space and two minutes of CPU time.
    #[cfg(target_os = "linux")]
    pub(crate) fn limited(&self, mebibytes: u64, arguments: &[&str]) -> Command {
        let limits = format!("ulimit -v {} && ulimit -t 120 && exec \"$@\"", mebibytes << 10);
        let mut command = Command::new("sh");
        command.args(["-c", &limits, "sh", env!("CARGO_BIN_EXE_kailash")]).args(arguments);
        // Each thread and each allocator arena reserves address space, so their number must not depend on the core
        // count.
        command.env("MALLOC_ARENA_MAX", "1").env("TOKIO_WORKER_THREADS", "2");
        command.current_dir(self.0.path()).env_remove("RUST_LOG").stdin(Stdio::null());
        command
    }

    pub(crate) fn kailash(&self, arguments: &[&str]) -> CommandOutput {
        CommandOutput::from_output(self.command(arguments).output().unwrap())
    }

    pub(crate) fn kailash_with_stdin(&self, arguments: &[&str], input: &[u8]) -> CommandOutput {
        let mut command = self.command(arguments);
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = piped.spawn().unwrap();
        child.stdin.take().unwrap().write_all(input).unwrap();
        CommandOutput::from_output(child.wait_with_output().unwrap())
    }
}

/// The exit code, stdout and stderr of a finished command.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl CommandOutput {
    pub(crate) fn from_output(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let result = Self {
            code: output.status.code().unwrap_or(-1),
            out: text(output.stdout),
            err: text(output.stderr),
        };
        assert!(!result.err.contains("panicked"), "{result:?}");
        result
    }

    /// Parses stdout, which must be a single JSON value.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Returns the codes of all errors or issues in the JSON output.
    pub(crate) fn codes(&self) -> Vec<String> {
        let json = self.json();
        let list = json["errors"].as_array().or_else(|| json["issues"].as_array()).cloned();
        let codes = list.unwrap_or_default();
        codes.iter().map(|issue| issue["code"].as_str().unwrap().to_owned()).collect()
    }
}
