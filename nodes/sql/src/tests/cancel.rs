//! Tests of statement timeouts and cancellation.

use futures_util::future::join_all;
use kailash_core::{ErrorKind, Retry, Value, value};

use super::{TestDatabase, all_databases};

/// A query that never ends.
const ENDLESS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT 1 FROM n) SELECT count(*) FROM n";

#[tokio::test]
async fn cancelled_sqlite_write_releases_its_lock() {
    let db = TestDatabase::sqlite();
    db.execute_all(["CREATE TABLE t (id INTEGER)"]).await;
    let query =
        "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n";
    let node = db.node(value!({"timeout_s": 2}));
    let error = node.run(value!({"query": query})).await.unwrap_err();
    assert_eq!(error.code(), "sql.timeout");
    db.sql("INSERT INTO t VALUES (1)", Value::Null).await.unwrap();
    assert_eq!(db.rows("SELECT count(*) FROM t", Value::Null).await, value!([[1]]));
}

#[tokio::test]
async fn slow_statement_does_not_block_the_executor() {
    let db = TestDatabase::sqlite();
    db.sql("SELECT 1", Value::Null).await.unwrap();
    let slow = db.node(value!({"query": ENDLESS}));
    tokio::select! {
        biased;
        ended = slow.run(value!({})) => panic!("the endless statement ended: {ended:?}"),
        rows = db.rows("SELECT 2", Value::Null) => assert_eq!(rows, value!([[2]])),
    }
}

mod needs_database_servers {
    use super::*;

    #[tokio::test]
    async fn endless_statement_times_out() {
        let check = async |db: &TestDatabase, read_only: bool| {
            // Opens both connections, so that the short limit applies to the statement alone.
            let warm = db.node(value!({"read_only": read_only, "query": "SELECT 1"}));
            tokio::try_join!(warm.run(value!({})), warm.run(value!({}))).unwrap();
            let query = db.choose(ENDLESS, "SELECT pg_sleep(600)", "SELECT sleep(600)");
            let node = db.node(value!({"timeout_s": 2, "read_only": read_only, "query": query}));
            let (collected, streamed) =
                tokio::join!(node.run(value!({})), node.stream(value!({}), Vec::new()));
            let error = collected.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Timeout, "sql.timeout"));
            assert_eq!(error.retry() == Retry::Never, !read_only, "a write in doubt is not repeated");
            assert_eq!(streamed.unwrap_err().code(), "sql.timeout");
        };
        let databases = all_databases().await;
        // A node with `read_only` does not create the file.
        databases[0].execute_all(["SELECT 1"]).await;
        join_all(databases.iter().flat_map(|db| [check(db, false), check(db, true)])).await;
    }

    #[tokio::test]
    async fn cancelled_statement_ends_on_the_server() {
        let db = TestDatabase::postgres().await;
        let held = db.node(value!({}));
        let holding = held.run(value!({"query": "SELECT pg_advisory_lock(7), pg_sleep(600)"}));
        let watching = async {
            let query = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND granted";
            while db.rows(query, Value::Null).await == value!([[0]]) {}
        };
        tokio::select! {
            ended = holding => panic!("the statement ended before it was cancelled: {ended:?}"),
            () = watching => {}
        }
        // The lock is granted only after the statement that held it has ended.
        db.sql("SELECT pg_advisory_lock(7)", Value::Null).await.unwrap();
    }
}
