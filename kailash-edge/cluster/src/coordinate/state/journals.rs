//! The journals of runs: records that are only ever added, and only by whoever drives the run.
//!
//! ```text
//! Append ── first record: the run is driven under this lease ──> Append ── same lease, still held ──> ...
//!                                                                  └── another drives it: refused
//! Drive ─── the lease is not held any more, or the run lies aside ──> the run is driven under another lease
//! ```
//! A driver that was taken for gone writes nothing more, whatever its clock says: the lease that its runs name has lapsed.

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, RunId, Text,
    exec::{TAKEN_OVER, Token},
};
use serde::{Deserialize, Serialize};

use super::{Answer, Answered, Fence, Keys, Refusal, Space, blobs, leases, machine::Turn, submitted};

/// What the names of the leases of drivers begin with.
pub const DRIVER: &str = "driver/";

/// The share of the room for journals that new runs and large values leave to the records of runs under way: an eighth.
const RESERVE: u64 = 8;

/// The largest record, in bytes, for which a run under way needs no room: it can always come to its end.
const SMALL: usize = 4 << 10;

/// The longest request key, holder or hash, in bytes. They become keys of a snapshot, which must stay below 64 KiB.
const MAX_NAME: usize = 32 << 10;

/// What a record or a run takes beside its bytes, about.
pub(super) const OVERHEAD: u64 = 96;

/// What is asked of the journals of runs. Each command carries how many bytes all of them may take, because all members
/// must decide the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Journaling {
    /// Add records to a run, behind as many as are expected.
    Append {
        /// The run.
        run: RunId,
        /// How many records it has.
        expected: u64,
        /// The new ones.
        records: Vec<Bytes>,
        /// How many bytes all journals may take.
        most: u64,
        /// The lease of the driver.
        fence: Fence,
    },
    /// Drive a run that somebody else drove.
    Drive {
        /// The run.
        run: RunId,
        /// How many records it has.
        expected: u64,
        /// Whether its last record says that it lies aside: then nobody has to be gone.
        aside: bool,
        /// The lease of the new driver.
        fence: Fence,
    },
    /// Drive a run no longer: any other host may.
    Leave {
        /// The run.
        run: RunId,
        /// The lease of the driver.
        fence: Fence,
    },
    /// Take the key of a request for a run that is about to begin, unless another run has it.
    Reserve {
        /// The run.
        run: RunId,
        /// Names the key.
        key: Text,
        /// Names what is asked for.
        payload: Text,
        /// The lease of the driver.
        fence: Fence,
    },
    /// Forget runs that have ended, with their large values: those that have as many records as somebody saw, and no more.
    Forget {
        /// The runs, and how many records each has.
        runs: Vec<(RunId, u64)>,
    },
    /// Keep a large value for a holder. Its content follows in pieces.
    Hold {
        /// Who holds it.
        holder: Text,
        /// The hash of its content.
        hash: Text,
        /// Its length in bytes.
        len: u64,
        /// How many bytes all journals may take.
        most: u64,
        /// The lease of the driver.
        fence: Fence,
    },
    /// The next piece of a large value.
    Fill {
        /// The hash of its content.
        hash: Text,
        /// Which piece it is, from 0.
        piece: u64,
        /// The bytes.
        bytes: Bytes,
    },
    /// Let go of all that a holder holds.
    Release {
        /// Who held it.
        holder: Text,
    },
}

/// What is known of a journal beside its records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalHead {
    /// How many records it has; none yet, if only the key of its request was taken.
    pub records: u64,
    /// How many bytes they take.
    pub bytes: u64,
    /// The lease under which the run is driven, or was driven last.
    pub driver: Fence,
    /// The key of the request that began it.
    pub key: Option<Text>,
}

impl JournalHead {
    /// The journal of `run`.
    ///
    /// # Errors
    /// Failing or damaged storage.
    pub fn find(keys: &impl Keys, run: RunId) -> Result<Option<Self>> {
        keys.get(&Space::Journal.key_of(&[&run.as_bytes()[..]]))?
            .map(|bytes| Self::decode(&bytes))
            .transpose()
    }

    /// What was kept.
    ///
    /// # Errors
    /// Kind `Internal` for bytes that are none.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        unpack(bytes)
    }
}

