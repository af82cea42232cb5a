//! Child processes that end with their test, such as workers and servers.

use std::{
    fs::{self, File},
    ops::{Deref, DerefMut},
    process::{Child, Command},
};

use tempfile::NamedTempFile;

use crate::wait::{TEST_TIMEOUT, Wait, eventually};

/// Sends a signal, such as `-TERM`, to a process of the test.
pub fn signal(child: &Child, name: &str) {
    assert!(Command::new("kill").args([name, &child.id().to_string()]).status().unwrap().success());
}

/// A process that is killed when this is dropped.
pub struct KillOnDrop(pub Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // The process may have exited already.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// A process with its stderr in a file. It is killed when this is dropped.
pub struct ChildProcess {
    child: KillOnDrop,
    log: NamedTempFile,
}

impl ChildProcess {
    /// Starts `command`.
    pub fn start(command: &mut Command) -> Self {
        let log = NamedTempFile::new().unwrap();
        Self { child: KillOnDrop(command.stderr(log.reopen().unwrap()).spawn().unwrap()), log }
    }

    /// [`ChildProcess::start`] with stderr in `file`.
    pub fn with_stderr(command: &mut Command, file: File) -> Self {
        Self { child: KillOnDrop(command.stderr(file).spawn().unwrap()), log: NamedTempFile::new().unwrap() }
    }

    /// Returns what the process has written to stderr.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.log.path()).unwrap()).into_owned()
    }

    /// Waits for the first log line that starts with `prefix`, and returns the rest of it. Returns `None` if the
    /// process exits first.
    pub async fn line(&mut self, prefix: &str) -> Option<String> {
        eventually(prefix, async || self.poll_line(prefix)).await
    }

    /// Like [`Self::line`], but blocks the thread, and panics if the process exits first.
    pub fn expect_line(&mut self, prefix: &str) -> String {
        let rest = Wait::new(prefix).within(TEST_TIMEOUT).every_ms(2).blocking(|| self.poll_line(prefix));
        rest.unwrap_or_else(|| panic!("the process exited without `{prefix}`: {}", self.log()))
    }

    /// Returns the rest of the first complete log line that starts with `prefix`.
    pub fn find_line(&self, prefix: &str) -> Option<String> {
        let log = self.log();
        log.split_inclusive('\n').find_map(|line| Some(line.strip_prefix(prefix)?.strip_suffix('\n')?.into()))
    }

    fn poll_line(&mut self, prefix: &str) -> Option<Option<String>> {
        let has_ended = self.try_wait().unwrap().is_some();
        let rest = self.find_line(prefix);
        (rest.is_some() || has_ended).then_some(rest)
    }

    /// Sends a signal, such as `-TERM`.
    pub fn signal(&self, name: &str) {
        signal(&self.child.0, name);
    }

    /// Waits for the exit code. Returns `None` if a signal killed the process.
    pub async fn exit_code(&mut self) -> Option<i32> {
        eventually("the exit", async || self.child.0.try_wait().unwrap()).await.code()
    }

    /// Kills the process and blocks until it has exited.
    pub fn kill_and_wait(&mut self) {
        self.kill().unwrap();
        self.wait().unwrap();
    }

    /// Stops the process with SIGTERM and returns its log.
    pub async fn stop(mut self) -> String {
        self.signal("-TERM");
        assert_eq!(self.exit_code().await, Some(0), "{}", self.log());
        self.log()
    }
}

impl Deref for ChildProcess {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.child.0
    }
}

impl DerefMut for ChildProcess {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child.0
    }
}
