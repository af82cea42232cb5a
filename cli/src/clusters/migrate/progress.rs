//! Follows a migration to its end: with a progress bar on a terminal, and with plain lines otherwise.

use std::{
    collections::VecDeque,
    io::{IsTerminal, Write},
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use kailash_host_api::migrations::MigrationResponse;
use serde_json::Value as Json;

use super::{phase, report};
use crate::{
    client::remote::{HostClient, encode_segment},
    terminal::term::{err, format_bytes, sanitize},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// For how long the host may be unavailable, as during an election, before the command gives up.
const MAX_OUTAGE: Duration = Duration::from_secs(30);

/// The time over which the rate is averaged.
const RATE_WINDOW: Duration = Duration::from_secs(3);

/// The interval between plain lines while the phase stays the same.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

const TEMPLATE: &str = "{spinner} [{bar:24}] {percent:>3}% {elapsed}  {wide_msg}";

/// Polls the migration in `body` until it has ended. Returns the last response.
pub(super) async fn follow(client: &HostClient, mut body: Json, shows_progress: bool) -> Result<Json> {
    let mut migration: MigrationResponse = client.decode(&body)?;
    let path = format!("migrations/{}", encode_segment(&migration.id));
    let mut display = shows_progress.then(ProgressDisplay::new);
    let mut answered_at = Instant::now();
    while !phase::has_ended(&migration) {
        if let Some(display) = &mut display {
            display.show(&migration)?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        match client.get_json(&path, &[]).await {
            Ok(current) => {
                body = current;
                migration = client.decode(&body)?;
                answered_at = Instant::now();
            }
            Err(error) if error.transient && answered_at.elapsed() < MAX_OUTAGE => {}
            Err(error) => bail!("{}", sanitize(&error.issue.message)),
        }
    }
    Ok(body)
}

/// Shows progress on stderr. Dropping it clears the bar.
struct ProgressDisplay {
    /// `None` if stderr is not a terminal.
    bar: Option<ProgressBar>,
    rate: TransferRate,
    /// The state and the time of the last plain line.
    last_line: Option<(String, Instant)>,
}

impl ProgressDisplay {
    fn new() -> Self {
        let bar = std::io::stderr().is_terminal().then(|| {
            let style =
                ProgressStyle::with_template(TEMPLATE).unwrap_or_else(|_| ProgressStyle::default_bar());
            ProgressBar::with_draw_target(Some(100), ProgressDrawTarget::stderr())
                .with_style(style.progress_chars("=> "))
        });
        Self { bar, rate: TransferRate::default(), last_line: None }
    }

    fn show(&mut self, migration: &MigrationResponse) -> std::io::Result<()> {
        let now = Instant::now();
        let state = phase::describe(migration);
        let rate = self.rate.update(now, migration.transferred_bytes);
        let rate = rate.map(|rate| format!(", {}/s", format_bytes(rate))).unwrap_or_default();
        let line = format!("{}{rate}", report::progress(migration));
        let is_recent = |(shown, at): &(String, Instant)| *shown == state && now - *at < LINE_INTERVAL;
        if let Some(bar) = &self.bar {
            bar.set_position(migration.percent as u64);
            bar.set_message(line);
            bar.tick();
        } else if !self.last_line.as_ref().is_some_and(is_recent) {
            writeln!(err(), "{:3.0}%  {line}", migration.percent)?;
            self.last_line = Some((state, now));
        }
        Ok(())
    }
}

impl Drop for ProgressDisplay {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

/// The recent samples of the bytes that were sent.
#[derive(Default)]
struct TransferRate(VecDeque<(Instant, u64)>);

impl TransferRate {
    /// Adds a sample. Returns the bytes per second, unless nothing was sent recently.
    fn update(&mut self, now: Instant, bytes: u64) -> Option<f64> {
        self.0.retain(|(at, _)| now - *at <= RATE_WINDOW);
        self.0.push_back((now, bytes));
        let (since, earlier) = *self.0.front()?;
        (bytes > earlier && now > since).then(|| (bytes - earlier) as f64 / (now - since).as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_covers_only_recent_samples() {
        let start = Instant::now();
        let mut rate = TransferRate::default();
        let samples = [(0, 500), (1, 1500), (2, 4500), (4, 4500), (6, 4500), (7, 0)];
        let rates = samples.map(|(seconds, bytes)| rate.update(start + Duration::from_secs(seconds), bytes));
        assert_eq!(rates, [None, Some(1000.0), Some(2000.0), Some(1000.0), None, None]);
    }
}
