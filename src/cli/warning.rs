//! Warnings on stderr, which may quote the text of a host or a user.

use std::io::Write;

use anyhow::Result;

use super::{
    data::text::escaped,
    term::{TermPainter, err},
};

/// Prints a warning to stderr.
pub(super) fn warn(message: &str) -> Result<()> {
    Ok(writeln!(err(), "{}: {}", TermPainter::stderr().yellow("warning"), escaped(message))?)
}

/// Warns of each entry that a host could not read for `listing`.
pub(super) fn warn_of_unreadable(listing: &serde_json::Value) -> Result<()> {
    for (name, failure) in listing["unreadable"].as_object().into_iter().flatten() {
        warn(&format!("`{name}` is not listed: {}", failure["message"].as_str().unwrap_or_default()))?;
    }
    Ok(())
}
