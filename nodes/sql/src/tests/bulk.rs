//! Tests of `SQLBulkUpsert`.

use kailash_core::{ErrorKind, Value, value};

use super::{TestDatabase, all_databases};

async fn create_table(db: &TestDatabase) {
    db.execute_all(["CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT, n INTEGER DEFAULT 5)"]).await;
}

const SELECT_ALL: &str = "SELECT id, name, n FROM t ORDER BY id";

#[tokio::test]
async fn empty_input_needs_no_connection() {
    let db = TestDatabase::with_secret("postgres://nobody@127.0.0.1:1/none");
    let node = db.bulk(value!({"table": "t", "key_columns": ["id"]}));
    let outputs = node.run(value!({"rows": []})).await.unwrap();
    assert_eq!(Value::from(outputs), value!({"rows_written": 0, "batches": 0}));
}

mod needs_database_servers {
    use super::*;

    #[tokio::test]
    async fn existing_rows_are_updated_and_new_ones_inserted() {
        for db in all_databases().await {
            create_table(&db).await;
            db.sql("INSERT INTO t VALUES (1, 'old', 1)", Value::Null).await.unwrap();
            let node = db.bulk(value!({"table": "t", "key_columns": ["id"]}));
            let rows = value!([{"id": 1, "name": "new"}, {"name": "two", "id": 2}, {"id": 3}]);
            let outputs = node.run(value!({"rows": rows})).await.unwrap();
            assert_eq!(Value::from(outputs), value!({"rows_written": 3, "batches": 1}));
            let expected = value!([[1, "new", 1], [2, "two", 5], [3, null, 5]]);
            assert_eq!(db.rows(SELECT_ALL, Value::Null).await, expected);
        }
    }

    #[tokio::test]
    async fn upsert_is_idempotent() {
        for db in all_databases().await {
            create_table(&db).await;
            let node = db.bulk(value!({"table": "t", "key_columns": ["id"], "batch_size": 7}));
            let rows: Vec<Value> =
                (0..50).map(|id| value!({"id": id, "name": (format!("n{id}")), "n": null})).collect();
            let first = node.run(value!({"rows": (Value::list(rows.clone()))})).await.unwrap();
            let before = db.rows(SELECT_ALL, Value::Null).await;
            let second = node.run(value!({"rows": (Value::list(rows))})).await.unwrap();
            assert_eq!((first.get("batches"), &first), (Some(&value!(8)), &second));
            assert_eq!(db.rows(SELECT_ALL, Value::Null).await, before);
        }
    }

    #[tokio::test]
    async fn last_row_with_a_duplicate_key_wins() {
        for db in all_databases().await {
            create_table(&db).await;
            let node = db.bulk(value!({"table": "t", "key_columns": ["id"]}));
            let rows = value!([{"id": 1, "name": "a", "n": 1}, {"id": 2, "name": "x", "n": 2}, {"id": 1, "name": "b", "n": 3}]);
            node.run(value!({"rows": rows})).await.unwrap();
            assert_eq!(db.rows(SELECT_ALL, Value::Null).await, value!([[1, "b", 3], [2, "x", 2]]));
        }
    }

