//! Tests of column profiles.

use super::*;
use crate::table::DateFormat;

fn profile(cells: &[&str]) -> ColumnProfile {
    let mut profile = ColumnProfile::default();
    cells.iter().for_each(|cell| profile.add(cell, true));
    profile
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(3000))]

    #[test]
    fn fast_path_matches_the_general_profile(text in "-?[0-9]{1,5}([.,][0-9]{1,4})?|[019.,' eEa:+-]{1,6}|true") {
        let mut fast = ColumnProfile::default();
        let mut general = ColumnProfile { cells: 1, ..ColumnProfile::default() };
        fast.add(&text, false);
        general.add_any(&text, false);
        proptest::prop_assert_eq!(format!("{fast:?}"), format!("{general:?}"));
    }
}

#[test]
fn column_has_one_common_type() {
    let common = |cells: &[&str]| profile(cells).common_type(NumberFormatSet::ALL);
    assert_eq!(common(&["10", "", "-3"]), ColumnType::Integer);
    assert_eq!(common(&["10", "0.5", "1e3"]), ColumnType::Number);
    assert_eq!(common(&["21,5", "9"]), ColumnType::Number);
    assert_eq!(common(&["True", "false"]), ColumnType::Boolean);
    for text in [
        &["01067", "10115"][..],
        &["2B7", "1E5"],
        &["51930207", "519302E4"],
        &["9400111899223197428490"],
        &["+4179"],
        &[" 1"],
        &["1", "true"],
        &["1.5", "1,5"],
        &["1 396", "1 419"],
        &["1", "n/a", "soon"],
        &["1", "#2"],
        &["", ""],
        &["2026-11-21"],
        &["nan"],
    ] {
        assert_eq!(common(text), ColumnType::Text, "{text:?}");
    }
    assert_eq!(common(&["1,396.9", "950"]), ColumnType::Number);
    assert_eq!(common(&["unavailable", "7", "NAN", "#DIV/0!"]), ColumnType::Integer);
}

#[test]
fn ambiguity_error_names_both_settings() {
    let numbers = |cells: &[&str], others| {
        profile(cells).detect_number_format("x", NumberFormatSet::ALL, others, false)
    };
    let message = numbers(&["1.234", "2.345", "7"], NumberFormatSet::ALL).unwrap_err().to_string();
    assert!(message.contains("`decimal: \".\"`") && message.contains("`decimal: \",\"`"), "{message}");
    let others = profile(&["7,5"]).unambiguous_formats();
    assert_eq!(numbers(&["1.234", "2.345", "7"], others).unwrap().decimal, ',');
    let message = profile(&["01/02/2024"]).detect_date_format("day").unwrap_err().to_string();
    assert!(message.contains("dates: day_first") && message.contains("dates: month_first"), "{message}");
}

#[test]
fn numeric_dates_are_seconds_or_spreadsheet_days() {
    let dates = |cells: &[&str]| profile(cells).detect_date_format("t").unwrap();
    assert_eq!(dates(&["0", "60"]), DateFormat::Seconds);
    assert_eq!(dates(&["1404172800.5"]), DateFormat::Seconds);
    assert_eq!(dates(&["41705.1534722222", "41705.1569444444"]), DateFormat::Spreadsheet);
    let message = profile(&["41705", "41706"]).detect_date_format("t").unwrap_err().to_string();
    assert!(message.contains("dates: spreadsheet") && message.contains("dates: seconds"), "{message}");
}
