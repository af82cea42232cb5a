//! Tests of empty cells, words among numbers, repeated column names and lists as parameters.

use kailash_core::{Value, value};

use super::{TestDatabase, all_databases};

const TABLE: &str = "CREATE TABLE t (id INTEGER PRIMARY KEY, price DECIMAL(9, 2), day DATE, note TEXT)";

#[tokio::test]
async fn repeated_column_names_are_numbered() {
    let db = TestDatabase::sqlite();
    let outputs = db.sql("SELECT 1 AS a, 2 AS a, 3 AS a_2, 4 AS a", Value::Null).await.unwrap();
    assert_eq!(outputs.get("data"), Some(&value!([{"a": 1, "a_3": 2, "a_2": 3, "a_4": 4}])));
    assert_eq!(outputs.get("columns"), Some(&value!(["a", "a_3", "a_2", "a_4"])));
}

#[tokio::test]
async fn word_in_a_numeric_column_of_sqlite_is_refused_unless_the_document_is_of_the_sdk() {
    let db = TestDatabase::sqlite();
    db.execute_all([TABLE]).await;

    let bulk = db.bulk(value!({"table": "t", "key_columns": ["id"]}));
    let rows = ["1.5", "", "1,250"].map(|price| value!({"id": 1, "price": price, "note": "x"}));
    let error = bulk.run(value!({"rows": (Value::list(rows.into()))})).await.unwrap_err();
    assert_eq!(error.code(), "sql.value");
    assert_eq!(error.place(), Some("row 3, column price"));

    let insert = value!({"query": "INSERT INTO t (price) VALUES (?)", "parameters": ["soon"]});
    assert_eq!(db.node(value!({})).run(insert.clone()).await.unwrap_err().code(), "sql.value");

    db.node(value!({"outputs": "sdk"})).run(insert).await.unwrap();
    assert_eq!(db.rows("SELECT price FROM t", Value::Null).await, value!([["soon"]]));
}

async fn check_texts_are_read_for_their_columns(db: &TestDatabase) {
    db.execute_all([
        "CREATE TABLE t (id INTEGER PRIMARY KEY, kg DOUBLE PRECISION, sound BOOLEAN, note TEXT)",
    ])
    .await;
    db.sql("INSERT INTO t VALUES (1, ?, ?, ?)", value!(["180,5", "TRUE", "n/a"])).await.unwrap();
    let bulk = db.bulk(value!({"table": "t", "key_columns": ["id"]}));
    let row = |id: i64, kg: &str, sound: &str| value!({"id": id, "kg": kg, "sound": sound, "note": "0,5"});
    bulk.run(value!({"rows": [(row(2, "0,25", "off")), (row(3, "n/a", "yes"))]})).await.unwrap();

    let rows = db.rows("SELECT id, kg, note FROM t WHERE sound ORDER BY id", Value::Null).await;
    assert_eq!(rows, value!([[1, 180.5, "n/a"], [3, null, "0,5"]]));
    assert_eq!(db.rows("SELECT sum(kg) FROM t", Value::Null).await, value!([[180.75]]));

    let mixed = value!({"rows": [(row(4, "7,5", "1")), (row(5, "1.250", "1"))]});
    assert_eq!(bulk.run(mixed).await.unwrap_err().code(), "compare.separators");
}

#[tokio::test]
async fn sqlite_gets_regional_numbers_booleans_and_gaps_as_values() {
    check_texts_are_read_for_their_columns(&TestDatabase::sqlite()).await;
}

mod needs_database_servers {
    use super::*;

    #[tokio::test]
    async fn every_database_gets_regional_numbers_booleans_and_gaps_as_values() {
        for db in all_databases().await {
            check_texts_are_read_for_their_columns(&db).await;
        }
    }

    #[tokio::test]
    async fn empty_cell_is_null_unless_its_column_holds_text() {
        for db in all_databases().await {
            db.execute_all([TABLE, "INSERT INTO t VALUES (1, 5, '2026-03-02', 'x')"]).await;
            for query in ["UPDATE t SET price = ?, day = ?, note = ?", "INSERT INTO t VALUES (2, ?, ?, ?)"] {
                db.sql(query, value!(["", " ", ""])).await.unwrap();
            }
            let bulk = db.bulk(value!({"table": "t", "key_columns": ["id"]}));
            bulk.run(value!({"rows": [{"id": "3", "price": "", "day": " ", "note": ""}]})).await.unwrap();
            let error = bulk.run(value!({"rows": [{"id": "4"}, {"id": ""}]})).await.unwrap_err();
            assert_eq!((error.code(), error.place()), ("sql.rows", Some("row 2")));
            let rows =
                db.rows("SELECT price, day, note, count(*) FROM t GROUP BY 1, 2, 3", Value::Null).await;
            assert_eq!(rows, value!([[null, null, "", 3]]));
        }
    }

    #[tokio::test]
    async fn list_is_a_parameter_of_in() {
        for db in all_databases().await {
            db.execute_all([TABLE, "INSERT INTO t (id, note) VALUES (1, '7'), (2, 'a,b'), (3, 'c')"]).await;
            for (condition, parameters, expected) in [
                ("id IN (?)", value!([[1, "3"]]), value!([[1], [3]])),
                ("id IN (?)", value!([2]), value!([[2]])),
                ("id IN (?)", value!([[]]), value!([])),
                ("id NOT IN (?) AND id > ?", value!([[2], 1]), value!([[3]])),
                ("note in :notes", value!({"notes": [7, "a,b"]}), value!([[1], [2]])),
            ] {
                let query = format!("SELECT id FROM t WHERE {condition} ORDER BY id");
                assert_eq!(db.rows(&query, parameters).await, expected, "{condition}");
            }
            let error = db.sql("SELECT 1 IN (?)", value!([[{"id": 1}]])).await.unwrap_err();
            assert_eq!((error.code(), error.place()), ("sql.parameters", Some("parameter 1")));
        }
    }
}
