//! Runs `docker`, `kubectl` and `systemctl`, and reports their failures with the next step.

use std::{
    ffi::OsStr,
    io::{self, Seek, Write},
    path::Path,
    process::{Child, Command, Stdio},
};

use anyhow::{Result, anyhow, bail};

use super::plan::Plan;
use crate::terminal::{
    term::{TermPainter, err},
    text::shell_word,
};

/// A call of another program.
pub(super) struct Tool {
    command: Command,
    is_dry_run: bool,
    hint: Option<String>,
}

impl Tool {
    pub(super) fn new(plan: &Plan, program: impl AsRef<OsStr>) -> Self {
        let mut command = Command::new(program);
        command.stdin(Stdio::null());
        Self { command, is_dry_run: plan.is_dry_run, hint: None }
    }

    pub(super) fn args(mut self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        self.command.args(arguments);
        self
    }

    pub(super) fn env(mut self, name: &str, value: &str) -> Self {
        self.command.env(name, value);
        self
    }

    pub(super) fn in_folder(mut self, folder: &Path) -> Self {
        self.command.current_dir(folder);
        self
    }

    /// Sets the next step after a failure.
    pub(super) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Shows and runs a command that changes something. Its output is progress, and goes to stderr.
    pub(super) fn run(mut self) -> Result<()> {
        self.command.stdout(io::stderr());
        self.show()
    }

    /// Shows and runs a command whose output is data.
    pub(super) fn show(mut self) -> Result<()> {
        writeln!(err(), "{}", TermPainter::stderr().dim(format!("$ {}", self.line())))?;
        if self.is_dry_run {
            return Ok(());
        }
        let status = self.command.status().map_err(|error| self.cannot_start(&error))?;
        match status.success() {
            true => Ok(()),
            false => Err(self.failure(&status.to_string())),
        }
    }

    /// Like [`Tool::run`], for a command that reads `input`. Unlike arguments, that is hidden from other users.
    pub(super) fn run_with(mut self, input: &str) -> Result<()> {
        let mut file = tempfile::tempfile()?;
        file.write_all(input.as_bytes())?;
        file.rewind()?;

        self.command.stdin(file);
        self.run()
    }

    /// Returns the output of a command that changes nothing.
    pub(super) fn output(mut self) -> Result<String> {
        let output = self.command.output().map_err(|error| self.cannot_start(&error))?;
        if !output.status.success() {
            let message = String::from_utf8_lossy(&output.stderr);
            bail!(self.failure(message.trim().lines().last().unwrap_or("it gives no reason")));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Starts a command whose output the caller reads.
    pub(super) fn spawn(mut self) -> Result<Child> {
        self.command.stdout(Stdio::piped()).spawn().map_err(|error| self.cannot_start(&error))
    }

    fn line(&self) -> String {
        let words = [self.command.get_program()].into_iter().chain(self.command.get_args());
        Vec::from_iter(words.map(|word| shell_word(&word.to_string_lossy()))).join(" ")
    }

    fn failure(&self, cause: &str) -> anyhow::Error {
        let hint = self.hint.as_ref().map(|hint| format!("\n  hint: {hint}")).unwrap_or_default();
        anyhow!("`{}` has failed: {cause}{hint}", self.line())
    }

    fn cannot_start(&self, error: &io::Error) -> anyhow::Error {
        let program = self.command.get_program().display();
        anyhow!(
            "cannot run `{program}`: {error}\n  hint: install it, or write the files with `--dry-run --out FOLDER`"
        )
    }
}
