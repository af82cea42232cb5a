//! Loads the runs from the local journal at startup, and queues interrupted runs for resumption.

use std::{collections::HashMap, path::Path};

use kailash_core::{Map, Result, RunId, RunStatus, exec::Timestamp, locks::MutexExt};
use kailash_host_base::unusable_files::UnusableFiles;
use kailash_runtime::{RunEnd, Summary};

use super::{RunStorage, RunStore, RunSummary, SubmitKey, label};

/// How many runs are read at a time.
const PAGE_SIZE: usize = 1000;

/// Loads every run of the journal. Interrupted runs join the backlog, like overdue runs. An unreadable run is
/// reported, and stays in the journal in `folder`.
///
/// # Errors
/// The runs cannot be listed.
pub(super) async fn recover(store: &RunStore, folder: &Path, unusable: &UnusableFiles) -> Result<()> {
    // For journals in the cluster, `cluster::remote_runs` loads the runs of all hosts.
    let Some(storage) = store.storage.as_ref().filter(|_| !store.is_in_cluster()) else {
        return Ok(());
    };
    let mut last: Option<RunId> = None;
    let mut total: u64 = 0;
    let mut interrupted: u64 = 0;
    let now = store.timer_now();
    let mut unsettled = HashMap::new();
    loop {
        let page = storage.journal.runs(last, PAGE_SIZE).await?;
        let Some(newest) = page.last() else { break };
        last = Some(*newest);
        for run in page {
            let summary = match storage.journal.summary(run).await {
                Ok(summary) => summary,
                Err(error) => {
                    unusable.report(folder, format!("run {run} is skipped"), error);
                    continue;
                }
            };
            total += 1;
            interrupted += u64::from(summary.status() == RunStatus::Running);
            if storage.recorder.is_some() && summary.end.as_ref().is_none_or(was_salvaged) {
                unsettled.insert(run, summary.end.clone());
            }
            let entry = to_run_summary(&summary, now);
            let mut state = store.state.locked();
            state.table.recover(run, entry, now);
            state.track_journaled(&summary);
        }
    }
    settle_pipeline_runs(store, storage, unsettled).await?;
    if let Some(recorder) = &storage.recorder {
        let mut state = store.state.locked();
        recorder.scan_keyed_runs(storage.section.keep_runs, &mut |run, summary| {
            state.table.insert(run, summary);
            state.keyed_results.insert(run);
        })?;
    }
    let suspended = store.state.locked().table.count(RunStatus::Suspended);
    if suspended == 0 {
        store.clock.reset();
    }
    if total > 0 {
        let suspended = (suspended as u64).saturating_sub(interrupted);
        tracing::info!(
            target: "kailash::host::runs::recovery",
            runs = total,
            interrupted,
            suspended,
            "runs were recovered; interrupted runs resume"
        );
    }
    Ok(())
}

/// Deletes the journals of those `runs` that have a result, because a crash came between the two. A run that ended
/// when its journal was salvaged gets its result first.
async fn settle_pipeline_runs(
    store: &RunStore,
    storage: &RunStorage,
    runs: HashMap<RunId, Option<RunEnd>>,
) -> Result<()> {
    let Some(recorder) = &storage.recorder else { return Ok(()) };
    let with_result = recorder.ended_among(&runs.keys().copied().collect())?;
    for (run, end) in runs {
        let has_result = match end {
            _ if with_result.contains(&run) => true,
            Some(end) => storage.record_result(run, &end).await?,
            None => false,
        };
        if has_result {
            store.state.locked().table.remove(run);
            if let Err(error) = storage.journal.prune(run).await {
                tracing::warn!(
                    target: "kailash::host::runs::recovery",
                    %run,
                    %error,
                    "cannot delete the journal of an ended run"
                );
            }
        }
    }
    Ok(())
}

fn was_salvaged(end: &RunEnd) -> bool {
    end.error.as_ref().is_some_and(|error| error.code() == "journal.salvaged")
}

/// Converts a journal summary to a table entry. An interrupted run is due `now`.
pub(super) fn to_run_summary(summary: &Summary, now: Timestamp) -> RunSummary {
    let (status, until) = match summary.status() {
        RunStatus::Running => (RunStatus::Suspended, Some(now)),
        status => (status, summary.wait.as_ref().and_then(|wait| wait.until)),
    };
    let version = summary.labels.get(label::VERSION).and_then(|version| version.as_i64());
    RunSummary {
        workflow: summary.workflow.clone(),
        version: version.and_then(|version| u32::try_from(version).ok()).unwrap_or_default(),
        priority: summary.priority(),
        status,
        began: summary.began,
        ended: summary.end.as_ref().map(|end| end.at),
        until,
        key: parse_submit_key(&summary.labels),
    }
}

fn parse_submit_key(labels: &Map) -> Option<SubmitKey> {
    let bits = |name: &str| u128::from_str_radix(labels.get(name)?.as_str()?, 16).ok();
    Some(SubmitKey { scope: bits(label::SCOPE)?, payload: bits(label::PAYLOAD)? })
}
