//! Warnings on stderr, which may quote the text of a host or a user.

use std::io::Write;

use anyhow::Result;
use kailash_host_api::listing::Unreadable;

use crate::terminal::{
    term::{TermPainter, err},
    text::escaped,
};

/// Prints a warning to stderr.
pub(crate) fn warn(message: &str) -> Result<()> {
    Ok(writeln!(err(), "{}: {}", TermPainter::stderr().yellow("warning"), escaped(message))?)
}

/// Warns of each entry that a host could not read for a listing.
pub(crate) fn warn_of_unreadable(unreadable: &Unreadable) -> Result<()> {
    unreadable
        .iter()
        .try_for_each(|(name, failure)| warn(&format!("`{name}` is not listed: {}", failure.message)))
}
