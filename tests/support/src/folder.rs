//! A folder in which a test runs the program, and the output of a command.

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    sync::Arc,
};

use serde_json::Value;
use tempfile::TempDir;

/// Returns the complete lines that a `JSONLinesLog` has written to `folder`.
pub fn logged_items(folder: &Path) -> Vec<Value> {
    logged_text(folder).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn logged_text(folder: &Path) -> String {
    let files = std::fs::read_dir(folder).into_iter().flatten();
    let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    // After a crash, a file `*.cut` holds lines until they come again.
    files.retain(|file| file.extension().is_none_or(|extension| extension != "cut"));
    files.sort();

    let mut text: String = files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
    let complete_bytes = text.rfind('\n').map_or(0, |last| last + 1);
    text.truncate(complete_bytes);
    text
}

/// A folder in which the program runs. Clones name the same folder.
#[derive(Clone)]
pub struct WorkFolder {
    program: PathBuf,
    root: PathBuf,
    /// Deletes a temporary folder with its last clone.
    _temporary: Option<Arc<TempDir>>,
}

impl WorkFolder {
    /// Creates an empty, temporary folder for the commands of `program`.
    pub fn temporary(program: &str) -> Self {
        let folder = TempDir::new().unwrap();
        Self { program: program.into(), root: folder.path().into(), _temporary: Some(Arc::new(folder)) }
    }

    /// Uses the folder `root`, which the caller deletes.
    pub fn at(program: &str, root: &Path) -> Self {
        Self { program: program.into(), root: root.into(), _temporary: None }
    }

    /// Writes a file, and creates the folders above it.
    pub fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    /// Returns the path of `name` in this folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Returns the text of a file.
    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// The complete lines that a `JSONLinesLog` has written to the folder `name`.
    pub fn logged(&self, name: &str) -> Vec<Value> {
        logged_items(&self.path(name))
    }

    /// The number of those lines. It parses none, so a test can poll it often.
    pub fn logged_count(&self, name: &str) -> usize {
        logged_text(&self.path(name)).lines().count()
    }

    /// Returns a command of the program that runs in this folder.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(&self.root).args(arguments).env_remove("RUST_LOG").stdin(Stdio::null());
        command
    }

    /// Runs the program to its end.
    pub fn kailash(&self, arguments: &[&str]) -> CommandOutput {
        CommandOutput::from_output(self.command(arguments).output().unwrap())
    }

    /// Runs the program to its end, with `input` on its stdin.
    pub fn kailash_with_stdin(&self, arguments: &[&str], input: &[u8]) -> CommandOutput {
        let mut command = self.command(arguments);
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = piped.spawn().unwrap();
        child.stdin.take().unwrap().write_all(input).unwrap();
        CommandOutput::from_output(child.wait_with_output().unwrap())
    }
}

/// The exit code, stdout and stderr of a finished command.
#[derive(Debug)]
pub struct CommandOutput {
    /// The exit code, or -1 if a signal ended the command.
    pub code: i32,
    /// Its stdout.
    pub out: String,
    /// Its stderr.
    pub err: String,
}

impl CommandOutput {
    /// Asserts that the command has not panicked.
    pub fn from_output(output: Output) -> Self {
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
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Returns the codes of all errors or issues in the JSON output.
    pub fn codes(&self) -> Vec<String> {
        let json = self.json();
        let list = json["errors"].as_array().or_else(|| json["issues"].as_array()).cloned();
        let codes = list.unwrap_or_default();
        codes.iter().map(|issue| issue["code"].as_str().unwrap().to_owned()).collect()
    }
}