/// Whether a lease is held with this token.
///
/// # Errors
/// Failing or damaged storage.
pub fn is_held(keys: &impl Keys, fence: &Fence) -> Result<bool> {
    Ok(leases::check_held(keys, &fence.lease, fence.token)?.is_ok())
}

/// The key of a record.
#[must_use]
pub fn record_key(run: RunId, seq: u64) -> Bytes {
    Space::Record.key_of(&[&[&run.as_bytes()[..], &seq.to_be_bytes()].concat()])
}

/// How many bytes all journals take, with their large values.
///
/// # Errors
/// Failing or damaged storage.
pub fn journal_bytes(keys: &impl Keys) -> Result<u64> {
    let kept = keys.get(&Space::Weight.key(""))?;
    Ok(kept.and_then(|bytes| Some(u64::from_le_bytes(*bytes.first_chunk()?))).unwrap_or_default())
}

pub(super) fn weigh<K: Keys>(turn: &mut Turn<'_, K>, more: u64, less: u64) -> Result<()> {
    let bytes = journal_bytes(turn.keys)?.saturating_add(more).saturating_sub(less);
    turn.keys.put(Space::Weight.key(""), Bytes::copy_from_slice(&bytes.to_le_bytes()));
    Ok(())
}

/// Refuses what there is no room for; with `beside_reserve` also what would take of the reserve.
pub(in crate::coordinate) fn check_room(
    keys: &impl Keys,
    more: u64,
    most: u64,
    beside_reserve: bool,
) -> Result<std::result::Result<(), Refusal>> {
    let free = if beside_reserve { most - most / RESERVE } else { most };
    let taken = journal_bytes(keys)?;
    if taken.checked_add(more).is_some_and(|total| total <= free) {
        return Ok(Ok(()));
    }
    let message = format!("the journals in the cluster take {taken} of {most} bytes");
    Ok(Err(Refusal::new(ErrorKind::Limit, "journal.full", message)))
}

pub(super) fn carry_out<K: Keys>(turn: &mut Turn<'_, K>, asked: Journaling) -> Result<Answered> {
    let longest = match &asked {
        Journaling::Reserve { key, .. } => key.len(),
        Journaling::Hold { holder, hash, .. } => holder.len().max(hash.len()),
        _ => 0,
    };
    if longest > MAX_NAME {
        let message = format!("a name in a journal has {longest} bytes, more than {MAX_NAME}");
        return Ok(Err(Refusal::invalid("coordinate.name", message)));
    }
    match asked {
        Journaling::Append { run, expected, records, most, fence } => {
            append(turn, run, expected, records, most, fence)
        }
        Journaling::Drive { run, expected, aside, fence } => drive(turn, run, expected, aside, fence),
        Journaling::Leave { run, fence } => leave(turn, run, &fence),
        Journaling::Reserve { run, key, payload, fence } => {
            submitted::reserve(turn, run, key, payload, fence)
        }
        Journaling::Forget { runs } => {
            let mut records = 0;
            for (run, expected) in runs {
                records += u64::from(forget(turn, run, expected)?);
            }
            Ok(Ok(Answer::Journal { records }))
        }
        Journaling::Hold { holder, hash, len, most, fence } => {
            turn.fenced(Some(&fence), |turn| blobs::hold(turn, &holder, &hash, len, most, fence.clone()))
        }
        Journaling::Fill { hash, piece, bytes } => blobs::fill(turn, &hash, piece, bytes),
        Journaling::Release { holder } => Ok(Ok(Answer::Deleted { existed: blobs::release(turn, &holder)? })),
    }
}

