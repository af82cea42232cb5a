//! The format of a journal record: a version, a timestamp, then entries.

use super::super::varint;

/// The format version; readers reject any other.
pub(super) const VERSION: u8 = 1;

/// The type of an entry, stored in its first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum EntryKind {
    /// Invalidates all earlier slot assignments.
    Start = 0,
    /// Assigns a slot to a series key.
    Open = 1,
    /// A slot, the timestamp delta from the previous sample, and a value.
    Sample = 2,
    /// The key of a removed series.
    Close = 3,
    /// A slot, a key and a snapshot of the series.
    Series = 4,
    /// All alerts.
    Alerts = 5,
    /// All thresholds.
    Thresholds = 6,
    /// The runtime overrides of the settings.
    Overrides = 7,
}

impl EntryKind {
    pub(super) fn from_byte(byte: u8) -> Option<Self> {
        let all = [
            Self::Start,
            Self::Open,
            Self::Sample,
            Self::Close,
            Self::Series,
            Self::Alerts,
            Self::Thresholds,
            Self::Overrides,
        ];
        all.into_iter().find(|kind| *kind as u8 == byte)
    }
}

/// Returns the header of a new record.
pub(super) fn record_header(now: i64) -> Vec<u8> {
    let mut out = vec![VERSION];
    varint::put_signed(&mut out, now);
    out
}
