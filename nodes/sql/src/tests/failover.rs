//! Tests with servers that temporarily reject writes.

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Retry, Value, value};
use kailash_test_support::postgres::TestServer;

use super::TestDatabase;

fn assert_temporary(error: &Error) {
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.read_only"), "{error:?}");
    assert_ne!(error.retry(), Retry::Never);
}

mod needs_postgres {
    use super::*;

    #[tokio::test]
    async fn a_write_to_a_standby_may_be_retried_until_it_is_promoted() {
        let server = TestServer::start();
        let db = TestDatabase::with_secret(&server.address("postgres"));
        db.execute_all(["CREATE TABLE t (id INT)"]).await;
        ["stop", "standby", "start"].into_iter().for_each(|command| server.control(command));
        let bulk = db.bulk(value!({"table": "t", "on_conflict": "error", "rows": [{"id": 2}]}));
        assert_temporary(&db.sql("INSERT INTO t VALUES (?)", value!([1])).await.unwrap_err());
        assert_temporary(&bulk.run(value!({})).await.unwrap_err());
        assert_eq!(db.rows("SELECT count(*) FROM t", Value::Null).await, value!([[0]]));
        server.control("promote");
        db.sql("INSERT INTO t VALUES (?)", value!([1])).await.unwrap();
        bulk.run(value!({})).await.unwrap();
        assert_eq!(db.rows("SELECT id FROM t", Value::Null).await, value!([[1], [2]]));
    }

    #[tokio::test]
    async fn rejected_write_closes_all_connections_to_the_read_only_server() {
        let server = TestServer::start();
        let [db, admin] =
            ["postgres", "template1"].map(|name| TestDatabase::with_secret(&server.address(name)));
        // Only new sessions follow this setting, as only new connections follow an address that has moved.
        admin.execute_all(["ALTER DATABASE postgres SET default_transaction_read_only = on"]).await;
        for connected in join_all((0..3).map(|_| db.sql("SELECT 1", Value::Null))).await {
            connected.unwrap();
        }
        admin.execute_all(["ALTER DATABASE postgres RESET default_transaction_read_only"]).await;
        assert_temporary(&db.sql("CREATE TABLE t (id INT)", Value::Null).await.unwrap_err());
        db.execute_all(["CREATE TABLE t (id INT)"]).await;
    }
}
