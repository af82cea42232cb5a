//! The `RunLog` trait, implemented on the replicated state.

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId,
    exec::{Entry, RunLog, TAKEN_OVER, check_record},
};

use super::{Journals, unexpected_response};
use crate::coordination::state::{CommandResponse, JournalCommand, JournalHead, Space, record_key};

/// The approximate size limit of the records in one proposal. Larger appends are split.
const MAX_BATCH_BYTES: usize = 1 << 20;

/// The number of journals that one scan reads.
const SCAN_PAGE_SIZE: usize = 1000;

/// An append of more than 1 MiB is split into atomic batches, so an interrupted append may leave its first batches
/// stored. An append that got no response is safe to repeat.
#[async_trait]
impl RunLog for Journals {
    async fn append(&self, run: RunId, expected: u64, records: Vec<Bytes>) -> Result<()> {
        check_record(&records)?;
        let in_doubt = self.appends_in_doubt().remove(&run) == Some(expected);
        let appended = self.append_all(run, expected, &records, in_doubt).await;
        if expected == 0 && !appended.as_ref().is_err_and(|error| error.retry() != Retry::Never) {
            self.prepared().remove(&run);
        }
        if let Err(error) = &appended
            && error.retry() != Retry::Never
        {
            self.appends_in_doubt().insert(run, expected);
        }
        appended
    }

