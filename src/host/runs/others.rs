//! The runs of other hosts, where the cluster keeps the journals: every host knows them, and lets those go on whose host is
//! gone.
//!
//! ```text
//! journal changed ──> who drives the run? ── this host ──> it knows better
//!                        │ another                        │ nobody: the lease has lapsed
//!                        v                                v
//!                     listed as it stands              suspended, its time is now: wakes where there is a place first
//! ```
//! A run that lies aside belongs to whoever lets it go on: its own host at its time, any other a little later.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_core::{Result, Retry, RunId, RunStatus, Text, exec::Timestamp};
use kailash_edge::coordination::{ChangedRuns, Coordinator, Journals, RunOwner};
use tokio_util::sync::CancellationToken;

use super::{Head, Kept, Runs, recover::head_of, taking::taken_over};

/// How long changes are gathered, and how long nothing is looked at, at most.
pub(super) const PACE: Duration = Duration::from_millis(5);
const LOOK: Duration = Duration::from_millis(500);

/// How long without a majority until the others may have taken this host for gone.
const ALONE: Duration = Duration::from_secs(4);

/// How much later than its own host others wake a run that lies aside, in milliseconds.
pub(super) const LATER_MS: i64 = 2000;

/// How long a host may take to give its lease back when it stops.
const GOODBYE: Duration = Duration::from_secs(1);

/// How many runs are read at a time.
pub(super) const PAGE: usize = 1000;

/// How a run that this host does not drive stands here.
#[derive(Debug, PartialEq)]
struct Seen {
    status: RunStatus,
    until: Option<Timestamp>,
    /// The host that drives it now.
    driver: Option<Text>,
}

/// What a run is here that this host does not drive: `spread` are milliseconds that differ from host to host, so that not all
/// reach for the same run at the same time.
fn seen(status: RunStatus, until: Option<Timestamp>, driver: RunOwner, now: Timestamp, spread: i64) -> Seen {
    let after = |at: Timestamp, millis| Timestamp::from_unix_millis(at.unix_millis().saturating_add(millis));
    let (status, until, driver) = match (status, driver) {
        (RunStatus::Running, RunOwner::Elsewhere(host)) => (RunStatus::Running, None, Some(host)),
        // It was cut off.
        (RunStatus::Running, RunOwner::Gone | RunOwner::Here) => {
            (RunStatus::Suspended, Some(after(now, spread)), None)
        }
        (RunStatus::Suspended, RunOwner::Elsewhere(_)) => {
            (RunStatus::Suspended, until.map(|until| after(until, LATER_MS + spread)), None)
        }
        (status, _) => (status, until.map(|until| after(until, spread)), None),
    };
    Seen { status, until, driver }
}

impl Runs {
    /// The journals of all hosts, if the cluster keeps them.
    pub(super) fn in_cluster(&self) -> Option<(&Kept, &Journals)> {
        let kept = self.0.kept.as_ref()?;
        Some((kept, kept.in_cluster()?))
    }

    /// Follows what other hosts do, until `stop`.
    pub(in crate::host) async fn follow_others(
        self,
        coordinator: Option<Coordinator>,
        stop: CancellationToken,
    ) -> Result<()> {
        let Some((_, journals)) = self.in_cluster() else {
            // It may have been otherwise before this host was started again.
            if let Some(coordinator) = coordinator {
                let beside = async {
                    Journals::release_stale_lease(&coordinator).await;
                    Journals::wait_until_leading_drivers(&coordinator).await?;
                    tracing::warn!(
                        "this host leads the cluster and keeps its journals elsewhere: the cluster forgets no runs meanwhile; give \
                         all hosts the same `journal.place`"
                    );
                    Ok(())
                };
                return stop.run_until_cancelled(beside).await.unwrap_or(Ok(()));
            }
            return Ok(());
        };
        journals.serve(Arc::new(self.downgrade()));
        // Whatever was missed while nobody followed.
        let mut missed = self.look_at_all(ChangedRuns::all()).await;
        let mut heard = Instant::now();
        loop {
            let touched = tokio::select! {
                touched = journals.changed() => touched?,
                () = tokio::time::sleep(LOOK) => ChangedRuns::default(),
                () = stop.cancelled() => {
                    // Others need not wait until this host is taken for gone.
                    if tokio::time::timeout(GOODBYE, journals.release_lease()).await.is_err() {
                        tracing::debug!("cannot release the lease of this host's runs; it expires");
                    }
                    return Ok(());
                }
            };
            if journals.has_quorum() {
                heard = Instant::now();
                // It is tried again before long.
                if let Err(error) = journals.ensure_lease().await {
                    tracing::debug!(%error, "this host cannot drive runs yet");
                }
            } else if heard.elapsed() > ALONE {
                heard = Instant::now();
                self.give_up_all();
                journals.discard_lease();
            }
            missed = self.look_at_all(missed.and(touched)).await;
            tokio::time::sleep(PACE).await;
        }
    }

