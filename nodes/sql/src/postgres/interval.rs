//! Decodes PostgreSQL intervals to ISO 8601 durations: `P1Y2M3DT4H5M6.7S`.

use crate::statement::write;

const MICROS_PER_SECOND: i64 = 1_000_000;

/// Decodes an INTERVAL: microseconds, days, months.
pub(super) fn decode(bytes: &[u8]) -> Option<String> {
    let (micros, rest) = bytes.split_first_chunk()?;
    let (days, months) = rest.split_first_chunk()?;
    let micros = i64::from_be_bytes(*micros);
    let days = i32::from_be_bytes(*days);
    let months = i32::from_be_bytes(months.try_into().ok()?);
    let mut text = String::from("P");
    let mut part = |number: i64, unit: char| {
        if number != 0 {
            write(&mut text, format_args!("{number}{unit}"));
        }
    };
    part((months / 12).into(), 'Y');
    part((months % 12).into(), 'M');
    part(days.into(), 'D');
    if micros != 0 {
        text.push('T');
        let mut part = |number: i64, unit: char| {
            if number != 0 {
                write(&mut text, format_args!("{number}{unit}"));
            }
        };
        part(micros / (3600 * MICROS_PER_SECOND), 'H');
        part(micros / (60 * MICROS_PER_SECOND) % 60, 'M');
        let rest = micros % (60 * MICROS_PER_SECOND);
        if rest != 0 {
            let sign = if rest < 0 { "-" } else { "" };
            let seconds = (rest / MICROS_PER_SECOND).abs();
            let fraction = (rest % MICROS_PER_SECOND).abs();
            let fraction = format!(".{fraction:06}");
            write(
                &mut text,
                format_args!("{sign}{seconds}{}S", fraction.trim_end_matches('0').trim_end_matches('.')),
            );
        }
    }
    if text.len() == 1 {
        text.push_str("T0S");
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_formatted_as_iso_8601() {
        let interval = |micros: i64, days: i32, months: i32| {
            let bytes: Vec<u8> =
                [&micros.to_be_bytes()[..], &days.to_be_bytes(), &months.to_be_bytes()].concat();
            decode(&bytes).unwrap()
        };
        assert_eq!(interval(0, 0, 0), "PT0S");
        assert_eq!(
            interval((4 * 3600 + 5 * 60 + 6) * MICROS_PER_SECOND + 700_000, 3, 14),
            "P1Y2M3DT4H5M6.7S"
        );
        assert_eq!(interval(-1_500_000, -1, 0), "P-1DT-1.5S");
        assert_eq!(interval(60 * MICROS_PER_SECOND, 0, 0), "PT1M");
    }
}
