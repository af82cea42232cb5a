//! Tests of statements and their outputs.

use kailash_core::{Value, value};

use super::{TestDatabase, all_databases};

#[tokio::test]
async fn in_memory_database_is_shared_by_the_nodes_of_a_host() {
    let db = TestDatabase::sqlite();
    let node = |query: &str| {
        let config = value!({"connection_string": "sqlite::memory:", "query": query});
        kailash_core::testing::NodeTest::new::<crate::SqlDatabase>(config, &db.services).unwrap()
    };
    node("CREATE TABLE t (id INTEGER)").run(value!({})).await.unwrap();
    node("INSERT INTO t VALUES (1)").run(value!({})).await.unwrap();
    let outputs = node("SELECT id FROM t").run(value!({})).await.unwrap();
    assert_eq!(outputs.get("data"), Some(&value!([{"id": 1}])));
}

#[tokio::test]
async fn a_trigger_is_one_statement_and_its_changes_count_only_once() {
    let db = TestDatabase::sqlite();
    db.execute_all([
        "CREATE TABLE t (id INTEGER)",
        "CREATE TABLE log (id INTEGER)",
        "CREATE TRIGGER a AFTER INSERT ON t BEGIN INSERT INTO log VALUES (new.id); SELECT 1; END;",
    ])
    .await;
    let outputs = db.sql("INSERT INTO t VALUES (1)", Value::Null).await.unwrap();
    assert_eq!(outputs.get("rows_affected"), Some(&value!(1)));
    assert_eq!(db.rows("SELECT id FROM log", Value::Null).await, value!([[1]]));
}

mod needs_database_servers {
    use super::*;

    #[tokio::test]
    async fn rows_are_returned_as_maps_or_lists_with_metadata() {
        for db in all_databases().await {
            db.execute_all(["CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT)"]).await;
            let outputs =
                db.sql("INSERT INTO t VALUES (?, ?), (?, ?)", value!([1, "a", 2, null])).await.unwrap();
            assert_eq!(outputs.get("rows_affected"), Some(&value!(2)));
            assert_eq!(outputs.get("data"), Some(&value!([])));
            let outputs = db.sql("SELECT id, name FROM t ORDER BY id", Value::Null).await.unwrap();
            assert_eq!(outputs.get("data"), Some(&value!([{"id": 1, "name": "a"}, {"id": 2, "name": null}])));
            assert_eq!(outputs.get("columns"), Some(&value!(["id", "name"])));
            assert_eq!(
                (outputs.get("row_count"), outputs.get("rows_affected")),
                (Some(&value!(2)), Some(&value!(0)))
            );
            assert!(outputs.get("execution_time_ms").and_then(Value::as_f64).unwrap() > 0.0);
            let rows = db.rows("SELECT name, id FROM t WHERE id = :id", value!({"id": 1, "more": 2})).await;
            assert_eq!(rows, value!([["a", 1]]));
        }
    }

    #[tokio::test]
    async fn empty_results_have_columns_and_returning_yields_rows() {
        for db in all_databases().await {
            db.execute_all(["CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT)"]).await;
            let outputs = db.sql("SELECT name, id FROM t WHERE id = ?", value!([1])).await.unwrap();
            assert_eq!(outputs.get("columns"), Some(&value!(["name", "id"])));
            let query = "INSERT INTO t VALUES (7, 'x') RETURNING id";
            let outputs = db.sql(query, Value::Null).await.unwrap();
            assert_eq!(outputs.get("data"), Some(&value!([{"id": 7}])));
            assert_eq!(outputs.get("rows_affected"), Some(&value!(1)));
        }
    }

    #[tokio::test]
    async fn a_parameter_is_never_read_as_sql() {
        let attack = "'; DROP TABLE t; --";
        for db in all_databases().await {
            db.execute_all(["CREATE TABLE t (name TEXT)"]).await;
            db.sql("INSERT INTO t VALUES (?)", value!([attack])).await.unwrap();
            db.sql("INSERT INTO t VALUES (:n)", value!({"n": "x' OR '1'='1"})).await.unwrap();
            assert_eq!(
                db.rows("SELECT name FROM t WHERE name = $1", value!([attack])).await,
                value!([[attack]])
            );
            let rows = db.rows("SELECT count(*) FROM t WHERE name = ?", value!(["' OR 1=1 --"])).await;
            assert_eq!(rows, value!([[0]]));
        }
    }

    #[tokio::test]
    async fn placeholders_in_strings_are_not_replaced() {
        for db in all_databases().await {
            let rows = db.rows("SELECT '? :a $1', lower(?) -- ?", value!(["x"])).await;
            assert_eq!(rows, value!([["? :a $1", "x"]]));
        }
        let db = TestDatabase::postgres().await;
        let rows =
            db.rows("SELECT '{\"a\": 1}'::jsonb ? 'a', $$ ? $$, (ARRAY[1,2,3])[1:2]", Value::Null).await;
        assert_eq!(rows, value!([[true, " ? ", [1, 2]]]));
    }

    #[tokio::test]
    async fn streamed_rows_match_the_collected_list() {
        for db in all_databases().await {
            let query = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100) \
                         SELECT a.i FROM n a, n b WHERE b.i <= 30 ORDER BY a.i";
            let inputs = value!({"query": query});
            let collected = db.node(value!({})).run(inputs.clone()).await.unwrap();
            let streamed = db.node(value!({})).stream(inputs, Vec::new()).await.unwrap();
            assert_eq!(collected.get("data"), Some(&Value::list(streamed.items[0].clone())));
            for output in ["row_count", "columns", "rows_affected"] {
                assert_eq!(collected.get(output), streamed.outputs.get(output), "{output}");
            }
            assert_eq!(streamed.outputs.get("row_count"), Some(&value!(3000)));
        }
    }

    #[tokio::test]
    async fn duplicate_json_key_keeps_the_last_value() {
        let db = TestDatabase::postgres().await;
        let rows = db.rows("SELECT '{\"a\": 1, \"b\": 0, \"a\": 2}'::json", Value::Null).await;
        assert_eq!(rows, value!([[{"a": 2, "b": 0}]]));
    }
}
