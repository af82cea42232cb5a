//! `kailash man`: generates manual pages from the help of each command.

use std::{fs, path::PathBuf, process::ExitCode};

use anyhow::{Context, Result};
use clap::CommandFactory;

use super::args::Cli;

const EXAMPLES: &str = "\
Examples:
  kailash man ~/.local/share/man/man1      then: man kailash-run";

/// Write a manual page for each command into a folder
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Output folder; created if it does not exist
    folder: PathBuf,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    fs::create_dir_all(&args.folder)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), &args.folder))
        .with_context(|| format!("cannot write manual pages into `{}`", args.folder.display()))?;
    Ok(ExitCode::SUCCESS)
}
