//! Test helpers: a temporary folder in which the binary runs.

use std::ops::Deref;
#[cfg(target_os = "linux")]
use std::process::{Command, Stdio};

pub(crate) use kailash_test_support::folder::CommandOutput;
use kailash_test_support::folder::WorkFolder;

/// A workflow of one node that adds two inputs.
pub(crate) const ADD: &str = r#"{
  "format": "1.0",
  "name": "add",
  "nodes": {"sum": {"type": "Expression", "config": {"expression": "a + b"}}},
  "parameters": {"sum": {"a": 1, "b": 2}}
}"#;

/// The program under test. Cargo tells its path only to the tests of its own package.
pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_kailash");

/// A temporary folder for the program under test.
pub(crate) struct Folder(WorkFolder);

impl Deref for Folder {
    type Target = WorkFolder;

    fn deref(&self) -> &WorkFolder {
        &self.0
    }
}

impl Folder {
    pub(crate) fn new() -> Self {
        Self(WorkFolder::temporary(PROGRAM))
    }

    /// A folder with one file.
    pub(crate) fn with(name: &str, text: impl AsRef<[u8]>) -> Self {
        let folder = Self::new();
        folder.write(name, text);
        folder
    }

    /// The binary with at most `mebibytes` of address space and two minutes of CPU time.
    #[cfg(target_os = "linux")]
    pub(crate) fn limited(&self, mebibytes: u64, arguments: &[&str]) -> Command {
        let limits = format!("ulimit -v {} && ulimit -t 120 && exec \"$@\"", mebibytes << 10);
        let mut command = Command::new("sh");
        command.args(["-c", &limits, "sh", PROGRAM]).args(arguments);
        // Each thread and each allocator arena reserves address space, so their number must not depend on the core
        // count.
        command.env("MALLOC_ARENA_MAX", "1").env("TOKIO_WORKER_THREADS", "2");
        command.current_dir(self.path("")).env_remove("RUST_LOG").stdin(Stdio::null());
        command
    }
}
