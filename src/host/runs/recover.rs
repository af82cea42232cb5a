//! Taking up the runs that the journal knows: those that were cut off go on, the others are listed.

use std::path::Path;

use kailash_core::{Map, Result, RunId, RunStatus, exec::Timestamp};
use kailash_runtime::Summary;

use super::{Head, Runs, SubmitKey, submit::label};
use crate::host::unusable::UnusableFiles;

/// How many runs are read at a time.
const PAGE: usize = 1000;

impl Runs {
    /// Reads every run of the journal. One that was under way when the process ended goes on as those whose time has come.
    /// One that cannot be read is reported, and stays in the journal in `folder`.
    ///
    /// # Errors
    /// Runs that cannot be listed.
    pub(in crate::host) async fn recover(&self, folder: &Path, unusable: &UnusableFiles) -> Result<()> {
        // Those in the cluster are followed, with those of the other hosts.
        let Some(kept) = self.0.kept.as_ref().filter(|kept| kept.in_cluster().is_none()) else {
            return Ok(());
        };
        let (mut last, mut known, mut cut_off): (Option<RunId>, u64, u64) = (None, 0, 0);
        let now = self.timer_now();
        loop {
            let page = kept.journal.runs(last, PAGE).await?;
            let Some(newest) = page.last() else { break };
            last = Some(*newest);
            for run in page {
                let summary = match kept.journal.summary(run).await {
                    Ok(summary) => summary,
                    Err(error) => {
                        unusable.report(folder, format!("run {run} is left out"), error);
                        continue;
                    }
                };
                (known, cut_off) = (known + 1, cut_off + u64::from(summary.status() == RunStatus::Running));
                let head = head_of(&summary, now);
                let mut state = self.lock();
                state.count_journalled(&summary);
                state.table.recover(run, head, now);
            }
        }
        if self.count(RunStatus::Suspended) == 0 {
            self.0.clock.reset();
        }
        if known > 0 {
            let suspended = self.count(RunStatus::Suspended) as u64 - cut_off;
            tracing::info!(runs = known, cut_off, suspended, "runs were recovered; those cut off go on");
        }
        Ok(())
    }
}

/// A run as its journal tells of it. One that was cut off goes on `now`.
pub(super) fn head_of(summary: &Summary, now: Timestamp) -> Head {
    let (status, until) = match summary.status() {
        RunStatus::Running => (RunStatus::Suspended, Some(now)),
        status => (status, summary.wait.as_ref().and_then(|wait| wait.until)),
    };
    let version = summary.labels.get(label::VERSION).and_then(|version| version.as_i64());
    Head {
        workflow: summary.workflow.clone(),
        version: version.and_then(|version| u32::try_from(version).ok()).unwrap_or_default(),
        priority: summary.priority(),
        status,
        began: summary.began,
        ended: summary.end.as_ref().map(|end| end.at),
        until,
        key: key(&summary.labels),
    }
}

fn key(labels: &Map) -> Option<SubmitKey> {
    let bits = |name: &str| u128::from_str_radix(labels.get(name)?.as_str()?, 16).ok();
    Some(SubmitKey { scope: bits(label::SCOPE)?, payload: bits(label::PAYLOAD)? })
}
