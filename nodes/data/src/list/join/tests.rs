//! Tests of `Join` on lists and streams.

use kailash_core::{Error, Services, testing::NodeTest, value};
use proptest::prelude::*;

use super::*;

fn node(config: Value) -> Result<NodeTest> {
    NodeTest::new::<JoinNode>(config, &Services::default())
}

async fn join(config: Value, left: Value, right: Value) -> Result<Value> {
    let result = node(config)?.run(value!({"left": left, "right": right})).await?;
    Ok(result.get("joined_data").cloned().unwrap_or_default())
}

async fn join_error(config: Value, left: Value, right: Value) -> Error {
    join(config, left, right).await.unwrap_err()
}

fn orders() -> Value {
    value!([
        {"order": "A", "cust": 1},
        {"order": "B", "cust": 3},
        {"order": "C", "cust": 1},
        {"order": "D", "cust": null},
        {"order": "E"}
    ])
}

fn customers() -> Value {
    value!([{"cust": 1, "name": "Ann"}, {"cust": 2, "name": "Bob"}, {"cust": null, "name": "?"}])
}

#[tokio::test]
async fn inner_join_adds_the_customer_name_to_each_order() {
    let expected =
        value!([{"order": "A", "cust": 1, "name": "Ann"}, {"order": "C", "cust": 1, "name": "Ann"}]);
    assert_eq!(join(value!({"on": "cust"}), orders(), customers()).await.unwrap(), expected);
}

#[tokio::test]
async fn left_join_keeps_rows_without_a_match() {
    let result = join(value!({"on": "cust", "how": "left"}), orders(), customers()).await.unwrap();
    let expected = value!([
        {"order": "A", "cust": 1, "name": "Ann"},
        {"order": "B", "cust": 3, "name": null},
        {"order": "C", "cust": 1, "name": "Ann"},
        {"order": "D", "cust": null, "name": null},
        {"order": "E", "name": null}
    ]);
    assert_eq!(result, expected);
}

#[tokio::test]
async fn full_join_appends_unmatched_right_rows() {
    let left = value!([{"order": "A", "customer": 1}, {"order": "B", "customer": 3}]);
    let config = value!({"left_on": "customer", "right_on": "cust", "how": "full"});
    let expected = value!([
        {"order": "A", "customer": 1, "name": "Ann"},
        {"order": "B", "customer": 3, "name": null},
        {"order": null, "customer": 2, "name": "Bob"},
        {"order": null, "customer": null, "name": "?"}
    ]);
    assert_eq!(join(config, left, customers()).await.unwrap(), expected);
}

#[tokio::test]
async fn anti_join_returns_unmatched_rows_unchanged() {
    let result = join(value!({"on": "cust", "how": "anti"}), orders(), customers()).await.unwrap();
    let expected = value!([{"order": "B", "cust": 3}, {"order": "D", "cust": null}, {"order": "E"}]);
    assert_eq!(result, expected);
}

#[tokio::test]
async fn multiple_matches_yield_rows_in_order() {
    let right = value!([{"k": 1, "v": "a"}, {"k": "1", "v": "b"}, {"k": 2, "v": "c"}, {"k": 1.0, "v": "d"}]);
    let result = join(value!({"on": "k"}), value!([{"k": 1}]), right).await.unwrap();
    assert_eq!(result, value!([{"k": 1, "v": "a"}, {"k": 1, "v": "b"}, {"k": 1, "v": "d"}]));
}

#[tokio::test]
async fn composite_key_matches_on_all_columns() {
    let left = value!([{"c": "DE", "z": "1"}, {"c": "DE", "z": "2"}, {"c": "AT", "z": "1"}, {"c": "AT"}]);
    let right = value!([{"land": "DE", "zip": 1, "n": "x"}, {"land": "AT", "zip": 2, "n": "y"}]);
    let config = value!({"left_on": ["c", "z"], "right_on": ["land", "zip"]});
    assert_eq!(join(config, left, right).await.unwrap(), value!([{"c": "DE", "z": "1", "n": "x"}]));
}

#[tokio::test]
async fn number_matches_only_its_plain_spelling() {
    let right = value!([{"k": 7, "v": true}]);
    for key in [value!("7"), value!(7.0), value!(7)] {
        let result = join(value!({"on": "k"}), value!([{"k": (key.clone())}]), right.clone()).await.unwrap();
        assert_eq!(result, value!([{"k": (key.clone()), "v": true}]));
        let mirrored =
            join(value!({"on": "k"}), right.clone(), value!([{"k": (key.clone())}])).await.unwrap();
        assert_eq!(mirrored, right, "{key:?}");
    }
    for other in
        [value!("7.0"), value!("007"), value!("7a"), value!(true), value!(""), value!(8), value!([7])]
    {
        let result = join(value!({"on": "k"}), value!([{"k": other}]), right.clone()).await.unwrap();
        assert_eq!(result, value!([]));
    }
}

