//! Tests of queries that poll.

mod random;

use kailash_core::{
    Value,
    node::{Source, StageState},
    value,
};
use kailash_nodes_kit::testing::{FlowOutput, flow_context};

use super::{TestDatabase, all_databases};

/// Opens a poll at the position in `state`, and reads until it would pause. Returns the ids of the new rows.
async fn new_ids(db: &TestDatabase, config: &Value, state: &mut StageState) -> Vec<i64> {
    let cx = flow_context();
    let mut source: Box<dyn Source> = db.node(config.clone()).source(&cx).unwrap();
    *source.state().unwrap() = state.clone();

    let mut out = FlowOutput::default();
    while source.has_backlog() {
        source.pull(&cx, &mut out).await.unwrap();
    }
    *state = source.state().unwrap().clone();
    out.items.iter().map(|row| row.get("id").and_then(Value::as_i64).unwrap()).collect()
}

async fn rows_with_one_time_arrive_once(db: &TestDatabase) {
    let column = db.choose("DATETIME", "TIMESTAMPTZ", "DATETIME(6)");
    db.execute_all([
        &format!("CREATE TABLE t (id INTEGER, changed {column})"),
        "INSERT INTO t VALUES (1, '2026-03-02 08:00:00.000001'), (2, '2026-03-02 08:00:01.5'), (3, NULL),
         (4, '2026-03-02 08:00:01.5'), (5, '2026-03-02 08:00:01.5'), (6, '2026-03-02 08:00:02')",
    ])
    .await;

    let queries = [
        value!({"query": "SELECT * FROM t; -- all of them"}),
        value!({"query": "SELECT * FROM t WHERE id > ?", "parameters": [0]}),
        value!({"query": "SELECT * FROM t WHERE id > $1", "parameters": [0]}),
        value!({"query": "SELECT * FROM t WHERE id > :least", "parameters": {"least": 0}}),
    ];
    for query in queries {
        for cursor in [value!("changed"), value!(["changed", "id"])] {
            let mut config = query.clone().into_map().unwrap();
            config.insert("poll", value!({"every": 60, "cursor": cursor, "page_size": 2}));
            let config = config.into();
            let mut state = StageState::default();

            let mut ids = new_ids(db, &config, &mut state).await;
            ids.sort_unstable();
            assert_eq!(ids, [1, 2, 4, 5, 6], "{config:?}");

            db.execute_all(["INSERT INTO t VALUES (7, '2026-03-02 08:00:02')"]).await;
            assert_eq!(new_ids(db, &config, &mut state).await, [7], "{config:?}");
            assert!(new_ids(db, &config, &mut state).await.is_empty(), "{config:?}");
            db.execute_all(["DELETE FROM t WHERE id = 7"]).await;
        }
    }
}

async fn second_column_of_one_name_is_numbered(db: &TestDatabase) {
    db.execute_all([
        "CREATE TABLE orders (id INTEGER, buyer INTEGER)",
        "CREATE TABLE buyers (id INTEGER)",
        "INSERT INTO orders VALUES (1, 8), (2, 7)",
        "INSERT INTO buyers VALUES (7), (8)",
    ])
    .await;

    let query = "SELECT * FROM orders JOIN buyers ON buyers.id = orders.buyer WHERE buyer > ?";
    for (cursor, expected) in [("id", [1, 2]), ("id_2", [2, 1])] {
        let config = value!({"query": query, "parameters": [0], "poll": {"every": 60, "cursor": cursor, "page_size": 1}});
        assert_eq!(new_ids(db, &config, &mut StageState::default()).await, expected);
    }
}

#[tokio::test]
async fn poll_of_sqlite_numbers_a_second_column_of_one_name() {
    second_column_of_one_name_is_numbered(&TestDatabase::sqlite()).await;
}

#[tokio::test]
async fn poll_of_sqlite_continues_at_its_cursor() {
    rows_with_one_time_arrive_once(&TestDatabase::sqlite()).await;
}

#[tokio::test]
async fn mistakes_fail_the_first_request() {
    let db = TestDatabase::sqlite();
    db.execute_all(["CREATE TABLE t (id INTEGER)"]).await;

    for (query, cursor, expected) in
        [("SELECT * FROM t", "idd", "idd"), ("DELETE FROM t RETURNING id", "id", "must not change")]
    {
        let cx = flow_context();
        let mut source =
            db.node(value!({"query": query, "poll": {"every": 1, "cursor": cursor}})).source(&cx).unwrap();

        let error = loop {
            if let Err(error) = source.pull(&cx, &mut FlowOutput::default()).await {
                break error;
            }
        };
        assert!(error.message().contains(expected), "{error}");
    }
}

