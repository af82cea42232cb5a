//! Tests with MariaDB servers that have unusual settings, refuse the login, or fail.

mod needs_mariadb {
    use kailash_core::{Retry, Value, value};
    use kailash_test_support::{
        certificates,
        mariadb::{DATABASE, MariaDbServer, PASSWORD},
        wait::Wait,
    };

    use crate::tests::{
        TestDatabase,
        mysql::{assert_blames_item, assert_keeps_items},
    };

    const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, text LONGTEXT)";

    fn database_on(server: &MariaDbServer) -> TestDatabase {
        TestDatabase::with_secret(&server.address(DATABASE))
    }

    #[tokio::test]
    async fn refused_login_keeps_the_items_and_shows_no_password() {
        let server = MariaDbServer::shared();
        let address = server.address(DATABASE);
        for (address, code) in [
            (address.replace(PASSWORD, "wrong-hunter3"), "sql.denied"),
            (server.address("nowhere"), "sql.missing"),
            (format!("{address}?ssl-mode=required"), "sql.tls"),
            (format!("{address}?timezone=Europe/Berlin"), "sql.connect"),
        ] {
            let error = TestDatabase::with_secret(&address).sql("SELECT 1", Value::Null).await.unwrap_err();
            assert_keeps_items(&error, code);
            assert!(error.place().unwrap().starts_with("mysql://127.0.0.1:"), "{error:?}");
            assert!(error.hint().is_some(), "{error:?}");
            assert!(!format!("{error:?} {error:#?}").contains("hunter"), "{error:?}");
        }
    }

    #[tokio::test]
    async fn missing_grant_and_read_only_server_keep_the_items() {
        let server = MariaDbServer::start();
        let admin = database_on(&server);
        admin.execute_all([TABLE, "CREATE USER app IDENTIFIED BY 'a@b/c'", "GRANT SELECT ON t TO app"]).await;
        let app =
            TestDatabase::with_secret(&format!("mysql://app:a%40b%2Fc@127.0.0.1:{}/{DATABASE}", server.port));
        let node = app.bulk(value!({"table": "t", "key_columns": ["id"]}));
        let write = async || node.run(value!({"rows": [{"id": 1, "text": "a"}]})).await;
        assert_keeps_items(&write().await.unwrap_err(), "sql.denied");

        admin.execute_all(["GRANT INSERT, UPDATE ON t TO app", "SET GLOBAL read_only = 1"]).await;
        assert_keeps_items(&write().await.unwrap_err(), "sql.read_only");

        admin.execute_all(["SET GLOBAL read_only = 0"]).await;
        write().await.unwrap();
    }

    #[tokio::test]
    async fn node_reconnects_after_a_crash_and_a_shutdown() {
        let server = MariaDbServer::start();
        let db = database_on(&server);
        db.execute_all([TABLE]).await;
        let node = db.bulk(value!({"table": "t", "key_columns": ["id"]}));
        let write = async |id: usize| node.run(value!({"rows": [{"id": id}]})).await;
        write(0).await.unwrap();

        for (id, end) in (1..).zip([MariaDbServer::kill, MariaDbServer::stop]) {
            end(&server);
            assert_keeps_items(&write(id).await.unwrap_err(), "sql.connect");
            server.restart();
            write(id).await.unwrap();
        }
        assert_eq!(db.rows("SELECT id FROM t ORDER BY id", Value::Null).await, value!([[0], [1], [2]]));
    }

    #[tokio::test]
    async fn killed_statement_is_in_doubt_unless_read_only() {
        let db = TestDatabase::mariadb().await;
        let sleeper =
            "SELECT id FROM information_schema.processlist WHERE state = 'User sleep' AND db = database()";
        for read_only in [false, true] {
            let node = db.node(value!({"read_only": read_only, "query": "SELECT sleep(600)"}));
            let kill = async {
                let sleepers = async || db.rows(sleeper, Value::Null).await;
                let rows = Wait::new("the statement").value(sleepers, |rows| *rows != value!([])).await;
                let id = rows.as_list().unwrap()[0].as_list().unwrap()[0].as_i64().unwrap();
                db.execute_all([&format!("KILL {id}")]).await;
                Wait::new("its end").value(sleepers, |rows| *rows == value!([])).await;
            };

            let error = tokio::join!(node.run(value!({})), kill).0.unwrap_err();
            assert_eq!(error.code(), "sql.io", "{error:?}");
            assert_eq!(error.retry() == Retry::Never, !read_only);
        }
    }

    #[tokio::test]
    async fn connection_that_the_server_closed_while_idle_is_replaced() {
        let server = MariaDbServer::with_options(&["--wait-timeout=1"]);
        let db = database_on(&server);
        let watcher = database_on(&server);
        db.execute_all([TABLE]).await;

        let sessions = "SELECT count(*) FROM information_schema.processlist WHERE user = 'kailash'";
        let count = async || watcher.rows(sessions, Value::Null).await;
        Wait::new("the timeout").every_ms(100).value(count, |rows| *rows == value!([[1]])).await;
        db.sql("INSERT INTO t (id) VALUES (1)", Value::Null).await.unwrap();
    }

    #[tokio::test]
    async fn lax_settings_of_the_server_lose_no_data() {
        let server = MariaDbServer::with_options(&[
            "--sql-mode=",
            "--autocommit=0",
            "--completion-type=CHAIN",
            "--default-time-zone=+05:00",
            "--character-set-server=latin1",
        ]);
        let db = database_on(&server);
        db.execute_all(["CREATE TABLE t (name VARCHAR(2), at TIMESTAMP NULL)"]).await;
        assert_blames_item(
            &db.sql("INSERT INTO t (name) VALUES (?)", value!(["abc"])).await.unwrap_err(),
            "sql.value",
        );

        let bulk = db.bulk(value!({"table": "t", "on_conflict": "error"}));
        bulk.run(value!({"rows": [{"name": "a"}]})).await.unwrap();
        db.sql("UPDATE t SET name = ?, at = ?", value!(["🌡", "1970-01-02T00:00:00Z"])).await.unwrap();

        let rows = database_on(&server).rows("SELECT name, UNIX_TIMESTAMP(at) FROM t", Value::Null).await;
        assert_eq!(rows, value!([["🌡", 86_400]]));
    }

    #[tokio::test]
    async fn batch_is_split_at_the_packet_limit_and_only_a_larger_row_fails() {
        let server = MariaDbServer::with_options(&["--max-allowed-packet=65536"]);
        let db = database_on(&server);
        db.execute_all([TABLE]).await;
        let node = db.bulk(value!({"table": "t", "key_columns": ["id"]}));
        let row = |id: i64, bytes: usize| value!({"id": id, "text": ("x".repeat(bytes))});

        let rows: Vec<Value> = (1..=9).map(|id| row(id, 30_000)).chain([row(10, 65_400)]).collect();
        assert_eq!(node.run(value!({"rows": rows})).await.unwrap().get("rows_written"), Some(&value!(10)));

        let error = node.run(value!({"rows": [(row(1, 1)), (row(2, 65_536))]})).await.unwrap_err();
        assert_blames_item(&error, "sql.limit");
        assert_eq!(error.place(), Some("row 2"));

        let error = db.sql("SELECT ?", value!([("x".repeat(65_536))])).await.unwrap_err();
        assert_blames_item(&error, "sql.limit");
    }

    #[tokio::test]
    async fn certificate_is_verified_as_the_address_demands() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str| folder.path().join(name).display().to_string();
        for authority in ["ca", "other"] {
            certificates::authority(folder.path(), authority);
        }
        certificates::signed_certificate(folder.path(), "ca", "db", "DNS:localhost", 2);
        let server = MariaDbServer::with_options(&[
            &format!("--ssl-cert={}", file("db.pem")),
            &format!("--ssl-key={}", file("db.key")),
            "--require-secure-transport",
        ]);
        let connect = async |host: &str, options: &str| {
            let address = format!("{}?{options}", server.address(DATABASE).replace("127.0.0.1", host));
            TestDatabase::with_secret(&address).sql("SELECT 1", Value::Null).await
        };
        let identity = format!("ssl-mode=verify_identity&ssl-ca={}", file("ca.pem"));

        connect("127.0.0.1", "").await.unwrap();
        connect("127.0.0.1", &format!("ssl-ca={}", file("ca.pem"))).await.unwrap();
        connect("localhost", &identity).await.unwrap();
        connect("localhost", &format!("socket={}", server.socket.display())).await.unwrap();

        for options in [identity, format!("ssl-ca={}", file("other.pem"))] {
            assert_keeps_items(&connect("127.0.0.1", &options).await.unwrap_err(), "sql.tls");
        }
        assert!(connect("127.0.0.1", "ssl-mode=disabled").await.is_err());
    }
}
