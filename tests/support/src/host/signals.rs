//! Pauses, stops and kills the process of a host.

use std::{fs, os::unix::process::ExitStatusExt, process::ExitStatus, time::Duration};

use rustix::process::{Pid, Signal, kill_process};

use super::HostProcess;
use crate::{process::signal, wait::eventually};

impl HostProcess {
    /// Sends a signal, such as `-TERM`.
    pub fn signal(&self, name: &str) {
        signal(self.child(), name);
    }

    /// Kills the process, as `kill -9` does, and asserts that it had not exited by itself.
    pub async fn kill(&mut self) {
        self.child.as_mut().expect("the host is running").0.kill().unwrap();
        let status = self.exit_status().await;
        assert_eq!(status.signal(), Some(9), "{status}");
    }

    /// Kills the process if there is one, and blocks until it has exited.
    pub fn kill_and_wait(&mut self) {
        self.child = None;
    }

    /// Stops the process with SIGTERM and asserts a clean exit.
    pub async fn terminate(&mut self) {
        self.send_signal(Signal::TERM);
        let status = self.exit_status().await;
        assert!(status.success(), "{} {status}\n{}", self.name, self.log());
    }

    /// Stops the process with SIGTERM, asserts a clean exit within a minute, and returns the log.
    pub async fn stop(mut self) -> String {
        self.send_signal(Signal::TERM);
        assert_eq!(self.exit_code().await, Some(0), "{}", self.log());
        self.log()
    }

    /// Like [`Self::stop`], but blocks the thread, and has no time limit.
    pub fn stop_blocking(mut self) -> String {
        self.send_signal(Signal::TERM);
        let status = self.block_until_exit();
        assert!(status.success(), "{} {status}\n{}", self.name, self.log());
        self.log()
    }

    /// Pauses the process with SIGSTOP.
    pub fn pause(&self) {
        self.send_signal(Signal::STOP);
        while !self.is_paused() {
            std::thread::yield_now();
        }
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) {
        assert!(self.is_paused(), "the process is paused");
        self.send_signal(Signal::CONT);
    }

    /// Waits for the process to exit by itself. Returns whether it did within `limit`.
    pub async fn exits_within(&mut self, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.exit_status()).await.is_ok()
    }

    /// Waits at most a minute for the exit code. Returns `None` if a signal killed the process.
    pub async fn exit_code(&mut self) -> Option<i32> {
        eventually("the exit", async || self.poll_exit()).await.code()
    }

    /// Blocks until the process exits.
    pub fn block_until_exit(&mut self) -> ExitStatus {
        self.child.take().expect("the host was started").0.wait().unwrap()
    }

    /// Waits without blocking, because the links between hosts run on the executor of the test.
    async fn exit_status(&mut self) -> ExitStatus {
        loop {
            if let Some(status) = self.poll_exit() {
                return status;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn poll_exit(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut().expect("the host was started").0.try_wait().unwrap()?;
        self.child = None;
        Some(status)
    }

    /// Starts no `kill` program, so that the time of a fault is exact.
    fn send_signal(&self, signal: Signal) {
        kill_process(Pid::from_child(self.child()), signal).unwrap();
    }

    fn is_paused(&self) -> bool {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap();
        stat.rsplit_once(") ").unwrap().1.starts_with('T')
    }
}
