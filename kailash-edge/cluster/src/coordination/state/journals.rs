//! Run journals: append-only records that only the run's driver may write.
//!
//! ```text
//! Append ── first record: binds the run to this lease ──> Append ── same lease, still held ──> ...
//!                                                           └── another driver: rejected
//! Drive ─── the lease has ended, or the run is suspended ──> binds the run to another lease
//! ```
//! A driver that was declared dead cannot write, regardless of its clock, because the lease of its runs has expired.

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, RunId, Text,
    exec::{FencingToken, TAKEN_OVER},
};
use serde::{Deserialize, Serialize};

use super::{
    CommandResponse, CommandResult, Fence, Keys, Refusal, Space, blobs, idempotency_keys, leases,
    machine::ApplyContext,
};

/// The name prefix of driver leases.
pub const DRIVER: &str = "driver/";

/// One eighth of the journal capacity is reserved for the records of running runs. New runs and blobs cannot use it.
const RESERVE_DIVISOR: u64 = 8;

/// Records of a running run up to this size are exempt from the capacity limit, so that the run can always finish.
const MAX_SMALL_RECORD_BYTES: usize = 4 << 10;

/// The maximum length of an idempotency key, holder or hash. They become keys of a snapshot, which must stay below 64
/// KiB.
const MAX_NAME_BYTES: usize = 32 << 10;

/// The approximate storage overhead of a record or a run.
pub(super) const OVERHEAD_BYTES: u64 = 96;

/// A command for the run journals. Commands carry the size limit of all journals, because every member must reach the
/// same decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalCommand {
    /// Appends records to a journal that has the expected length.
    Append {
        /// The run.
        run: RunId,
        /// The expected number of existing records.
        expected: u64,
        /// The records to append.
        records: Vec<Bytes>,
        /// The size limit of all journals, in bytes.
        most: u64,
        /// The lease of the driver.
        fence: Fence,
    },
    /// Takes over a run from another driver.
    Drive {
        /// The run.
        run: RunId,
        /// The expected number of records.
        expected: u64,
        /// Whether the last record suspends the run. If so, the previous driver may still hold its lease.
        aside: bool,
        /// The lease of the new driver.
        fence: Fence,
    },
    /// Gives up a run, so that any other host can take it over.
    Leave {
        /// The run.
        run: RunId,
        /// The lease of the driver.
        fence: Fence,
    },
    /// Reserves an idempotency key for a run that is about to start, unless another run has it.
    Reserve {
        /// The run.
        run: RunId,
        /// Identifies the idempotency key.
        key: Text,
        /// Identifies the request's payload.
        payload: Text,
        /// The lease of the driver.
        fence: Fence,
    },
    /// Deletes finished runs and their blobs. Skips a run whose journal does not have the expected length.
    Forget {
        /// The runs, each with its expected number of records.
        runs: Vec<(RunId, u64)>,
    },
    /// Adds a holder's reference to a blob. The content follows in `Fill` commands.
    Hold {
        /// The holder's name.
        holder: Text,
        /// The hash of the content.
        hash: Text,
        /// The length of the content, in bytes.
        len: u64,
        /// The size limit of all journals, in bytes.
        most: u64,
        /// The lease of the driver.
        fence: Fence,
    },
    /// Stores the next piece of a blob.
    Fill {
        /// The hash of the content.
        hash: Text,
        /// The zero-based index of the piece.
        piece: u64,
        /// The bytes.
        bytes: Bytes,
    },
    /// Releases all blobs of a holder.
    Release {
        /// The holder's name.
        holder: Text,
    },
}

/// The metadata of a journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalHead {
    /// The number of records; 0 if only the idempotency key is reserved.
    pub records: u64,
    /// The size of the records, in bytes.
    pub bytes: u64,
    /// The lease of the run's current or last driver.
    pub driver: Fence,
    /// The idempotency key of the request that started the run.
    pub key: Option<Text>,
}

impl JournalHead {
    /// Looks up the journal of `run`.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn find(keys: &impl Keys, run: RunId) -> Result<Option<Self>> {
        keys.get(&Space::Journal.key_of(&[&run.as_bytes()[..]]))?
            .map(|bytes| Self::decode(&bytes))
            .transpose()
    }

    /// Decodes a stored journal head.
    ///
    /// # Errors
    /// Kind `Internal` if the bytes are invalid.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        decode_record(bytes)
    }
}

