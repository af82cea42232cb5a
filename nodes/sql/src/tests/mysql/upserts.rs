//! Tests of `SQLBulkUpsert` where MariaDB's own upsert differs from that of the other databases.

mod needs_mariadb {
    use kailash_core::{Value, value};

    use crate::tests::{TestDatabase, mysql::assert_blames_item};

    #[tokio::test]
    async fn keys_without_a_unique_index_are_rejected() {
        let db = TestDatabase::mariadb().await;
        db.execute_all(["CREATE TABLE t (a INT, b INT, KEY (a), UNIQUE (a, b))"]).await;
        let rows = value!({"rows": [{"a": 1, "B": 2}]});

        let error =
            db.bulk(value!({"table": "t", "key_columns": ["a"]})).run(rows.clone()).await.unwrap_err();
        assert_blames_item(&error, "sql.keys");
        db.bulk(value!({"table": "t", "key_columns": ["B", "a"]})).run(rows).await.unwrap();
    }

    #[tokio::test]
    async fn value_gets_the_type_that_another_client_has_just_given_its_column() {
        let db = TestDatabase::mariadb().await;
        db.execute_all(["CREATE TABLE t (x DATE)", "CREATE VIEW v AS SELECT x FROM t"]).await;
        let time = "2026-03-02T14:30:00Z";
        let write = async || {
            for table in ["t", "v"] {
                db.sql(&format!("INSERT INTO {table} VALUES (?)"), value!([time])).await.unwrap();
                let bulk = db.bulk(value!({"table": table, "on_conflict": "error"}));
                bulk.run(value!({"rows": [{"x": time}]})).await.unwrap();
            }
        };
        write().await;

        db.execute_elsewhere(["DELETE FROM t", "ALTER TABLE t MODIFY x DATETIME"]).await;
        write().await;

        assert_eq!(db.rows("SELECT DISTINCT x FROM t", Value::Null).await, value!([["2026-03-02T14:30:00"]]));
    }

    #[tokio::test]
    async fn conflict_in_another_index_changes_no_row() {
        let db = TestDatabase::mariadb().await;
        db.execute_all([
            "CREATE TABLE t (id INT PRIMARY KEY, serial INT UNIQUE, name TEXT)",
            "INSERT INTO t VALUES (1, 7, 'pump')",
        ])
        .await;

        for on_conflict in ["update", "ignore"] {
            let node = db.bulk(value!({"table": "t", "key_columns": ["id"], "on_conflict": on_conflict}));
            let error =
                node.run(value!({"rows": [{"id": 2, "serial": 7, "name": "fan"}]})).await.unwrap_err();
            assert_blames_item(&error, "sql.constraint");
        }
        assert_eq!(db.rows("SELECT * FROM t", Value::Null).await, value!([[1, 7, "pump"]]));
    }

    #[tokio::test]
    async fn key_in_another_spelling_replaces_a_row_only_on_request() {
        let db = TestDatabase::mariadb().await;
        db.execute_all(["CREATE TABLE t (name VARCHAR(9) PRIMARY KEY, x INT) CHARACTER SET utf8mb4"]).await;
        let rows =
            value!({"rows": [{"name": "Tür", "x": 1}, {"name": "Tür", "x": 2}, {"name": "tur", "x": 3}]});

        for on_conflict in ["update", "ignore"] {
            let node = db.bulk(value!({"table": "t", "key_columns": ["name"], "on_conflict": on_conflict}));
            assert_blames_item(&node.run(rows.clone()).await.unwrap_err(), "sql.constraint");
        }

        let node = db.bulk(value!({"table": "t", "key_columns": ["name"], "update_columns": ["name", "x"]}));
        node.run(rows.clone()).await.unwrap();
        assert_eq!(db.rows("SELECT * FROM t", Value::Null).await, value!([["tur", 3]]));

        db.execute_all(["ALTER TABLE t MODIFY name VARCHAR(9) COLLATE utf8mb4_bin"]).await;
        db.bulk(value!({"table": "t", "key_columns": ["name"]})).run(rows).await.unwrap();
        assert_eq!(
            db.rows("SELECT * FROM t ORDER BY x", Value::Null).await,
            value!([["Tür", 2], ["tur", 3]])
        );
    }

    #[tokio::test]
    async fn readings_are_keyed_by_their_time_beside_a_generated_id() {
        let db = TestDatabase::mariadb().await;
        db.execute_all([
            "CREATE TABLE t (id SERIAL PRIMARY KEY, name VARCHAR(9), at TIMESTAMP(3) NULL, x INT, UNIQUE (name, at))",
        ])
        .await;
        let node = db.bulk(value!({"table": "t", "key_columns": ["name", "at"]}));
        for (at, x) in [("2026-03-02T10:00:00.5Z", 1), ("2026-03-02T11:00:00.500+01:00", 2)] {
            node.run(value!({"rows": [{"name": "a", "at": at, "x": x}]})).await.unwrap();
        }
        assert_eq!(
            db.rows("SELECT * FROM t", Value::Null).await,
            value!([[1, "a", "2026-03-02T10:00:00.5Z", 2]])
        );

        let by_id = db.bulk(value!({"table": "t", "key_columns": ["id"]}));
        assert_blames_item(&by_id.run(value!({"rows": [{"id": 0, "x": 1}]})).await.unwrap_err(), "sql.rows");
    }

    #[tokio::test]
    async fn invalid_value_is_reported_with_its_row_and_column_even_if_conflicts_are_ignored() {
        let db = TestDatabase::mariadb().await;
        db.execute_all(["CREATE TABLE t (id INT PRIMARY KEY, born INT NOT NULL, day DATE)"]).await;
        let node = db.bulk(value!({"table": "t", "key_columns": ["id"], "on_conflict": "ignore"}));

        for (row, column, code) in [
            (value!({"id": 42, "born": "x", "day": null}), "born", "sql.value"),
            (value!({"id": 42, "born": "99999999999", "day": null}), "born", "sql.value"),
            (value!({"id": 42, "born": 1, "day": "2026-02-30"}), "day", "sql.value"),
            (value!({"id": 42, "born": null, "day": null}), "born", "sql.constraint"),
        ] {
            let mut rows: Vec<Value> =
                (1..=50).map(|id| value!({"id": id, "born": 1, "day": null})).collect();
            rows[41] = row;
            let error = node.run(value!({"rows": rows})).await.unwrap_err();
            assert_blames_item(&error, code);
            assert_eq!(error.place(), Some(&*format!("row 42, column {column}")), "{error}");
        }
        assert_eq!(db.rows("SELECT count(*) FROM t", Value::Null).await, value!([[0]]));
    }
}
