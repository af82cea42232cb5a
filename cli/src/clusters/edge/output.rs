//! Prints the outcome of a command as text or as JSON.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::exec::Timestamp;
use serde::Serialize;

use crate::terminal::{
    term::{out, sanitize},
    text::json_text,
};

/// The format that the user has chosen.
#[derive(Clone, Copy)]
pub(super) struct EdgeOutput {
    pub(super) is_json: bool,
}

impl EdgeOutput {
    pub(super) fn new(is_json: bool) -> Self {
        Self { is_json }
    }

    /// Prints `json` on one line, or else `lines`.
    pub(super) fn print(
        self,
        json: &impl Serialize,
        lines: impl IntoIterator<Item = String>,
    ) -> Result<ExitCode> {
        let mut out = out();
        if self.is_json {
            writeln!(out, "{}", json_text(json))?;
        } else {
            lines.into_iter().try_for_each(|line| writeln!(out, "{}", sanitize(&line)))?;
        }
        out.flush()?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Formats `count` with `noun`, which gets an `s` unless the count is 1.
pub(super) fn counted(count: impl TryInto<u8> + std::fmt::Display + Copy, noun: &str) -> String {
    format!("{count} {noun}{}", if matches!(count.try_into(), Ok(1)) { "" } else { "s" })
}

/// Formats a time to the second.
pub(super) fn time_text(time: Timestamp) -> String {
    Timestamp::from_unix_millis(time.unix_micros().div_euclid(1_000_000) * 1000).to_string()
}
