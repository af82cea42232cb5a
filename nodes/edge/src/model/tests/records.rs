//! Records, filters and hostile input give the same results in both databases, with and without replication.

use kailash_core::{Map, Value, from_value, testing::NodeTest, value};
use kailash_nodes_kit::policy::NodePolicy;

use super::{ModelFixture, ids, map, records};
use crate::model::{EdgeModelNode, MAX_ROWS, ModelQuery, ModelSchema};

const HOSTILE: &str = "'); DROP TABLE item; -- ? $1 :a \" \\ %_ é😀";

fn all_types() -> Value {
    value!([
        {"name": "order", "type": "text", "optional": true, "index": true},
        {"name": "count", "type": "integer", "optional": true, "index": true},
        {"name": "price", "type": "float", "optional": true},
        {"name": "sold", "type": "boolean", "default": false},
        {"name": "at", "type": "timestamp", "optional": true},
        {"name": "image", "type": "bytes", "default": (Value::bytes(vec![7_u8]))},
        {"name": "extra", "type": "json", "optional": true},
    ])
}

#[tokio::test]
async fn unfit_records_and_queries_are_refused() {
    let fixture = ModelFixture::sqlite();
    let model = fixture.model(false, 1, all_types());
    for (record, expected) in [
        (value!({}), "`id` needs a value"),
        (value!({"id": ""}), "1 to 1024 bytes"),
        (value!({"id": "a\u{0}"}), "NUL"),
        (value!({"id": "a", "count": 1.5}), "`count` must have the type integer, not the value 1.5"),
        (value!({"id": "a", "price": (f64::NAN)}), "`price`"),
        (value!({"id": "a", "at": "yesterday"}), "`at`"),
        (value!({"id": "a", "colour\u{1b}": 1}), "unknown field `colour\\u{1b}`"),
    ] {
        let error = model.create(&map(record)).await.unwrap_err();
        assert!(error.code() == "model.record" && error.message().contains(expected), "{error:?}");
    }
    let deep = (0..20).fold(value!({}), |filter, _| value!({"$not": filter}));
    let wide: Value = (0..2000).map(Value::from).collect();
    let unknown = Map::from_iter([(HOSTILE.into(), value!(1))]).into();
    for filter in [
        unknown,
        value!({"count": {"like": 1}}),
        value!({"count": "1"}),
        value!({"extra": 1}),
        deep,
        value!({"count": {"in": wide}}),
    ] {
        assert_eq!(model.count(&map(filter)).await.unwrap_err().code(), "model.query");
    }
    let by_hostile_name = ModelQuery { order_by: vec![HOSTILE.into()], ..ModelQuery::default() };
    for query in [by_hostile_name, ModelQuery { limit: Some(MAX_ROWS + 1), ..ModelQuery::default() }] {
        assert_eq!(model.query(&query).await.unwrap_err().code(), "model.query");
    }
    model.prepare().await.unwrap();
    let numbers =
        format!("WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < {MAX_ROWS})");
    fixture.sql(&format!("{numbers} INSERT INTO plain (id) SELECT i FROM n")).await;
    assert_eq!(model.query(&ModelQuery::default()).await.unwrap_err().code(), "model.too_many");
}

