//! Tests of statements through PgBouncer.

use futures_util::future::join_all;
use kailash_core::{ErrorKind, Retry, Value, value};
use kailash_test_support::{
    pgbouncer::PgBouncer,
    postgres::{PASSWORD, TestServer},
};
use sqlx::{Connection, Executor, PgConnection, Row, postgres::PgConnectOptions};

use super::TestDatabase;

/// Starts a private server behind a pool of `size` sessions.
fn pooled(mode: &str, size: usize) -> (TestDatabase, PgBouncer, TestServer) {
    let server = TestServer::start();
    let pooler = PgBouncer::start(&server, mode, size);
    (TestDatabase::with_secret(&pooler.address("postgres")), pooler, server)
}

/// Connects another application to the same pooler.
async fn other_client(pooler: &PgBouncer) -> PgConnection {
    let options: PgConnectOptions = pooler.address("postgres").parse().unwrap();
    PgConnection::connect_with(&options.extra_float_digits(None)).await.unwrap()
}

async fn all_kinds_of_statements_work(mode: &str, size: usize) {
    let (db, _pooler, _server) = pooled(mode, size);
    db.execute_all(["CREATE TABLE t (id INT PRIMARY KEY, day DATE)"]).await;
    let insert = db.node(value!({"query": "INSERT INTO t VALUES (?, ?)"}));
    let select = db.node(value!({"query": "SELECT ?::int + 1 AS n", "read_only": true, "pool_size": 2}));
    let bulk = db.bulk(value!({"table": "t", "key_columns": ["id"]}));
    let rounds = (0..30).map(async |id| {
        insert.run(value!({"parameters": [id, "2024-02-29"]})).await.unwrap();
        let error = insert.run(value!({"parameters": [id, null]})).await.unwrap_err();
        assert_eq!(error.code(), "sql.constraint", "{error:?}");
        let selected = select.run(value!({"parameters": [id]})).await.unwrap();
        assert_eq!(selected.get("data"), Some(&value!([{"n": (id + 1)}])));
        bulk.run(value!({"rows": [{"id": (id + 100), "day": "2024-03-01"}]})).await.unwrap();
    });
    join_all(rounds).await;
    db.execute_all(["VACUUM t", "CREATE INDEX CONCURRENTLY by_day ON t (day)"]).await;
    let rows = db.rows("SELECT day, count(*) FROM t GROUP BY day ORDER BY day", Value::Null).await;
    assert_eq!(rows, value!([["2024-02-29", 30], ["2024-03-01", 30]]));
    let error = select.run(value!({"query": "DELETE FROM t"})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "sql.read_only"));
}

mod needs_postgres {
    use super::*;

    #[tokio::test]
    async fn statements_work_with_session_pooling() {
        all_kinds_of_statements_work("session", 20).await;
    }

    #[tokio::test]
    async fn statements_work_with_transaction_pooling() {
        all_kinds_of_statements_work("transaction", 3).await;
    }

    #[tokio::test]
    async fn statement_leaves_no_state_in_a_pooled_session() {
        const STATE: &str = "SELECT concat_ws(' ', current_user, current_setting('search_path'), \
                             current_setting('client_connection_check_interval'), to_regclass('pg_temp.mine'), \
                             (SELECT count(*) FROM pg_prepared_statements), \
                             (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()))";
        let (db, pooler, _server) = pooled("transaction", 1);
        let mut client = other_client(&pooler).await;
        let mut state = async || client.fetch_one(STATE).await.unwrap().get::<String, _>(0);
        let before = state().await;
        for (query, succeeds) in [
            ("SELECT 1", true),
            ("SELECT 1 / (random() * 0)", false),
            ("SET search_path = other", true),
            ("SET ROLE pg_monitor", true),
            ("CREATE TEMP TABLE mine (id INT)", true),
            ("SELECT pg_advisory_lock(7)", true),
            ("SELECT pg_advisory_lock(7), 1 / (random() * 0)", false),
            ("DO $$ BEGIN CREATE TABLE kept (id INT); SET search_path = other; END $$", true),
            ("SELECT * FROM kept", true),
        ] {
            assert_eq!(db.sql(query, Value::Null).await.is_ok(), succeeds, "{query}");
            assert_eq!(state().await, before, "{query}");
        }
    }

    #[tokio::test]
    async fn a_statement_that_another_client_left_in_the_session_is_never_run() {
        let (db, pooler, _server) = pooled("transaction", 1);
        other_client(&pooler).await.execute("PREPARE sqlx_s_1 (int) AS SELECT -$1").await.unwrap();
        assert_eq!(db.rows("SELECT ?::int", value!([7])).await, value!([[7]]));
    }

    #[tokio::test]
    async fn a_procedure_commits_with_session_pooling() {
        let (db, _pooler, _server) = pooled("session", 5);
        let procedure = "CREATE PROCEDURE add(INOUT n INT) LANGUAGE plpgsql \
                         AS $$ BEGIN INSERT INTO t VALUES (n); COMMIT; n := n + 1; END $$";
        db.execute_all(["CREATE TABLE t (id INT)", procedure]).await;
        assert_eq!(db.rows("CALL add(?)", value!([7])).await, value!([[8]]));
        assert_eq!(db.rows("SELECT id FROM t", Value::Null).await, value!([[7]]));
    }

    #[tokio::test]
    async fn cancelled_statement_ends_through_a_pooler() {
        let (db, _pooler, _server) = pooled("transaction", 3);
        let running = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
        let until = async |count: i64| while db.rows(running, Value::Null).await != value!([[count]]) {};
        tokio::select! {
            ended = db.sql("SELECT pg_sleep(600)", Value::Null) => panic!("the statement ended before it was cancelled: {ended:?}"),
            () = until(1) => {}
        }
        tokio::time::timeout(std::time::Duration::from_secs(30), until(0)).await.unwrap();
    }

    #[tokio::test]
    async fn pooler_rejections_are_retried_unless_the_address_is_invalid() {
        let (_, pooler, _server) = pooled("transaction", 1);
        for (address, code) in [
            (pooler.address("postgres").replace(PASSWORD, "wrong"), "sql.denied"),
            (pooler.address("nowhere"), "sql.missing"),
            (pooler.address("postgres?options=-c%20geqo%3Doff"), "sql.address"),
        ] {
            let error = TestDatabase::with_secret(&address).sql("SELECT 1", Value::Null).await.unwrap_err();
            assert_eq!(error.code(), code, "{error:?}");
            assert_eq!(error.retry() == Retry::Never, code == "sql.address", "{error:?}");
        }
    }

    #[tokio::test]
    async fn a_direct_connection_keeps_a_few_prepared_statements() {
        let db = TestDatabase::postgres().await;
        for number in 0..200 {
            db.sql("SELECT ?::int", value!([number])).await.unwrap();
        }

        let query = "SELECT count(*) BETWEEN 2 AND 40 FROM pg_prepared_statements";
        assert_eq!(db.rows(query, Value::Null).await, value!([[true]]));
    }
}
