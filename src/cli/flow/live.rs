//! How the nodes of a flow stand, drawn anew in place on stderr.

use std::{
    io::IsTerminal,
    time::{Duration, Instant},
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use kailash_runtime::NodeStats;

use super::table;
use crate::cli::term::{Paint, width};

/// How often people see how it stands.
pub(super) const TICK: Duration = Duration::from_secs(1);

/// A table that changes; it is gone when this is dropped.
pub(super) struct Live {
    bar: ProgressBar,
    before: Vec<NodeStats>,
    looked: Instant,
}

impl Live {
    /// One on this terminal, if stderr is one.
    pub(super) fn new() -> Option<Self> {
        if !std::io::stderr().is_terminal() {
            return None;
        }
        let style =
            ProgressStyle::with_template("{msg}").unwrap_or_else(|_| ProgressStyle::default_spinner());
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr()).with_style(style);
        Some(Self { bar, before: Vec::new(), looked: Instant::now() })
    }

    /// Shows how they stand, below `head` if there is one.
    pub(super) fn show(&mut self, now: Vec<NodeStats>, head: &str) {
        let mut lines = table::lines(&now, &self.before, self.looked.elapsed(), Paint::stderr(), width());
        if !head.is_empty() {
            lines.insert(0, head.to_owned());
        }
        self.bar.set_message(lines.join("\n"));
        (self.before, self.looked) = (now, Instant::now());
    }
}

impl Drop for Live {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
