//! `kailash completions`: completion scripts for shells.

use std::process::ExitCode;

use anyhow::Result;
use clap_complete::Shell;

use crate::terminal::file;

const EXAMPLES: &str = "\
Examples:
  kailash completions bash > ~/.local/share/bash-completion/completions/kailash
  kailash completions zsh > \"${fpath[1]}/_kailash\"
  kailash completions fish > ~/.config/fish/completions/kailash.fish";

/// Print a completion script for a shell
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Shell to generate the script for
    #[arg(value_enum)]
    shell: Shell,
}

/// Prints the script for the commands of `parser`.
pub(crate) fn main(args: &Args, mut parser: clap::Command) -> Result<ExitCode> {
    // Generate into a buffer, because the generator panics on a broken pipe.
    let mut script = Vec::new();
    let program = parser.get_bin_name().unwrap_or("kailash").to_owned();
    clap_complete::generate(args.shell, &mut parser, program, &mut script);
    file::write(None, &String::from_utf8_lossy(&script))?;
    Ok(ExitCode::SUCCESS)
}
