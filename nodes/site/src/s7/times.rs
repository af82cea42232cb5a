//! Converts the dates and times of a PLC to and from ISO 8601. They have no zone, because a PLC stores none.

use jiff::{
    SignedDuration,
    civil::{Date, DateTime, Time, date},
};

use crate::number_format::{from_bcd, to_bcd};

const FIRST_DATE: Date = date(1990, 1, 1);
const LAST_DATE: Date = date(2168, 12, 31);
const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const NANOS_PER_MILLI: i32 = 1_000_000;
/// The four steps of an `S5Time`, in milliseconds.
const S5_STEPS: [u64; 4] = [10, 100, 1000, 10_000];
const MAX_S5_COUNT: u64 = 999;

/// A type for a date, a time of day or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CalendarType {
    /// Days since 1990.
    Date,
    /// Milliseconds since midnight.
    TimeOfDay,
    /// Nanoseconds since midnight.
    LongTimeOfDay,
    /// Decimal digits, from the year to the milliseconds, and the weekday.
    DateAndTime,
    /// Nanoseconds since 1970.
    Ldt,
    /// A binary field for each of year, month, day, weekday, hour, minute, second and nanosecond.
    Dtl,
}

impl CalendarType {
    pub(super) fn size(self) -> usize {
        match self {
            Self::Date => 2,
            Self::TimeOfDay => 4,
            Self::LongTimeOfDay | Self::DateAndTime | Self::Ldt => 8,
            Self::Dtl => 12,
        }
    }

    /// Returns `None` if `bytes` are no valid value, as the zeros of a variable that was never set may be.
    pub(super) fn decode(self, bytes: &[u8]) -> Option<String> {
        let count = || i64::try_from(big_endian(bytes)).ok();
        let text = match self {
            Self::Date => {
                let day = FIRST_DATE.checked_add(SignedDuration::from_hours(24 * count()?)).ok();
                day.filter(|day| *day <= LAST_DATE)?.to_string()
            }
            Self::TimeOfDay => {
                Time::midnight().checked_add(SignedDuration::from_millis(count()?)).ok()?.to_string()
            }
            Self::LongTimeOfDay => {
                Time::midnight().checked_add(SignedDuration::from_nanos(count()?)).ok()?.to_string()
            }
            Self::Ldt => EPOCH.checked_add(SignedDuration::from_nanos(count()?)).ok()?.to_string(),
            Self::DateAndTime => decode_digits(bytes)?.to_string(),
            Self::Dtl => decode_fields(bytes)?.to_string(),
        };
        Some(text)
    }

    /// Returns `None` if `text` is not of this type, or beyond its range. Cuts off digits that the type lacks.
    pub(super) fn encode(self, text: &str) -> Option<Vec<u8>> {
        let since_midnight = || Some(text.parse::<Time>().ok()?.duration_since(Time::midnight()));
        let count = match self {
            Self::Date => {
                let day = text.parse::<Date>().ok().filter(|day| *day <= LAST_DATE)?;
                i128::from(day.duration_since(FIRST_DATE).as_hours() / 24)
            }
            Self::TimeOfDay => since_midnight()?.as_millis(),
            Self::LongTimeOfDay => since_midnight()?.as_nanos(),
            Self::Ldt => text.parse::<DateTime>().ok()?.duration_since(EPOCH).as_nanos(),
            Self::DateAndTime => return encode_digits(text.parse().ok()?),
            Self::Dtl => return encode_fields(text.parse().ok()?),
        };
        let count = i64::try_from(count).ok().filter(|count| *count >= 0)?;
        Some(count.to_be_bytes()[8 - self.size()..].to_vec())
    }

    /// Returns a valid value, for messages.
    pub(super) fn example(self) -> &'static str {
        match self {
            Self::Date => "2025-03-31",
            Self::TimeOfDay | Self::LongTimeOfDay => "14:30:00",
            Self::DateAndTime | Self::Ldt | Self::Dtl => "2025-03-31T14:30:00",
        }
    }
}

/// Returns the number in up to eight bytes.
pub(super) fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn decode_digits(bytes: &[u8]) -> Option<DateTime> {
    let field = |index: usize| Some(from_bcd(bytes[index].into())? as i8);
    let year = i16::from(field(0)?);
    let year = if year >= 90 { 1900 + year } else { 2000 + year };
    let nanos = from_bcd(big_endian(&bytes[6..]) >> 4)? as i32 * NANOS_PER_MILLI;
    DateTime::new(year, field(1)?, field(2)?, field(3)?, field(4)?, field(5)?, nanos).ok()
}

fn encode_digits(time: DateTime) -> Option<Vec<u8>> {
    if !(1990..=2089).contains(&time.year()) {
        return None;
    }

    let mut bytes = Vec::new();
    for field in
        [(time.year() % 100) as i8, time.month(), time.day(), time.hour(), time.minute(), time.second()]
    {
        bytes.push(to_bcd(field as u64)? as u8);
    }
    let millis = to_bcd(time.millisecond() as u64)? as u16;
    bytes.extend((millis << 4 | u16::from(weekday(time))).to_be_bytes());
    Some(bytes)
}

fn decode_fields(bytes: &[u8]) -> Option<DateTime> {
    let field = |index: usize| bytes[index].cast_signed();
    let year = i16::try_from(big_endian(&bytes[..2])).ok()?;
    let nanos = i32::try_from(big_endian(&bytes[8..])).ok()?;
    DateTime::new(year, field(2), field(3), field(5), field(6), field(7), nanos).ok().filter(is_in_dtl_range)
}

/// The range of a `DTL` is that of an `LDT`.
fn is_in_dtl_range(time: &DateTime) -> bool {
    (0..=i128::from(i64::MAX)).contains(&time.duration_since(EPOCH).as_nanos())
}

fn encode_fields(time: DateTime) -> Option<Vec<u8>> {
    if !is_in_dtl_range(&time) {
        return None;
    }

    let mut bytes = time.year().to_be_bytes().to_vec();
    bytes.extend([time.month(), time.day()].map(i8::cast_unsigned));
    bytes.push(weekday(time));
    bytes.extend([time.hour(), time.minute(), time.second()].map(i8::cast_unsigned));
    bytes.extend(time.subsec_nanosecond().to_be_bytes());
    Some(bytes)
}

/// Sunday is 1.
fn weekday(time: DateTime) -> u8 {
    time.weekday().to_sunday_one_offset().cast_unsigned()
}

/// Returns the seconds of an `S5Time`, which has three decimal digits and their step.
pub(super) fn decode_s5_time(raw: u64) -> Option<f64> {
    let step = S5_STEPS[(raw >> 12 & 3) as usize];
    Some((from_bcd(raw & 0xFFF)? * step) as f64 / 1000.0)
}

/// Returns the `S5Time` with the finest step that reaches `seconds`.
pub(super) fn encode_s5_time(seconds: f64) -> Option<u64> {
    for (position, step) in (0..).zip(S5_STEPS) {
        let count = (seconds * 1000.0 / step as f64).round();
        if seconds >= 0.0 && count <= MAX_S5_COUNT as f64 {
            return Some(position << 12 | to_bcd(count as u64)?);
        }
    }
    None
}
