//! Shows the progress of a transfer on stderr: a bar on a terminal, and occasional lines otherwise.

use std::{
    io::{IsTerminal, Write},
    time::{Duration, Instant},
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::terminal::term::{err, format_bytes, sanitize};

const LINE_INTERVAL: Duration = Duration::from_secs(5);

const TEMPLATE: &str =
    "[{bar:24}] {percent:>3}% {decimal_bytes} of {decimal_total_bytes}, {decimal_bytes_per_sec}, {eta} left";

/// The progress of the artifacts of one command, which are transferred one after another.
pub(crate) struct TransferProgress {
    is_shown: bool,
    bar: Option<ProgressBar>,
    last_line: Instant,
    total: u64,
    /// The length of the finished artifacts.
    finished: u64,
    has_started: bool,
}

impl TransferProgress {
    pub(crate) fn new(is_shown: bool) -> Self {
        Self { is_shown, bar: None, last_line: Instant::now(), total: 0, finished: 0, has_started: false }
    }

    /// Announces `bytes` more to transfer.
    pub(crate) fn add_to_total(&mut self, bytes: u64) {
        self.total = self.total.saturating_add(bytes);
    }

    /// Reports that the first `offset` bytes of the current artifact have arrived.
    pub(crate) fn reach(&mut self, offset: u64) {
        self.has_started |= offset > 0;
        if !self.is_shown {
            return;
        }
        let position = self.finished.saturating_add(offset);
        if self.bar.is_some() || std::io::stderr().is_terminal() {
            let bar = self.bar.get_or_insert_with(|| {
                let style =
                    ProgressStyle::with_template(TEMPLATE).unwrap_or_else(|_| ProgressStyle::default_bar());
                ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr())
                    .with_style(style.progress_chars("=> "))
            });
            bar.set_length(self.total);
            bar.set_position(position);
        } else if self.last_line.elapsed() >= LINE_INTERVAL {
            self.last_line = Instant::now();
            self.note(&format!("{} of {}", format_bytes(position as f64), format_bytes(self.total as f64)));
        }
    }

    /// Reports the state of the current file, for a sender that announces one file at a time.
    #[cfg(feature = "http")]
    pub(crate) fn reach_in_file(&mut self, offset: u64, len: u64) {
        self.total = len;
        self.reach(offset);
    }

    /// Reports that the current artifact, of `len` bytes, is complete.
    pub(super) fn complete(&mut self, len: u64) {
        self.reach(len);
        self.finished = self.finished.saturating_add(len);
    }

    /// Prints a line above the bar.
    pub(super) fn note(&self, text: &str) {
        match &self.bar {
            Some(bar) => bar.println(sanitize(text)),
            // A closed stderr must not stop the transfer.
            None if self.is_shown => drop(writeln!(err(), "{}", sanitize(text))),
            None => {}
        }
    }

    /// Clears the bar. Returns whether any content has arrived.
    pub(crate) fn finish(self) -> bool {
        if let Some(bar) = self.bar {
            bar.finish_and_clear();
        }
        self.has_started
    }
}
