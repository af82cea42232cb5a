//! `kailash forecast`: horizons, steps and the calendar.

use crate::cli::support::{CommandOutput, Folder};

/// Forecasts an office whose last value is from Sunday, 2026-03-22.
fn forecast(hours_apart: usize, holidays: &str, options: &str) -> CommandOutput {
    let row = |hour: usize| {
        let is_open = hour / 24 % 7 < 5 && (8..17).contains(&(hour % 24));
        format!("2026-03-{:02} {:02}:00,{}\n", 2 + hour / 24, hour % 24, if is_open { 100 } else { 10 })
    };
    let rows: String = (0..21 * 24).step_by(hours_apart).map(row).collect();
    let folder = Folder::with("series.csv", format!("timestamp,value\n{rows}"));
    folder.write("holidays.csv", holidays);
    let arguments: Vec<_> =
        ["forecast", "series.csv"].into_iter().chain(options.split_whitespace()).collect();
    folder.kailash(&arguments)
}

#[test]
fn week_follows_the_zone_and_the_holidays() {
    let options = "--json --horizon 7d --step 1h --timezone Pacific/Auckland --holidays holidays.csv";
    let output = forecast(1, "\u{feff}Datum;Name\r\n25.03.2026;Inventur\r\n", options).json();
    assert_eq!(output["forecast"][9]["time"], "2026-03-22T20:00:00Z");
    let is_open = |day: usize| output["forecast"][day * 24 + 9]["expected"].as_f64().unwrap() > 55.0;
    assert_eq!((0..7).map(is_open).collect::<Vec<_>>(), [true, true, false, true, true, false, false]);
}

#[test]
fn step_defaults_to_five_minutes_unless_values_are_sparse() {
    for (hours_apart, options, points, rows) in [
        (1, "", 288, 24),
        (1, "--minutes 60", 12, 12),
        (1, "--step 5m", 288, 288),
        (24, "--horizon 7d", 7, 7),
    ] {
        let output = forecast(hours_apart, "", &format!("--json {options}")).json();
        assert_eq!(output["forecast"].as_array().unwrap().len(), points, "{options}");
        assert_eq!(forecast(hours_apart, "", options).out.lines().count(), 1 + rows, "{options}");
    }
}

#[test]
fn few_values_cause_a_warning() {
    let output = forecast(168, "", "");
    assert!(output.code == 0 && output.err.contains("the series has 3"), "{output:?}");
}

#[test]
fn refusals_name_their_cause() {
    for (options, code, cause) in [
        ("--horizon 8d", 1, "at most 7 days"),
        ("--horizon 7d --step 1s", 1, "604800 points"),
        ("--step 2d", 1, "at most the horizon"),
        ("--horizon 7", 2, "`7d`"),
        ("--horizon 1h --minutes 60", 2, "cannot be used with"),
        ("--holidays holidays.csv", 1, "`holidays.csv`: line 2: `2026-02-30` has no valid date"),
    ] {
        let output = forecast(1, "2026-01-01\n2026-02-30\n", options);
        assert!(output.code == code && output.err.contains(cause), "{options}: {output:?}");
    }
}