    /// Drives nothing more that cannot be journalled: it goes on where a majority is.
    fn give_up_all(&self) {
        let live: Vec<_> = self.lock().live.values().map(|live| live.control.clone()).collect();
        if live.is_empty() {
            return;
        }
        let message =
            "no majority of the cluster is heard: the run goes on elsewhere, or here when there is one";
        tracing::error!(runs = live.len(), "{message}");
        for control in live {
            control.give_up(taken_over(message));
        }
    }

    /// Looks at what changed. Returns what could not be read now: it is to be looked at again.
    async fn look_at_all(&self, touched: ChangedRuns) -> ChangedRuns {
        let mut missed = ChangedRuns::default();
        let mut runs = touched.runs;
        if touched.all {
            match self.everything().await {
                Ok(all) => runs.extend(all),
                Err(error) => {
                    tracing::error!(%error, "the journals of the cluster cannot be read");
                    missed.all = error.retry() != Retry::Never;
                }
            }
        }
        if touched.drivers {
            let state = self.lock();
            runs.extend(state.elsewhere.keys().chain(state.live.keys()));
        }
        while let Some(run) = runs.pop_first() {
            if let Err(error) = self.look_at(run, false).await {
                tracing::error!(%run, %error, "the journal of a run cannot be read");
                if error.retry() != Retry::Never {
                    // Nor could the others be.
                    runs.insert(run);
                    missed.runs = runs;
                    break;
                }
            }
            tokio::task::yield_now().await;
        }
        self.0.changed.notify_waiters();
        self.0.timer.notify_one();
        missed
    }

    /// Every run of the journals, and every one that is known here.
    pub(super) async fn everything(&self) -> Result<Vec<RunId>> {
        let Some((kept, _)) = self.in_cluster() else { return Ok(Vec::new()) };
        let mut all = self.lock().table.runs();
        let mut last = None;
        loop {
            let page = kept.journal.runs(last, PAGE).await?;
            let Some(newest) = page.last() else { return Ok(all) };
            last = Some(*newest);
            all.extend(page);
        }
    }

    /// Looks how a run stands that this host may not drive. With `only_new` nothing changes that is known here.
    pub(super) async fn look_at(&self, run: RunId, only_new: bool) -> Result<()> {
        let Some((kept, journals)) = self.in_cluster() else { return Ok(()) };
        let standing = journals.status(run)?;
        let live = self.lock().live.get(&run).map(|live| live.control.clone());
        let (driver, live) = match (standing, live) {
            // About to begin, here or elsewhere.
            (Some(standing), _) if standing.records == 0 => {
                if standing.driver == RunOwner::Here && self.never_begins(run) {
                    self.free_key(run);
                }
                return Ok(());
            }
            (None, Some(_)) => return Ok(()),
            (None, None) => {
                // What this host wrote may not have come back to it yet: then the run is looked at when it does.
                journals.wait_for_own_writes().await?;
                if journals.status(run)?.is_some() {
                    return Ok(());
                }
                let mut state = self.lock();
                // A run that is about to begin here has no journal yet.
                if state.table.get(run).is_some_and(|head| head.status != RunStatus::Pending) && !only_new {
                    state.table.remove(run);
                    state.elsewhere.remove(&run);
                    state.unfit.remove(&run);
                }
                return Ok(());
            }
            (Some(standing), live) => (standing.driver, live),
        };
        let is_here = driver == RunOwner::Here;
        if is_here {
            let mut state = self.lock();
            state.elsewhere.remove(&run);
            // That a run failed or was cancelled may have been told before its journal had the end.
            let may_differ = |status: RunStatus| status.is_end() && status != RunStatus::Completed;
            if live.is_some() || state.table.get(run).is_some_and(|head| !may_differ(head.status)) {
                return Ok(());
            }
        }
        if let Some(live) = live {
            live.give_up(taken_over("this host was taken for gone, and the run goes on elsewhere"));
            return Ok(());
        }
        // What does not change is read once.
        let first = match self.lock().table.get(run) {
            Some(_) if only_new => return Ok(()),
            known => known.is_none(),
        };
        let summary = if first { Some(kept.journal.summary(run).await?) } else { None };
        let head = summary.as_ref().map(|summary| head_of(summary, self.timer_now()));
        let tail = kept.journal.tail(run).await?;
        if tail.wait.is_some() && self.has_run_elsewhere(run, tail.records) {
            kept.crashes.clear(run);
        }
        if is_here && !first && tail.end.is_none() {
            // The end is on its way.
            return Ok(());
        }
        let until = tail.wait.as_ref().and_then(|wait| wait.until);
        let seen = seen(tail.status(), until, driver, self.timer_now(), journals.jitter_millis(run));
        self.note(run, head, (tail.records, tail.end.map(|end| end.at)), seen);
        if let Some(summary) = &summary {
            self.lock().count_journalled(summary);
        }
        Ok(())
    }

