//! The port of run logs, on the group.

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId,
    exec::{Entry, RunLog, TAKEN_OVER, check_record},
};

use super::{Journals, other};
use crate::coordinate::state::{Answer, JournalHead, Journaling, Space, record_key};

/// How many bytes of records are proposed at once, about; more go one after the other.
const PART: usize = 1 << 20;

/// How many journals are looked at, at a time.
const PAGE: usize = 1000;

/// A batch of more than 1 MiB is written in parts, each whole: of one that is cut off the first parts may be there. An
/// append that got no answer may be repeated.
#[async_trait]
impl RunLog for Journals {
    async fn append(&self, run: RunId, expected: u64, records: Vec<Bytes>) -> Result<()> {
        check_record(&records)?;
        let doubted = self.doubts().remove(&run) == Some(expected);
        let appended = self.append_all(run, expected, &records, doubted).await;
        if expected == 0 && !appended.as_ref().is_err_and(|error| error.retry() != Retry::Never) {
            self.prepared().remove(&run);
        }
        if let Err(error) = &appended
            && error.retry() != Retry::Never
        {
            self.doubts().insert(run, expected);
        }
        appended
    }

    async fn read(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<Entry>> {
        self.here().await?;
        self.read_here(run, from, limit)
    }

    async fn last(&self, run: RunId) -> Result<Option<Entry>> {
        self.here().await?;
        let head = self.head(run)?;
        let Some(last) = head.and_then(|head| head.records.checked_sub(1)) else { return Ok(None) };
        Ok(self.read_here(run, last, 1)?.pop())
    }

    async fn runs(&self, after: Option<RunId>, limit: usize) -> Result<Vec<RunId>> {
        self.here().await?;
        let prefix = Space::Journal.key("");
        let mut after =
            after.map_or_else(|| prefix.clone(), |run| Space::Journal.key_of(&[&run.as_bytes()[..]]));
        let mut runs = Vec::new();
        while runs.len() < limit {
            let page = self.0.coordinator.0.machine.scan(&prefix, &after, PAGE)?;
            let Some((last, _)) = page.last() else { break };
            after = last.clone();
            for (key, head) in &page {
                // One without records is a request that is about to begin.
                if let Some(run) = run_of(key)
                    && JournalHead::decode(head)?.records > 0
                {
                    runs.push(run);
                }
            }
        }
        runs.truncate(limit);
        Ok(runs)
    }

    async fn prune(&self, run: RunId) -> Result<()> {
        self.here().await?;
        if self.head(run)?.is_some() && self.forget(&[run]).await? == 0 {
            let message = format!("run {run} went on while it was to be forgotten");
            return Err(Error::new(ErrorKind::Conflict, "run_log.position", message));
        }
        Ok(())
    }
}

impl Journals {
    /// Forgets runs, with their large values. One that goes on meanwhile stays. Returns how many are gone.
    ///
    /// # Errors
    /// Failing or damaged storage; kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn forget(&self, runs: &[RunId]) -> Result<u64> {
        let known = |run: &RunId| Ok(self.head(*run)?.map(|head| (*run, head.records)));
        let known: Vec<_> = runs.iter().map(known).filter_map(Result::transpose).collect::<Result<_>>()?;
        self.doubts().retain(|run, _| !runs.contains(run));
        self.prepared().retain(|run, _| !runs.contains(run));
        match self.propose(Journaling::Forget { runs: known }).await?.answer {
            Answer::Journal { records } => Ok(records),
            _ => Err(other()),
        }
    }

    /// Appends in parts. If an earlier try got no answer, what arrived of it is not appended again.
    async fn append_all(&self, run: RunId, expected: u64, records: &[Bytes], doubted: bool) -> Result<()> {
        let mut done = if doubted { self.arrived(run, expected, records).await? } else { 0 };
        loop {
            // Also where nothing is left: whether the run is still this host's is decided with the append.
            let (at, rest) = (expected + done as u64, &records[done..]);
            let part = &rest[..part_of(rest)];
            match self.append_part(run, at, part).await {
                Ok(()) => done += part.len(),
                Err(error) if doubted && error.code() == "run_log.position" => {
                    match self.arrived(run, at, rest).await? {
                        0 => return Err(error),
                        late => {
                            done += late;
                            continue;
                        }
                    }
                }
                Err(error) => return Err(error),
            }
            if done == records.len() {
                return Ok(());
            }
        }
    }

