//! Opens the journal in a folder and looks up its runs by full or partial id.

use std::{path::Path, sync::Arc};

use kailash_core::{
    Map, Result as CoreResult, RunId,
    log::{Folder, FolderBlobStore, LogSettings, SegmentRunLog},
    validate::Issue,
};
use kailash_runtime::Journal;

use crate::terminal::refusal::Refusal;

/// The label that records the working directory in which a run started.
pub(crate) const FOLDER_LABEL: &str = "folder";

/// The number of runs to list per journal request.
const PAGE_SIZE: usize = 1000;

/// Opens the journal in `folder`, creating the folder if necessary.
pub(crate) fn open(folder: &Path) -> CoreResult<Journal, Refusal> {
    let open = || {
        let log = SegmentRunLog::open(Folder::open(folder.join("log"))?, LogSettings::default())?;
        let blobs = FolderBlobStore::open(folder.join("blobs"))?;
        Ok(Journal::new(Arc::new(log), Arc::new(blobs)))
    };
    open().map_err(|error: kailash_core::Error| {
        Refusal::in_file(&folder.display().to_string(), Issue::from_error(&error))
    })
}

/// Opens the journal in `folder`, which must exist. When looking up a run, a missing folder is a typo.
pub(crate) fn open_existing(folder: &Path) -> CoreResult<Journal, Refusal> {
    ensure_exists(folder)?;
    open(folder)
}

/// Fails if `folder` does not exist.
pub(crate) fn ensure_exists(folder: &Path) -> CoreResult<(), Refusal> {
    if folder.exists() {
        return Ok(());
    }
    Err(Refusal::from_issue(Issue::error(
        "journal.missing",
        format!("folder `{}` does not exist", folder.display()),
    )))
}

/// Returns the labels of a new run: its working directory.
pub(crate) fn run_labels() -> Map {
    let current_dir = std::env::current_dir()
        .ok()
        .map(|current_dir| kailash_core::path_text::encode(&current_dir).into_owned());
    current_dir.map(|current_dir| (FOLDER_LABEL.into(), current_dir.into())).into_iter().collect()
}

/// Returns all runs in start order.
pub(crate) async fn list_runs(journal: &Journal) -> CoreResult<Vec<RunId>> {
    let mut runs: Vec<RunId> = Vec::new();
    loop {
        let page = journal.runs(runs.last().copied(), PAGE_SIZE).await?;
        if page.is_empty() {
            return Ok(runs);
        }
        runs.extend(page);
    }
}

/// Looks up a run by its id, a prefix or suffix of the id, or `last`.
pub(crate) async fn find_run(journal: &Journal, name: &str) -> CoreResult<RunId, Refusal> {
    let runs = list_runs(journal).await?;
    let is_match = |run: &&RunId| {
        let id = run.to_string();
        id.starts_with(name) || id.ends_with(name)
    };
    let matches: Vec<&RunId> = match name {
        "last" => runs.last().into_iter().collect(),
        "" => Vec::new(),
        _ => runs.iter().filter(is_match).collect(),
    };
    match matches.as_slice() {
        [run] => Ok(**run),
        [] => {
            let issue = Issue::error("run.unknown", format!("the journal has no run `{name}`"));
            Err(Refusal::from_issue(issue.hint("`kailash runs` lists the runs")))
        }
        several => {
            let message = format!("{} runs match `{name}`", several.len());
            Err(Refusal::from_issue(
                Issue::error("run.ambiguous", message).hint("use a longer part of the id"),
            ))
        }
    }
}
