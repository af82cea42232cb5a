//! `kailash backup` and `kailash restore`: copy the data folder of a host, and bring it back.

use std::{
    io::Write as _,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use kailash_host_base::recovery;

use crate::{
    local::{data_folder::write_as_owner, executor::block_on},
    terminal::{
        refusal::Refusal,
        term::{err, format_bytes, sanitize},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash backup /backups/monday --data /var/lib/kailash      while the host runs
  kailash restore /backups/monday --data /var/lib/kailash     after moving the old folder away

Run both on the host's machine, as its user. A restored member of a cluster votes once it has caught up.";

const CLUSTER_NOTE: &str = "\
with `cluster.listen`, the host waits for the other voters; if there are none, run `kailash cluster recover`
with `cluster.listen`, flows that add to counters stay stopped until `kailash flow restart`";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Folder of the backup
    backup: PathBuf,
    /// Data folder of the host
    #[arg(long, value_name = "FOLDER", env = "KAILASH_HOST__DATA", default_value = "kailash-data")]
    data: PathBuf,
}

/// Runs `kailash backup`.
pub(crate) fn backup(args: &Args) -> Result<ExitCode> {
    let bytes = block_on(recovery::backup(&args.data, &args.backup))?.map_err(Refusal::from)?;
    report(bytes, &args.backup)
}

/// Runs `kailash restore`.
pub(crate) fn restore(args: &Args) -> Result<ExitCode> {
    write_as_owner(&args.data).map_err(Refusal::from)?;

    let bytes = recovery::restore(&args.backup, &args.data).map_err(Refusal::from)?;
    writeln!(err(), "runs and flows continue from the backup, and may repeat their later side effects")?;
    if args.data.join("cluster").is_dir() {
        writeln!(err(), "{CLUSTER_NOTE}")?;
    }
    report(bytes, &args.data)
}

fn report(bytes: u64, target: &Path) -> Result<ExitCode> {
    writeln!(err(), "copied {} to {}", format_bytes(bytes as f64), sanitize(&target.to_string_lossy()))?;
    Ok(ExitCode::SUCCESS)
}
