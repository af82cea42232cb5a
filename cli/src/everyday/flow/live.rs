//! A table of node statistics that is redrawn in place on stderr.

use std::{
    io::IsTerminal,
    time::{Duration, Instant},
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use kailash_runtime::{NodeHealth, NodeStats};

use super::table;
use crate::terminal::term::{TermPainter, width};

/// The interval between redraws.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// A table that updates in place. Dropping it clears the table.
pub(super) struct LiveTable {
    bar: ProgressBar,
    previous: Vec<NodeStats>,
    updated_at: Instant,
}

impl LiveTable {
    /// Creates a table, or returns `None` if stderr is not a terminal.
    pub(super) fn new() -> Option<Self> {
        if !std::io::stderr().is_terminal() {
            return None;
        }
        let style =
            ProgressStyle::with_template("{msg}").unwrap_or_else(|_| ProgressStyle::default_spinner());
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr()).with_style(style);
        Some(Self { bar, previous: Vec::new(), updated_at: Instant::now() })
    }

    /// Redraws the table, below `heading` unless that is empty.
    pub(super) fn show(&mut self, current: Vec<NodeStats>, heading: &str) {
        self.show_with_health(current, &[], heading);
    }

    /// Hides the table while `print` writes to stderr.
    pub(super) fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bar.suspend(print)
    }

    /// Like [`Self::show`], with the `health` of each node.
    pub(super) fn show_with_health(&mut self, current: Vec<NodeStats>, health: &[NodeHealth], heading: &str) {
        let elapsed = self.updated_at.elapsed();
        let paint = TermPainter::stderr();
        let mut lines = table::with_health(&current, health, &self.previous, elapsed, paint, Some(width()));
        if !heading.is_empty() {
            lines.insert(0, heading.to_owned());
        }
        self.bar.set_message(lines.join("\n"));
        self.previous = current;
        self.updated_at = Instant::now();
    }
}

impl Drop for LiveTable {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
