//! Tests of statements and sessions in the dialect of MySQL.

mod needs_mariadb {
    use kailash_core::{Value, testing::NodeTest, value};
    use kailash_test_support::wait::Wait;

    use crate::{
        AsyncSqlDatabase,
        tests::{
            TestDatabase,
            fixture::{RowCounter, context},
            mysql::assert_blames_item,
        },
    };

    #[tokio::test]
    async fn placeholders_are_bound_outside_quotes_and_comments() {
        let db = TestDatabase::mariadb().await;
        let query = "SELECT :b, 'it\\'s :a', \"; \\\"\", :a--1 # it's :c\n, :b AS `:d` /*! , :a */";
        let rows = db.rows(query, value!({"a": 1, "b": "\\'"})).await;
        assert_eq!(rows, value!([["\\'", "it's :a", "; \"", 2, "\\'", 1]]));
    }

    #[tokio::test]
    async fn list_is_limited_by_the_placeholders_of_the_server() {
        let db = TestDatabase::mariadb().await;
        let numbers = |count: i64| value!([(Value::list((0..count).map(Value::from).collect()))]);
        assert_eq!(db.rows("SELECT 1 FROM DUAL WHERE 2000 IN (?)", numbers(2001)).await, value!([[1]]));
        assert_eq!(db.rows("SELECT 1 FROM DUAL WHERE 2 NOT IN (?)", numbers(0)).await, value!([[1]]));
        assert_blames_item(&db.sql("SELECT 1 IN (?)", numbers(65_536)).await.unwrap_err(), "sql.parameters");
    }

    #[tokio::test]
    async fn procedure_returns_one_table() {
        let db = TestDatabase::mariadb().await;
        db.execute_all([
            "CREATE PROCEDURE p(n INT) BEGIN SELECT n AS a; IF n > 1 THEN SELECT 2 AS b; END IF; END",
        ])
        .await;
        assert_eq!(db.sql("CALL p(?)", value!([1])).await.unwrap().get("data"), Some(&value!([{"a": 1}])));
        assert_blames_item(&db.sql("CALL p(?)", value!([2])).await.unwrap_err(), "sql.statement");
    }

    #[tokio::test]
    async fn statement_that_cannot_be_prepared_runs_as_text() {
        let db = TestDatabase::mariadb().await;
        let query = "EXECUTE IMMEDIATE 'SELECT -7, 1.5e0, TRUE, DATE \"2026-03-02\"'";
        assert_eq!(db.rows(query, Value::Null).await, value!([[-7, 1.5, 1, "2026-03-02"]]));
    }

    #[tokio::test]
    async fn node_of_the_sdk_reports_mysql_and_knows_its_comments() {
        let db = TestDatabase::mariadb().await;
        let node =
            NodeTest::new::<AsyncSqlDatabase>(db.config(value!({"database_type": "mysql"})), &db.services);
        let node = node.unwrap();

        let query = "SELECT DATE_FORMAT(%s, '%i:%s') AS t LIMIT %s";
        let outputs = node.run(value!({"query": query, "params": ["2026-03-02 10:20:30", 1]})).await.unwrap();
        let result = outputs.get("result").unwrap();
        assert_eq!(result.get("data"), Some(&value!([{"t": "20:30"}])));
        assert_eq!(result.get("database_type"), Some(&value!("mysql")));

        for query in ["# select\nDROP TABLE t", "/*!50000 DROP TABLE t */", "RENAME TABLE t TO u"] {
            assert_blames_item(&node.run(value!({"query": query})).await.unwrap_err(), "sql.admin");
        }
    }

    #[tokio::test]
    async fn read_only_mode_holds_for_its_node_alone() {
        let db = TestDatabase::mariadb().await;
        db.execute_all(["CREATE TABLE t (id INT)"]).await;
        let reader = db.node(value!({"read_only": true}));
        for query in [
            "SET SESSION TRANSACTION READ WRITE",
            "/*! SET STATEMENT tx_read_only = 0 FOR */ INSERT INTO t VALUES (1)",
            "EXECUTE IMMEDIATE 'SET STATEMENT tx_read_only = 0 FOR INSERT INTO t VALUES (1)'",
            "TRUNCATE t",
        ] {
            assert_blames_item(&reader.run(value!({"query": query})).await.unwrap_err(), "sql.read_only");
        }

        let hidden = "/*M!999999 SELECT */ SET STATEMENT tx_read_only = 0 FOR INSERT INTO t VALUES (1)";
        assert_blames_item(&reader.run(value!({"query": hidden})).await.unwrap_err(), "sql.statement");

        // Both nodes use the same connection.
        reader.run(value!({"query": "SELECT 1"})).await.unwrap();
        db.sql("INSERT INTO t VALUES (2)", Value::Null).await.unwrap();
        assert_eq!(db.rows("SELECT id FROM t", Value::Null).await, value!([[2]]));
    }

    #[tokio::test]
    async fn session_changes_do_not_leak_to_the_next_statement() {
        let db = TestDatabase::mariadb().await;
        for query in ["SET autocommit = 0", "SELECT @a := 1", "USE mysql"] {
            db.sql(query, Value::Null).await.unwrap();
            let rows =
                db.rows("SELECT @@autocommit + 1, ifnull(@a, 2) + 0 = 2, database() = 'mysql'", Value::Null);
            assert_eq!(rows.await, value!([[2, 1, 0]]), "{query}");
        }
    }

    #[tokio::test]
    async fn local_file_is_never_sent() {
        let db = TestDatabase::mariadb().await;
        db.execute_all(["CREATE TABLE t (line TEXT)"]).await;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "private").unwrap();

        let query = format!("LOAD DATA LOCAL INFILE '{}' INTO TABLE t", file.path().display());
        assert_blames_item(&db.sql(&query, Value::Null).await.unwrap_err(), "sql.denied");
        assert_eq!(db.rows("SELECT * FROM t", Value::Null).await, value!([]));
    }

    #[tokio::test]
    async fn cancelled_statement_ends_on_the_server_and_changes_nothing() {
        let db = TestDatabase::mariadb().await;
        db.execute_all(["CREATE TABLE t (id INT PRIMARY KEY, n INT)", "INSERT INTO t VALUES (1, 0)"]).await;
        let mut holder = db.stage(value!({"table": "t", "key_columns": ["id"], "batch_size": 1}));
        let cx = context();
        let mut out = RowCounter::default();
        holder.process(0, vec![value!({"id": 1, "n": 1}).into()], &cx, &mut out).await.unwrap();

        let locked = db.sql("SELECT id FROM t FOR UPDATE NOWAIT", Value::Null).await.unwrap_err();
        assert_eq!(locked.code(), "sql.busy");

        let running =
            "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'UPDATE t%' AND db = database()";
        let is_running = async || db.rows(running, Value::Null).await != value!([]);
        tokio::select! {
            ended = db.sql("UPDATE t SET n = 2", Value::Null) => panic!("the row was not locked: {ended:?}"),
            () = Wait::new("the start of the statement").until(&is_running) => {}
        }
        // Without a kill, the statement would wait for the lock for 50 seconds.
        let end = Wait::new("the end of the statement").within(std::time::Duration::from_secs(40));
        end.until(async || !is_running().await).await;

        drop(holder);
        assert_eq!(db.rows("SELECT n FROM t FOR UPDATE", Value::Null).await, value!([[0]]));
    }
}
