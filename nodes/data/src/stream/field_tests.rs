//! No result replaces a field of the user.

use kailash_core::{Value, value};

use crate::keyed::{testing::play, with_fields};

/// Returns each type with its settings, and a field that it adds.
fn types_that_add_fields() -> [(&'static str, Value, &'static str); 4] {
    [
        ("Alarm", value!({"when": "true", "key": "id"}), "key"),
        ("Changes", value!({"value": "id"}), "rate"),
        ("State", value!({"update": "1"}), "state"),
        ("StateMachine", value!({"transitions": [{"from": "a", "to": "b"}]}), "cause"),
    ]
}

fn script_with(field: &str) -> Value {
    value!([[0, (with_fields(value!({"id": 1}), [(field, "own".into())]))]])
}

#[tokio::test]
async fn item_that_would_lose_a_field_fails() {
    for (type_name, config, field) in
        types_that_add_fields().into_iter().chain([("Counter", value!({}), "count")])
    {
        let played = play(type_name, config, script_with(field), 1).await;

        assert_eq!(played.errors, ["state.field"], "{type_name}");
        assert_eq!(played.items, [], "{type_name}");
    }
}

#[tokio::test]
async fn prefix_puts_the_result_beside_the_field() {
    for (type_name, config, field) in types_that_add_fields() {
        let config = with_fields(config, [("prefix", "new_".into())]);

        let played = play(type_name, config, script_with(field), 1).await;

        assert_eq!(played.fields(0, &[field]), value!([["own"]]), "{type_name}");
        assert!(played.items[0].1.get(&format!("new_{field}")).is_some(), "{type_name}");
    }
}

#[tokio::test]
async fn field_that_the_user_names_is_replaced() {
    for (type_name, config, field) in [
        ("State", value!({"update": "1", "prefix": ""}), "state"),
        ("Counter", value!({"field": "count"}), "count"),
    ] {
        let played = play(type_name, config, script_with(field), 1).await;

        assert_eq!(played.fields(0, &[field]), value!([[1]]), "{type_name}");
    }
}

#[tokio::test]
async fn field_key_may_hold_the_key() {
    let played = play("Alarm", value!({"when": "true", "key": "key"}), script_with("key"), 1).await;

    assert_eq!(played.fields(0, &["key"]), value!([["own"]]));
}

#[tokio::test]
async fn results_of_changes_pass_the_other_nodes() {
    let changes = play("Changes", value!({"value": "id"}), value!([[0, {"id": 1}], [5, {"id": 2}]]), 6).await;
    let script = value!([[0, (changes.items[1].1.clone())]]);

    for (type_name, config, _) in types_that_add_fields().into_iter().filter(|(name, ..)| *name != "Changes")
    {
        let played = play(type_name, config, script.clone(), 1).await;

        assert_eq!(played.fields(0, &["difference"]), value!([[1]]), "{type_name}");
    }
}
