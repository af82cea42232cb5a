//! Servers that take no writes for a while.

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Retry, Value, value};

use super::{Bench, server::Server};

fn assert_temporary(error: &Error) {
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "sql.read_only"), "{error:?}");
    assert_ne!(error.retry(), Retry::Never);
}

#[tokio::test]
async fn a_write_to_a_standby_may_be_retried_until_it_is_promoted() {
    let server = Server::start();
    let bench = Bench::with_secret(&server.address("postgres"));
    bench.all(["CREATE TABLE t (id INT)"]).await;
    ["stop", "standby", "start"].into_iter().for_each(|command| server.tell(command));
    let bulk = bench.bulk(value!({"table": "t", "on_conflict": "error", "rows": [{"id": 2}]}));
    assert_temporary(&bench.sql("INSERT INTO t VALUES (?)", value!([1])).await.unwrap_err());
    assert_temporary(&bulk.run(value!({})).await.unwrap_err());
    assert_eq!(bench.rows("SELECT count(*) FROM t", Value::Null).await, value!([[0]]));
    server.tell("promote");
    bench.sql("INSERT INTO t VALUES (?)", value!([1])).await.unwrap();
    bulk.run(value!({})).await.unwrap();
    assert_eq!(bench.rows("SELECT id FROM t", Value::Null).await, value!([[1], [2]]));
}

#[tokio::test]
async fn one_refused_write_closes_all_connections_to_the_read_only_server() {
    let server = Server::start();
    let [bench, admin] = ["postgres", "template1"].map(|name| Bench::with_secret(&server.address(name)));
    // Only new sessions follow this setting, as only new connections follow an address that has moved.
    admin.all(["ALTER DATABASE postgres SET default_transaction_read_only = on"]).await;
    for connected in join_all((0..3).map(|_| bench.sql("SELECT 1", Value::Null))).await {
        connected.unwrap();
    }
    admin.all(["ALTER DATABASE postgres RESET default_transaction_read_only"]).await;
    assert_temporary(&bench.sql("CREATE TABLE t (id INT)", Value::Null).await.unwrap_err());
    bench.all(["CREATE TABLE t (id INT)"]).await;
}