    /// How many of `records` the journal has at position `at` already.
    async fn arrived(&self, run: RunId, at: u64, records: &[Bytes]) -> Result<usize> {
        self.catch_up().await?;
        let there = self.read_here(run, at, records.len())?;
        Ok(there.iter().zip(records).take_while(|(there, record)| there.body == **record).count())
    }

    async fn append_part(&self, run: RunId, expected: u64, records: &[Bytes]) -> Result<()> {
        loop {
            let fence = self.fence().await?;
            if expected == 0 && self.prepared().get(&run).is_some_and(|under| *under != fence) {
                let message = "this host was taken for gone before the run began, and its large values may be tidied away";
                return Err(Error::new(ErrorKind::Unavailable, "journal.lapsed", message)
                    .with_retry(Retry::Never)
                    .with_hint("begin the run again"));
            }
            let most = self.0.most;
            let asked =
                Journaling::Append { run, expected, records: records.to_vec(), most, fence: fence.clone() };
            return match self.propose(asked).await {
                Ok(_) => Ok(()),
                Err(error) if error.code() == "lease.lost" => {
                    self.lost(&fence);
                    if expected == 0 {
                        // Nobody else knows of the run.
                        continue;
                    }
                    Err(Error::new(error.kind(), TAKEN_OVER, "this host was taken for gone")
                        .with_retry(Retry::Never))
                }
                // As a disk that is full: there may be room again. A run that has not begun is refused.
                Err(error) if error.code() == "journal.full" && expected > 0 => {
                    Err(error.with_retry(Retry::After(std::time::Duration::from_secs(1))))
                }
                Err(error) => Err(error),
            };
        }
    }

    /// The records as this member has them.
    fn read_here(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<Entry>> {
        let Some(head) = self.head(run)? else { return Ok(Vec::new()) };
        let until = head.records.min(from.saturating_add(limit as u64));
        let machine = &self.0.coordinator.0.machine;
        let record = |seq| {
            let body = machine.look(|machine, _| {
                use crate::coordinate::state::Keys;
                machine.keys.get(&record_key(run, seq))
            });
            Ok(body?.map(|body| Entry { seq, body }))
        };
        // One that is forgotten meanwhile ends the page.
        (from..until)
            .map(record)
            .take_while(|entry| !matches!(entry, Ok(None)))
            .filter_map(Result::transpose)
            .collect()
    }

    /// What this member knows of a journal.
    pub(super) fn head(&self, run: RunId) -> Result<Option<JournalHead>> {
        self.0.coordinator.0.machine.look(|machine, _| JournalHead::find(&machine.keys, run))
    }
}

/// The run whose journal has this key.
pub(super) fn run_of(key: &Bytes) -> Option<RunId> {
    let bits = key.get(1..)?.first_chunk::<16>()?;
    Some(RunId::from_u128(u128::from_be_bytes(*bits)))
}

/// How many of `records` are proposed at once: one at least.
fn part_of(records: &[Bytes]) -> usize {
    let mut bytes = 0;
    let fits = records.iter().take_while(|record| {
        bytes += record.len();
        bytes <= PART
    });
    fits.count().max(1).min(records.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinate::tests::Cluster;

    #[tokio::test]
    async fn an_append_that_had_arrived_is_repeated_only_by_who_still_drives_the_run() {
        let cluster = Cluster::of(1).await;
        let journals = Journals::new(cluster.coordinator(0).clone(), 1 << 20);
        let (run, records) = (RunId::from_u128(1), vec![Bytes::from_static(b"begun")]);
        journals.append(run, 0, records.clone()).await.unwrap();
        journals.doubts().insert(run, 0);
        journals.append(run, 0, records.clone()).await.unwrap();
        journals.doubts().insert(run, 0);
        journals.let_go();
        assert_eq!(journals.append(run, 0, records).await.unwrap_err().code(), TAKEN_OVER);
    }

    #[test]
    fn a_part_is_as_much_as_fits_and_one_record_at_least() {
        let records =
            |sizes: &[usize]| sizes.iter().map(|size| vec![0; *size].into()).collect::<Vec<Bytes>>();
        assert_eq!(part_of(&[]), 0);
        assert_eq!(part_of(&records(&[PART, 1])), 1);
        assert_eq!(part_of(&records(&[1, 1, PART])), 2);
        assert_eq!(part_of(&records(&[PART / 2, PART / 2, 0, 1])), 3);
    }
}
