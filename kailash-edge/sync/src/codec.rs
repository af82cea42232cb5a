//! The bytes of records and messages.
//!
//! ```text
//! envelope   major, minor (2 bytes each) │ length of the header (4) │ header: MessagePack │ deltas
//! delta      key │ kind of field │ its name │ number of versions │ versions
//! version    flags │ dot │ milliseconds │ logical time │ number │ value, if any │ dot of the demotion, if any
//! ```
//! Deltas are not MessagePack, because a catch-up spends most of its time on them. Their numbers are LEB128.

use bytes::{Buf, BufMut, Bytes};
use kailash_core::{Error, ErrorKind, FormatVersion, Result, Text};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Hlc,
    cell::{Cell, Delta, Field, Status, Version},
    lineage::{Dot, SessionId},
};

/// The format of records and messages.
pub(crate) const FORMAT: FormatVersion = FormatVersion::new(1, 1);

/// Their format once [garbage](crate::garbage) was collected among peers. Pulls never have it.
pub(crate) const COLLECTED_FORMAT: FormatVersion = FormatVersion::new(2, 0);

/// The nesting limit of a header. The decoder recurses, even into unknown fields.
const MAX_HEADER_DEPTH: usize = 16;

/// The most versions of one cell, which is the number of replicas that have written it.
const MAX_VERSIONS: u64 = 4096;

const STATUS_BITS: u8 = 0b11;
const HAS_VALUE: u8 = 0b100;
const IS_DEMOTED: u8 = 0b1000;

pub(crate) fn damaged(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, "sync.damaged", message)
}

/// Returns the envelope of `header` and `body`, with room for a checksum.
pub(crate) fn seal(header: &impl Serialize, body: &[u8], is_collected: bool) -> Result<Vec<u8>> {
    let format = if is_collected { COLLECTED_FORMAT } else { FORMAT };
    let header = rmp_serde::to_vec_named(header).map_err(|error| Error::internal(error.to_string()))?;
    let mut bytes = Vec::with_capacity(12 + header.len() + body.len());
    bytes.put_u16_le(format.major);
    bytes.put_u16_le(format.minor);
    bytes.put_u32_le(header.len() as u32);
    bytes.put_slice(&header);
    bytes.put_slice(body);
    Ok(bytes)
}

/// Returns the header and the body of an envelope.
pub(crate) fn unseal<T: DeserializeOwned>(mut bytes: Bytes) -> Result<(T, Bytes)> {
    let truncated = || damaged("the header is truncated");
    if bytes.len() < 8 {
        return Err(truncated());
    }
    COLLECTED_FORMAT.check(FormatVersion::new(bytes.get_u16_le(), bytes.get_u16_le()))?;
    let length = bytes.get_u32_le() as usize;
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes.get(..length).ok_or_else(truncated)?);
    reader.set_max_depth(MAX_HEADER_DEPTH);
    let header =
        T::deserialize(&mut reader).map_err(|error| damaged(format!("the header is malformed: {error}")))?;
    Ok((header, bytes.slice(length..)))
}

pub(crate) fn put_place(out: &mut Vec<u8>, key: &str, field: &Field) {
    put_bytes(out, key.as_bytes());
    put_field(out, field);
}

fn put_field(out: &mut Vec<u8>, field: &Field) {
    match field {
        Field::Whole => out.push(0),
        Field::Member(name) => {
            out.push(1);
            put_bytes(out, name.as_bytes());
        }
        Field::Element(element) => {
            out.push(2);
            put_bytes(out, element);
        }
        Field::Share(session) => {
            out.push(3);
            out.put_u64_le(session.0);
        }
        Field::Reset(session) => {
            out.push(4);
            out.put_u64_le(session.0);
        }
    }
}

pub(crate) fn put_delta(out: &mut Vec<u8>, key: &str, field: &Field, cell: &Cell) {
    put_place(out, key, field);
    put_cell(out, cell);
}

fn put_cell(out: &mut Vec<u8>, cell: &Cell) {
    put_number(out, cell.0.len() as u64);
    for version in &cell.0 {
        let has_value = if version.value.is_some() { HAS_VALUE } else { 0 };
        let is_demoted = if version.demoted_by.is_some() { IS_DEMOTED } else { 0 };
        out.push(version.status as u8 | has_value | is_demoted);
        put_dot(out, version.dot);
        for number in [version.stamp.millis, version.stamp.logical.into(), version.number] {
            put_number(out, number);
        }
        if let Some(value) = &version.value {
            put_bytes(out, value);
        }
        if let Some(dot) = &version.demoted_by {
            put_dot(out, **dot);
        }
    }
}

