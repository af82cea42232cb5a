//! The file name of a block, such as `2027-01-04.12-19.samples`.

use std::fmt;

use jiff::{Timestamp, civil::Date, tz::TimeZone};

use crate::history::sample::{DAY, Micros};

/// Names a block by its day and by the numbers of the seals that it holds.
///
/// A merged block has the numbers of all its parts. So after a crash between writing it and removing them, the names
/// alone tell which files are left over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::history) struct BlockName {
    /// The days since 1970, in UTC.
    pub(in crate::history) day: i64,
    pub(in crate::history) first_seal: u64,
    pub(in crate::history) last_seal: u64,
    pub(in crate::history) kind: BlockKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::history) enum BlockKind {
    Samples,
    /// Only the hours are left.
    Summaries,
}

impl BlockName {
    pub(in crate::history) fn parse(text: &str) -> Option<Self> {
        let [date, seals, kind] = text.split('.').collect::<Vec<_>>()[..] else { return None };
        let start = TimeZone::UTC.to_timestamp(date.parse::<Date>().ok()?.at(0, 0, 0, 0)).ok()?;
        let (first_seal, last_seal) = seals.split_once('-')?;
        let kind = match kind {
            "samples" => BlockKind::Samples,
            "summaries" => BlockKind::Summaries,
            _ => return None,
        };

        let day = start.as_microsecond() / DAY;
        Some(Self { day, first_seal: first_seal.parse().ok()?, last_seal: last_seal.parse().ok()?, kind })
    }

    pub(in crate::history) fn day_start(self) -> Micros {
        self.day * DAY
    }

    /// Returns whether this block was made from `other`.
    pub(in crate::history) fn replaces(self, other: Self) -> bool {
        let has_its_seals = self.first_seal <= other.first_seal && other.last_seal <= self.last_seal;
        let can_be_made_from_it = self.kind == BlockKind::Summaries || other.kind == BlockKind::Samples;
        self != other && self.day == other.day && has_its_seals && can_be_made_from_it
    }
}

impl fmt::Display for BlockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = Timestamp::from_microsecond(self.day_start()).unwrap_or(Timestamp::MAX);
        let kind = match self.kind {
            BlockKind::Samples => "samples",
            BlockKind::Summaries => "summaries",
        };
        write!(f, "{}.{}-{}.{kind}", TimeZone::UTC.to_datetime(start).date(), self.first_seal, self.last_seal)
    }
}