/// Returns whether the lease of `fence` is held with its token.
///
/// # Errors
/// Failed or damaged storage.
pub fn is_held(keys: &impl Keys, fence: &Fence) -> Result<bool> {
    Ok(leases::check_held(keys, &fence.lease, fence.token)?.is_ok())
}

/// Returns the key of a record.
#[must_use]
pub fn record_key(run: RunId, seq: u64) -> Bytes {
    Space::Record.key_of(&[&[&run.as_bytes()[..], &seq.to_be_bytes()].concat()])
}

/// Returns the total size of all journals and blobs, in bytes.
///
/// # Errors
/// Failed or damaged storage.
pub fn journal_bytes(keys: &impl Keys) -> Result<u64> {
    let stored = keys.get(&Space::Weight.key(""))?;
    Ok(stored.and_then(|bytes| Some(u64::from_le_bytes(*bytes.first_chunk()?))).unwrap_or_default())
}

pub(super) fn adjust_total_bytes<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    added: u64,
    removed: u64,
) -> Result<()> {
    let bytes = journal_bytes(cx.keys)?.saturating_add(added).saturating_sub(removed);
    cx.keys.put(Space::Weight.key(""), Bytes::copy_from_slice(&bytes.to_le_bytes()));
    Ok(())
}

/// Rejects `added` bytes if they exceed the capacity. With `exclude_reserve`, the reserve does not count as capacity.
pub(in crate::coordination) fn check_capacity(
    keys: &impl Keys,
    added: u64,
    max_bytes: u64,
    exclude_reserve: bool,
) -> Result<std::result::Result<(), Refusal>> {
    let limit = if exclude_reserve { max_bytes - max_bytes / RESERVE_DIVISOR } else { max_bytes };
    let used = journal_bytes(keys)?;
    if used.checked_add(added).is_some_and(|total| total <= limit) {
        return Ok(Ok(()));
    }
    let message = format!("the journals in the cluster use {used} of {max_bytes} bytes");
    Ok(Err(Refusal::new(ErrorKind::Limit, "journal.full", message)))
}

pub(super) fn apply<K: Keys>(cx: &mut ApplyContext<'_, K>, command: JournalCommand) -> Result<CommandResult> {
    let longest = match &command {
        JournalCommand::Reserve { key, .. } => key.len(),
        JournalCommand::Hold { holder, hash, .. } => holder.len().max(hash.len()),
        _ => 0,
    };
    if longest > MAX_NAME_BYTES {
        let message = format!("a name in a journal has {longest} bytes, more than {MAX_NAME_BYTES}");
        return Ok(Err(Refusal::invalid("coordinate.name", message)));
    }
    match command {
        JournalCommand::Append { run, expected, records, most: max_bytes, fence } => {
            append(cx, run, expected, records, max_bytes, fence)
        }
        JournalCommand::Drive { run, expected, aside: is_suspended, fence } => {
            drive(cx, run, expected, is_suspended, fence)
        }
        JournalCommand::Leave { run, fence } => leave(cx, run, &fence),
        JournalCommand::Reserve { run, key, payload, fence } => {
            idempotency_keys::reserve(cx, run, key, payload, fence)
        }
        JournalCommand::Forget { runs } => {
            let mut records = 0;
            for (run, expected) in runs {
                records += u64::from(delete_run(cx, run, expected)?);
            }
            Ok(Ok(CommandResponse::Journal { records }))
        }
        JournalCommand::Hold { holder, hash, len, most: max_bytes, fence } => {
            cx.fenced(Some(&fence), |cx| blobs::hold(cx, &holder, &hash, len, max_bytes, fence.clone()))
        }
        JournalCommand::Fill { hash, piece, bytes } => blobs::fill(cx, &hash, piece, bytes),
        JournalCommand::Release { holder } => {
            Ok(Ok(CommandResponse::Deleted { existed: blobs::release(cx, &holder)? }))
        }
    }
}

