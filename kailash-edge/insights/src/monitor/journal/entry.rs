//! The bytes of a record: a version, the time, then entries.

use super::super::varint;

/// Readers refuse another one.
pub(super) const VERSION: u8 = 1;

/// What an entry tells; the first byte of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    /// The places of series that were told before mean nothing any more.
    Start = 0,
    /// A place and the name of the series there.
    Open = 1,
    /// A place, the change of the stamp against the sample before, and a value.
    Sample = 2,
    /// The name of a series that was forgotten.
    Close = 3,
    /// A place, a name and all that is known of the series.
    Series = 4,
    /// All alerts.
    Alerts = 5,
    /// All thresholds.
    Thresholds = 6,
    /// What the monitor was told beyond its settings.
    Overrides = 7,
}

impl Kind {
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

/// Begins a record.
pub(super) fn begin(now: i64) -> Vec<u8> {
    let mut out = vec![VERSION];
    varint::put_signed(&mut out, now);
    out
}