fn append<K: Keys>(
    turn: &mut Turn<'_, K>,
    run: RunId,
    expected: u64,
    records: Vec<Bytes>,
    most: u64,
    fence: Fence,
) -> Result<Answered> {
    let before = JournalHead::find(turn.keys, run)?;
    if let Some(before) = before.as_ref().filter(|before| before.driver != fence) {
        return Ok(Err(taken_over(run, &before.driver)));
    }
    let length = before.as_ref().map_or(0, |before| before.records);
    if length != expected {
        return Ok(Err(moved(length, expected)));
    }
    if let Err(lost) = leases::check_held(turn.keys, &fence.lease, fence.token)? {
        return Ok(Err(lost));
    }
    if records.is_empty() {
        return Ok(Ok(Answer::Journal { records: length }));
    }
    let more = records.iter().map(|record| record.len() as u64 + OVERHEAD).sum();
    let is_small = length > 0 && records.iter().all(|record| record.len() <= SMALL);
    if !is_small && let Err(full) = check_room(turn.keys, more, most, length == 0)? {
        return Ok(Err(full));
    }
    let mut head = before.unwrap_or(JournalHead { records: 0, bytes: 0, driver: fence, key: None });
    for record in records {
        turn.keys.put(record_key(run, head.records), record);
        head.records += 1;
    }
    head.bytes += more;
    weigh(turn, more, 0)?;
    keep(turn, run, &head)?;
    Ok(Ok(Answer::Journal { records: head.records }))
}

fn drive<K: Keys>(
    turn: &mut Turn<'_, K>,
    run: RunId,
    expected: u64,
    aside: bool,
    fence: Fence,
) -> Result<Answered> {
    let Some(mut head) = JournalHead::find(turn.keys, run)? else { return Ok(Err(moved(0, expected))) };
    if head.driver != fence && !aside && is_held(turn.keys, &head.driver)? {
        return Ok(Err(taken_over(run, &head.driver)));
    }
    if head.records != expected {
        return Ok(Err(moved(head.records, expected)));
    }
    if let Err(lost) = leases::check_held(turn.keys, &fence.lease, fence.token)? {
        return Ok(Err(lost));
    }
    head.driver = fence;
    keep(turn, run, &head)?;
    Ok(Ok(Answer::Journal { records: head.records }))
}

fn leave<K: Keys>(turn: &mut Turn<'_, K>, run: RunId, fence: &Fence) -> Result<Answered> {
    let Some(mut head) = JournalHead::find(turn.keys, run)?.filter(|head| head.driver == *fence) else {
        return Ok(Ok(Answer::Journal { records: 0 }));
    };
    // No grant has this one.
    head.driver.token = Token(0);
    keep(turn, run, &head)?;
    Ok(Ok(Answer::Journal { records: head.records }))
}

/// Forgets a run, unless something was added since. Returns whether it did.
pub(super) fn forget<K: Keys>(turn: &mut Turn<'_, K>, run: RunId, expected: u64) -> Result<bool> {
    let Some(head) = JournalHead::find(turn.keys, run)?.filter(|head| head.records == expected) else {
        return Ok(false);
    };
    for seq in 0..head.records {
        turn.keys.delete(record_key(run, seq));
    }
    if let Some(key) = head.key {
        turn.keys.delete(Space::Submitted.key(&key));
    }
    turn.keys.delete(Space::Journal.key_of(&[&run.as_bytes()[..]]));
    turn.effects.runs.push(run);
    weigh(turn, 0, head.bytes)?;
    blobs::release(turn, &run.to_string()).map(|_| true)
}

pub(super) fn keep<K: Keys>(turn: &mut Turn<'_, K>, run: RunId, head: &JournalHead) -> Result<()> {
    turn.keys.put(Space::Journal.key_of(&[&run.as_bytes()[..]]), pack(head)?);
    turn.effects.runs.push(run);
    Ok(())
}

fn moved(length: u64, expected: u64) -> Refusal {
    Refusal::conflict("run_log.position", format!("the journal has {length} records, not {expected}"))
}

fn taken_over(run: RunId, driver: &Fence) -> Refusal {
    let Fence { lease, token: Token(token) } = driver;
    Refusal::conflict(TAKEN_OVER, format!("run {run} is driven under the lease `{lease}` with token {token}"))
}

pub(super) fn pack(value: &impl Serialize) -> Result<Bytes> {
    let bytes = rmp_serde::to_vec(value);
    bytes.map(Bytes::from).map_err(|error| Error::internal(format!("a journal cannot be written: {error}")))
}

pub(super) fn unpack<T: for<'de> Deserialize<'de>>(bytes: &Bytes) -> Result<T> {
    rmp_serde::from_slice(bytes)
        .map_err(|error| Error::internal(format!("a journal cannot be read: {error}")))
}
