//! Tests of the row and byte limits of results.

use kailash_core::{ErrorKind, Retry, Value, node::Progress, value};

use super::{
    TestDatabase, all_databases,
    fixture::{RowCounter, context},
};

/// 300,000 rows. They come from a join, because MySQL ends a recursion after 1,000 steps.
const NUMBERS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 600) \
                       SELECT a.i, 'abcdefghij' AS t FROM n a, n b WHERE b.i <= 500";

/// Returns the memory of this process without the pages of its program, in KiB.
fn anonymous_memory_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("RssAnon")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[tokio::test]
async fn max_bytes_applies_to_each_row_of_a_stream() {
    let db = TestDatabase::sqlite();
    let node = db.node(value!({"max_bytes": 1000}));
    let streamed = node.stream(value!({"query": NUMBERS}), Vec::new()).await.unwrap();
    assert_eq!(streamed.items[0].len(), 300_000, "the limit applies to each row");
}

mod needs_database_servers {
    use super::*;

    #[tokio::test]
    async fn max_rows_is_an_inclusive_limit() {
        for db in all_databases().await {
            let query = "SELECT 1 AS a UNION ALL SELECT 2 UNION ALL SELECT 3";
            let node = db.node(value!({"max_rows": 2, "query": query}));
            let error = node.run(value!({})).await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "sql.too_many_rows"));
            assert_eq!(error.retry(), Retry::Never);
            let node = db.node(value!({"max_rows": 3, "query": query}));
            assert_eq!(node.run(value!({})).await.unwrap().get("row_count"), Some(&value!(3)));
            let error = db.node(value!({"query": NUMBERS})).run(value!({})).await.unwrap_err();
            assert_eq!(error.code(), "sql.too_many_rows");
            assert_eq!(db.rows("SELECT 1", Value::Null).await, value!([[1]]), "the pool still works");
        }
    }

    #[tokio::test]
    async fn limit_error_reports_that_changes_may_have_been_applied() {
        for db in all_databases().await {
            db.execute_all(["CREATE TABLE t (id INTEGER)"]).await;
            let query = "INSERT INTO t VALUES (1), (2), (3) RETURNING id";
            let error = db.node(value!({"max_rows": 2, "query": query})).run(value!({})).await.unwrap_err();
            assert_eq!((error.code(), error.retry()), ("sql.too_many_rows", Retry::Never));
            assert!(error.message().contains("may have been applied"), "{error}");
            assert_eq!(db.rows("SELECT count(*) FROM t", Value::Null).await, value!([[3]]));
            let query = "INSERT INTO t VALUES (7) RETURNING id";
            let error = db.node(value!({"max_bytes": 1, "query": query})).run(value!({})).await.unwrap_err();
            assert_eq!((error.code(), error.retry()), ("sql.too_large", Retry::Never));
            assert!(error.message().contains("may have been applied"), "{error}");
            let query = "SELECT id FROM t";
            let error = db.node(value!({"max_rows": 2, "query": query})).run(value!({})).await.unwrap_err();
            assert!(!error.message().contains("may have been applied"), "{error}");
        }
    }

    #[tokio::test]
    async fn oversized_results_and_rows_are_rejected() {
        for db in all_databases().await {
            let repeated = "SELECT repeat('x', 100000) AS x";
            let large = db.choose("SELECT hex(zeroblob(50000)) AS x", repeated, repeated);
            let node = db.node(value!({"max_bytes": 99_999, "query": large}));
            let error = node.run(value!({})).await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "sql.too_large"));
            assert_eq!(node.stream(value!({}), Vec::new()).await.unwrap_err().code(), "sql.too_large");
            let node = db.node(value!({"max_bytes": 200_000, "query": large}));
            assert!(node.run(value!({})).await.is_ok());
            let error = db
                .node(value!({"max_bytes": 1_000_000, "max_rows": 1_000_000}))
                .run(value!({"query": NUMBERS}))
                .await;
            assert_eq!(error.unwrap_err().code(), "sql.too_large");
        }
    }

    #[tokio::test]
    async fn large_results_stream_in_small_batches() {
        let before = anonymous_memory_kib();
        let mut peak = before;
        for db in [TestDatabase::sqlite(), TestDatabase::postgres().await] {
            let run = context();
            let inputs = [Some(value!(NUMBERS)), None].into_iter().collect();
            let mut source = db.source(value!({}), inputs);
            let mut counter = RowCounter::default();
            while source.pull(&run, &mut counter).await.unwrap() == Progress::More {
                peak = peak.max(anonymous_memory_kib());
            }
            assert_eq!(counter.rows, 300_000);
            assert!(counter.largest_batch <= 1024, "{}", counter.largest_batch);
            assert_eq!(source.finish(&run).await.unwrap().get(1), Some(&value!(300_000)));
        }
        // 600,000 rows as maps would use more than 100 MB. Each test runs in its own process, so no other test adds memory
        // here.
        let grown = peak - before;
        assert!(grown < 40_000, "{grown} KiB");
    }
}