    #[tokio::test]
    async fn conflict_is_ignored_or_fails_as_configured() {
        for db in all_databases().await {
            create_table(&db).await;
            db.sql("INSERT INTO t VALUES (2, 'old', 1)", Value::Null).await.unwrap();
            let rows = value!([{"id": 1, "name": "a"}, {"id": 2, "name": "b"}, {"id": 3, "name": "c"}]);
            let inputs = value!({"rows": rows});
            let node = db.bulk(value!({"table": "t", "on_conflict": "error", "batch_size": 1}));
            let error = node.run(inputs.clone()).await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "sql.constraint"));
            assert!(["rows 2 to 2", "row 2, column id"].contains(&error.place().unwrap()), "{error}");
            assert_eq!(db.rows(SELECT_ALL, Value::Null).await, value!([[2, "old", 1]]), "all or nothing");
            let config =
                value!({"table": "t", "on_conflict": "error", "batch_size": 1, "transaction": "batch"});
            assert!(db.bulk(config).run(inputs.clone()).await.is_err());
            let expected = value!([[1, "a", 5], [2, "old", 1]]);
            assert_eq!(db.rows(SELECT_ALL, Value::Null).await, expected, "batch by batch");
            let node = db.bulk(value!({"table": "t", "on_conflict": "ignore"}));
            assert_eq!(node.run(inputs).await.unwrap().get("rows_written"), Some(&value!(1)));
            let expected = value!([[1, "a", 5], [2, "old", 1], [3, "c", 5]]);
            assert_eq!(db.rows(SELECT_ALL, Value::Null).await, expected);
        }
    }

    #[tokio::test]
    async fn a_stream_is_written_in_one_transaction() {
        for db in all_databases().await {
            create_table(&db).await;
            let node = db.bulk(value!({"table": "t", "key_columns": ["id"], "batch_size": 100}));
            let batch =
                |from: i64| (from..from + 64).map(|id| value!({"id": id, "n": id})).collect::<Vec<_>>();
            let good: Vec<Vec<Value>> = (0..5).map(|index| batch(index * 64)).collect();
            let mut bad = good.clone();
            bad.push(vec![value!({"id": 1, "no_such_column": 1})]);
            let error = node.stream(value!({}), bad).await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Missing, "sql.missing"), "{error:?}");
            assert_eq!(db.rows("SELECT count(*) FROM t", Value::Null).await, value!([[0]]));
            let streamed = node.stream(value!({}), good).await.unwrap();
            assert_eq!(Value::from(streamed.outputs), value!({"rows_written": 320, "batches": 4}));
            assert_eq!(db.rows("SELECT count(*) FROM t WHERE n = id", Value::Null).await, value!([[320]]));
        }
    }

    #[tokio::test]
    async fn batch_may_exceed_the_parameter_limit() {
        for db in all_databases().await {
            db.execute_all(["CREATE TABLE t (id INTEGER PRIMARY KEY, a INTEGER, b INTEGER)"]).await;
            let node = db.bulk(value!({"table": "t", "key_columns": ["id"], "batch_size": 50_000}));
            let rows: Vec<Value> = (0..40_000).map(|id| value!({"id": id, "a": 1, "b": 2})).collect();
            let outputs = node.run(value!({"rows": (Value::list(rows))})).await.unwrap();
            assert_eq!(Value::from(outputs), value!({"rows_written": 40_000, "batches": 1}));
            assert_eq!(db.rows("SELECT count(*) FROM t WHERE b = 2", Value::Null).await, value!([[40_000]]));
        }
    }

    #[tokio::test]
    async fn quotes_in_names_and_sql_in_values_are_not_interpreted() {
        for db in all_databases().await {
            let mark = db.choose("\"", "\"", "`");
            let quoted = |sql: &str| sql.replace('"', mark);
            db.execute_all([&quoted(
                "CREATE TABLE \"My \"\"Table\" (\"the id\" INTEGER PRIMARY KEY, \"a;b\" TEXT)",
            )])
            .await;
            let node = db.bulk(value!({"table": (quoted("My \"Table")), "key_columns": ["the id"]}));
            let rows = value!([{"the id": 1, "a;b": "'); DROP TABLE x; --"}]);
            node.run(value!({"rows": (rows.clone())})).await.unwrap();
            let outputs = db.sql(&quoted("SELECT * FROM \"My \"\"Table\""), Value::Null).await.unwrap();
            assert_eq!(outputs.get("data"), Some(&rows));
            let rows = value!([{"the id": 1, "a;b\"`) VALUES (2, 'x'); --": "x"}]);
            let error = node.run(value!({"rows": rows})).await.unwrap_err();
            assert_eq!(error.code(), "sql.missing", "{error:?}");
        }
    }

    #[tokio::test]
    async fn invalid_row_is_reported_with_its_number() {
        for db in all_databases().await {
            create_table(&db).await;
            let node = db.bulk(value!({"table": "t", "key_columns": ["id"], "batch_size": 2}));
            for row in [value!(1), value!({"name": "x"}), value!({})] {
                let rows = value!([{"id": 1}, {"id": 2}, row]);
                let error = node.run(value!({"rows": rows})).await.unwrap_err();
                assert_eq!((error.code(), error.place()), ("sql.rows", Some("row 3")), "{error:?}");
            }
            assert_eq!(db.rows(SELECT_ALL, Value::Null).await, value!([]));
        }
    }

    #[tokio::test]
    async fn invalid_value_is_reported_with_its_row_and_column() {
        let db = TestDatabase::postgres().await;
        db.execute_all(["CREATE TABLE people (id int PRIMARY KEY, name text, born int, day date)"]).await;
        let node = db.bulk(value!({"table": "people", "key_columns": ["id"], "batch_size": 30}));
        for (name, bad, column) in
            [("born", "x", "born"), ("born", "99999999999", "born"), ("day", "2026-02-30", "day")]
        {
            let row = |id: i64| value!({"id": id, "name": bad, "born": "1990", "day": "2026-02-28"});
            let mut rows: Vec<Value> = (1..=50).map(row).collect();
            let mut invalid = rows[41].clone().into_map().unwrap();
            invalid.insert(name, bad);
            rows[41] = invalid.into();
            let error = node.run(value!({"rows": rows})).await.unwrap_err();
            assert_eq!(
                (error.code(), error.place()),
                ("sql.value", Some(&*format!("row 42, column {column}"))),
                "{error}"
            );
        }
        let rows = value!([{"id": 1, "born": 1}, {"id": 1, "born": 2}, {"id": 2, "born": 3}]);
        let node = db.bulk(value!({"table": "people", "on_conflict": "error"}));
        let error = node.run(value!({"rows": rows})).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("sql.constraint", Some("row 2, column id")), "{error}");
        db.execute_all(["ALTER TABLE people ALTER born SET NOT NULL"]).await;
        let rows = value!([{"id": 1, "born": 1}, {"id": 2, "born": null}, {"id": 3, "born": 3}]);
        let error = node.run(value!({"rows": rows})).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("sql.constraint", Some("row 2, column born")), "{error}");
    }
}
