//! The ledger of a node: the log of its turns, and of what it gave the newest part in memory.
//!
//! ```text
//! append ──> log ──on disk──> book: batches that somebody may not have taken ──> subscriptions
//!                               │ too many of them: the oldest are read from the log again
//! ```

use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{
    Error, Result, RunId, Text, Value,
    log::{Disk, LogSettings, SegmentLog},
    node::Outputs,
};
use tokio::sync::Notify;

use super::{
    book::{Book, RECENT},
    record::{self, Place, Record, Way},
    subscription::Ack,
};
use crate::flow::distinct::{Admitted, REMEMBERED};

/// The log of a node's turns.
pub(in crate::flow) struct Ledger {
    /// The id of the flow whose node it is.
    flow: RunId,
    log: SegmentLog,
    book: Arc<Book>,
    /// The records before this one are forgotten, or on their way to be.
    purged: AtomicU64,
}

/// What a ledger says of its node's past.
#[derive(Default)]
pub(super) struct Past {
    pub(super) taken: Vec<(Way, Place)>,
    pub(super) state: HashMap<Text, Value>,
    /// What `distinct` admitted last, the oldest first.
    pub(super) admitted: VecDeque<Admitted>,
    /// From which record on the state is told.
    pub(super) since: u64,
    /// The bytes of all records from there on.
    pub(super) behind: usize,
    /// The whole outputs of a node that has ended.
    pub(super) ended: Option<Outputs>,
    /// What it was given then.
    pub(super) inputs: Text,
    /// How many items have left each output.
    pub(super) given: Vec<u64>,
    /// The index of the next record.
    pub(super) next: u64,
}

impl Ledger {
    /// Opens the ledger on `disk` of a node of `flow` with so many outputs. A turn that is not there as a whole is forgotten.
    ///
    /// # Errors
    /// Damage, a later format, failing storage; kind `Conflict` while another process uses it.
    pub(super) fn open(disk: impl Disk + 'static, flow: RunId, outputs: usize) -> Result<(Arc<Self>, Past)> {
        let settings = LogSettings {
            wait_for_room: true,
            patience: Duration::ZERO,
            without_gaps: true,
            ..LogSettings::default()
        };
        let log = SegmentLog::open(disk, settings)?;
        let (first, mut next) = (log.first(), log.next());
        let mut past = Past::default();
        while next > first {
            let mut last = record::read(&log_record(&log, next - 1)?)?;
            if last.head.more {
                next -= 1;
                continue;
            }
            past.ended = last.head.ended();
            past.inputs = last.head.inputs;
            past.given = last.head.before;
            for (output, _) in &last.items {
                past.given[*output] += 1;
            }
            (past.taken, past.since) = (last.head.taken, last.head.since);
            break;
        }
        log.scan(past.since.max(first), next, |_, bytes| {
            past.behind += bytes.len();
            let (entries, admitted) = record::read_state(bytes)?;
            past.admitted.extend(admitted);
            past.admitted.drain(..past.admitted.len().saturating_sub(REMEMBERED));
            for (key, value) in entries {
                match value {
                    Some(value) => past.state.insert(key, value),
                    None => past.state.remove(&key),
                };
            }
            Ok(())
        })?;
        if next < log.next() {
            pollster::block_on(log.truncate(next)?)?;
        }
        past.given.resize(outputs, 0);
        past.next = next;
        let book = Arc::new(Book::new(next, past.given.clone(), past.since, past.ended.is_some()));
        Ok((Arc::new(Self { flow, log, book, purged: AtomicU64::new(first) }), past))
    }

    pub(in crate::flow) fn book(&self) -> &Arc<Book> {
        &self.book
    }

    /// The index behind the last record on disk.
    pub(in crate::flow) fn next(&self) -> u64 {
        self.book.next()
    }

    /// Whether nothing will come behind record `next`.
    pub(in crate::flow) fn has_ended_at(&self, next: u64) -> bool {
        self.book.has_ended_at(next)
    }

