//! Tests of the comparison rule.

use proptest::prelude::*;

use super::*;
use crate::{data_warnings::DataWarnings, reading::*, value};

const NUMBER: Comparison = Comparison::Number;

#[test]
fn numeric_text_compares_with_numbers_by_value() {
    assert!(NUMBER.equal(&value!("10.0"), &value!(10)));
    assert_eq!(NUMBER.order(&value!("21.5"), &value!(20)), Some(Ordering::Greater));
    assert_eq!(NUMBER.order(&value!("100"), &value!("20")), Some(Ordering::Greater));
    assert!(!NUMBER.equal(&value!("1.0"), &value!("1")), "two strings are equal only if they are identical");
    assert_eq!(NUMBER.order(&value!("2022-03-01"), &value!("2024")), Some(Ordering::Less));
    assert_eq!(NUMBER.order(&value!("2024"), &value!("2022-03-01")), Some(Ordering::Greater));
    assert_eq!(NUMBER.order(&value!("n/a"), &value!(10)), None);
    assert_eq!(NUMBER.order(&value!(null), &value!(10)), None);
    assert_eq!(NUMBER.order(&value!(true), &value!(10)), None);
}

#[test]
fn regional_numbers_are_read_if_they_have_one_reading() {
    for text in ["1250,5", "1,250.50", "1.250,500", "+1 250,5", "1'250.5", "1250,500"] {
        assert_eq!(parse_number(text), Some(value!(1250.5)), "{text}");
    }
    assert_eq!(parse_number("-1,250,000"), Some(value!(-1_250_000)));
    assert_eq!(parse_number("0,125"), Some(value!(0.125)));
    for text in ["1,250", "1,2,3", "192.168.100.200", "555 123 456", "52.52,13.40", "5,", "1,5 kg"] {
        assert_eq!(parse_number(text), None, "{text}");
    }
}

#[test]
fn times_compare_as_instants() {
    for (a, b, order) in [
        ("2024-10-27T02:30:00+02:00", "2024-10-27T00:45:00Z", Ordering::Less),
        ("2026-03-13T08:00:00.5Z", "2026-03-13T08:00:00Z", Ordering::Greater),
        ("2026-03-13 09:00:00.000+01:00", "2026-03-13T08:00:00Z", Ordering::Equal),
        ("2026-03-13 08:00", "2026-03-13T08:00:00", Ordering::Equal),
        ("31.01.2024", "13.02.2024", Ordering::Less),
    ] {
        let [a, b] = [a, b].map(Value::from);
        assert_eq!(NUMBER.order(&a, &b), Some(order), "{a:?}");
        assert_eq!(SortKey::new(NUMBER, &a).cmp(&SortKey::new(NUMBER, &b)), order, "{a:?}");
        assert_eq!(NUMBER.equal(&a, &b), order.is_eq(), "{a:?}");
        assert_eq!(key_text(&a).unwrap() == key_text(&b).unwrap(), order.is_eq(), "{a:?}");
    }
}

#[test]
fn doubtful_comparisons_are_recorded() {
    for (a, b, expected) in [
        ("unavailable", value!(30), Some("compare.value")),
        ("unavailable", value!("30"), Some("compare.value")),
        ("9 °C", value!("10 °C"), Some("compare.text")),
        ("01/02/2024", value!("02/01/2024"), Some("compare.text")),
        ("2026-03-13 08:00", value!("2026-03-13T08:30:00+01:00"), Some("compare.zone")),
        ("1.250", value!("7,5"), Some("compare.separators")),
        ("2026-03-13T08:30:00Z", value!("2026-03"), None),
        ("apple", value!("pear"), None),
        ("", value!(30), None),
    ] {
        let mut warnings = DataWarnings::default();
        warnings.collect(|| NUMBER.order(&a.into(), &b));
        let codes = ["compare.value", "compare.text", "compare.zone", "compare.separators"];
        assert_eq!(codes.into_iter().find(|code| warnings.find(code).is_some()), expected, "{a}");
    }
}

#[test]
fn text_comparison_does_not_parse_numbers() {
    let text = Comparison::Text;
    assert!(!text.equal(&value!("10"), &value!(10)));
    assert_eq!(text.order(&value!("100"), &value!("20")), Some(Ordering::Less));
    assert_eq!(text.order(&value!("100"), &value!(20)), None);
    assert_eq!(text.order(&value!(100), &value!(20.5)), Some(Ordering::Greater));
}

#[test]
fn long_ids_keep_every_digit() {
    let a = value!("1234567890123456789012");
    let b = value!("1234567890123456789013");
    assert_eq!(NUMBER.order(&a, &b), Some(Ordering::Less));
    assert!(NUMBER.equal(&value!("18446744073709551615"), &value!(u64::MAX)));
    assert!(!NUMBER.equal(&value!("9007199254740993"), &value!(9_007_199_254_740_992.0)));
}

#[test]
fn sorting_orders_values_by_kind() {
    let mut values = [
        value!(null),
        value!({}),
        value!([]),
        value!("a"),
        value!("2"),
        value!("10"),
        value!(""),
        value!(1.5),
        value!(true),
    ];
    values.sort_by(|a, b| SortKey::new(NUMBER, a).cmp(&SortKey::new(NUMBER, b)));
    assert_eq!(Value::list(values.to_vec()), value!([true, 1.5, "2", "10", "", "a", [], {}, null]));
}