pub(crate) fn put_dot(out: &mut Vec<u8>, dot: Dot) {
    out.extend_from_slice(&dot.session.0.to_le_bytes());
    put_number(out, dot.counter);
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(crate) fn decode_deltas(body: &[u8]) -> Result<Vec<Delta>> {
    let mut reader = Reader(body);
    let mut deltas = Vec::new();
    while !reader.0.is_empty() {
        let delta =
            reader.delta().ok_or_else(|| damaged(format!("delta {} is malformed", deltas.len() + 1)))?;
        deltas.push(delta);
    }
    Ok(deltas)
}

/// A field and its cell as they stand in a delta. That takes less than half the memory of the decoded form.
pub(crate) struct PackedCell(Box<[u8]>);

impl PackedCell {
    pub(crate) fn new(field: &Field, cell: &Cell) -> Self {
        let mut bytes = Vec::with_capacity(field.bytes() + cell.value_bytes() + 64);
        put_field(&mut bytes, field);
        put_cell(&mut bytes, cell);
        // A copy, because an allocator may keep a shrunk block at its size.
        Self(bytes.as_slice().into())
    }

    pub(crate) fn unpack(&self) -> (Field, Cell) {
        self.read(|value| value.into())
    }

    /// Like [`PackedCell::unpack`], but each value is empty, which saves its copy.
    pub(crate) fn outline(&self) -> (Field, Cell) {
        self.read(|_| Box::default())
    }

    /// Like [`put_delta`].
    pub(crate) fn put_delta(&self, out: &mut Vec<u8>, key: &str) {
        put_bytes(out, key.as_bytes());
        out.extend_from_slice(&self.0);
    }

    fn read(&self, copy: CopyValue) -> (Field, Cell) {
        let mut reader = Reader(&self.0);
        let unpacked = reader.field().zip(reader.cell(u64::MAX, copy));
        unpacked.unwrap_or_else(|| unreachable!("the bytes are those of a cell"))
    }
}

type CopyValue = fn(&[u8]) -> Box<[u8]>;

struct Reader<'b>(&'b [u8]);

impl<'b> Reader<'b> {
    fn delta(&mut self) -> Option<Delta> {
        Some(Delta {
            key: self.text()?,
            field: self.field()?,
            cell: self.cell(MAX_VERSIONS, |value| value.into())?,
        })
    }

    fn field(&mut self) -> Option<Field> {
        Some(match self.byte()? {
            0 => Field::Whole,
            1 => Field::Member(self.text()?),
            2 => Field::Element(self.bytes()?.into()),
            3 => Field::Share(self.session()?),
            4 => Field::Reset(self.session()?),
            _ => return None,
        })
    }

    fn cell(&mut self, max_versions: u64, copy: CopyValue) -> Option<Cell> {
        let mut cell = Cell::default();
        for _ in 0..self.number().filter(|count| (1..=max_versions).contains(count))? {
            let version = self.version(copy)?;
            cell.0.last().is_none_or(|previous| previous.dot < version.dot).then_some(())?;
            cell.0.push(version);
        }
        Some(cell)
    }

    fn version(&mut self, copy: CopyValue) -> Option<Version> {
        let flags = self.byte()?;
        let status = *[Status::Current, Status::Displaced, Status::Superseded]
            .get(usize::from(flags & STATUS_BITS))?;
        let dot = self.dot()?;
        let stamp = Hlc { millis: self.number()?, logical: self.number()?.try_into().ok()? };
        let number = self.number()?;
        let value = if flags & HAS_VALUE == 0 { None } else { Some(copy(self.bytes()?)) };
        let demoted_by = if flags & IS_DEMOTED == 0 { None } else { Some(Box::new(self.dot()?)) };
        Some(Version { dot, stamp, number, status, value, demoted_by })
    }

    fn dot(&mut self) -> Option<Dot> {
        Some(Dot { session: self.session()?, counter: self.number().filter(|counter| *counter > 0)? })
    }

    fn session(&mut self) -> Option<SessionId> {
        self.0.try_get_u64_le().ok().map(SessionId)
    }

    fn text(&mut self) -> Option<Text> {
        str::from_utf8(self.bytes()?).ok().map(Text::from)
    }

    fn bytes(&mut self) -> Option<&'b [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        self.0.split_off(..length)
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }
}
