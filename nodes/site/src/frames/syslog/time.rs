//! Reads the time in the header of a syslog message, in the forms that senders use.
//!
//! ```text
//! 2026-03-02T08:00:00.250+01:00     Mar  2 08:00:00.250       Mar 02 2026 08:00:00 CET
//! 2026-03-02 08:00:00               Mar  2 08:00:00 UTC 2026  2026 Mar  2 08:00:00
//! ```

use std::ops::RangeInclusive;

use jiff::{ZonedDateTime, civil::DateTime, tz::Offset};

const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// Four digits beside a time are its year only within this range. A clock that was never set begins in 1970.
const YEARS: RangeInclusive<i32> = 1969..=2099;

/// Names of zones, with their minutes east of UTC. A list is needed, because hosts have names in capitals too.
#[rustfmt::skip]
const ZONES: [(&str, i32); 44] = [
    ("UTC", 0), ("GMT", 0), ("WET", 0), ("WEST", 60), ("CET", 60), ("CEST", 120), ("MET", 60), ("MEST", 120),
    ("MEZ", 60), ("MESZ", 120), ("EET", 120), ("EEST", 180), ("MSK", 180), ("SAST", 120), ("WIB", 420), ("SGT", 480),
    ("HKT", 480), ("JST", 540), ("KST", 540), ("AWST", 480), ("ACST", 570), ("ACDT", 630), ("AEST", 600),
    ("AEDT", 660), ("NZST", 720), ("NZDT", 780), ("BRT", -180), ("EST", -300), ("EDT", -240), ("CDT", -300),
    ("MST", -420), ("MDT", -360), ("PST", -480), ("PDT", -420), ("AKST", -540), ("AKDT", -480), ("HST", -600),
    ("WAT", 60), ("TRT", 180), ("IDT", 180), ("PKT", 300), ("ICT", 420), ("MYT", 480), ("PHT", 480),
];
/// Each of these names stands for several zones.
const AMBIGUOUS_ZONES: [&str; 5] = ["AST", "BST", "CST", "GST", "IST"];

#[derive(Clone, Copy, Default)]
enum SenderZone<'t> {
    #[default]
    Unstated,
    MinutesEast(i32),
    /// A name whose offset is known only if the receiver's zone has the same one.
    Name(&'t str),
}

/// A time as a header states it. It may not exist, as on 30 February.
#[derive(Default)]
pub(super) struct HeaderTime<'t> {
    year: Option<i32>,
    month: i32,
    day: i32,
    hour: i32,
    minute: i32,
    second: i32,
    nanosecond: i32,
    zone: SenderZone<'t>,
    /// Whether it has the form `2026-03-02 08:00:00`.
    pub(super) is_like_a_log_line: bool,
}

impl<'t> HeaderTime<'t> {
    /// Reads the time that `text` begins with. The rest is empty, or begins with a space or a colon.
    pub(super) fn read(text: &'t str) -> Option<(Self, &'t str)> {
        // Cisco marks the time of a clock that is not synchronized.
        let mut scanner = TimeScanner { rest: text.strip_prefix(['*', '.']).unwrap_or(text) };
        let mut time = scanner.attempt(TimeScanner::numeric_date).or_else(|| scanner.named_date())?;
        scanner.clock(&mut time)?;

        if let Some(minutes) = scanner.attempt(TimeScanner::attached_offset) {
            time.zone = SenderZone::MinutesEast(minutes);
        }
        scanner.word_end()?;

        // The year may stand before or after the zone.
        time.year = time.year.or_else(|| scanner.attempt(TimeScanner::following_year));
        if matches!(time.zone, SenderZone::Unstated) {
            time.zone = scanner.attempt(TimeScanner::following_zone).unwrap_or_default();
        }
        time.year = time.year.or_else(|| scanner.attempt(TimeScanner::following_year));
        Some((time, scanner.rest))
    }

