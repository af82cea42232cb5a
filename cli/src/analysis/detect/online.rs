//! Online mode of `kailash detect`: prints a score for each line before reading the next.

use std::io::{BufRead, Write, stdin};

use anyhow::Result;
use jiff::tz::TimeZone;
use kailash_core::time_text::{DateOrder, ParsedTime};
use kailash_edge::anomaly::{Detector, DetectorSettings};
use kailash_nodes::data::table::DateFormat;

use crate::{
    analysis::series::{SeriesColumns, parse_number, warn_of_ignored_options},
    terminal::term::{err, out},
};

/// Scores the lines of stdin until it ends. An invalid line is reported on stderr and scores 0, because the caller
/// waits for one response per line.
pub(super) fn detect(
    mut detector: Detector,
    settings: &DetectorSettings,
    columns: &SeriesColumns,
) -> Result<()> {
    warn_of_ignored_options(columns, &["timezone"])?;
    let mut previous = i64::MIN;
    let mut out = out();
    // Read bytes, not text: noise on a serial line must not stop the command.
    for line in stdin().lock().split(b'\n') {
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        let line = line.trim_end();
        let reading = line.split_once(',').and_then(|(time, value)| {
            Some((parse_micros(time.trim(), &settings.zone, previous)?, value.trim()))
        });
        let score = match reading {
            Some((at, value)) => {
                previous = at;
                let number = parse_number(value);
                if number.is_nan() && !value.is_empty() {
                    writeln!(err(), "`{value}` is not a number, and is treated as missing")?;
                }
                detector.assess(at, number, settings).score
            }
            None => {
                writeln!(err(), "`{line}` is not TIME,VALUE")?;
                0.0
            }
        };
        writeln!(out, "{score}")?;
        out.flush()?;
    }
    Ok(())
}

/// Parses a time into microseconds since 1970. The second pass of a repeated hour starts where the first would go back
/// before `previous`.
fn parse_micros(text: &str, zone: &TimeZone, previous: i64) -> Option<i64> {
    // Ten digits can spell a date and an hour, but a single line cannot show that.
    let is_seconds = text.len() == 10 && text.parse::<u64>().is_ok();
    match ParsedTime::parse(text, DateOrder::YearFirst).filter(|_| !is_seconds) {
        None => DateFormat::Seconds.read(text),
        Some(ParsedTime::Instant(time)) => Some(time.as_microsecond()),
        Some(ParsedTime::Local(time)) => {
            let first = zone.to_timestamp(time).ok()?.as_microsecond();
            let second = zone.to_ambiguous_timestamp(time).later().ok()?.as_microsecond();
            Some(if first < previous { second } else { first })
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::time_text::parse_zone;

    use super::*;

    #[test]
    fn times_parse_in_several_formats() {
        let expected = Some(1_404_172_800_500_000);
        for text in
            ["2014-07-01 00:00:00.5", "2014-07-01T00:00:00.5Z", "2014-07-01T02:00:00.5+02:00", "1404172800.5"]
        {
            assert_eq!(parse_micros(text, &TimeZone::UTC, 0), expected, "{text}");
        }
        for text in ["", "soon", "nan", "1e300", "1404172800500"] {
            assert_eq!(parse_micros(text, &TimeZone::UTC, 0), None, "{text}");
        }
    }

    #[test]
    fn local_times_continue_through_the_repeated_hour() {
        let zone = parse_zone("Europe/Vienna").unwrap();
        let mut previous = 0;
        for (local, utc) in [("02:30", "00:30"), ("02:00", "01:00"), ("02:30", "01:30")] {
            previous = parse_micros(&format!("2026-10-25 {local}"), &zone, previous).unwrap();
            assert_eq!(Some(previous), DateFormat::YearFirst.read(&format!("2026-10-25 {utc}")));
        }
    }
}
