//! Tests of the rule for keys, and of their names.

use std::collections::{BTreeSet, HashSet};

use kailash_core::{from_value, value};

use super::*;

fn key(json: &str) -> Key {
    Key::new(Value::from_json(json).unwrap()).unwrap()
}

fn reader(config: &Value) -> Result<KeyReader> {
    KeyReader::new(Some(&from_value(config).unwrap()))
}

#[test]
fn number_and_its_plain_spelling_are_one_key() {
    let groups: [&[&str]; 13] = [
        &["1", "1.0", r#""1""#],
        &[r#""1.0""#],
        &["0", "-0.0", r#""0""#],
        &[r#""-0""#],
        &["2.5", r#""2.5""#],
        &[r#""2.50""#],
        &[r#"["a","1.0"]"#],
        &["18446744073709551615", r#""18446744073709551615""#],
        &[r#"["a",1]"#, r#"["a",1.0]"#, r#"["a","1"]"#],
        &[r#"["a","01"]"#],
        &[r#""01""#],
        &["null"],
        &[r#""null""#],
    ];
    for group in groups {
        assert!(group.iter().all(|spelling| key(spelling) == key(group[0])), "{group:?}");
    }

    let all = || groups.into_iter().flatten().map(|spelling| key(spelling));
    assert_eq!(all().collect::<HashSet<_>>().len(), groups.len());
    assert_eq!(all().collect::<BTreeSet<_>>().len(), groups.len());
}

#[test]
fn key_keeps_its_spelling_except_for_the_point_of_a_whole_number() {
    let written = |json| key(json).to_value().to_json().unwrap();
    for json in ["1", r#""1""#, r#""-7""#, r#""1.0""#, r#""-0""#, r#""2.50""#, r#"["a","1"]"#, r#"{"a":1.0}"#]
    {
        assert_eq!(written(json), json);
    }
    assert_eq!(written("1.0"), "1");
    assert_eq!(written(r#"["1",1.0]"#), r#"["1",1]"#);
}

#[test]
fn key_for_matching_equals_the_key_as_it_is_written() {
    let matched = Key::for_matching([value!("a"), value!("1")]).unwrap();
    assert_eq!(matched, key(r#"["a","1"]"#));
    assert_eq!(matched.to_value(), value!(["a", 1]));
}

#[test]
fn only_a_key_with_a_padded_number_has_a_coarser_one() {
    for (json, coarse) in [(r#""1.10""#, "1.1"), (r#""-0""#, "0"), (r#"["7","1.0"]"#, "[7,1]")] {
        assert_eq!(key(json).coarse(), Some(key(coarse)), "{json}");
    }
    for json in ["10", r#""10""#, r#""1.1""#, r#""press-10""#, r#"["press-10","7"]"#] {
        assert_eq!(key(json).coarse(), None, "{json}");
    }
}

#[test]
fn key_is_as_small_as_a_text_with_a_tag() {
    assert!(size_of::<Key>() <= size_of::<Text>() + size_of::<usize>());
}

#[test]
fn null_is_a_missing_part() {
    for json in ["null", r#"["a",null]"#, r#"["1",null]"#] {
        assert!(key(json).has_missing_part(), "{json}");
    }
    for json in ["0", r#""null""#, r#"["a","null"]"#, r#"{"a":null}"#] {
        assert!(!key(json).has_missing_part(), "{json}");
    }
}

#[test]
fn parts_with_the_same_last_step_are_named_by_all_steps() {
    let reader = reader(&value!(["item.hall.id", "machine.id", "id", "order.shift"])).unwrap();
    let names: Vec<&str> = reader.names().map(Text::as_str).collect();
    assert_eq!(names, ["hall_id", "machine_id", "id", "shift"]);
}

#[test]
fn parts_with_the_same_name_are_refused() {
    let error = reader(&value!(["hall.id", "machine.id", "hall_id"])).unwrap_err();
    assert_eq!(error.message(), "`hall.id` and `hall_id` would both have the name `hall_id`");
}

#[test]
fn bare_item_means_a_field_of_that_name_if_there_is_one() {
    let row = value!({"item": "Bolt", "kg": 5});
    for (source, item, expected) in [
        ("item", &row, value!("Bolt")),
        ("item | lower", &row, value!("bolt")),
        ("item.kg", &row, value!(5)),
        ("item['item']", &row, value!("Bolt")),
        ("item", &value!({"kg": 5}), value!({"kg": 5})),
        ("item % 2", &value!(7), value!(1)),
    ] {
        let key = reader(&source.into()).unwrap().read(item).unwrap();
        assert_eq!(key.to_value(), expected, "{source}");
    }
}
