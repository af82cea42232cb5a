//! `kailash cluster demo`: runs hosts as processes on loopback, for trying out failover.

mod member;
mod output;

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use kailash_host_api::cluster::ClusterStatus;
use tokio::time::{Instant, sleep};

use self::{
    member::{DemoMember, addresses, stop, wait_for_cluster},
    output::DemoReporter,
};
use super::status::fetch_status;
use crate::{
    local::executor::block_on,
    terminal::term::{TermPainter, out, sanitize},
};

/// The interval between status polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before an exited host is restarted, so that the user can see how the other hosts react.
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// The time limit for the cluster to form, and for each host to stop.
const START_STOP_TIMEOUT: Duration = Duration::from_secs(30);

const EXAMPLES: &str = "\
Each host is a `kailash serve` process with its own folder and log. Kill one (`kill -9 PID`) to see a failover;
it is restarted after 5 s. Ctrl-C stops all hosts. With --data, the next demo resumes from the stored state.";

/// Run a cluster of hosts on loopback and report its events until Ctrl-C
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Number of hosts
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    hosts: u8,
    /// Folder for the data of the hosts [default: a temporary folder]
    #[arg(long, value_name = "FOLDER")]
    data: Option<PathBuf>,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let temporary = match args.data {
        Some(_) => None,
        None => Some(tempfile::tempdir().context("cannot create a temporary folder")?),
    };
    let root = match (&args.data, &temporary) {
        (Some(data), _) => std::path::absolute(data)?,
        (None, Some(temporary)) => temporary.path().to_owned(),
        (None, None) => bail!("no data folder"),
    };
    block_on(demo(&root, args.hosts))??;
    Ok(ExitCode::SUCCESS)
}

async fn demo(root: &Path, hosts: u8) -> Result<()> {
    let mut signals = crate::terminal::signals::StopSignals::new()?;
    let addresses = addresses(root, hosts)?;
    let first = &addresses[0];
    let mut members = Vec::new();
    for (number, address) in (1..).zip(&addresses) {
        members.push(DemoMember::start(root, number, first, address)?);
    }
    let result = tokio::select! {
        watched = watch(root, &mut members) => watched,
        _ = signals.next() => Ok(()),
    };
    print_line(&TermPainter::stdout().dim("stopping"))?;
    stop(members).await?;
    result
}

fn print_line(line: &str) -> Result<()> {
    let mut out = out();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}

/// Reports changes in the cluster and restarts hosts that have exited.
async fn watch(root: &Path, members: &mut [DemoMember]) -> Result<()> {
    print_line(&format!("data in {}", sanitize(&root.display().to_string())))?;
    let initial = wait_for_cluster(members).await?;
    for member in &*members {
        print_line(&format!("{}  http://{}  pid {}", member.name, member.http, member.pid()))?;
    }
    let url = &members[0].http;
    print_line(&format!(
        "{}; `kailash cluster status --url http://{url}`",
        output::describe_leader(&initial)
    ))?;
    let mut reporter = DemoReporter::new(initial, TermPainter::stdout());
    let mut exited: Vec<(usize, Instant)> = Vec::new();
    loop {
        sleep(POLL_INTERVAL).await;
        for (index, member) in members.iter_mut().enumerate() {
            if exited.iter().all(|(exited_index, _)| *exited_index != index)
                && let Some(status) = member.exit_status()?
            {
                exited.push((index, Instant::now()));
                print_line(&reporter.host_exited(&member.name, status))?;
            }
        }
        while let Some((index, since)) = exited.first().copied()
            && since.elapsed() >= RESTART_DELAY
        {
            exited.remove(0);
            members[index].restart()?;
            print_line(&format!("{} restarted, pid {}", members[index].name, members[index].pid()))?;
        }
        let alive = members
            .iter()
            .enumerate()
            .filter(|(index, _)| exited.iter().all(|(exited_index, _)| exited_index != index));
        if let Some(line) = reporter.update(quorum_status(alive.map(|(_, member)| member)).await?) {
            print_line(&line)?;
        }
    }
}

/// Returns the cluster status from the first host that has a quorum and a leader.
async fn quorum_status(members: impl Iterator<Item = &DemoMember>) -> Result<Option<ClusterStatus>> {
    for member in members {
        if let Ok(status) = fetch_status(&member.client()?).await
            && status.leader().is_some()
        {
            return Ok(Some(status));
        }
    }
    Ok(None)
}
