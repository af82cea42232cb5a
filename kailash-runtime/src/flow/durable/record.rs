//! A turn of a node as its ledger keeps it: one record, or several if it is large.
//!
//! ```text
//! │ entries of the state │ items │ head │ length of the head, format │     MessagePack
//! ```

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, FormatVersion, Map, Result, RunId, Text, Value,
    node::{Item, Outputs},
};
use serde::{Deserialize, Serialize, de::IgnoredAny};

use crate::flow::{distinct::Admitted, packed};

/// The version of records.
const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// The length of a record, in bytes, from which on the rest of a turn goes into the next one.
const LONG: usize = 4 << 20;

/// The longest record that a log takes, without the room for its head.
const LONGEST: usize = 15 << 20;

/// The bytes behind the head: its length and the format.
const TAIL: usize = 8;

/// An entry of a state; one that is gone has no value.
pub(super) type Entry = (Text, Option<Value>);

/// One value or none, as it is written: an option would not tell null from nothing.
pub(super) type Slot = Vec<Value>;

/// Outputs as they are written.
pub(super) fn slots_of(outputs: &Outputs) -> Vec<Slot> {
    outputs.clone().into_iter().map(Vec::from_iter).collect()
}

/// The outputs that were written as `slots`.
pub(super) fn outputs_of(slots: Vec<Slot>) -> Outputs {
    slots.into_iter().map(|mut slot| slot.pop()).collect()
}

/// A link as the node behind it knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::flow) struct Way {
    /// The node before it and its output.
    pub(in crate::flow) from: Text,
    pub(in crate::flow) output: Text,
    /// The input it leads to.
    pub(in crate::flow) input: Text,
}

/// How far a node is on a link: a place between two items of a ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::flow) struct Place {
    /// The flow whose ledger it is; none before the node has seen one.
    #[serde(rename = "flow", default, skip_serializing_if = "Option::is_none")]
    pub(in crate::flow) of: Option<RunId>,
    pub(in crate::flow) record: u64,
    /// How many items of the record are before it.
    pub(super) item: u32,
    /// How many items of the link are before it, ever.
    pub(super) taken: u64,
}

/// What a record says beside its entries and items.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Head {
    /// Whether the turn goes on in the next record. Without its last one it never happened.
    #[serde(rename = "m")]
    pub(super) more: bool,
    /// How many entries of the state there are.
    #[serde(rename = "e")]
    entries: u32,
    /// The record from which on the state is told: there it was written as a whole.
    #[serde(rename = "s")]
    pub(super) since: u64,
    /// How many items had left each output before this record.
    #[serde(rename = "b")]
    pub(super) before: Vec<u64>,
    /// How far the node is on each durable link that leads to it.
    #[serde(rename = "t")]
    pub(super) taken: Vec<(Way, Place)>,
    /// Its outputs that are whole values, once it has ended.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    ended: Option<Vec<Slot>>,
    /// What it was given then.
    #[serde(rename = "i", default)]
    pub(super) inputs: Text,
    /// What `distinct` admitted in this turn; all that it remembers where the state is written as a whole.
    #[serde(rename = "d", default, skip_serializing_if = "Vec::is_empty")]
    admitted: Vec<Admitted>,
}

impl Head {
    /// The outputs that are whole values of a node that has ended.
    pub(super) fn ended(&mut self) -> Option<Outputs> {
        self.ended.take().map(outputs_of)
    }
}

/// A record that was written, and the items in it, each with the output that it left.
pub(super) struct Record {
    pub(super) bytes: Bytes,
    pub(super) items: Vec<(usize, Item)>,
}

/// A record without its entries.
pub(super) struct Read {
    pub(super) head: Head,
    pub(super) items: Vec<(usize, Item)>,
}

/// An item as it is written: output, number, time in microseconds, what is known of it, value.
type Written<V, M> = (usize, Option<(u64, i64)>, Option<M>, V);

/// Writes the records of a turn.
pub(super) struct Writer {
    /// Those that are complete.
    done: Vec<Record>,
    bytes: Vec<u8>,
    head: Head,
    items: Vec<(usize, Item)>,
}

impl Writer {
    /// A turn before which `before` items had left each output.
    pub(super) fn new(before: Vec<u64>) -> Self {
        let head = Head { before, ..Head::default() };
        Self { done: Vec::new(), bytes: Vec::with_capacity(256), head, items: Vec::new() }
    }