    /// Returns the time of a message that arrived at `now`, or `None` if it does not exist or its zone is unknown.
    pub(super) fn to_rfc_3339(&self, now: &ZonedDateTime) -> Option<String> {
        // Around the turn of a year, a message may be from the other side of it.
        let year = self.year.unwrap_or(i32::from(now.year()) + (i32::from(now.month()) - self.month) / 11);
        let second = if self.second == 60 { 59 } else { self.second };
        // The year has four digits and the other fields have two, so the casts are exact.
        let [month, day, hour, minute, second] =
            [self.month, self.day, self.hour, self.minute, second].map(|field| field as i8);
        let civil = DateTime::new(year as i16, month, day, hour, minute, second, self.nanosecond).ok()?;

        let offset = match self.zone {
            SenderZone::MinutesEast(minutes) => Offset::from_seconds(minutes * 60).ok()?,
            SenderZone::Unstated => now.time_zone().to_zoned_datetime(civil).ok()?.offset(),
            SenderZone::Name(name) => {
                let local = now.time_zone().to_zoned_datetime(civil).ok()?;
                if local.strftime("%Z").to_string() != name {
                    return None;
                }
                local.offset()
            }
        };

        // RFC 3339 has no offset of a day or more, and the last day of 9999 is beyond the range of timestamps.
        if offset.seconds().abs() >= 24 * 3600 || offset.to_timestamp(civil).is_err() {
            return None;
        }

        let fraction = match self.nanosecond {
            0 => String::new(),
            nanos if nanos % 1_000_000 == 0 => format!(".{:03}", nanos / 1_000_000),
            nanos if nanos % 1000 == 0 => format!(".{:06}", nanos / 1000),
            nanos => format!(".{nanos:09}"),
        };
        let sign = if offset.is_negative() { '-' } else { '+' };
        let minutes = offset.seconds().abs() / 60;
        Some(format!("{civil:.0}{fraction}{sign}{:02}:{:02}", minutes / 60, minutes % 60))
    }
}

/// Reads the parts of a time. After a method has returned `None`, the position is undefined.
struct TimeScanner<'t> {
    rest: &'t str,
}