    /// Whether another host has driven the run since this one looked at it.
    fn has_run_elsewhere(&self, run: RunId, records: u64) -> bool {
        let state = self.lock();
        state.elsewhere.contains_key(&run) || state.unfit.get(&run).is_some_and(|before| *before != records)
    }

    /// Notes how a run stands; with `head` one that was not known.
    fn note(&self, run: RunId, head: Option<Head>, (records, ended): (u64, Option<Timestamp>), seen: Seen) {
        let Seen { status, until, driver } = seen;
        let mut state = self.lock();
        let known = state.table.get(run).map(|head| head.status);
        // One that is pending goes on here, or tries to: whoever does that lets it be looked at again.
        if state.live.contains_key(&run) || known == Some(RunStatus::Pending) {
            return;
        }
        if known.is_some() == head.is_some() {
            // Somebody else has learnt of it just now, perhaps from an older state.
            drop(state);
            return self.left(run);
        }
        // One that has gone on elsewhere since may go on here too.
        let is_unfit = state.unfit.get(&run) == Some(&records);
        if !is_unfit {
            state.unfit.remove(&run);
        }
        let until = until.filter(|_| !is_unfit);
        match head {
            None => state.table.set(run, status, ended, until),
            Some(head) => state.table.insert(run, Head { status, until, ended, ..head }),
        }
        match driver {
            Some(host) => drop(state.elsewhere.insert(run, host)),
            None => drop(state.elsewhere.remove(&run)),
        }
    }

    /// Whether the cluster stores the journals, so that every host knows every run.
    pub(in crate::host) fn is_in_cluster(&self) -> bool {
        self.in_cluster().is_some()
    }

    /// Whether another host drives a run now.
    pub(super) fn is_elsewhere(&self, run: RunId) -> bool {
        self.lock().elsewhere.contains_key(&run)
    }

    /// Learns of a run that another host began just now.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`: there may be such a run; damage in storage.
    pub async fn learn(&self, run: RunId) -> Result<()> {
        let Some((_, journals)) = self.in_cluster() else { return Ok(()) };
        if self.lock().table.get(run).is_some() {
            return Ok(());
        }
        journals.catch_up().await?;
        self.look_at(run, true).await
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::Priority;

    use super::*;
    use crate::host::{Host, config::Layers};

    #[tokio::test(flavor = "multi_thread")]
    async fn a_run_that_cannot_go_on_here_is_tried_again_only_when_its_journal_has_grown() {
        let folder = tempfile::tempdir().unwrap();
        let data = format!("host.data={}", folder.path().join("data").display());
        let config =
            Layers::new().settings([data.as_str(), "journal.enabled=false"]).unwrap().config().unwrap();
        let host = Host::start(config).await.unwrap();
        let (runs, run) = (host.runs.clone(), RunId::generate());
        let at = Timestamp::from_unix_millis;
        let (status, until) = (RunStatus::Suspended, Some(at(4_000_000_000_000)));
        let (workflow, priority) = ("flow".into(), Priority::Normal);
        let head = Head {
            workflow,
            version: 1,
            priority,
            status,
            began: at(0),
            ended: None,
            until: None,
            key: None,
        };
        runs.lock().table.insert(run, head);
        runs.lock().unfit.insert(run, 3);
        // Another host tries, and cannot either.
        let tried = Seen { status: RunStatus::Running, until: None, driver: Some("edge-2".into()) };
        runs.note(run, None, (3, None), tried);
        runs.note(run, None, (3, None), Seen { status, until, driver: None });
        assert_eq!(runs.head(run).unwrap().until, None, "it is not passed around");
        runs.note(run, None, (4, None), Seen { status, until, driver: None });
        assert_eq!(runs.head(run).unwrap().until, until);
        host.rest().await;
        host.stop().await;
    }

    #[test]
    fn a_run_whose_host_is_gone_goes_on_now_and_one_that_lies_aside_at_its_time() {
        let at = Timestamp::from_unix_millis;
        let seen = |status, until: Option<i64>, driver| seen(status, until.map(at), driver, at(1000), 7);
        let expected = |status, until: Option<i64>, driver: Option<&str>| Seen {
            status,
            until: until.map(at),
            driver: driver.map(Into::into),
        };
        let other = || RunOwner::Elsewhere("edge-2".into());
        use RunStatus::{Completed, Running, Suspended};
        assert_eq!(seen(Running, None, other()), expected(Running, None, Some("edge-2")));
        assert_eq!(seen(Running, None, RunOwner::Gone), expected(Suspended, Some(1007), None));
        assert_eq!(seen(Suspended, Some(5000), RunOwner::Gone), expected(Suspended, Some(5007), None));
        assert_eq!(
            seen(Suspended, Some(5000), other()),
            expected(Suspended, Some(7007), None),
            "its host is first"
        );
        assert_eq!(seen(Suspended, None, other()), expected(Suspended, None, None), "it waits for a signal");
        assert_eq!(seen(Completed, None, RunOwner::Gone), expected(Completed, None, None));
    }
}
