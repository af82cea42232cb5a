//! Tests of column profiles.

use super::*;

fn profile(cells: &[&str]) -> Profile {
    let mut profile = Profile::default();
    cells.iter().for_each(|cell| profile.add(cell, true));
    profile
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(3000))]

    #[test]
    fn common_cells_are_counted_as_all_others(text in "-?[0-9]{1,5}([.,][0-9]{1,4})?|[019.,' eEa:+-]{1,6}|true") {
        let (mut fast, mut general) = (Profile::default(), Profile { cells: 1, ..Profile::default() });
        fast.add(&text, false);
        general.add_any(&text, false);
        proptest::prop_assert_eq!(format!("{fast:?}"), format!("{general:?}"));
    }
}

#[test]
fn a_column_has_one_type() {
    let common = |cells: &[&str]| profile(cells).common_type(Spellings::ALL);
    assert_eq!(common(&["10", "", "-3"]), ColumnType::Integer);
    assert_eq!(common(&["10", "0.5", "1e3"]), ColumnType::Number);
    assert_eq!(common(&["21,5", "9"]), ColumnType::Number);
    assert_eq!(common(&["True", "false"]), ColumnType::Boolean);
    for text in [
        &["01067", "10115"][..],
        &["2B7", "1E5"],
        &["9400111899223197428490"],
        &["+4179"],
        &[" 1"],
        &["1", "true"],
        &["1.5", "1,5"],
        &["1,396.9", "1,419.2"],
        &["", ""],
        &["2026-11-21"],
        &["nan"],
    ] {
        assert_eq!(common(text), ColumnType::Text, "{text:?}");
    }
    assert_eq!(common(&["1,396.9", "1,419.2", "950"]), ColumnType::Number);
}

#[test]
fn two_readings_that_are_as_likely_are_named_with_their_settings() {
    let numbers = |cells: &[&str], others| profile(cells).numbers("x", Spellings::ALL, others, false);
    let message = numbers(&["1.234", "2.345", "7"], Spellings::ALL).unwrap_err().to_string();
    assert!(message.contains("`decimal: \".\"`") && message.contains("`decimal: \",\"`"), "{message}");
    let others = profile(&["7,5"]).certain_spellings();
    assert_eq!(numbers(&["1.234", "2.345", "7"], others).unwrap().decimal, ',');
    let message = profile(&["01/02/2024"]).dates("day").unwrap_err().to_string();
    assert!(message.contains("dates: day_first") && message.contains("dates: month_first"), "{message}");
}

#[test]
fn numbers_are_seconds_or_days_of_spreadsheets() {
    let dates = |cells: &[&str]| profile(cells).dates("t").unwrap();
    assert_eq!(dates(&["0", "60"]), DateFormat::Seconds);
    assert_eq!(dates(&["1404172800.5"]), DateFormat::Seconds);
    assert_eq!(dates(&["41705.1534722222", "41705.1569444444"]), DateFormat::Spreadsheet);
    let message = profile(&["41705", "41706"]).dates("t").unwrap_err().to_string();
    assert!(message.contains("dates: spreadsheet") && message.contains("dates: seconds"), "{message}");
}