    /// Adds somebody who takes what leaves `output`, and is at `place`. Returns its number.
    pub(in crate::flow) fn add_reader(
        &self,
        output: usize,
        capacity: usize,
        place: Place,
        bell: &Arc<Notify>,
    ) -> usize {
        self.book.add_reader(output, capacity as u64, place, bell)
    }

    /// Where somebody goes on who was at `place` of what leaves `output`: there, or at the start of what this ledger has if it was in
    /// another one.
    ///
    /// # Errors
    /// Damage.
    pub(in crate::flow) fn resume(&self, output: usize, place: Place) -> Result<Place> {
        // What was forgotten had been taken; what is not there yet never was.
        let is_known = place.of.is_none_or(|flow| flow == self.flow)
            && (self.log.first()..=self.next()).contains(&place.record);
        if is_known { Ok(Place { of: Some(self.flow), ..place }) } else { self.start(output) }
    }

    /// [The start](Self::start) for somebody elsewhere who has not said yet how far it is, and may have taken everything.
    ///
    /// # Errors
    /// Damage.
    pub(in crate::flow) fn start_for_others(&self, output: usize) -> Result<Place> {
        Ok(Place { taken: self.book.given(output), ..self.start(output)? })
    }

    /// The place before everything that has left `output` and is still there.
    ///
    /// # Errors
    /// Damage.
    pub(in crate::flow) fn start(&self, output: usize) -> Result<Place> {
        let (record, next) = (self.log.first(), self.next());
        let taken = if record == next {
            self.book.given(output)
        } else {
            let head = record::read(&log_record(&self.log, record)?)?.head;
            head.before.get(output).copied().unwrap_or(0)
        };
        Ok(Place { of: Some(self.flow), record, item: 0, taken })
    }

    /// Writes the records of a turn behind the others. Once they are on disk others may take their items, and `acks` are
    /// given.
    ///
    /// # Errors
    /// Why the log takes nothing any more.
    pub(super) fn append(&self, records: Vec<Record>, since: u64, ended: bool, acks: Vec<Ack>) -> Result<()> {
        self.forget(self.book.send(&records)?);
        let written = records.iter().map(|record| record.bytes.clone()).collect();
        let book = Arc::clone(&self.book);
        let answer = move |first: Result<u64>| {
            let is_written = first.is_ok();
            book.settle(first, records, since, ended);
            if is_written {
                acks.iter().for_each(Ack::give);
            }
        };
        let appended = self.log.append_with(written, Box::new(answer));
        // What was to be in this turn is in none that follows.
        appended.inspect_err(|error| self.book.fail(error))
    }

    /// The records from `from` on, as they lie on disk: about a megabyte. It blocks.
    pub(in crate::flow) fn records(&self, from: u64) -> Result<Vec<Bytes>> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        for index in from..self.next() {
            let record = log_record(&self.log, index)?;
            bytes += record.len();
            records.push(record);
            if bytes >= RECENT / 4 {
                break;
            }
        }
        Ok(records)
    }

    /// Notes that a reader has what is before `place` in a ledger of its own.
    pub(in crate::flow) fn done(&self, reader: usize, place: Place) {
        // A reader elsewhere may not know yet that this is another ledger than before.
        if place.of == Some(self.flow) {
            self.forget(self.book.done(reader, place));
        }
    }

    /// Lets the log free what nobody needs any more.
    fn forget(&self, needed: u64) {
        let left = self.log.left_by_purge(needed);
        if self.purged.fetch_max(left, Relaxed) < left {
            // If the log takes nothing any more, the next turn says so.
            drop(self.log.purge(left));
        }
    }
}

fn log_record(log: &SegmentLog, index: u64) -> Result<Bytes> {
    let lost = || Error::internal(format!("record {index} of a ledger is not there"));
    log.read(index)?.ok_or_else(lost)
}
