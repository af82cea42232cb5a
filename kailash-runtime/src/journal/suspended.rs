//! Appends a signal to the journal of a suspended run without loading or resuming the run.
//!
//! ```text
//! ... RunSuspended(waits for `go`)                  a signal `other` arrives
//! ... RunSuspended(waits for `go`), Signalled(other), RunSuspended(waits for `go`)
//! ```
//! The `RunSuspended` record is repeated because readers take the resume condition from the last record.

use kailash_core::{Result, RunId};

use super::{Journal, JournalRecord, RunSignal, reader::unknown_run_error};

pub(super) async fn buffer_signal(journal: &Journal, run: RunId, signal: &RunSignal) -> Result<bool> {
    let last = journal.log.last(run).await?.ok_or_else(|| unknown_run_error(run))?;
    if journal.has_signal(run, signal).await? {
        return Ok(true);
    }

    let JournalRecord::RunSuspended { at, wait, buffered: Some(buffered), events } =
        JournalRecord::decode(&last.body)?
    else {
        return Ok(false);
    };
    if wait.signals.contains(&signal.name) {
        return Ok(false);
    }
    let buffered = Some(buffered.checked_add(&signal.name, &signal.value)?);
    let holder = run.to_string();
    let mut bodies = Vec::with_capacity(2);
    for record in [signal.clone().into_record(), JournalRecord::RunSuspended { at, wait, buffered, events }] {
        bodies.push(record.encode(&holder, &*journal.blobs).await?);
    }
    journal.log.append(run, last.seq + 1, bodies).await?;
    Ok(true)
}
