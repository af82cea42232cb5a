//! The arguments and the polling loop of `kailash monitor`.

use std::{
    io::{self, IsTerminal, Write},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Result, bail};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::{signal::ctrl_c, time::sleep};

use super::{host, machine::LocalMachine, render, snapshot::MachineSnapshot};
use crate::{
    client::remote::{ClientError, HostClient},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{TermPainter, out, sanitize, width},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash monitor                                    this machine; no host is needed
  kailash monitor --every 10
  kailash monitor --once                             print one snapshot and exit
  kailash monitor --json | jq '.alerts[].message'    one JSON document per line, every 2 s
  kailash monitor --url https://edge-7:8470 --key env:KAILASH_KEY

On a terminal the view updates in place until Ctrl-C; otherwise it is printed once. Each value has a 5-minute
history. A full bar means full capacity, 100 °C, or the peak traffic of these minutes (at least 1 MB/s).
Exit status: 0 success or stopped, 1 the connection to the host was lost, 2 refused before anything was shown.";

/// Monitor a machine: CPU, memory, disks, network, temperatures and alerts
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// URL of the host whose machine to monitor [default: this machine]
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// Reference to the API key: env:NAME or file:PATH
    #[arg(long, value_name = "REFERENCE", requires = "url")]
    key: Option<String>,
    /// Refresh interval in seconds
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = parse_interval)]
    every: Duration,
    /// Print one snapshot and exit
    #[arg(long)]
    once: bool,
    /// Print one JSON document per refresh
    #[arg(long)]
    json: bool,
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let seconds = text.parse::<f64>().ok().filter(|seconds| (0.5..=3600.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or_else(|| "must be a number from 0.5 to 3600".to_owned())
}

/// The source of snapshots: this machine or a host.
enum SnapshotSource {
    Machine(Box<LocalMachine>),
    Host(HostClient),
}

impl SnapshotSource {
    async fn open(args: &Args) -> Result<Self, ClientError> {
        if let Some(url) = &args.url {
            return Ok(Self::Host(HostClient::new(url, args.key.as_deref())?));
        }
        let machine = Box::new(LocalMachine::new()?);
        sleep(LocalMachine::WARMUP_DELAY).await;
        Ok(Self::Machine(machine))
    }

    async fn snapshot(&mut self) -> Result<MachineSnapshot, ClientError> {
        match self {
            Self::Machine(machine) => Ok(machine.snapshot()),
            Self::Host(client) => host::fetch_snapshot(client).await,
        }
    }
}

/// Lines that update in place. Dropping the view clears them.
struct LiveView(ProgressBar);

impl LiveView {
    fn new() -> Self {
        let style =
            ProgressStyle::with_template("{msg}").unwrap_or_else(|_| ProgressStyle::default_spinner());
        Self(ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout()).with_style(style))
    }

    fn show(&self, lines: &[String]) {
        self.0.set_message(lines.join("\n"));
    }
}

impl Drop for LiveView {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    // A terminal without colours may not support other escape sequences either.
    let dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
    let live = (!args.json && !args.once && !dumb && io::stdout().is_terminal()).then(LiveView::new);
    let repeat = live.is_some() || args.json && !args.once;
    block_on(async {
        tokio::select! {
            result = watch(args, live, repeat) => result,
            _ = ctrl_c(), if repeat => Ok(()),
        }
    })?
    .map(|()| ExitCode::SUCCESS)
}

/// Shows one snapshot, or keeps refreshing if `repeat` is set.
async fn watch(args: &Args, live: Option<LiveView>, repeat: bool) -> Result<()> {
    let mut source = SnapshotSource::open(args).await.map_err(Refusal::from)?;
    let mut has_snapshot = false;
    loop {
        match (source.snapshot().await, &live) {
            (Ok(snapshot), Some(live)) => {
                live.show(&render::lines(&snapshot, TermPainter::stdout(), width()));
            }
            (Ok(snapshot), None) => print(&snapshot, args.json)?,
            // Keep polling, because the host may be restarting.
            (Err(error), Some(live)) if has_snapshot && error.transient => {
                live.show(&[TermPainter::stdout().yellow(sanitize(&error.issue.message))]);
            }
            (Err(error), _) if has_snapshot => bail!("{}", sanitize(&error.issue.message)),
            (Err(error), _) => return Err(Refusal::from(error).into()),
        }
        if !repeat {
            return Ok(());
        }
        has_snapshot = true;
        sleep(args.every).await;
    }
}

fn print(snapshot: &MachineSnapshot, as_json: bool) -> Result<()> {
    let mut out = out();
    if as_json {
        writeln!(out, "{}", snapshot.to_json())?;
    } else {
        for line in render::lines(snapshot, TermPainter::stdout(), width()) {
            writeln!(out, "{line}")?;
        }
    }
    Ok(out.flush()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_must_be_within_bounds() {
        assert_eq!(parse_interval("0.5"), Ok(Duration::from_millis(500)));
        for invalid in ["0", "-1", "nan", "inf", "1e9", "often"] {
            assert!(parse_interval(invalid).is_err(), "{invalid}");
        }
    }
}