#[test]
fn text_equals_the_boolean_that_it_spells() {
    assert!(NUMBER.equal(&value!("TRUE"), &value!(true)));
    assert!(NUMBER.equal(&value!(false), &value!("0")));
    assert!(!NUMBER.equal(&value!("STOPPED"), &value!(true)));
    assert!(!Comparison::Text.equal(&value!("true"), &value!(true)));
}

#[test]
fn code_is_not_stored_as_a_number() {
    for text in ["519302E4", "519302e4", "1E5", "01067", "+4179", "1234567890123456789012", "1,250"] {
        assert_eq!(stored_number(text), None, "{text}");
    }
    for text in ["1500", " 1500 ", "1500,0", "1.5E3", "15E+2", "1,500.00"] {
        assert_eq!(stored_number(text), Some(value!(1500)), "{text}");
    }
    assert_eq!(stored_number("1e6"), Some(value!(1_000_000)));
}

#[test]
fn plain_number_accepts_only_lossless_text() {
    for (text, number) in
        [("7", value!(7)), ("-10.50", value!(-10.5)), ("0", value!(0)), ("0.25", value!(0.25))]
    {
        assert_eq!(plain_number(text), Some(number), "{text}");
    }
    for text in [
        "01067",
        "+4179",
        "1E5",
        "1234567890123456789012",
        "0.1234567890123456789",
        " 7",
        ".5",
        "5.",
        "-",
        "",
        "n/a",
    ] {
        assert_eq!(plain_number(text), None, "{text}");
    }
}

fn any_value() -> impl Strategy<Value = Value> {
    let number = prop_oneof![
        any::<i64>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        (-20_i64..20).prop_map(|n| Value::from(n as f64 / 2.0)),
        (-2_i64..3).prop_map(|n| Value::from((1_i64 << 53) + n)),
        Just(value!(9_007_199_254_740_992.0)),
        Just(value!(f64::NAN)),
    ];
    let text =
        prop_oneof!["[a-c]{0,2}", "-?[0-9]{1,3}(\\.[0-9]{1,2})?", "[0-9]{1,2}[ae-][0-9]?", "[0-9]{17,40}"];
    let leaf = prop_oneof![
        4 => number,
        4 => text.prop_map(Value::from),
        1 => any::<bool>().prop_map(Value::from),
        1 => Just(Value::Null),
    ];
    leaf.prop_recursive(2, 8, 3, |inner| prop::collection::vec(inner, 0..3).prop_map(Value::list))
}

/// Whether exactly one of two compared strings, possibly inside lists, is numeric. Sorting puts that one first.
fn only_one_is_numeric(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Str(a), Value::Str(b)) => Number::parse(a).is_some() != Number::parse(b).is_some(),
        (Value::List(a), Value::List(b)) => a.iter().zip(b.iter()).any(|(a, b)| only_one_is_numeric(a, b)),
        _ => false,
    }
}

fn comparison() -> impl Strategy<Value = Comparison> {
    prop_oneof![Just(Comparison::Number), Just(Comparison::Text)]
}

proptest! {
    #[test]
    fn sorting_is_a_total_order(by in comparison(), a in any_value(), b in any_value(), c in any_value()) {
        let key = |value| SortKey::new(by, value);
        prop_assert_eq!(key(&a).cmp(&key(&b)), key(&b).cmp(&key(&a)).reverse());
        prop_assert_eq!(key(&a).cmp(&key(&a)), Ordering::Equal);
        if key(&a) <= key(&b) && key(&b) <= key(&c) {
            prop_assert!(key(&a) <= key(&c));
        }
    }

    #[test]
    fn sorting_agrees_with_comparison(by in comparison(), a in any_value(), b in any_value()) {
        let numbers_first = by == Comparison::Number && only_one_is_numeric(&a, &b);
        if let Some(order) = by.order(&a, &b).filter(|_| !numbers_first) {
            prop_assert_eq!(order, SortKey::new(by, &a).cmp(&SortKey::new(by, &b)));
        }
        let has_order = !a.is_null() && a.as_list().is_none() && a.as_bool().is_some() == b.as_bool().is_some();
        if by.equal(&a, &b) && has_order {
            prop_assert_eq!(by.order(&a, &b), Some(Ordering::Equal));
        }
    }

    #[test]
    fn a_number_equals_its_text(n in any::<i64>(), x in -1e15_f64..1e15) {
        prop_assert!(NUMBER.equal(&value!(n), &Value::from(n.to_string())));
        prop_assert!(NUMBER.equal(&value!(x), &Value::from(x.to_string())));
    }

    #[test]
    fn plain_numbers_lose_no_digit(text in "-?[0-9]{1,20}(\\.[0-9]{0,17})?(E[0-9])?") {
        if let Some(number) = plain_number(&text) {
            let printed = number.to_json().unwrap();
            let normalize = |text: &str| match text.split_once('.') {
                Some(_) => text.trim_end_matches('0').trim_end_matches('.').replace("-0", "0"),
                None => text.replace("-0", "0"),
            };
            prop_assert_eq!(normalize(&printed), normalize(&text));
        }
    }
}
