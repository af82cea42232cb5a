//! `kailash runs salvage`: copies the recoverable runs of a damaged journal into a new one.

use std::{
    fs, io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result};
use kailash_core::{
    exec::{Clock, SystemClock},
    folders::sync_folder,
    log::{FolderBlobStore, ReadOnlyFolder, Salvage},
    validate::Issue,
};
use kailash_nodes::TemporaryFolder;

use super::report::SalvageReport;
use crate::{
    local::{executor::block_on, journal},
    terminal::{exit::exit_with, refusal::Refusal},
};

const EXAMPLES: &str = "\
Examples:
  kailash runs salvage --journal runs --to saved
  kailash runs salvage --journal runs --to saved --json | jq '.runs[] | select(.fate != \"whole\")'

The damaged journal is not modified. A run is `whole` if all its records are intact. It is `cut` if records or a
large value are missing, or if its last records may be missing. Such a run is copied up to the first loss and
marked as failed with the code `journal.salvaged`, because resuming it could repeat its side effects. A run
whose start is missing is `lost`.
Exit status: 0 everything was saved, 1 some data is lost, 2 refused before anything started.";

/// Copy the recoverable runs of a damaged journal into a new folder
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Folder for the new journal; it must be empty or not exist
    #[arg(long, value_name = "NEW_FOLDER")]
    to: PathBuf,
}

/// Runs the command.
pub(super) fn main(from: &Path, args: &Args, as_json: bool) -> Result<ExitCode> {
    if !from.join("log").is_dir() {
        let issue = Issue::error("journal.missing", format!("there is no journal in `{}`", from.display()));
        return Err(Refusal::from_issue(issue).into());
    }
    check_target(from, &args.to)?;
    let salvage = ReadOnlyFolder::open(from.join("log")).and_then(|folder| Salvage::of(&folder));
    let salvage =
        salvage.map_err(|error| Refusal::in_file(&from.display().to_string(), Issue::from_error(&error)))?;
    let runs = copy(from, &args.to, &salvage)?;
    let report = SalvageReport { from, to: &args.to, salvage: &salvage, runs: &runs };
    let printed = if as_json { report.print_json() } else { report.print_text() };
    exit_with(printed, if report.has_losses() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Rejects a target folder that is not empty, or that is inside the damaged journal.
fn check_target(from: &Path, to: &Path) -> Result<()> {
    let refuse = |message: String| {
        Refusal::from_issue(Issue::error("journal.to", message).hint("pass a new folder with --to"))
    };
    TemporaryFolder::remove_abandoned(to);
    let empty = match fs::read_dir(to) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => true,
        Err(error) => return Err(refuse(format!("`{}`: {error}", to.display())).into()),
        Ok(mut entries) => entries.next().is_none(),
    };
    if !empty {
        return Err(refuse(format!("`{}` is not empty", to.display())).into());
    }
    let from = from.canonicalize()?;
    // Check the nearest existing ancestor: the missing components cannot lead out of it.
    let existing = std::path::absolute(to)?.ancestors().find_map(|folder| folder.canonicalize().ok());
    if existing.is_some_and(|existing| existing.starts_with(&from)) {
        return Err(refuse(format!("`{}` is inside the damaged journal", to.display())).into());
    }
    Ok(())
}

/// Copies the runs. The new journal is moved into place only when complete, because until then truncated runs may not
/// be marked as failed.
fn copy(from: &Path, to: &Path, salvage: &Salvage) -> Result<Vec<kailash_runtime::Salvaged>> {
    let context = || format!("`{}`", to.display());
    fs::DirBuilder::new().recursive(true).mode(0o700).create(to).with_context(context)?;
    let partial = TemporaryFolder::new_in(to)?;
    let blobs = FolderBlobStore::to_read(from.join("blobs"));
    let new_journal = journal::open(partial.path())?;
    let now = SystemClock::default().now();
    let runs = block_on(new_journal.salvage(salvage, &blobs, now))??;
    drop(new_journal);
    // Move the log last: without it, the folder is not a journal.
    for part in ["blobs", "log"] {
        fs::rename(partial.path().join(part), to.join(part)).with_context(context)?;
    }
    drop(partial);
    for folder in [to, &to.join("..")] {
        sync_folder(folder).with_context(context)?;
    }
    Ok(runs)
}
