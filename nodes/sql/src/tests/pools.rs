//! Tests of connection pools that nodes share.

use futures_util::future::join_all;
use kailash_core::{Services, Value, testing::NodeTest, value};
use kailash_test_support::postgres::{PASSWORD, TestServer};

use super::{TestDatabase, all_databases};
use crate::{SqlDatabase, SqlPools, tokens::Dialect};

#[tokio::test]
async fn idle_pools_are_evicted_for_new_ones() {
    let db = TestDatabase::sqlite();
    for number in 0..70 {
        let config = value!({"connection_string": (format!("sqlite:{number}.db")), "query": "SELECT 1"});
        let node = NodeTest::new::<SqlDatabase>(config, &db.services).unwrap();
        node.run(value!({})).await.unwrap();
    }
    let debug_output = format!("{:?}", db.services.get::<SqlPools>().unwrap());
    assert!(debug_output.contains("databases: 64"), "{debug_output}");
}

#[tokio::test]
async fn warmup_opens_a_connection_before_the_first_statement() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("shop.db");
    let address = format!("sqlite:{}", file.display());
    // Each node has its own pools.
    let node = |query: &str| {
        let config =
            value!({"connection_string": (address.as_str()), "query": query, "result_format": "list"});
        NodeTest::new::<SqlDatabase>(config, &Services::default()).unwrap()
    };
    let reader = node("SELECT id FROM items");
    assert_eq!(reader.warm_up().await.unwrap_err().code(), "io.not_found");
    assert!(!file.exists(), "only statements create files");
    node("CREATE TABLE items AS SELECT 7 AS id").run(value!({})).await.unwrap();
    reader.warm_up().await.unwrap();
    // An open file stays readable after it is unlinked; a new connection would not find it.
    std::fs::remove_file(&file).unwrap();
    let outputs = reader.run(value!({})).await.unwrap();
    assert_eq!(outputs.get("data"), Some(&value!([[7]])));
}

mod needs_database_servers {
    use super::*;

    #[tokio::test]
    async fn many_nodes_share_few_connections() {
        for db in all_databases().await {
            db.execute_all(["CREATE TABLE t (id INTEGER)"]).await;
            let node = db.node(value!({"pool_size": 3, "query": "INSERT INTO t VALUES (?)"}));
            let runs = (0..60).map(|id| node.run(value!({"parameters": [id]})));
            for outcome in join_all(runs).await {
                outcome.unwrap();
            }
            assert_eq!(db.rows("SELECT count(*) FROM t", Value::Null).await, value!([[60]]));
            if db.dialect == Dialect::Postgres {
                let query = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'kailash' \
                             AND datname = current_database()";
                let rows = db.rows(query, Value::Null).await;
                // Three from this node's pool, and one from the pool of the default size.
                assert_eq!(rows, value!([[4]]));
            }
        }
    }

    #[tokio::test]
    async fn exhausted_pool_is_reported() {
        let db = TestDatabase::postgres().await;
        let config = value!({"pool_size": 1, "timeout_s": 0.3});
        let slow = db.node(value!({"pool_size": 1, "timeout_s": 20}));
        let next = db.node(config);
        let blocked = async {
            let query =
                "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE '%sleep(_00)%'";
            while db.rows(query, Value::Null).await == value!([[0]]) {}
            next.run(value!({"query": "SELECT 1"})).await.unwrap_err()
        };
        let error = tokio::select! {
            ended = slow.run(value!({"query": "SELECT pg_sleep(600)"})) => panic!("the slow statement ended: {ended:?}"),
            error = blocked => error,
        };
        assert_eq!(error.code(), "sql.connect");
        assert!(error.hint().unwrap().contains("pool_size"), "{error:?}");
    }

    #[tokio::test]
    async fn session_changes_do_not_leak_to_the_next_statement() {
        let db = TestDatabase::postgres().await;
        let run = async |query: &str| {
            let node = db.node(value!({"pool_size": 1, "result_format": "list"}));
            let outputs = node.run(value!({"query": query})).await?;
            Ok::<_, kailash_core::Error>(outputs.get("data").cloned().unwrap())
        };
        let before = run("SHOW statement_timeout").await.unwrap();
        for query in
            ["SET statement_timeout = 12345", "SELECT set_config('statement_timeout', '12345', false)"]
        {
            run(query).await.unwrap();
            assert_eq!(run("SHOW statement_timeout").await.unwrap(), before, "{query}");
        }
        run("CREATE TEMP TABLE mine (id INT)").await.unwrap();
        assert_eq!(run("SELECT * FROM mine").await.unwrap_err().code(), "sql.missing");
        let db = TestDatabase::sqlite();
        db.execute_all(["PRAGMA foreign_keys = OFF", "CREATE TEMP TABLE mine (id INT)"]).await;
        assert_eq!(db.rows("SELECT * FROM pragma_foreign_keys", Value::Null).await, value!([[1]]));
        assert_eq!(db.sql("SELECT * FROM mine", Value::Null).await.unwrap_err().code(), "sql.missing");
    }

    #[tokio::test]
    async fn dead_idle_connection_does_not_use_up_the_timeout() {
        let db = TestDatabase::postgres().await;
        let config = value!({"timeout_s": 8, "result_format": "list", "query": "SELECT pg_backend_pid()"});
        let node = db.node(config);
        let pid = async || node.run(value!({})).await.unwrap().get("data").cloned().unwrap();
        let first = pid().await;
        let process = first.as_list().unwrap()[0].as_list().unwrap()[0].as_i64().unwrap().to_string();
        let signal = |name: &str| {
            let sent = std::process::Command::new("kill").args([name, &process]).status().unwrap();
            assert!(sent.success());
        };
        signal("-STOP");
        let second = tokio::time::timeout(std::time::Duration::from_secs(7), pid()).await;
        signal("-CONT");
        assert_ne!(second.unwrap(), first);
    }

    #[tokio::test]
    async fn a_pool_shows_neither_address_nor_password() {
        let server = TestServer::shared();
        let db = TestDatabase::with_secret(&server.address("postgres"));
        db.sql("SELECT 1", Value::Null).await.unwrap();
        let debug_output = format!("{:?}", db.services.get::<SqlPools>().unwrap());
        assert!(!debug_output.contains(PASSWORD) && debug_output.contains("databases: 1"), "{debug_output}");
    }

    #[test]
    fn a_pool_outlives_the_executor_that_filled_it() {
        let executor = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let db = executor().block_on(TestDatabase::postgres());
        for _ in 0..3 {
            let rows = executor().block_on(db.rows("SELECT 1", Value::Null));
            assert_eq!(rows, value!([[1]]));
        }
    }
}