    /// Adds something, in a record that has room for it.
    ///
    /// # Errors
    /// Kind `Limit`, code `link.item`, if it is too large for any.
    fn add<T: Serialize>(&mut self, content: &T) -> Result<()> {
        if self.bytes.len() >= LONG {
            self.close(true)?;
        }
        let start = self.bytes.len();
        let written = packed::put(&mut self.bytes, content);
        if written.is_ok() && self.bytes.len() <= LONGEST {
            return Ok(());
        }
        self.bytes.truncate(start);
        written?;
        if start == 0 {
            let message = format!("no more than {} MiB of one item fit into a durable link", LONGEST >> 20);
            return Err(Error::new(ErrorKind::Limit, "link.item", message));
        }
        self.close(true)?;
        self.add(content)
    }

    /// Adds an entry of the state. All of them come before the first item.
    pub(super) fn entry(&mut self, (key, value): &Entry) -> Result<()> {
        self.add(&(key, value.as_slice()))?;
        self.head.entries += 1;
        Ok(())
    }

    /// Adds an item that left `output`.
    pub(super) fn item(&mut self, output: usize, item: Item) -> Result<()> {
        let (origin, meta) = packed::known(&item);
        let written: Written<&Value, &Map> = (output, origin, meta, &item.value);
        self.add(&written)?;
        self.items.push((output, item));
        Ok(())
    }

    /// Ends a record.
    fn close(&mut self, more: bool) -> Result<()> {
        self.head.more = more;
        let start = self.bytes.len();
        packed::put(&mut self.bytes, &self.head)?;
        let length = u32::try_from(self.bytes.len() - start).unwrap_or(u32::MAX);
        self.bytes.extend_from_slice(&length.to_le_bytes());
        self.bytes.extend_from_slice(&FORMAT.major.to_le_bytes());
        self.bytes.extend_from_slice(&FORMAT.minor.to_le_bytes());
        let items = std::mem::take(&mut self.items);
        for (output, _) in &items {
            self.head.before[*output] += 1;
        }
        self.head.entries = 0;
        self.done.push(Record { bytes: std::mem::take(&mut self.bytes).into(), items });
        Ok(())
    }

    /// The length in bytes of what was added.
    pub(super) fn len(&self) -> usize {
        self.done.iter().map(|record| record.bytes.len()).sum::<usize>() + self.bytes.len()
    }

    /// The records of the turn.
    pub(super) fn finish(
        mut self,
        since: u64,
        taken: Vec<(Way, Place)>,
        admitted: Vec<Admitted>,
        ended: Option<(&Outputs, &Text)>,
    ) -> Result<Vec<Record>> {
        // Fingerprints and outputs can make a head of several megabytes.
        if self.bytes.len() >= LONG && (ended.is_some() || !admitted.is_empty()) {
            self.close(true)?;
        }
        self.head.admitted = admitted;
        self.head.inputs = ended.map(|(_, inputs)| inputs.clone()).unwrap_or_default();
        let slots = ended.map(|(outputs, _)| slots_of(outputs));
        (self.head.since, self.head.taken, self.head.ended) = (since, taken, slots);
        self.close(false)?;
        Ok(self.done)
    }
}

/// The head of a record, and where it begins.
fn head_of(bytes: &[u8]) -> Result<(Head, usize)> {
    let cut = || Error::internal("a record of a ledger is too short");
    let (rest, tail) = bytes.split_last_chunk::<TAIL>().ok_or_else(cut)?;
    let [l0, l1, l2, l3, major0, major1, minor0, minor1] = *tail;
    let written =
        FormatVersion::new(u16::from_le_bytes([major0, major1]), u16::from_le_bytes([minor0, minor1]));
    FORMAT.check(written)?;
    let length = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
    let start = rest.len().checked_sub(length).ok_or_else(cut)?;
    Ok((packed::next(&mut &rest[start..])?, start))
}

/// The entries of the state in a record, and what `distinct` admitted.
pub(super) fn read_state(bytes: &[u8]) -> Result<(Vec<Entry>, Vec<Admitted>)> {
    let (head, end) = head_of(bytes)?;
    let mut rest = &bytes[..end];
    let entry = |_| packed::next::<(Text, Slot)>(&mut rest).map(|(key, mut slot)| (key, slot.pop()));
    Ok(((0..head.entries).map(entry).collect::<Result<_>>()?, head.admitted))
}