#[tokio::test]
async fn texts_match_only_if_identical() {
    let right = value!([{"zip": "01067", "city": "Dresden"}, {"zip": "1067", "city": "?"}]);
    let result = join(value!({"on": "zip"}), value!([{"zip": "01067"}]), right).await.unwrap();
    assert_eq!(result, value!([{"zip": "01067", "city": "Dresden"}]));
}

#[tokio::test]
async fn large_integers_match_exactly() {
    let right = value!([{"k": 9_007_199_254_740_993_i64, "v": 1}, {"k": 9_007_199_254_740_992_i64, "v": 2}]);
    let result = join(value!({"on": "k"}), value!([{"k": "9007199254740992"}]), right).await.unwrap();
    assert_eq!(result, value!([{"k": "9007199254740992", "v": 2}]));
}

#[tokio::test]
async fn missing_keys_match_nothing_on_either_side() {
    let rows = value!([{"k": null}, {"k": ""}, {"a": 1}, {"k": (f64::NAN)}, {"k": 5}]);
    assert_eq!(join(value!({"on": "k"}), rows.clone(), rows).await.unwrap(), value!([{"k": 5}]));
}

#[tokio::test]
async fn columns_of_the_same_name_follow_the_setting() {
    let left = value!([{"id": 1, "name": "order", "note": "l"}, {"id": 2, "name": "other", "note": "m"}]);
    let right = value!([{"id": 1, "name": "Ann", "age": 30}]);
    let run = |config| join(config, left.clone(), right.clone());
    let both = run(value!({"on": "id"})).await.unwrap();
    assert_eq!(both, value!([{"id": 1, "name": "order", "note": "l", "name_right": "Ann", "age": 30}]));
    let named = run(value!({"on": "id", "suffix": "_2"})).await.unwrap();
    assert_eq!(named, value!([{"id": 1, "name": "order", "note": "l", "name_2": "Ann", "age": 30}]));
    let prefixed = run(value!({"on": "id", "prefix": "c_"})).await.unwrap();
    assert_eq!(prefixed, value!([{"id": 1, "name": "order", "note": "l", "c_name": "Ann", "c_age": 30}]));
    let left_only = run(value!({"on": "id", "same_names": "left"})).await.unwrap();
    assert_eq!(left_only, value!([{"id": 1, "name": "order", "note": "l", "age": 30}]));
    let replaced = run(value!({"on": "id", "same_names": "right", "how": "left"})).await.unwrap();
    let expected = value!([
        {"id": 1, "name": "Ann", "note": "l", "age": 30},
        {"id": 2, "name": "other", "note": "m", "age": null}
    ]);
    assert_eq!(replaced, expected);
    let error = join_error(value!({"on": "id", "same_names": "refuse"}), left.clone(), right.clone()).await;
    assert!(error.code() == "join.columns" && error.message().contains("`name`"), "{error}");
}

#[tokio::test]
async fn suffixed_name_collision_is_rejected() {
    let left = value!([{"id": 1, "name": "a", "name_right": "b"}]);
    let error = join_error(value!({"on": "id"}), left, value!([{"id": 1, "name": "c"}])).await;
    assert!(error.code() == "join.columns" && error.message().contains("`name_right`"), "{error}");
    let right = value!([{"id": 1, "name": "c", "name_right": "d"}]);
    let error = join_error(value!({"on": "id"}), value!([{"id": 1, "name": "a"}]), right).await;
    assert_eq!(error.code(), "join.columns");
}

#[tokio::test]
async fn unknown_key_column_is_rejected_with_a_suggestion() {
    let rows = || value!([{"customer_id": 1}, {"customer_id": 2, "x": 1}]);
    let config = || value!({"left_on": "customer_id", "right_on": "custmer_id"});
    let error = join_error(config(), rows(), rows()).await;
    assert_eq!(error.code(), "join.key");
    assert!(error.message().contains("`right`") && error.message().contains("`custmer_id`"), "{error}");
    assert_eq!(error.hint(), Some("did you mean `customer_id`?"));
    let error = join_error(value!({"left_on": "qq", "right_on": "x"}), rows(), rows()).await;
    assert!(
        error.message().contains("`left`") && error.hint().unwrap().contains("customer_id, x"),
        "{error}"
    );
    assert_eq!(join(value!({"on": "x"}), value!([]), value!([])).await.unwrap(), value!([]));
}

#[tokio::test]
async fn limits_are_checked_before_rows_are_built() {
    let rows = |n: i64| (0..n).map(|n| value!({"k": 1, "n": n})).collect::<Value>();
    let error = join_error(value!({"on": "k", "max_right_rows": 2}), rows(1), rows(3)).await;
    assert_eq!((error.code(), error.kind()), ("join.table", kailash_core::ErrorKind::Limit));
    let config = value!({"on": "k", "max_rows": 1000, "prefix": "r_"});
    let error = join_error(config, rows(20_000), rows(20_000)).await;
    assert_eq!((error.code(), error.kind()), ("join.rows", kailash_core::ErrorKind::Limit));
}

