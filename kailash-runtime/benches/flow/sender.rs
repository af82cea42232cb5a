//! The sender process: a child that runs this program. It exits when its handle is dropped or its parent dies.

use std::{
    io::{BufRead, BufReader, Read},
    path::Path,
    process::{Child, Command, Stdio},
};

use super::BenchResult;

/// A handle to the sender process.
pub(super) struct SenderProcess {
    child: Child,
    /// The address that the process printed.
    pub(super) address: String,
}

impl SenderProcess {
    /// Spawns the process with `args` and a shared folder, and waits until it prints its address.
    pub(super) fn spawn(args: &[&str], folder: &Path) -> BenchResult<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("send").args(args).arg(folder).stdin(Stdio::piped()).stdout(Stdio::piped());
        // Create the handle now, so that the process is also killed if it prints nothing.
        let mut sender = Self { child: command.spawn()?, address: String::new() };
        let output = sender.child.stdout.take().ok_or("the sender process has no stdout")?;
        let first_line = BufReader::new(output).lines().next();
        sender.address = first_line.ok_or("the sender process printed no address")??;
        Ok(sender)
    }

    /// Terminates the process.
    ///
    /// # Errors
    /// The process had already exited, so the measurement is invalid.
    pub(super) fn terminate(mut self) -> BenchResult {
        match self.child.try_wait()? {
            Some(status) => Err(format!("the sender process exited early: {status}").into()),
            None => Ok(()),
        }
    }
}

impl Drop for SenderProcess {
    fn drop(&mut self) {
        // It may have exited already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Exits when stdin closes. The parent holds the other end, so this also happens when the parent is killed.
pub(super) fn exit_on_stdin_eof() {
    drop(std::io::stdin().read_to_end(&mut Vec::new()));
    std::process::exit(0);
}
