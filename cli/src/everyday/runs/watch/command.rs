//! The arguments and the main loops of `kailash runs watch`.

use std::{
    io::{self, IsTerminal, Write},
    process::ExitCode,
    time::Duration,
};

use anyhow::Result;
use kailash_core::{
    RunId, RunStatus,
    exec::{Clock, SystemClock},
    validate::Issue,
};
use kailash_runtime::task;
use serde::de::IgnoredAny;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::mpsc::{Receiver, channel},
    time::MissedTickBehavior,
};

use super::{
    feed::{EventFeed, FeedUpdate},
    model::WatchModel,
    render::WatchRenderer,
    screen::AlternateScreen,
};
use crate::{
    client::remote::{HostOptions, SseMessage},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{TermPainter, err, out, sanitize, width},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash runs watch                                 every run of the host at 127.0.0.1:8470
  kailash runs watch last                            the nodes of the newest run, until it ends
  kailash runs watch --url https://edge-7:8470 --key env:KAILASH_KEY
  kailash runs watch --json | jq -c 'select(.type == \"node.failed\")'

On a terminal the view updates in place. Otherwise, or with --json, each event is printed as one JSON line.
If the connection is lost, the command reconnects after 0.5 s to 15 s.
Exit status: with a run, 0 it completed, 1 it failed or was cancelled, 130 watching was interrupted. Without a
run, 0 when interrupted. In both cases, 1 the host was lost permanently, 2 refused before watching started.";

/// The minimum interval between redraws.
const FRAME_INTERVAL: Duration = Duration::from_millis(200);
/// The number of updates to buffer. When the buffer is full, backpressure reaches the host, which reports how many
/// events were missed.
const UPDATE_BUFFER: usize = 1024;
/// The exit status if watching is interrupted before the run ends.
const EXIT_INTERRUPTED: u8 = 130;

/// Watch the runs of a host live
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::everyday::runs) struct Args {
    /// Watch only this run and its nodes: its id, a prefix or suffix of it, or `last`
    run: Option<String>,
    #[command(flatten)]
    host: HostOptions,
}

/// Runs the command.
pub(in crate::everyday::runs) fn main(args: &Args, as_json: bool) -> Result<ExitCode> {
    let client = args.host.client()?;
    let paint = TermPainter::stdout();
    // A terminal without colours may not support other escape sequences either.
    let dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
    let live = !as_json && !dumb && io::stdout().is_terminal();
    block_on(async {
        let run = match &args.run {
            Some(name) => Some(client.find(name).await.map_err(Refusal::from)?.run_id),
            None => None,
        };
        let url = client.url().to_owned();
        let (sender, updates) = channel(UPDATE_BUFFER);
        let feed = task::spawn(EventFeed { client, run, with_snapshots: live, sender }.run());
        let signals = WatchSignals::new()?;
        let result = if live {
            ScreenWatcher { url, model: WatchModel::new(run), updates, signals, paint }.watch().await
        } else {
            JsonWatcher {
                url,
                model: WatchModel::new(run),
                updates,
                signals,
                has_connected: false,
                connected: false,
            }
            .watch()
            .await
        };
        feed.abort();
        result
    })?
}

/// The signals that interrupt watching.
struct WatchSignals {
    interrupt: Signal,
    terminate: Signal,
    hang_up: Signal,
}

impl WatchSignals {
    fn new() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    async fn recv(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hang_up.recv() => {}
        }
    }
}

/// Returns the exit status for interrupted watching.
fn interrupted_exit_code(selected: Option<RunId>) -> ExitCode {
    if selected.is_some() { ExitCode::from(EXIT_INTERRUPTED) } else { ExitCode::SUCCESS }
}

