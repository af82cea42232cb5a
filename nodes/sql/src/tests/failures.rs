//! Tests of SQL errors: their kinds, codes, locations and retry advice.

use kailash_core::{ErrorKind, Retry, Value, testing::NodeTest, value};
use kailash_test_support::postgres::{PASSWORD, TestServer};

use super::{TestDatabase, all_databases};
use crate::SqlDatabase;

#[tokio::test]
async fn read_only_node_does_not_create_a_missing_file() {
    let db = TestDatabase::sqlite();
    let error = db.node(value!({"read_only": true})).run(value!({"query": "SELECT 1"})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.connect"), "{error:?}");
    assert_eq!(error.retry(), Retry::Never);
    assert!(error.place().unwrap().ends_with("test.db") && error.hint().unwrap().contains("slashes"));
}

#[tokio::test]
async fn non_database_file_is_reported() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "no database at all, but long enough to look like one".repeat(100)).unwrap();
    let db = TestDatabase::with_secret(&format!("sqlite:{}", file.path().display()));
    let error = db.sql("SELECT * FROM sqlite_master", Value::Null).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "sql.not_a_database"), "{error:?}");
}

#[tokio::test]
async fn missing_secret_is_reported() {
    let config = value!({"connection_string": "env:KAILASH_TEST_NO_SUCH_VARIABLE", "query": "SELECT 1"});
    let node = NodeTest::new::<SqlDatabase>(config, &kailash_core::Services::default()).unwrap();
    let error = node.run(value!({})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Missing, "sql.secret"));
}

#[tokio::test]
async fn refused_connection_fails_immediately_and_a_silent_server_times_out() {
    let free = kailash_core::testing::reserve_address();
    let db = TestDatabase::with_secret(&format!("postgres://u:hunter2@{free}/db"));
    let error = db.sql("SELECT 1", Value::Null).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.connect"));
    assert!(error.message().contains("refused") && error.retry() != Retry::Never, "{error:?}");
    // This listener accepts connections and never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let db = TestDatabase::with_secret(&format!("postgres://u:hunter2@{}/db", silent.local_addr().unwrap()));
    let error = db.node(value!({"timeout_s": 0.2})).run(value!({"query": "SELECT 1"})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.connect"), "{error:?}");
    assert!(!format!("{error:?}").contains("hunter"));
}

#[tokio::test]
async fn locked_sqlite_database_is_temporarily_busy() {
    let db = TestDatabase::sqlite();
    db.execute_all(["CREATE TABLE t (id INTEGER)"]).await;
    let mut holder =
        db.stage(value!({"table": "t", "on_conflict": "error", "batch_size": 1, "pool_size": 1}));
    let cx = super::fixture::context();
    holder
        .process(0, vec![value!({"id": 1}).into()], &cx, &mut super::fixture::RowCounter::default())
        .await
        .unwrap();
    let error = db.sql("INSERT INTO t VALUES (2)", Value::Null).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.busy"), "{error:?}");
    assert_ne!(error.retry(), Retry::Never);
    drop(holder);
    db.execute_all(["INSERT INTO t VALUES (3)"]).await;
    let rows = db.rows("SELECT id FROM t", Value::Null).await;
    assert_eq!(rows, value!([[3]]), "the abandoned transaction is rolled back");
}

#[tokio::test]
async fn driver_errors_are_not_retried() {
    let db = TestDatabase::sqlite();
    let error = db.sql("SELECT @a", Value::Null).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "sql.driver"), "{error:?}");
    assert_eq!(error.retry(), Retry::Never);
}

mod needs_database_servers {
    use super::*;

