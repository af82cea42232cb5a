//! Human-readable formatting of durations.

/// Formats a duration in its two largest units, such as "3 h 10 min".
pub(super) fn format_duration(seconds: f64) -> String {
    let units = [(86_400, "d"), (3600, "h"), (60, "min"), (1, "s")];
    let whole = seconds.round().max(0.0) as u64;
    let Some(index) = units.iter().position(|(length, _)| whole >= *length) else {
        return if seconds > 0.0 { "less than a second".to_owned() } else { "no time".to_owned() };
    };
    let (length, unit) = units[index];
    let first = format!("{} {unit}", whole / length);
    match units.get(index + 1).map(|(small, unit)| (whole % length / small, unit)) {
        Some((count, unit)) if count > 0 => format!("{first} {count} {unit}"),
        _ => first,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_short_and_readable() {
        let texts = [0.0, 0.2, 59.0, 61.0, 11_400.0, 86_400.0, 90_061.0].map(format_duration);
        assert_eq!(
            texts,
            ["no time", "less than a second", "59 s", "1 min 1 s", "3 h 10 min", "1 d", "1 d 1 h"]
        );
    }
}