#[test]
fn invalid_schemas_are_refused() {
    let check = |settings: Value, field: Value| {
        let mut schema =
            map(value!({"name": "item", "key": "id", "fields": [{"name": "id", "type": "text"}, field]}));
        schema.extend(map(settings));
        format!(
            "{:?}",
            from_value::<ModelSchema>(&schema.into()).and_then(|schema| schema.validate()).unwrap_err()
        )
    };
    let named = |name: &str| value!({"name": name, "type": "float"});
    for name in [HOSTILE, "", "Upper", "kailash_models", "sqlite_master", "pg_class", "a.b", &"a".repeat(49)]
    {
        assert!(check(value!({"name": name}), named("a")).contains("is not the name of a model"), "{name}");
        assert!(check(value!({}), named(name)).contains("is not the name of a field"), "{name}");
    }
    for (settings, field, expected) in [
        (value!({}), named("xmin"), "PostgreSQL reserves"),
        (value!({}), named("id"), "occurs twice"),
        (value!({"key": "a"}), named("a"), "cannot be the key"),
        (value!({"edge_strategy": "random"}), named("a"), "geographic"),
        (value!({"zones": ["gdpr"]}), named("a"), "set `edge_enabled`"),
        (
            value!({}),
            value!({"name": "a", "type": "integer", "default": "1"}),
            "the default of the field `a`",
        ),
    ] {
        let message = check(settings, field);
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test]
async fn node_runs_each_operation_on_the_pool_of_the_sql_nodes() {
    let mut fixture = ModelFixture::sqlite();
    let fields =
        value!([{"name": "id", "type": "integer"}, {"name": "stock", "type": "integer", "default": 0}]);
    let config = value!({"model": {"name": "item", "key": "id", "edge_enabled": true, "fields": fields}});
    let node = NodeTest::new::<EdgeModelNode>(config, &fixture.services).unwrap();
    for (inputs, expected) in [
        (value!({"operation": "create", "record": {"id": 10}}), value!({"record": {"id": 10, "stock": 0}})),
        (value!({"operation": "create", "record": {"id": 9}}), value!({"record": {"id": 9, "stock": 0}})),
        (
            value!({"operation": "update", "record": {"id": 9, "stock": 4}}),
            value!({"record": {"id": 9, "stock": 4}}),
        ),
        (value!({"operation": "read", "key": 9}), value!({"record": {"id": 9, "stock": 4}, "found": true})),
        (
            value!({"operation": "query", "order_by": ["id"], "limit": 1}),
            value!({"records": [{"id": 9, "stock": 4}], "count": 1, "rejected": 0}),
        ),
        (value!({"operation": "delete", "key": 10}), value!({"found": true})),
        (value!({"operation": "count"}), value!({"count": 1, "rejected": 0})),
    ] {
        assert_eq!(node.run(inputs).await.unwrap(), map(expected));
    }
    for inputs in [value!({"operation": "read"}), value!({"operation": "query", "limit": (-1)})] {
        assert_eq!(node.run(inputs).await.unwrap_err().code(), "model.input");
    }
    fixture.address = "sqlite::memory:".into();
    assert_eq!(fixture.sql("SELECT id, stock FROM item").await, value!([[9, 4]]));
}

#[tokio::test]
async fn node_policy_confines_the_database() {
    let folder = tempfile::tempdir().unwrap();
    let policy = NodePolicy::new(&Default::default(), None).unwrap();
    let services = super::services_in(folder.path()).with(policy).unwrap().build();
    let mut fixture = ModelFixture::sqlite();
    let service = crate::model::ModelService::of(&services).unwrap();
    fixture.service = service.with_database("sqlite:outside.db").unwrap();
    assert_eq!(fixture.model(false, 1, value!([])).prepare().await.unwrap_err().code(), "policy.file");
    assert!(!folder.path().join("outside.db").exists());
}

mod needs_postgres {
    use super::*;

    #[tokio::test]
    async fn records_of_every_type_are_created_read_updated_and_deleted() {
        // Random text does not compress, so a B-tree of PostgreSQL would reject it.
        let long: String = (0..200_u8).map(|n| blake3::hash(&[n]).to_hex().to_string()).collect();
        for fixture in ModelFixture::both().await {
            for edge_enabled in [true, false] {
                let model = fixture.model(edge_enabled, 1, all_types());
                let key = Value::from(HOSTILE);
                let mut record = map(value!({
                    "id": HOSTILE, "order": (long.as_str()), "count": (i64::MIN), "price": 0.1, "sold": true,
                    "at": "2026-01-31T13:00:00.1234567+01:00", "image": (Value::bytes(vec![0_u8, 255])),
                    "extra": {"text": "\u{0}", "list": [1e300, null]},
                }));
                let created = model.create(&record).await.unwrap();
                record.insert("at", "2026-01-31T12:00:00.123456Z");
                assert_eq!(created, record);
                assert_eq!(model.read(&key).await.unwrap().unwrap(), record);
                assert_eq!(records(&model).await, Value::list(vec![record.clone().into()]));
                assert_eq!(model.create(&record).await.unwrap_err().code(), "model.exists");

                let changes = map(value!({"order": HOSTILE, "price": null, "extra": "12"}));
                record.extend(changes.clone());
                assert_eq!(model.update(&key, &changes).await.unwrap(), record);
                assert_eq!(records(&model).await, Value::list(vec![record.into()]));

                assert!(model.delete(&key).await.unwrap() && !model.delete(&key).await.unwrap());
                assert_eq!(model.read(&key).await.unwrap(), None);
                assert_eq!(model.count(&Map::new()).await.unwrap().found, 0);
                assert_eq!(model.update(&key, &changes).await.unwrap_err().code(), "model.missing");
            }
        }
    }

    #[tokio::test]
    async fn filters_and_orders_select_the_same_rows_in_both_databases() {
        for fixture in ModelFixture::both().await {
            let model = fixture.model(true, 1, all_types());
            for record in [
                value!({"id": "a", "order": "apple", "count": 10, "price": 2, "at": "2026-01-01T00:00:00Z"}),
                value!({"id": "b", "order": "Banana", "count": 9, "price": 2.5, "at": "2026-01-01T00:00:00.5Z"}),
                value!({"id": "c", "order": "é 100%", "sold": true, "at": "2026-01-01T00:30:00+01:00", "extra": [1]}),
                value!({"id": "d"}),
            ] {
                model.create(&map(record)).await.unwrap();
            }
            for (filter, expected) in [
                (value!({"count": {"gte": 9, "lt": 10}}), "b"),
                (value!({"count": {"ne": 9}}), "a c d"),
                (value!({"$not": {"count": {"gt": 9}}}), "b c d"),
                (value!({"count": null, "sold": false}), "d"),
                (value!({"price": {"in": [2, 7.5]}}), "a"),
                (value!({"price": {"in": []}}), ""),
                (value!({"order": {"lt": "b"}}), "a b"),
                (value!({"order": {"starts_with": "b"}}), ""),
                (value!({"order": {"starts_with": "é"}}), "c"),
                (value!({"order": {"contains": "%"}}), "c"),
                (value!({"order": HOSTILE}), ""),
                (value!({"at": {"gt": "2026-01-01T01:00:00+01:00"}}), "b"),
                (value!({"image": (Value::bytes(vec![7_u8]))}), "a b c d"),
                (value!({"$or": [{"extra": {"ne": null}}, {"price": {"lte": 2}}]}), "a c"),
            ] {
                assert_eq!(ids(&model, filter.clone(), &[]).await, expected, "{filter:?}");
                let count = model.count(&map(filter)).await.unwrap().found;
                assert_eq!(count, expected.split_whitespace().count() as u64);
            }
            for (order, expected) in
                [("order", "d b a c"), ("-count", "a b c d"), ("at", "d c a b"), ("-sold", "c a b d")]
            {
                assert_eq!(ids(&model, value!({}), &[order]).await, expected, "{order}");
            }
            let page = model
                .query(&ModelQuery { limit: Some(1), offset: 2, ..ModelQuery::default() })
                .await
                .unwrap();
            assert_eq!(
                page.found.iter().map(|record| record.get("id")).collect::<Vec<_>>(),
                [Some(&value!("c"))]
            );
        }
    }
}