    #[tokio::test]
    async fn syntax_error_is_reported_with_its_location() {
        for db in all_databases().await {
            let error = db.sql("SELECT 1\n  FRM t WHERE a = ?", value!([1])).await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "sql.syntax"), "{error:?}");
            assert!(error.place().unwrap().starts_with("query line 2 column"), "{error:?}");
            assert!(error.message().contains("syntax"), "{error:?}");
            assert_eq!(error.retry(), Retry::Never);
        }
    }

    #[tokio::test]
    async fn an_unknown_table_is_missing() {
        for db in all_databases().await {
            let error = db.sql("SELECT *\nFROM no_such_table", Value::Null).await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Missing, "sql.missing"));
            assert_eq!(error.place(), Some("query line 2 column 6"));
        }
    }

    #[tokio::test]
    async fn mismatched_parameters_are_rejected() {
        for db in all_databases().await {
            for (query, parameters) in [
                ("SELECT ?, ?", value!([1])),
                ("SELECT ?", value!([1, 2])),
                ("SELECT :a", value!({"b": 1})),
                ("SELECT 1", value!("a")),
            ] {
                let error = db.sql(query, parameters).await.unwrap_err();
                assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "sql.parameters"), "{query}");
            }
        }
    }

    #[tokio::test]
    async fn constraint_violation_is_a_conflict_and_the_connection_survives() {
        for db in all_databases().await {
            db.execute_all(["CREATE TABLE t (id INTEGER PRIMARY KEY, a INTEGER NOT NULL CHECK (a > 0))"])
                .await;
            db.sql("INSERT INTO t VALUES (1, 1)", Value::Null).await.unwrap();
            for row in [value!([1, 1]), value!([2, null]), value!([2, 0])] {
                let error = db.sql("INSERT INTO t VALUES (?, ?)", row).await.unwrap_err();
                assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "sql.constraint"));
                assert_eq!(error.retry(), Retry::Never);
            }
            assert_eq!(db.rows("SELECT count(*) FROM t", Value::Null).await, value!([[1]]));
        }
    }

    #[tokio::test]
    async fn a_value_that_does_not_fit_its_column_is_invalid() {
        let db = TestDatabase::postgres().await;
        db.execute_all(["CREATE TABLE t (a int2)"]).await;
        for value in [value!(40_000), value!("many"), value!(1.5)] {
            let error = db.sql("INSERT INTO t VALUES (?)", value!([value])).await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "sql.value"), "{error:?}");
        }
    }

    #[tokio::test]
    async fn read_only_node_cannot_write() {
        for db in all_databases().await {
            db.execute_all(["CREATE TABLE t (id INTEGER)"]).await;
            let node = db.node(value!({"read_only": true}));
            for query in ["INSERT INTO t VALUES (1)", "DROP TABLE t", "CREATE TABLE u (id INTEGER)"] {
                let error = node.run(value!({"query": query})).await.unwrap_err();
                assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "sql.read_only"), "{error:?}");
            }
            let outputs = node.run(value!({"query": "SELECT count(*) AS n FROM t"})).await.unwrap();
            assert_eq!(outputs.get("data"), Some(&value!([{"n": 0}])));
        }
    }

    #[tokio::test]
    async fn statements_cannot_disable_read_only_mode() {
        let db = TestDatabase::postgres().await;
        db.execute_all(["CREATE TABLE t (id INTEGER)"]).await;
        let node = db.node(value!({"read_only": true, "pool_size": 1}));
        for query in [
            "SELECT set_config('transaction_read_only', 'off', false)",
            "SET TRANSACTION READ WRITE",
            "SET SESSION CHARACTERISTICS AS TRANSACTION READ WRITE",
            "DO $$ BEGIN SET TRANSACTION READ WRITE; INSERT INTO t VALUES (1); END $$",
            "WITH a AS (INSERT INTO t VALUES (1) RETURNING id) SELECT * FROM a",
        ] {
            drop(node.run(value!({"query": query})).await);
            let error = node.run(value!({"query": "INSERT INTO t VALUES (1)"})).await.unwrap_err();
            assert_eq!(error.code(), "sql.read_only", "{query}");
        }
        assert_eq!(db.rows("SELECT count(*) FROM t", Value::Null).await, value!([[0]]));
    }

    #[tokio::test]
    async fn a_wrong_password_is_denied_and_no_password_is_shown() {
        let server = TestServer::shared();
        let address = server.address("postgres").replace(PASSWORD, "wrong-hunter3");
        let error = TestDatabase::with_secret(&address).sql("SELECT 1", Value::Null).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.denied"), "{error:?}");
        assert_ne!(error.retry(), Retry::Never, "a flow keeps its items");
        let mut output = format!("{error} {error:?}");
        let mut source = std::error::Error::source(&error);
        while let Some(cause) = source {
            output.push_str(&format!("{cause} {cause:?}"));
            source = cause.source();
        }
        assert!(!output.contains("hunter"), "{output}");
        let location = format!("postgres://127.0.0.1:{}/postgres", server.port);
        assert_eq!(error.place(), Some(location.as_str()));
        let error = TestDatabase::with_secret("postgres://u:hunter2@[bad/db")
            .sql("SELECT 1", Value::Null)
            .await
            .unwrap_err();
        assert_eq!(error.code(), "sql.address");
        assert!(!format!("{error:?}").contains("hunter"));
        let error = TestDatabase::with_secret(&server.address("nowhere"))
            .sql("SELECT 1", Value::Null)
            .await
            .unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.missing"), "{error:?}");
    }

    #[tokio::test]
    async fn unavailable_row_lock_is_busy() {
        let db = TestDatabase::postgres().await;
        db.execute_all(["CREATE TABLE t (id INTEGER)", "INSERT INTO t VALUES (1)"]).await;
        let holder = db.node(value!({"query": "UPDATE t SET id = 2 RETURNING pg_sleep(600)"}));
        let locking = async {
            loop {
                if let Err(error) = db.sql("SELECT id FROM t FOR UPDATE NOWAIT", Value::Null).await {
                    return error;
                }
            }
        };
        tokio::select! {
            held = holder.run(value!({})) => panic!("the lock was not held: {held:?}"),
            error = locking => {
                assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.busy"), "{error:?}");
                assert_ne!(error.retry(), Retry::Never);
            }
        }
    }

    #[tokio::test]
    async fn node_reconnects_after_a_server_restart() {
        let server = TestServer::start();
        let db = TestDatabase::on_server(&server).await;
        db.execute_all(["CREATE TABLE t (id INTEGER)"]).await;
        server.control("stop");
        let error = db.sql("INSERT INTO t VALUES (1)", Value::Null).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.connect"), "{error:?}");
        server.control("start");
        db.sql("INSERT INTO t VALUES (1)", Value::Null).await.unwrap();
        assert_eq!(db.rows("SELECT id FROM t", Value::Null).await, value!([[1]]));
    }

    #[tokio::test]
    async fn terminated_statement_is_in_doubt_unless_read_only() {
        let db = TestDatabase::postgres().await;
        for read_only in [false, true] {
            let node = db.node(value!({"read_only": read_only}));
            let query = "SELECT pg_terminate_backend(pg_backend_pid())";
            let error = node.run(value!({"query": query})).await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.io"), "{error:?}");
            assert_eq!(error.retry() == Retry::Never, !read_only);
            assert!(node.run(value!({"query": "SELECT 1"})).await.is_ok());
        }
    }

    #[tokio::test]
    async fn fixed_server_limits_are_not_retried() {
        let db = TestDatabase::postgres().await;
        let columns: Vec<String> = (0..1700).map(|number| format!("c{number} INT")).collect();
        let query = format!("CREATE TABLE t ({})", columns.join(", "));
        let error = db.sql(&query, Value::Null).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.code(), error.retry()),
            (ErrorKind::Limit, "sql.limit", Retry::Never)
        );
    }

    #[tokio::test]
    async fn schema_changes_invalidate_cached_statements() {
        let db = TestDatabase::postgres().await;
        db.execute_all(["CREATE TABLE t (id INTEGER)"]).await;
        db.sql("SELECT * FROM t", Value::Null).await.unwrap();
        db.execute_all(["ALTER TABLE t ADD COLUMN name TEXT"]).await;
        let outputs = db.sql("SELECT * FROM t", Value::Null).await.unwrap();
        assert_eq!(outputs.get("columns"), Some(&value!(["id", "name"])));
        // Cached parameter types are refreshed too.
        db.sql("INSERT INTO t VALUES (?, ?)", value!([1, "a"])).await.unwrap();
        db.execute_all(["DROP TABLE t", "CREATE TABLE t (id TEXT, name JSONB)"]).await;
        db.sql("INSERT INTO t VALUES (?, ?)", value!(["x", {"a": 1}])).await.unwrap();
    }
}