impl<'t> TimeScanner<'t> {
    /// Calls `read`, and restores the position if that fails.
    fn attempt<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let before = self.rest;
        let result = read(self);
        if result.is_none() {
            self.rest = before;
        }
        result
    }

    /// Reads `2026-03-02T` or `2026/03/02 `.
    fn numeric_date(&mut self) -> Option<HeaderTime<'t>> {
        let year = self.number(4..=4)?;
        self.symbol("-/")?;
        let month = self.number(2..=2)?;
        self.symbol("-/")?;
        let day = self.number(2..=2)?;
        let is_like_a_log_line = self.symbol("Tt ")? == ' ';
        Some(HeaderTime { year: Some(year), month, day, is_like_a_log_line, ..HeaderTime::default() })
    }

    /// Reads `Mar  2 `, which may follow a weekday, and may have a year on either side.
    fn named_date(&mut self) -> Option<HeaderTime<'t>> {
        self.attempt(|scanner| scanner.name(&WEEKDAYS));
        let leading_year = self.attempt(Self::year_and_spaces);
        let month = self.name(&MONTHS)?;
        let day = self.number(1..=2)?;
        self.spaces()?;
        let year = leading_year.or_else(|| self.attempt(Self::year_and_spaces));
        Some(HeaderTime { year, month, day, ..HeaderTime::default() })
    }

    /// Reads `08:00:00`, with or without a fraction.
    fn clock(&mut self, time: &mut HeaderTime<'t>) -> Option<()> {
        time.hour = self.number(1..=2)?;
        self.symbol(":")?;
        time.minute = self.number(1..=2)?;
        self.symbol(":")?;
        time.second = self.number(1..=2)?;

        // After a date like that of a log line, a comma shows that it is one.
        let separators = if time.is_like_a_log_line { "." } else { ".,:" };
        time.nanosecond = self.attempt(|scanner| scanner.fraction(separators)).unwrap_or(0);
        Some(())
    }

    /// Reads one of `separators` and the digits after it, and returns their nanoseconds.
    fn fraction(&mut self, separators: &str) -> Option<i32> {
        self.symbol(separators)?;
        match self.take_while(|symbol| symbol.is_ascii_digit()) {
            "" => None,
            digits => format!("{digits:0<9.9}").parse().ok(),
        }
    }

    /// Reads `Z` or an offset, and returns its minutes.
    fn attached_offset(&mut self) -> Option<i32> {
        if self.symbol("Zz").is_some() { Some(0) } else { self.offset() }
    }

    /// Reads `+1`, `+01:00` or `+0100`, and returns its minutes.
    fn offset(&mut self) -> Option<i32> {
        let sign = if self.symbol("+-")? == '-' { -1 } else { 1 };
        if let Some(digits) = self.attempt(|scanner| scanner.number(4..=4)) {
            return Some(sign * (digits / 100 * 60 + digits % 100));
        }

        let hours = self.number(1..=2)?;
        let minutes = self.attempt(|scanner| {
            scanner.symbol(":")?;
            scanner.number(2..=2)
        });
        Some(sign * (hours * 60 + minutes.unwrap_or(0)))
    }

    fn following_year(&mut self) -> Option<i32> {
        self.spaces()?;
        let year = self.number(4..=4)?;
        self.word_end()?;

        // The address of a host may begin with `2001:`.
        let is_address = self.rest.starts_with(':') && !self.rest.starts_with(": ");
        if YEARS.contains(&year) && !is_address { Some(year) } else { None }
    }

    /// Reads a word such as `CET`, `GMT+1` or `+01:00`.
    fn following_zone(&mut self) -> Option<SenderZone<'t>> {
        self.spaces()?;
        let before = self.rest;
        let name = self.take_while(|symbol| symbol.is_ascii_uppercase());
        let zone = match name {
            "UTC" | "GMT" => SenderZone::MinutesEast(self.attempt(Self::offset).unwrap_or(0)),
            "" => {
                let minutes = self.offset()?;
                // A message may begin with a number such as `-18` or `-1250`.
                let is_written_in_full = before.len() - self.rest.len() >= "+0100".len();
                if !is_written_in_full || minutes % 15 != 0 || minutes.abs() > 14 * 60 {
                    return None;
                }
                SenderZone::MinutesEast(minutes)
            }
            _ if AMBIGUOUS_ZONES.contains(&name) => SenderZone::Name(name),
            _ => match ZONES.iter().find(|(known, _)| *known == name) {
                Some((_, minutes)) => SenderZone::MinutesEast(*minutes),
                // On a Cisco router, the user chooses the name of the zone.
                None if name.ends_with('T') && self.rest.starts_with(": %") => SenderZone::Name(name),
                None => return None,
            },
        };
        self.word_end()?;
        Some(zone)
    }

    fn year_and_spaces(&mut self) -> Option<i32> {
        let year = self.number(4..=4)?;
        self.spaces()?;
        Some(year)
    }

    /// Reads one of `names` and the spaces after it, and returns its number, counted from 1.
    fn name(&mut self, names: &[&str]) -> Option<i32> {
        let word = self.take_while(|symbol| symbol.is_ascii_alphabetic());
        let (_, number) = names.iter().zip(1..).find(|(name, _)| name.eq_ignore_ascii_case(word))?;
        self.spaces()?;
        Some(number)
    }

    fn number(&mut self, digit_counts: RangeInclusive<usize>) -> Option<i32> {
        let digits = self.take_while(|symbol| symbol.is_ascii_digit());
        if digit_counts.contains(&digits.len()) { digits.parse().ok() } else { None }
    }

    /// Reads one of `symbols`. It keeps the position if none is next.
    fn symbol(&mut self, symbols: &str) -> Option<char> {
        let symbol = self.rest.chars().next().filter(|symbol| symbols.contains(*symbol))?;
        self.rest = &self.rest[symbol.len_utf8()..];
        Some(symbol)
    }

    fn spaces(&mut self) -> Option<()> {
        if self.take_while(|symbol| symbol == ' ').is_empty() { None } else { Some(()) }
    }

    /// Checks that a word ends here, and reads nothing.
    fn word_end(&self) -> Option<()> {
        if self.rest.is_empty() || self.rest.starts_with([' ', ':']) { Some(()) } else { None }
    }

    fn take_while(&mut self, belongs: fn(char) -> bool) -> &'t str {
        let (taken, rest) =
            self.rest.split_at(self.rest.find(|symbol| !belongs(symbol)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }
}
