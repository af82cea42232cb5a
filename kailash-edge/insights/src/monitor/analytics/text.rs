//! Durations as people say them.

/// "3 h 10 min": the two largest units that say something.
pub(super) fn duration(seconds: f64) -> String {
    let units = [(86_400, "d"), (3600, "h"), (60, "min"), (1, "s")];
    let whole = seconds.round().max(0.0) as u64;
    let Some(place) = units.iter().position(|(length, _)| whole >= *length) else {
        return if seconds > 0.0 { "less than a second".to_owned() } else { "no time".to_owned() };
    };
    let (length, unit) = units[place];
    let first = format!("{} {unit}", whole / length);
    match units.get(place + 1).map(|(small, unit)| (whole % length / small, unit)) {
        Some((count, unit)) if count > 0 => format!("{first} {count} {unit}"),
        _ => first,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_short_and_readable() {
        let told = [0.0, 0.2, 59.0, 61.0, 11_400.0, 86_400.0, 90_061.0].map(duration);
        assert_eq!(
            told,
            ["no time", "less than a second", "59 s", "1 min 1 s", "3 h 10 min", "1 d", "1 d 1 h"]
        );
    }
}
