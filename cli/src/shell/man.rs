//! `kailash man`: generates manual pages from the help of each command.

use std::{fs, path::PathBuf, process::ExitCode};

use anyhow::{Context, Result};

const EXAMPLES: &str = "\
Examples:
  kailash man ~/.local/share/man/man1      then: man kailash-run";

/// Write a manual page for each command into a folder
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Output folder; created if it does not exist
    folder: PathBuf,
}

/// Writes the pages for the commands of `parser`.
pub(crate) fn main(args: &Args, mut parser: clap::Command) -> Result<ExitCode> {
    // The pages of a custom tool must not overwrite those of `kailash`.
    if let Some(program) = parser.get_bin_name().map(str::to_owned) {
        parser = parser.display_name(program);
    }
    fs::create_dir_all(&args.folder)
        .and_then(|()| clap_mangen::generate_to(parser, &args.folder))
        .with_context(|| format!("cannot write manual pages into `{}`", args.folder.display()))?;
    Ok(ExitCode::SUCCESS)
}
