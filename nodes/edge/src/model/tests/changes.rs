//! A model whose fields change keeps its data.

use kailash_core::{Value, from_value, value};

use super::{ModelFixture, ids, map, records};

fn first_fields() -> Value {
    value!([
        {"name": "title", "type": "text", "index": true},
        {"name": "weight", "type": "integer", "index": true},
        {"name": "shelf", "type": "text", "default": "none"},
    ])
}

#[tokio::test]
async fn older_program_that_comes_second_adds_its_fields_only() {
    let fixture = ModelFixture::sqlite();
    for edge_enabled in [true, false] {
        let new = fixture.model(
            edge_enabled,
            2,
            value!([{"name": "label", "type": "text", "renamed_from": "title"}]),
        );
        new.prepare().await.unwrap();
        let old = fixture.model(edge_enabled, 1, first_fields());
        old.create(&map(value!({"id": "a", "title": "bolt", "weight": 3}))).await.unwrap();
        assert_eq!(records(&new).await, value!([{"id": "a", "label": "bolt"}]));
        assert_eq!(ids(&old, value!({"weight": 3}), &[]).await, "a");
    }
}

mod needs_postgres {
    use super::*;

    #[tokio::test]
    async fn old_and_new_programs_write_side_by_side() {
        let second_fields = value!([
            {"name": "label", "type": "text", "renamed_from": "title", "index": true},
            {"name": "weight", "type": "float", "index": true},
            {"name": "stock", "type": "integer", "default": 5},
        ]);
        for fixture in ModelFixture::both().await {
            for edge_enabled in [true, false] {
                let old = fixture.model(edge_enabled, 1, first_fields());
                let a = value!("a");
                old.create(&map(value!({"id": "a", "title": "bolt", "weight": 3, "shelf": "top"})))
                    .await
                    .unwrap();
                assert_eq!(ids(&old, value!({"weight": 3}), &[]).await, "a");

                let new = fixture.model(edge_enabled, 2, second_fields.clone());
                assert_eq!(
                    records(&new).await,
                    value!([{"id": "a", "label": "bolt", "weight": 3.0, "stock": 5}])
                );
                new.update(&a, &map(value!({"stock": 6}))).await.unwrap();
                new.create(&map(value!({"id": "b", "label": "nut", "weight": 1}))).await.unwrap();
                // A fresh handle, as after a restart of the old program.
                let old = fixture.model(edge_enabled, 1, first_fields());
                old.update(&a, &map(value!({"title": "screw"}))).await.unwrap();
                old.create(&map(value!({"id": "c", "title": "pin", "weight": 2}))).await.unwrap();

                assert_eq!(
                    ids(&old, value!({"shelf": "none", "weight": {"gte": 1}}), &["-title"]).await,
                    "c b"
                );
                let name = &new.schema().name;
                assert_eq!(
                    fixture.sql(&format!("SELECT label, weight, shelf, stock FROM {name} ORDER BY id")).await,
                    value!([["screw", 3.0, "top", 6], ["nut", 1.0, "none", 5], ["pin", 2.0, "none", 5]])
                );
                new.update(&a, &map(value!({"weight": 3.5}))).await.unwrap();
                let error = old.read(&a).await.unwrap_err();
                assert!(
                    error.code() == "model.record" && error.hint().unwrap().contains("use version 2"),
                    "{error:?}"
                );
            }
        }
    }

    #[tokio::test]
    async fn scalars_widen_to_json() {
        let record =
            value!({"id": "a", "t": "\"12\"", "i": (i64::MAX), "f": (0.1 + 0.2), "b": true, "n": null});
        let fields = |types: [&str; 5]| -> Value {
            let names = ["t", "i", "f", "b", "n"].into_iter().zip(types);
            names
                .map(|(name, field_type)| value!({"name": name, "type": field_type, "optional": true}))
                .collect()
        };
        for fixture in ModelFixture::both().await {
            for edge_enabled in [true, false] {
                let old =
                    fixture.model(edge_enabled, 1, fields(["text", "integer", "float", "boolean", "float"]));
                old.create(&map(record.clone())).await.unwrap();
                let expected = Value::list(vec![record.clone()]);
                assert_eq!(records(&old).await, expected);
                assert_eq!(records(&fixture.model(edge_enabled, 2, fields(["json"; 5]))).await, expected);
                assert_eq!(records(&old).await, expected);
            }
        }
    }

    #[tokio::test]
    async fn impossible_changes_are_refused_and_alter_nothing() {
        let with = |field: Value| value!([{"name": "added", "type": "text", "optional": true}, field]);
        let record = value!({"id": "a", "title": "bolt", "weight": (i64::MAX), "shelf": "top"});
        for fixture in ModelFixture::both().await {
            for edge_enabled in [true, false] {
                let old = fixture.model(edge_enabled, 1, first_fields());
                old.create(&map(record.clone())).await.unwrap();
                let mut cases = vec![
                    (
                        2,
                        value!({"name": "title", "type": "integer"}),
                        "`title` has the type text, which cannot become integer",
                    ),
                    (2, value!({"name": "colour", "type": "text"}), "give `colour` a default"),
                    (
                        2,
                        value!({"name": "shelf", "type": "text", "renamed_from": "title"}),
                        "the name `shelf` belongs",
                    ),
                    (1, value!({"name": "title", "type": "text"}), "set `version` to 2"),
                ];
                if !edge_enabled {
                    cases.push((2, value!({"name": "weight", "type": "float"}), "a float would round"));
                }
                for (version, field, expected) in cases {
                    let error =
                        fixture.model(edge_enabled, version, with(field)).prepare().await.unwrap_err();
                    assert!(format!("{error:?}").contains(expected), "{error:?}");
                }
                let mut other_key = old.schema().clone();
                other_key.version = 2;
                other_key.key = "title".into();
                let mut other_storage = old.schema().clone();
                other_storage.version = 2;
                other_storage.edge_enabled = !edge_enabled;
                for schema in [other_key, other_storage] {
                    let error = fixture.service.model(schema).unwrap().prepare().await.unwrap_err();
                    assert_eq!(error.code(), "model.change", "{error:?}");
                }
                assert_eq!(records(&old).await, Value::list(vec![record.clone()]));
                let rows = fixture.sql(&format!("SELECT * FROM {}", old.schema().name)).await;
                assert_eq!(from_value::<Vec<Vec<Value>>>(&rows).unwrap()[0].len(), 4);
            }
        }
    }
}