/// A record without the entries of the state.
pub(super) fn read(bytes: &[u8]) -> Result<Read> {
    let (head, end) = head_of(bytes)?;
    let mut rest = &bytes[..end];
    for _ in 0..head.entries {
        packed::next::<IgnoredAny>(&mut rest)?;
    }
    let mut items = Vec::new();
    while !rest.is_empty() {
        let (output, origin, meta, value): Written<Value, Map> = packed::next(&mut rest)?;
        items.push((output, packed::item((origin, meta), value)));
    }
    Ok(Read { head, items })
}

#[cfg(test)]
mod tests {
    use kailash_core::{Array, value};

    use super::*;

    #[test]
    fn a_turn_is_read_as_it_was_written_also_over_several_records() {
        let mut turn = Writer::new(vec![7, 0]);
        turn.entry(&("sum".into(), Some(3.into()))).unwrap();
        turn.entry(&("gone".into(), None)).unwrap();
        turn.entry(&("null".into(), Some(Value::Null))).unwrap();
        let large = Value::bytes(vec![1_u8; 3 << 20]);
        let items: Vec<(usize, Item)> = (0..4)
            .map(|n| {
                let array = Array::from(vec![1.5_f32, 2.5]);
                let value = value!({"n": n, "large": (large.clone()), "array": array});
                (n % 2, Item::from(value).with_meta("n", n))
            })
            .collect();
        for (output, item) in &items {
            turn.item(*output, item.clone()).unwrap();
        }
        let way = Way { from: "a".into(), output: "out".into(), input: "x".into() };
        let taken = vec![(way, Place { of: Some(RunId::generate()), record: 5, item: 1, taken: 9 })];
        let outputs: Outputs = [None, Some(Value::Null), Some(1.into())].into_iter().collect();
        let records = turn.finish(3, taken.clone(), vec![(1, 2)], Some((&outputs, &"x".into()))).unwrap();
        assert_eq!(records.len(), 3);
        assert_eq!(read_state(&records[2].bytes).unwrap().1, [(1, 2)]);
        let mut read: Vec<Read> = records.iter().map(|record| read(&record.bytes).unwrap()).collect();
        let (entries, _) = read_state(&records[0].bytes).unwrap();
        let expected = [("sum", Some(3.into())), ("gone", None), ("null", Some(Value::Null))];
        assert_eq!(entries, expected.map(|(key, value)| (key.into(), value)));
        let ended = read[2].head.ended().unwrap();
        assert_eq!(ended.into_iter().collect::<Vec<_>>(), outputs.into_iter().collect::<Vec<_>>());
        assert_eq!(read.iter().flat_map(|read| read.items.clone()).collect::<Vec<_>>(), items);
        assert_eq!((read[1].head.more, read[2].head.more), (true, false));
        assert_eq!((&read[0].head.before, &read[1].head.before), (&vec![7, 0], &vec![8, 1]));
        assert_eq!((read[2].head.since, &read[2].head.taken), (3, &taken));
    }

    #[test]
    fn an_item_that_no_record_has_room_for_is_refused_and_the_others_stay() {
        let mut turn = Writer::new(vec![0]);
        turn.item(0, 1.into()).unwrap();
        let error = turn.item(0, Value::bytes(vec![0_u8; 17 << 20]).into()).unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "link.item"));
        turn.item(0, 2.into()).unwrap();
        let records = turn.finish(0, Vec::new(), Vec::new(), None).unwrap();
        let items = records.iter().flat_map(|record| read(&record.bytes).unwrap().items);
        assert_eq!(items.map(|(_, item)| item.value).collect::<Vec<_>>(), [1.into(), 2.into()]);
    }

    #[test]
    fn a_record_of_a_later_release_is_refused() {
        let mut bytes =
            Writer::new(Vec::new()).finish(0, Vec::new(), Vec::new(), None).unwrap().remove(0).bytes.to_vec();
        let major = bytes.len() - 4;
        bytes[major] = 2;
        assert_eq!(read(&bytes).err().unwrap().code(), "format.newer");
        assert!(read(&bytes[..3]).is_err());
    }
}