fn append<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    run: RunId,
    expected: u64,
    records: Vec<Bytes>,
    max_bytes: u64,
    fence: Fence,
) -> Result<CommandResult> {
    let existing = JournalHead::find(cx.keys, run)?;
    if let Some(existing) = existing.as_ref().filter(|existing| existing.driver != fence) {
        return Ok(Err(taken_over(run, &existing.driver)));
    }
    let length = existing.as_ref().map_or(0, |existing| existing.records);
    if length != expected {
        return Ok(Err(position_conflict(length, expected)));
    }
    if let Err(lost) = leases::check_held(cx.keys, &fence.lease, fence.token)? {
        return Ok(Err(lost));
    }
    if records.is_empty() {
        return Ok(Ok(CommandResponse::Journal { records: length }));
    }
    let added = records.iter().map(|record| record.len() as u64 + OVERHEAD_BYTES).sum();
    let is_small = length > 0 && records.iter().all(|record| record.len() <= MAX_SMALL_RECORD_BYTES);
    if !is_small && let Err(full) = check_capacity(cx.keys, added, max_bytes, length == 0)? {
        return Ok(Err(full));
    }
    let mut head = existing.unwrap_or(JournalHead { records: 0, bytes: 0, driver: fence, key: None });
    for record in records {
        cx.keys.put(record_key(run, head.records), record);
        head.records += 1;
    }
    head.bytes += added;
    adjust_total_bytes(cx, added, 0)?;
    store_head(cx, run, &head)?;
    Ok(Ok(CommandResponse::Journal { records: head.records }))
}

fn drive<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    run: RunId,
    expected: u64,
    is_suspended: bool,
    fence: Fence,
) -> Result<CommandResult> {
    let Some(mut head) = JournalHead::find(cx.keys, run)? else {
        return Ok(Err(position_conflict(0, expected)));
    };
    if head.driver != fence && !is_suspended && is_held(cx.keys, &head.driver)? {
        return Ok(Err(taken_over(run, &head.driver)));
    }
    if head.records != expected {
        return Ok(Err(position_conflict(head.records, expected)));
    }
    if let Err(lost) = leases::check_held(cx.keys, &fence.lease, fence.token)? {
        return Ok(Err(lost));
    }
    head.driver = fence;
    store_head(cx, run, &head)?;
    Ok(Ok(CommandResponse::Journal { records: head.records }))
}

fn leave<K: Keys>(cx: &mut ApplyContext<'_, K>, run: RunId, fence: &Fence) -> Result<CommandResult> {
    let Some(mut head) = JournalHead::find(cx.keys, run)?.filter(|head| head.driver == *fence) else {
        return Ok(Ok(CommandResponse::Journal { records: 0 }));
    };
    // No grant has token 0.
    head.driver.token = FencingToken(0);
    store_head(cx, run, &head)?;
    Ok(Ok(CommandResponse::Journal { records: head.records }))
}

/// Deletes a run if it has exactly `expected` records. Returns whether it was deleted.
pub(super) fn delete_run<K: Keys>(cx: &mut ApplyContext<'_, K>, run: RunId, expected: u64) -> Result<bool> {
    let Some(head) = JournalHead::find(cx.keys, run)?.filter(|head| head.records == expected) else {
        return Ok(false);
    };
    for seq in 0..head.records {
        cx.keys.delete(record_key(run, seq));
    }
    if let Some(key) = head.key {
        cx.keys.delete(Space::Submitted.key(&key));
    }
    cx.keys.delete(Space::Journal.key_of(&[&run.as_bytes()[..]]));
    cx.effects.runs.push(run);
    adjust_total_bytes(cx, 0, head.bytes)?;
    blobs::release(cx, &run.to_string()).map(|_| true)
}

pub(super) fn store_head<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    run: RunId,
    head: &JournalHead,
) -> Result<()> {
    cx.keys.put(Space::Journal.key_of(&[&run.as_bytes()[..]]), encode_record(head)?);
    cx.effects.runs.push(run);
    Ok(())
}

fn position_conflict(length: u64, expected: u64) -> Refusal {
    Refusal::conflict("run_log.position", format!("the journal has {length} records, not {expected}"))
}

fn taken_over(run: RunId, driver: &Fence) -> Refusal {
    let Fence { lease, token: FencingToken(token) } = driver;
    Refusal::conflict(TAKEN_OVER, format!("run {run} is driven under the lease `{lease}` with token {token}"))
}

pub(super) fn encode_record(value: &impl Serialize) -> Result<Bytes> {
    let bytes = rmp_serde::to_vec(value);
    bytes.map(Bytes::from).map_err(|error| Error::internal(format!("cannot encode journal data: {error}")))
}

pub(super) fn decode_record<T: for<'de> Deserialize<'de>>(bytes: &Bytes) -> Result<T> {
    rmp_serde::from_slice(bytes)
        .map_err(|error| Error::internal(format!("cannot decode journal data: {error}")))
}
