//! Tests of time columns: zones, the repeated hour, and times without separators.

use kailash_core::Result;

use super::{
    ColumnType, DateFormat, Inference, RepeatedHour, TableSettings,
    tests::{open, typed},
};

fn in_vienna() -> TableSettings {
    TableSettings { timezone: Some("Europe/Vienna".to_owned()), ..typed("t", ColumnType::Time) }
}

fn times(text: &str, settings: TableSettings) -> Result<Vec<String>> {
    let batch = open(text, settings)?.next_batch()?.unwrap();
    (0..batch.len()).map(|row| Ok(batch.row(row)?.get("t").unwrap().as_str().unwrap().to_owned())).collect()
}

#[test]
fn repeated_hour_follows_the_order_of_the_rows() {
    let utc = |local: &str, repeated_hour: Option<RepeatedHour>| {
        let text = format!("day,t\n25.10.2026,{}\n", local.replace(' ', "\n25.10.2026,"));
        let times = times(&text, TableSettings { repeated_hour, ..in_vienna() });
        times.map(|times| times.iter().map(|time| &time[11..16]).collect::<Vec<_>>().join(" "))
    };
    for (local, expected) in [
        ("02:00 02:30 02:00 02:30", "00:00 00:30 01:00 01:30"),
        ("03:00 02:30 02:00 02:30 02:00", "02:00 01:30 01:00 00:30 00:00"),
        ("01:00 02:00 02:00 03:00", "23:00 00:00 01:00 02:00"),
        ("01:00 01:00 02:00 02:00 02:00 02:00", "23:00 23:00 00:00 00:00 01:00 01:00"),
        ("01:50 02:00 02:10", "23:50 00:00 00:10"),
    ] {
        assert_eq!(utc(local, None).unwrap(), expected);
    }
    for local in ["02:30", "01:30 02:30 03:30", "02:00 02:00 02:30 02:30 03:00"] {
        assert!(utc(local, None).unwrap_err().hint().unwrap().contains("`repeated_hour`"), "{local}");
    }
    assert_eq!(utc("02:30", Some(RepeatedHour::Later)).unwrap(), "01:30");
}

#[test]
fn zone_applies_to_local_times_only() {
    for (cells, dates, expected) in [
        ("2026-07-13 08:00", None, "2026-07-13T06:00:00Z"),
        ("2026-07-13T08:00Z", None, "2026-07-13T08:00:00Z"),
        ("2026031308\n2026031309\n2026031310", None, "2026-03-13T07:00:00Z"),
        ("202603130830", None, "2026-03-13T07:30:00Z"),
        ("13032026", Some(DateFormat::DayFirst), "2026-03-12T23:00:00Z"),
        ("1772438400000000001", Some(DateFormat::Nanoseconds), "2026-03-02T08:00:00.000000001Z"),
    ] {
        assert_eq!(
            times(&format!("t\n{cells}\n"), TableSettings { dates, ..in_vienna() }).unwrap()[0],
            expected
        );
    }
}

#[test]
fn time_that_needs_a_guess_is_an_error() {
    for cell in
        ["2026", "202603", "260313", "13032026", "2603130830", "2026031308", "08:30", "2026-03-29 02:30"]
    {
        let error = times(&format!("t\n{cell}\n"), in_vienna()).unwrap_err();
        assert!(error.message().contains("column `t`") && error.hint().is_some(), "{error}");
    }
}

#[test]
fn zone_selects_the_inferred_columns_with_times() {
    let inferred = || TableSettings { inference: Inference::Values, types: Vec::new(), ..in_vienna() };
    for (text, expected, warnings) in [
        ("t,v\n2026-07-13 08:00,1\n", "2026-07-13T06:00:00Z", 0),
        ("day,t\n13.07.2026,08:00\n", "2026-07-13T06:00:00Z", 0),
        ("t,v\n2026-07-13,1\n", "2026-07-13", 1),
    ] {
        assert_eq!(times(text, inferred()).unwrap(), [expected]);
        assert_eq!(open(text, inferred()).unwrap().format().warnings().len(), warnings, "{text}");
    }
}

#[test]
fn name_selects_the_zone_and_the_dates() {
    for (text, name) in [
        ("Time (UTC),v\n2024-01-31 05:00,1\n", "Time (UTC)"),
        ("start_time,start_date,end_time,end_date\n22:00,2024-01-30,06:00,2024-01-31\n", "end_time"),
    ] {
        let settings = TableSettings { types: typed(name, ColumnType::Time).types, ..in_vienna() };
        let row = open(text, settings).unwrap().next_batch().unwrap().unwrap().row(0).unwrap();
        assert_eq!(row.get(name).unwrap().as_str(), Some("2024-01-31T05:00:00Z"));
    }
}