    async fn read(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<Entry>> {
        self.wait_for_own_writes().await?;
        self.read_local(run, from, limit)
    }

    async fn last(&self, run: RunId) -> Result<Option<Entry>> {
        self.wait_for_own_writes().await?;
        let head = self.head(run)?;
        let Some(last) = head.and_then(|head| head.records.checked_sub(1)) else { return Ok(None) };
        Ok(self.read_local(run, last, 1)?.pop())
    }

    async fn runs(&self, after: Option<RunId>, limit: usize) -> Result<Vec<RunId>> {
        self.wait_for_own_writes().await?;
        let prefix = Space::Journal.key("");
        let mut after =
            after.map_or_else(|| prefix.clone(), |run| Space::Journal.key_of(&[&run.as_bytes()[..]]));
        let mut runs = Vec::new();
        while runs.len() < limit {
            let page = self.0.coordinator.0.machine.scan(&prefix, &after, SCAN_PAGE_SIZE)?;
            let Some((last, _)) = page.last() else { break };
            after = last.clone();
            for (key, head) in &page {
                // A journal without records is a reservation for a run that is about to start.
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
        self.wait_for_own_writes().await?;
        if self.head(run)?.is_some() && self.delete_runs(&[run]).await? == 0 {
            let message = format!("run {run} advanced while it was being deleted");
            return Err(Error::new(ErrorKind::Conflict, "run_log.position", message));
        }
        Ok(())
    }
}

impl Journals {
    /// Deletes runs and their blobs, except runs that advance concurrently. Returns the number of deleted runs.
    ///
    /// # Errors
    /// Failed or damaged storage; kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn delete_runs(&self, runs: &[RunId]) -> Result<u64> {
        let with_length = |run: &RunId| Ok(self.head(*run)?.map(|head| (*run, head.records)));
        let lengths: Vec<_> =
            runs.iter().map(with_length).filter_map(Result::transpose).collect::<Result<_>>()?;
        self.appends_in_doubt().retain(|run, _| !runs.contains(run));
        self.prepared().retain(|run, _| !runs.contains(run));
        match self.propose(JournalCommand::Forget { runs: lengths }).await?.answer {
            CommandResponse::Journal { records } => Ok(records),
            _ => Err(unexpected_response()),
        }
    }

    /// Appends `records` in batches. If an earlier attempt is in doubt, skips the records that it stored.
    async fn append_all(&self, run: RunId, expected: u64, records: &[Bytes], in_doubt: bool) -> Result<()> {
        let mut written = if in_doubt { self.count_applied(run, expected, records).await? } else { 0 };
        loop {
            // Propose even an empty batch, because the append also checks that this host still owns the run.
            let position = expected + written as u64;
            let rest = &records[written..];
            let batch = &rest[..batch_len(rest)];
            match self.append_batch(run, position, batch).await {
                Ok(()) => written += batch.len(),
                Err(error) if in_doubt && error.code() == "run_log.position" => {
                    match self.count_applied(run, position, rest).await? {
                        0 => return Err(error),
                        applied => {
                            written += applied;
                            continue;
                        }
                    }
                }
                Err(error) => return Err(error),
            }
            if written == records.len() {
                return Ok(());
            }
        }
    }

    /// Returns how many of `records` the journal already has at `position`.
    async fn count_applied(&self, run: RunId, position: u64, records: &[Bytes]) -> Result<usize> {
        self.catch_up().await?;
        let stored = self.read_local(run, position, records.len())?;
        Ok(stored.iter().zip(records).take_while(|(stored, record)| stored.body == **record).count())
    }

    async fn append_batch(&self, run: RunId, expected: u64, records: &[Bytes]) -> Result<()> {
        loop {
            let fence = self.fence().await?;
            if expected == 0 && self.prepared().get(&run).is_some_and(|blob_fence| *blob_fence != fence) {
                let message = "this host was declared dead before the run started, and the run's large values may have been deleted";
                return Err(Error::new(ErrorKind::Unavailable, "journal.lapsed", message)
                    .with_retry(Retry::Never)
                    .with_hint("start the run again"));
            }
            let max_bytes = self.0.max_bytes;
            let command = JournalCommand::Append {
                run,
                expected,
                records: records.to_vec(),
                most: max_bytes,
                fence: fence.clone(),
            };
            return match self.propose(command).await {
                Ok(_) => Ok(()),
                Err(error) if error.code() == "lease.lost" => {
                    self.mark_lost(&fence);
                    if expected == 0 {
                        // No other host can have taken over a run without records.
                        continue;
                    }
                    Err(Error::new(error.kind(), TAKEN_OVER, "the cluster has declared this host dead")
                        .with_retry(Retry::Never))
                }
                // As with a full disk, space may become free. Only a run that has started may wait for it.
                Err(error) if error.code() == "journal.full" && expected > 0 => {
                    Err(error.with_retry(Retry::After(std::time::Duration::from_secs(1))))
                }
                Err(error) => Err(error),
            };
        }
    }

    /// Reads records from this member's local state.
    fn read_local(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<Entry>> {
        let Some(head) = self.head(run)? else { return Ok(Vec::new()) };
        let end = head.records.min(from.saturating_add(limit as u64));
        let machine = &self.0.coordinator.0.machine;
        let record = |seq| {
            let body = machine.with_state(|machine, _| {
                use crate::coordination::state::Keys;
                machine.keys.get(&record_key(run, seq))
            });
            Ok(body?.map(|body| Entry { seq, body }))
        };
        // A record that was deleted concurrently ends the page.
        (from..end)
            .map(record)
            .take_while(|entry| !matches!(entry, Ok(None)))
            .filter_map(Result::transpose)
            .collect()
    }

    /// Returns the head of a journal from this member's local state.
    pub(super) fn head(&self, run: RunId) -> Result<Option<JournalHead>> {
        self.0.coordinator.0.machine.with_state(|machine, _| JournalHead::find(&machine.keys, run))
    }
}

/// Returns the run id in a journal key.
pub(super) fn run_of(key: &Bytes) -> Option<RunId> {
    let bits = key.get(1..)?.first_chunk::<16>()?;
    Some(RunId::from_u128(u128::from_be_bytes(*bits)))
}

/// Returns how many of `records` fit into one proposal: at least one, if there are any.
fn batch_len(records: &[Bytes]) -> usize {
    let mut bytes = 0;
    let fits = records.iter().take_while(|record| {
        bytes += record.len();
        bytes <= MAX_BATCH_BYTES
    });
    fits.count().max(1).min(records.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordination::tests::TestCluster;

    #[tokio::test]
    async fn repeated_append_succeeds_only_for_the_current_driver() {
        let cluster = TestCluster::with_voters(1).await;
        let journals = Journals::new(cluster.coordinator(0).clone(), 1 << 20);
        let run = RunId::from_u128(1);
        let records = vec![Bytes::from_static(b"begun")];
        journals.append(run, 0, records.clone()).await.unwrap();
        journals.appends_in_doubt().insert(run, 0);
        journals.append(run, 0, records.clone()).await.unwrap();
        journals.appends_in_doubt().insert(run, 0);
        journals.discard_lease();
        assert_eq!(journals.append(run, 0, records).await.unwrap_err().code(), TAKEN_OVER);
    }

    #[test]
    fn batch_takes_the_records_that_fit_and_at_least_one() {
        let records =
            |sizes: &[usize]| sizes.iter().map(|size| vec![0; *size].into()).collect::<Vec<Bytes>>();
        assert_eq!(batch_len(&[]), 0);
        assert_eq!(batch_len(&records(&[MAX_BATCH_BYTES, 1])), 1);
        assert_eq!(batch_len(&records(&[1, 1, MAX_BATCH_BYTES])), 2);
        assert_eq!(batch_len(&records(&[MAX_BATCH_BYTES / 2, MAX_BATCH_BYTES / 2, 0, 1])), 3);
    }
}