#[tokio::test]
async fn non_map_rows_are_rejected_with_their_location() {
    let error = join_error(value!({"on": "k"}), value!([{"k": 1}, ["a"]]), value!([{"k": 1}])).await;
    assert_eq!((error.code(), error.place()), ("join.row", Some("row 1")));
}

#[test]
fn invalid_key_config_is_rejected_at_build_time() {
    for config in [
        value!({}),
        value!({"on": []}),
        value!({"on": "a", "left_on": "a", "right_on": "a"}),
        value!({"left_on": ["a", "b"], "right_on": "a"}),
        value!({"left_on": "a"}),
        value!({"on": ["a", "a"]}),
        value!({"on": ""}),
        value!({"on": "a", "suffix": ""}),
    ] {
        assert!(node(config.clone()).is_err(), "{config:?}");
    }
}

#[tokio::test]
async fn a_stream_joins_like_a_list() {
    for join_type in ["inner", "left", "full", "anti"] {
        let config = value!({"on": "cust", "how": join_type});
        let expected = join(config.clone(), orders(), customers()).await.unwrap();
        let rows = orders().into_list().unwrap();
        // The last rows lack the key column. A batch of only such rows must not change the result.
        let batches = vec![rows[..1].to_vec(), rows[1..4].to_vec(), rows[4..].to_vec()];
        let result = node(config).unwrap().stream(value!({"right": (customers())}), batches).await.unwrap();
        assert_eq!(Value::list(result.items[0].clone()), expected, "{join_type}");
        assert_eq!(result.outputs.get("unmatched"), Some(&value!(3)), "{join_type}");
    }
}

#[tokio::test]
async fn stream_rejects_a_late_column_that_collides_with_the_right_side() {
    let right = || value!({"right": [{"k": 1, "note": "r"}]});
    let batches = || vec![vec![value!({"k": 1})], vec![value!({"k": 1, "note": "l"})]];
    let error = node(value!({"on": "k"})).unwrap().stream(right(), batches()).await.unwrap_err();
    assert_eq!(error.code(), "join.columns");
    let result = node(value!({"on": "k", "prefix": "r_"})).unwrap().stream(right(), batches()).await.unwrap();
    assert_eq!(
        result.items[0],
        [value!({"k": 1, "r_note": "r"}), value!({"k": 1, "note": "l", "r_note": "r"})]
    );
}

#[tokio::test]
async fn a_stream_without_the_key_column_fails_at_its_end() {
    let batches = vec![vec![value!({"cust_id": 1})]];
    let node = node(value!({"on": "custid"})).unwrap();
    let error = node.stream(value!({"right": [{"custid": 1}]}), batches).await.unwrap_err();
    assert_eq!((error.code(), error.hint()), ("join.key", Some("did you mean `cust_id`?")));
}

proptest! {
    #[test]
    fn inner_join_equals_a_nested_loop_join(
        left in prop::collection::vec(key(), 0..12),
        right in prop::collection::vec(key(), 0..12),
    ) {
        let spelling = |key: &Value| match key {
            Value::Str(text) => text.to_string(),
            Value::Bool(truth) => format!("the boolean {truth}"),
            number => number.as_f64().map(|number| number.to_string()).unwrap_or_default(),
        };
        let rows = |keys: &[Value], name: &str| -> Value {
            let row = |(index, key): (usize, &Value)| value!({"k": (key.clone()), name: index});
            keys.iter().enumerate().map(row).collect()
        };
        let mut expected = Vec::new();
        for (l, a) in left.iter().enumerate() {
            for (r, b) in right.iter().enumerate() {
                if !spelling(a).is_empty() && spelling(a) == spelling(b) {
                    expected.push(value!({"k": (a.clone()), "l": l, "r": r}));
                }
            }
        }
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let result = runtime.block_on(join(value!({"on": "k"}), rows(&left, "l"), rows(&right, "r"))).unwrap();
        prop_assert_eq!(result, Value::list(expected));
    }
}

fn key() -> impl Strategy<Value = Value> {
    prop_oneof![
        (0_i64..4).prop_map(Value::from),
        (0_i64..4).prop_map(|n| Value::from(n.to_string())),
        (0_i64..8).prop_map(|n| Value::from(n as f64 / 2.0)),
        prop_oneof![Just("1.0"), Just("01"), Just(" 1"), Just("x"), Just(""), Just("true")]
            .prop_map(Value::from),
        Just(Value::Null),
        Just(Value::Bool(true)),
    ]
}
