//! A gap is no value.

use kailash_core::{Value, value};

use super::{from_file, item, keyed, types_with_key_clocks};
use crate::keyed::testing::NOW;

fn gaps(time: i64) -> [Value; 4] {
    let bad = item("a", time, value!({"value": 5, "quality": "BadCommunicationError"}));
    [item("a", time, Value::Null), item("a", time, ""), item("a", time, " "), bad]
}

#[tokio::test]
async fn a_gap_leaves_the_state_as_it_is() {
    let sum = value!({"length": 60, "metrics": {"sum": {"op": "sum", "field": "v"}}});
    let mut types = types_with_key_clocks();
    types.retain(|(name, config)| {
        matches!(*name, "Alarm" | "Rules" | "Changes") && config.get("silent").is_none()
    });
    types.push(("Alarm", keyed(value!({"when": "v < 10", "until": "v > 50"}))));
    types.push(("State", keyed(value!({"update": "v", "emit": "state != previous"}))));
    types.push(("Window", keyed(sum)));

    let readings: Vec<Value> =
        (0..).zip([90, 91, 92, 93, 20, 20]).map(|(step, v)| item("a", NOW + 20 * step, v)).collect();
    for (type_name, config) in types {
        let expected = from_file(type_name, &config, &readings).await;
        let mut items = Vec::new();
        for reading in &readings {
            items.push(reading.clone());
            items.extend(gaps(reading.get("t").and_then(Value::as_i64).unwrap()));
        }
        assert_eq!(from_file(type_name, &config, &items).await, expected, "{type_name} {config}");
    }
}

#[tokio::test]
async fn an_alarm_checks_the_other_fields_and_sees_a_gap_that_it_asks_for() {
    for (when, item) in [
        ("bar > 9 or v > 80", value!({"v": 95, "bar": null})),
        ("v is none", value!({"v": null})),
        ("v > 80 or state != 'ok'", value!({"v": "unavailable", "state": "offline"})),
        ("quality == 'bad'", value!({"value": 3, "quality": "bad"})),
    ] {
        assert_eq!(from_file("Alarm", &value!({"when": when}), &[item]).await.items.len(), 1, "{when}");
    }
}

#[tokio::test]
async fn an_alarm_sees_an_uncertain_reading_and_a_part_of_bad_quality() {
    for (when, item) in [
        ("value > 80", value!({"value": 95, "quality": "stale"})),
        ("grams > 80", value!({"grams": 95, "quality": "bad"})),
    ] {
        assert_eq!(from_file("Alarm", &value!({"when": when}), &[item]).await.items.len(), 1, "{when}");
    }
}

#[tokio::test]
async fn a_word_in_place_of_a_number_does_not_end_an_alarm() {
    let items = [item("a", NOW, 90), item("a", NOW + 1, "unavailable"), item("a", NOW + 2, 91)];
    let recording = from_file("Alarm", &keyed(value!({"when": "v > 80"})), &items).await;
    assert_eq!(recording.items.len(), 1);
}

#[tokio::test]
async fn a_bad_reading_is_no_sign_of_life() {
    let bad = value!({"k": "a", "t": (NOW + 40), "value": 5, "quality": "Bad_NotConnected"});
    let recording = from_file("Alarm", &keyed(value!({"silent": 30})), &[item("a", NOW, 1), bad]).await;
    assert_eq!(recording.fields(0, &["v"]), value!([[1]]));
    assert_eq!(recording.fields(1, &["v"]), value!([]));
}

#[tokio::test]
async fn a_setting_keeps_gaps_as_values() {
    let items = [item("a", NOW, "on"), item("a", NOW, Value::Null), item("a", NOW, "on")];
    for (type_name, mut config) in
        [("Changes", value!({"value": "v"})), ("State", value!({"update": "v", "emit": "state != previous"}))]
    {
        config = crate::keyed::with_fields(config, [("keep_gaps", true.into())]);
        assert_eq!(from_file(type_name, &config, &items).await.items.len(), 3, "{type_name}");
    }
}
