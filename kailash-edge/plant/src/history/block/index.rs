//! The index of a block: for each series, where its chunks and its summaries are.

use kailash_core::Text;
use kailash_insights::monitor::varint;

use crate::history::{
    plain::{LastNumber, PlainCodec},
    sample::{Micros, Sample},
};

/// The place and the checksum of some bytes of a block.
#[derive(Clone, Copy, Debug)]
pub(in crate::history) struct Piece {
    pub(super) offset: u64,
    pub(super) length: u64,
    pub(super) checksum: u32,
}

/// A chunk, with the times of its first and its last sample.
#[derive(Clone, Copy, Debug)]
pub(in crate::history) struct ChunkPlace {
    pub(in crate::history) first: Micros,
    pub(in crate::history) last: Micros,
    pub(super) piece: Piece,
}

/// What a block has of one series.
#[derive(Clone, Debug)]
pub(in crate::history) struct Entry {
    pub(in crate::history) name: Text,
    /// How long a value holds at most.
    pub(in crate::history) hold: Micros,
    pub(in crate::history) newest: Sample,
    /// Empty if retention has left only its summaries.
    pub(in crate::history) chunks: Vec<ChunkPlace>,
    /// Beside chunks, these are of hours, and spare a query the samples. A series with few samples has none, because they
    /// would be larger than the samples.
    pub(in crate::history) summaries: Option<Piece>,
}

impl Piece {
    pub(super) fn write(self, out: &mut Vec<u8>) {
        varint::put(out, self.offset);
        varint::put(out, self.length);
        out.extend_from_slice(&self.checksum.to_le_bytes());
    }

    pub(super) fn read(bytes: &mut &[u8]) -> Option<Self> {
        let offset = varint::read(bytes)?;
        let length = varint::read(bytes)?;
        let (checksum, rest) = bytes.split_first_chunk()?;
        *bytes = rest;
        Some(Self { offset, length, checksum: u32::from_le_bytes(*checksum) })
    }
}

impl Entry {
    /// Returns the size of its chunks and summaries.
    pub(in crate::history) fn bytes(&self) -> u64 {
        let pieces = self.chunks.iter().map(|chunk| chunk.piece).chain(self.summaries);
        pieces.map(|piece| piece.length).sum()
    }

    /// Appends the entry to a page. Its body has a length, so that a search can skip it.
    pub(super) fn write(&self, page: &mut Vec<u8>, start: Micros) {
        let mut body = Vec::new();
        varint::put_signed(&mut body, self.hold);
        PlainCodec::starting_at(start).write(&mut body, &self.newest, &mut LastNumber::default());

        varint::put(&mut body, self.chunks.len() as u64);
        for chunk in &self.chunks {
            varint::put_signed(&mut body, chunk.first - start);
            varint::put_signed(&mut body, self.newest.time - chunk.last);
            chunk.piece.write(&mut body);
        }
        if let Some(summaries) = self.summaries {
            summaries.write(&mut body);
        }

        varint::put_bytes(page, self.name.as_bytes());
        varint::put_bytes(page, &body);
    }

    /// Takes the name and the body of the next entry from a page.
    pub(super) fn split<'p>(page: &mut &'p [u8]) -> Option<(&'p [u8], &'p [u8])> {
        Some((varint::read_bytes(page)?, varint::read_bytes(page)?))
    }

    pub(super) fn read((name, mut body): (&[u8], &[u8]), start: Micros) -> Option<Self> {
        let body = &mut body;
        let hold = varint::read_signed(body)?;
        let newest = PlainCodec::starting_at(start).read(body, &mut LastNumber::default())?;

        let mut chunks = Vec::new();
        for _ in 0..varint::read(body)? {
            let first = start.checked_add(varint::read_signed(body)?)?;
            let last = newest.time.checked_sub(varint::read_signed(body)?)?;
            chunks.push(ChunkPlace { first, last, piece: Piece::read(body)? });
        }
        let summaries = if body.is_empty() { None } else { Some(Piece::read(body)?) };

        Some(Self { name: str::from_utf8(name).ok()?.into(), hold, newest, chunks, summaries })
    }
}
