//! Durations and times in items.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp, tz::TimeZone};
use kailash_core::Value;
pub(crate) use kailash_nodes_kit::seconds::{Micros, SECOND, Seconds};

/// Returns a duration as a number of seconds, which is whole if it can be.
pub(crate) fn seconds_value(micros: Micros) -> Value {
    if micros % SECOND == 0 {
        (micros / SECOND).into()
    } else {
        SignedDuration::from_micros(micros).as_secs_f64().into()
    }
}

pub(super) fn to_duration(micros: Micros) -> Duration {
    Duration::from_micros(micros.try_into().unwrap_or(0))
}

/// Writes a time as RFC 3339, with the offset of `zone`.
pub(super) fn time_text(micros: Micros, zone: &TimeZone) -> String {
    let time = Timestamp::from_microsecond(micros).unwrap_or(Timestamp::MAX);
    if *zone == TimeZone::UTC {
        time.to_string()
    } else {
        time.display_with_offset(zone.to_offset(time)).to_string()
    }
}

pub(crate) fn time_value(micros: Micros, zone: &TimeZone) -> Value {
    time_text(micros, zone).into()
}

#[cfg(test)]
mod tests {
    use kailash_core::{data_warnings::DataWarnings, reading::read_time, time_text::parse_zone, value};

    use super::*;

    #[test]
    fn a_duration_is_a_number_or_text_with_units() {
        for (written, micros) in
            [(value!(0.1), 100_000), (value!("5m"), 300 * SECOND), (value!("2 days"), 172_800 * SECOND)]
        {
            assert_eq!(Seconds::parse(&written), Some(Seconds(micros)), "{written:?}");
        }
        for wrong in [Value::from(-1), value!("soon"), value!("1 month"), value!(1e30)] {
            assert_eq!(Seconds::parse(&wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn all_spellings_of_a_time_agree() {
        let vienna = parse_zone("Europe/Vienna").unwrap();
        let spellings = value!([
            "2026-03-02T08:00:00Z",
            "2026-03-02 09:00:00",
            "02.03.2026 09:00",
            20_260_302_090_000_i64,
            202_603_020_900_i64,
            20_260_302_090_000_000_i64,
            1_772_438_400,
            1_772_438_400.0,
            1_772_438_400_000_i64,
            "1772438400000000",
            1_772_438_400_000_000_000_i64
        ]);
        for spelling in spellings.as_list().unwrap() {
            assert_eq!(read_time(spelling, &vienna).unwrap(), 1_772_438_400 * SECOND, "{spelling:?}");
        }
        assert_eq!(time_value(1_772_438_400 * SECOND, &vienna), value!("2026-03-02T09:00:00+01:00"));
        assert_eq!(read_time(&value!("01/02/2026"), &vienna).unwrap_err().code(), "state.time");
    }

    #[test]
    fn a_time_with_two_meanings_is_reported() {
        let vienna = parse_zone("Europe/Vienna").unwrap();
        for (time, is_reported) in [
            (value!(20_260_302), true),
            (value!("2026-10-25 02:30"), true),
            (value!("2026-10-25 03:30"), false),
            (value!(1_772_438_400), false),
        ] {
            let mut warnings = DataWarnings::default();
            warnings.collect(|| read_time(&time, &vienna)).unwrap();
            assert_eq!(warnings.find("state.ambiguous").is_some(), is_reported, "{time:?}");
        }
    }
}
