//! `kailash cluster recover`: continues a cluster from one member after the loss of its majority.

use std::{io::Write as _, path::PathBuf, process::ExitCode};

use anyhow::Result;
use kailash_host_base::recovery::{open_survivor, recover_cluster};

use crate::{
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{err, out, sanitize},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash cluster recover --data /var/lib/kailash           show what would be kept and lost
  kailash cluster recover --data /var/lib/kailash --yes     make this host the only member

Stop all remaining hosts, and recover only the one with the highest term, and then the highest entry.
Exit status: 0 recovered, 1 only shown, 2 refused.";

const LOSSES: &str = "\
may lose  later writes to the map, strong collections, deployments, schedules and journals in the cluster
          the state of flows and the entries of collections that only lost hosts have
may reuse fencing tokens and versions that were granted later";

/// Make a stopped host the only member of a cluster that has lost its majority for good
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Data folder of the host
    #[arg(long, value_name = "FOLDER", env = "KAILASH_HOST__DATA", default_value = "kailash-data")]
    data: PathBuf,
    /// Accept the losses, and remove the other members
    #[arg(long)]
    yes: bool,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    block_on(recover(args))?
}

async fn recover(args: &Args) -> Result<ExitCode> {
    let survivor = open_survivor(&args.data).await.map_err(Refusal::from)?;
    let (term, index) = survivor.last_entry();
    let mut report = format!("keeps     the log up to term {term}, entry {index}\n");
    report.extend(survivor.other_hosts().iter().map(|host| format!("removes   {}\n", sanitize(host))));
    writeln!(out(), "{report}{LOSSES}")?;
    if !args.yes {
        writeln!(err(), "nothing was changed; add --yes to recover the cluster from this host")?;
        return Ok(ExitCode::FAILURE);
    }
    recover_cluster(&args.data, survivor).await.map_err(Refusal::from)?;
    writeln!(err(), "recovered: start this host, and delete `cluster/` on each other host before it joins")?;
    Ok(ExitCode::SUCCESS)
}