mod needs_database_servers {
    use kailash_test_support::mariadb::{DATABASE, MariaDbServer};

    use super::*;

    #[tokio::test]
    async fn poll_continues_at_its_cursor() {
        for db in all_databases().await {
            rows_with_one_time_arrive_once(&db).await;
            second_column_of_one_name_is_numbered(&db).await;
        }
    }

    #[tokio::test]
    async fn cursor_goes_back_with_the_type_of_its_column() {
        let postgres = TestDatabase::postgres().await;
        let mariadb = TestDatabase::mariadb_with("?timezone=-05:00").await;
        let long_numbers = ["10000000000000000.1", "10000000000000000.2", "10000000000000000.3"];
        for (db, column, values) in [
            (&postgres, "REAL", ["0.1", "0.3", "0.7"]),
            (&postgres, "NUMERIC", long_numbers),
            (&postgres, "TIMESTAMPTZ", ["-infinity", "9999-12-31 23:59:59Z", "infinity"]),
            (&postgres, "BYTEA", ["a", "b", "c"]),
            (&mariadb, "FLOAT", ["0.1", "0.7", "0.9"]),
            (&mariadb, "DECIMAL(30, 1)", long_numbers),
            (
                &mariadb,
                "TIMESTAMP NULL",
                ["2026-03-02 08:00:00", "2026-03-02 08:10:00", "2026-03-02 08:20:00"],
            ),
            (&mariadb, "ENUM('z', 'b', 'a')", ["a", "b", "z"]),
            (&mariadb, "BINARY(2)", ["a", "b", "c"]),
        ] {
            db.execute_all(["DROP TABLE IF EXISTS t", &format!("CREATE TABLE t (id INTEGER, c {column})")])
                .await;
            let poll = value!({"every": 60, "cursor": "renamed", "page_size": 1, "overlap": 0});
            let config = value!({"query": "SELECT id, c AS renamed FROM t", "poll": poll});
            let mut state = StageState::default();

            for (id, value) in (1..).zip(values) {
                db.execute_all([&format!("INSERT INTO t VALUES ({id}, '{value}'), (-{id}, '{value}')")])
                    .await;
                let mut ids = new_ids(db, &config, &mut state).await;
                ids.sort_unstable();
                assert_eq!(ids, [-id, id], "{column}");
            }
        }
    }

    #[tokio::test]
    async fn cursor_follows_a_change_of_its_type() {
        let db = TestDatabase::mariadb().await;
        db.execute_all(["CREATE TABLE t (id INT, c FLOAT)", "INSERT INTO t VALUES (1, 0.5)"]).await;
        let cx = flow_context();
        let poll = value!({"every": 0.01, "cursor": "c", "page_size": 1, "overlap": 0});
        let mut source = db.node(value!({"query": "SELECT * FROM t", "poll": poll})).source(&cx).unwrap();
        let mut out = FlowOutput::default();
        while out.items.is_empty() {
            source.pull(&cx, &mut out).await.unwrap();
        }

        // As a `FLOAT`, 0.6 is 0.60000002, which lies behind the next rows.
        let rows =
            "INSERT INTO t VALUES (2, 0.6), (3, 0.600000001), (4, 0.600000002), (5, 0.600000003), (6, 1)";
        db.execute_elsewhere(["ALTER TABLE t MODIFY c DOUBLE", rows]).await;
        while out.items.last().and_then(|row| row.get("id")) != Some(&value!(6)) {
            source.pull(&cx, &mut out).await.unwrap();
        }

        assert_eq!(out.items.len(), 6);
    }

    #[tokio::test]
    async fn zero_date_and_uncommitted_row_are_not_read() {
        let server = MariaDbServer::with_options(&["--transaction-isolation=READ-UNCOMMITTED"]);
        let db = TestDatabase::with_secret(&server.address(DATABASE));
        db.execute_all([
            "CREATE TABLE t (id INT, at DATETIME)",
            "INSERT INTO t VALUES (1, '0000-00-00'), (2, '2026-03-02')",
        ])
        .await;
        let mut writer = db.begin().await;
        writer.query("INSERT INTO t VALUES (3, '2026-03-03')", Vec::new()).await.unwrap();

        let config = value!({"query": "SELECT * FROM t", "poll": {"every": 60, "cursor": "at"}});
        assert_eq!(new_ids(&db, &config, &mut StageState::default()).await, [2]);
    }
}
