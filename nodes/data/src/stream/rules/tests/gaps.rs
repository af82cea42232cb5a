//! A gap or a word leaves the state of a rule as it is.

use kailash_core::{Value, value};

use super::{column, rules_node};

#[tokio::test]
async fn gap_neither_raises_nor_clears() {
    let gaps = value!([
        {"c": null}, {"c": ""}, {"c": " "}, {"c": (f64::NAN)},
        {"c": {"value": 0, "quality": "bad"}}, {"c": {"value": 0, "quality": "BadCommunicationError"}}
    ]);
    let by_field = value!({"table": [{"field": "c", "limit": 80}, {"field": "c", "when": "<", "limit": 5}]});
    let table = value!([{"limit": 80}, {"when": "<", "limit": 5}]);

    for config in [
        by_field,
        value!({"table": (table.clone()), "value": "c"}),
        value!({"table": table, "value": "c - 1"}),
    ] {
        for gap in gaps.as_list().unwrap() {
            let node = rules_node(config.clone());

            let outputs = node.run(value!({"data": [{"c": 95}, (gap.clone()), {"c": 96}]})).await.unwrap();

            assert_eq!(column(outputs.get("raised"), "limit"), value!([80]), "{gap:?} {config:?}");
            assert_eq!(outputs.get("cleared"), Some(&value!([])), "{gap:?} {config:?}");
            assert!(node.warnings().is_empty(), "{:?}", node.warnings());
        }
    }
}

#[tokio::test]
async fn value_within_a_bad_reading_is_a_gap() {
    let items =
        value!([{"boiler": {"value": 95, "quality": "good"}}, {"boiler": {"value": 0, "quality": "bad"}}]);
    for config in [
        value!({"table": [{"field": "boiler.value", "limit": 80}]}),
        value!({"table": [{"limit": 80}], "value": "boiler.value"}),
    ] {
        let outputs = rules_node(config).run(value!({"data": (items.clone())})).await.unwrap();

        assert_eq!(column(outputs.get("raised"), "value"), value!([95]));
        assert_eq!(outputs.get("cleared"), Some(&value!([])));
    }
}

#[tokio::test]
async fn expression_that_asks_for_a_gap_sees_it() {
    for (expression, item) in
        [("quality == 'bad'", value!({"quality": "bad"})), ("c is none", value!({"c": null}))]
    {
        let node = rules_node(value!({"table": [{"limit": 0}], "value": expression}));

        let outputs = node.run(value!({"data": [item]})).await.unwrap();

        assert_eq!(column(outputs.get("raised"), "value"), value!([1]), "{expression}");
    }
}

#[tokio::test]
async fn word_in_one_field_is_reported_and_stops_no_other_rule() {
    let table =
        value!([{"rule": "hot", "field": "c", "limit": 80}, {"rule": "tight", "field": "bar", "limit": 9}]);
    let node = rules_node(value!({"table": table}));

    let outputs = node.run(value!({"data": [{"bar": 10}, {"bar": "unavailable", "c": 95}]})).await.unwrap();

    assert_eq!(column(outputs.get("raised"), "rule"), value!(["tight", "hot"]));
    assert_eq!(outputs.get("cleared").and_then(Value::as_list), Some(&[][..]));
    let [(1, warning)] = &node.warnings()[..] else { panic!("{:?}", node.warnings()) };
    assert_eq!(warning.place(), Some("field `bar`"));
    assert_eq!(warning.message(), "`unavailable` is not a number");
}