fn run_exit_code(status: RunStatus) -> ExitCode {
    if status == RunStatus::Completed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Reports that the host cannot be watched. This is a refusal if the watcher never connected.
fn report_failure(issue: Issue, has_connected: bool) -> Result<ExitCode> {
    let refusal = Refusal::from_issue(issue);
    if !has_connected {
        return Err(refusal.into());
    }
    refusal.print()?;
    Ok(ExitCode::FAILURE)
}

/// Shows a live view on the terminal.
struct ScreenWatcher {
    url: String,
    model: WatchModel,
    updates: Receiver<FeedUpdate>,
    signals: WatchSignals,
    paint: TermPainter,
}

impl ScreenWatcher {
    async fn watch(mut self) -> Result<ExitCode> {
        let clock = SystemClock::default();
        let mut resized = signal(SignalKind::window_change())?;
        // Open the screen only after the first update.
        let Some(first) = self.updates.recv().await else { return Ok(ExitCode::FAILURE) };
        if let FeedUpdate::Refused(issue) = first {
            return report_failure(issue, false);
        }
        self.apply(first, &clock);
        let mut screen = Some(AlternateScreen::open()?);
        let mut frames = tokio::time::interval(FRAME_INTERVAL);
        frames.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut refused = None;
        let mut stop = false;
        while self.model.final_status().is_none() && refused.is_none() && !stop {
            tokio::select! {
                biased;
                () = self.signals.recv() => stop = true,
                _ = resized.recv() => screen.iter_mut().for_each(AlternateScreen::resized),
                _ = frames.tick() => {
                    if let Some(screen) = &mut screen {
                        let (width, height) = screen.size();
                        let renderer = WatchRenderer { width, height, paint: self.paint };
                        screen.draw(&renderer.lines(&self.model, &self.url, clock.now()))?;
                    }
                }
                update = self.updates.recv() => match update {
                    Some(FeedUpdate::Refused(issue)) => refused = Some(issue),
                    Some(update) => self.apply(update, &clock),
                    None => stop = true,
                }
            }
        }
        // Restore the previous screen. For a selected run, print its final state below.
        screen.take();
        if self.model.selected.is_some() {
            let renderer = WatchRenderer { width: width(), height: usize::MAX, paint: self.paint };
            let mut out = out();
            for line in renderer.lines(&self.model, &self.url, clock.now()) {
                writeln!(out, "{line}")?;
            }
            out.flush()?;
        }
        match (refused, self.model.final_status()) {
            (Some(issue), _) => report_failure(issue, true),
            (None, Some(status)) => Ok(run_exit_code(status)),
            (None, None) => Ok(interrupted_exit_code(self.model.selected)),
        }
    }

    fn apply(&mut self, update: FeedUpdate, clock: &SystemClock) {
        match update {
            FeedUpdate::Snapshot(snapshot) => self.model.apply_snapshot(&snapshot),
            FeedUpdate::Message(message) => self.model.apply_message(&message, clock.now()),
            FeedUpdate::Disconnected(issue, retry_delay) => {
                self.model.record_disconnect(&issue.message, clock.now(), retry_delay);
            }
            FeedUpdate::Refused(_) => {}
        }
    }
}

/// Prints one JSON event per line.
struct JsonWatcher {
    url: String,
    model: WatchModel,
    updates: Receiver<FeedUpdate>,
    signals: WatchSignals,
    /// Whether the host has responded at least once.
    has_connected: bool,
    /// Whether the host is currently connected.
    connected: bool,
}

impl JsonWatcher {
    async fn watch(mut self) -> Result<ExitCode> {
        let clock = SystemClock::default();
        loop {
            let update = tokio::select! {
                () = self.signals.recv() => return Ok(interrupted_exit_code(self.model.selected)),
                update = self.updates.recv() => update,
            };
            match update {
                None => return Ok(ExitCode::FAILURE),
                Some(FeedUpdate::Refused(issue)) => return report_failure(issue, self.has_connected),
                Some(FeedUpdate::Disconnected(issue, retry_delay)) => {
                    let retry_delay = retry_delay.as_secs_f64();
                    writeln!(err(), "{}: retrying in {retry_delay} s", sanitize(&issue.message))?;
                    self.connected = false;
                }
                Some(FeedUpdate::Snapshot(snapshot)) => {
                    self.model.apply_snapshot(&snapshot);
                    if !std::mem::replace(&mut self.connected, true) {
                        writeln!(err(), "watching {}", sanitize(&self.url))?;
                    }
                }
                Some(FeedUpdate::Message(message)) => {
                    print(&message)?;
                    // The model is needed only to detect the end of the selected run.
                    if self.model.selected.is_some() {
                        self.model.apply_message(&message, clock.now());
                    }
                }
            }
            self.has_connected = true;
            if let Some(status) = self.model.final_status() {
                return Ok(run_exit_code(status));
            }
        }
    }
}

/// Prints an event unchanged, on one line. Skips data that is not JSON, because it cannot be a host event.
fn print(message: &SseMessage) -> io::Result<()> {
    if serde_json::from_str::<IgnoredAny>(&message.data).is_err() {
        return Ok(());
    }
    // A JSON string cannot contain a raw newline, so the replacement is safe.
    let event = message.data.replace('\n', " ");
    let mut out = out();
    if message.event == "lagged" {
        writeln!(out, "{{\"type\":\"lagged\",\"data\":{event}}}")?;
    } else {
        writeln!(out, "{event}")?;
    }
    out.flush()
}
