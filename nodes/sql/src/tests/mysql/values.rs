//! Tests that values keep their meaning on the way to and from MariaDB.

mod needs_mariadb {
    use kailash_core::{Value, value};

    use crate::tests::{TestDatabase, mysql::assert_blames_item};

    /// Each case lists the column type, the input and the expected output.
    #[tokio::test]
    async fn values_round_trip_through_a_statement_and_an_upsert() {
        let bytes = Value::bytes(b"ab".to_vec());
        let cases = [
            ("BIGINT UNSIGNED", value!(u64::MAX), value!(u64::MAX)),
            ("BIGINT", value!("-9223372036854775807"), value!(-i64::MAX)),
            ("BIGINT", value!("9007199254740993.00"), value!(9_007_199_254_740_993_i64)),
            ("DATE", value!("20260302"), value!("2026-03-02")),
            ("TIME", value!("23:59:59.9"), value!("23:59:59")),
            ("INT UNSIGNED", value!(4_000_000_000_u32), value!(4_000_000_000_u32)),
            ("MEDIUMINT", value!(-8_388_608), value!(-8_388_608)),
            ("TINYINT(1) UNSIGNED", value!(200), value!(200)),
            ("BOOLEAN", value!("TRUE"), value!(true)),
            ("BOOLEAN", value!(-1), value!(-1)),
            ("DECIMAL(30, 4)", value!("12345678901234567890123.45"), value!("12345678901234567890123.4500")),
            ("DECIMAL(5, 2) UNSIGNED", value!(0.1), value!("0.10")),
            ("FLOAT", value!(0.1), value!(0.1)),
            ("DOUBLE UNSIGNED", value!(" 1.5"), value!(1.5)),
            ("BIT(1)", value!(true), value!(1)),
            ("BIT(12)", value!("258"), value!(258)),
            ("BIT(64)", value!(u64::MAX), value!(u64::MAX)),
            ("YEAR", value!(2026), value!(2026)),
            ("DATE", value!("2026-03-02T00:30:00+02:00"), value!("2026-03-02")),
            ("DATETIME", value!("2026-03-02"), value!("2026-03-02T00:00:00")),
            ("DATETIME(3)", value!("2026-03-02T10:00:00.25+02:00"), value!("2026-03-02T08:00:00.25")),
            (
                "TIMESTAMP(6) NULL",
                value!("2026-03-02T10:00:00.123456789Z"),
                value!("2026-03-02T10:00:00.123456Z"),
            ),
            ("TIME", value!("00:00:00"), value!("00:00:00")),
            ("TIME(1)", value!("-837:59:50.5"), value!("-837:59:50.5")),
            ("ENUM('1', '0')", value!(0), value!("0")),
            ("SET('a', 'b')", value!("b,a"), value!("a,b")),
            ("TEXT", value!("2026-03-02T10:00:00Z"), value!("2026-03-02T10:00:00Z")),
            ("TEXT", value!("🌡 \\ ' \0"), value!("🌡 \\ ' \0")),
            ("VARCHAR(9) COLLATE utf8mb4_bin", value!("Öl"), value!("Öl")),
            ("VARCHAR(9) CHARACTER SET latin1", value!("20 °C €"), value!("20 °C €")),
            ("VARBINARY(9)", bytes.clone(), bytes),
        ];
        let db = TestDatabase::mariadb().await;
        let columns: Vec<_> =
            cases.iter().enumerate().map(|(index, case)| format!("c{index} {}", case.0)).collect();
        db.execute_all([&format!("CREATE TABLE t ({})", columns.join(", "))]).await;

        let bulk = db.bulk(value!({"table": "t", "on_conflict": "error"}));
        for (index, (declared, input, expected)) in cases.into_iter().enumerate() {
            let column = format!("c{index}");
            db.sql(&format!("INSERT INTO t ({column}) VALUES (?)"), value!([(input.clone())])).await.unwrap();
            let row = kailash_core::Map::from_iter([(column.as_str().into(), input)]);
            bulk.run(value!({"rows": [(Value::from(row))]})).await.unwrap();

            let rows =
                db.rows(&format!("SELECT {column} FROM t WHERE {column} IS NOT NULL"), Value::Null).await;
            assert_eq!(rows, value!([[(expected.clone())], [expected]]), "{declared}");
        }
    }

    #[tokio::test]
    async fn value_that_would_change_is_a_fault_of_the_item() {
        let db = TestDatabase::mariadb().await;
        db.execute_all([
            "CREATE TABLE t (n TINYINT UNSIGNED, x DOUBLE, day DATE, name VARCHAR(3) CHARACTER SET latin1, \
             big BIGINT, span TIME)",
        ])
        .await;

        for (column, input) in [
            ("n", value!(-1)),
            ("n", value!(1.5)),
            ("n", value!("1.5")),
            ("x", value!("1,250")),
            ("x", value!(f64::NAN)),
            ("day", value!("02.03.26")),
            ("day", value!("2026-02-30")),
            ("day", value!(1_701_011_200)),
            ("day", value!("020326")),
            ("span", value!(3600)),
            ("span", value!("3600")),
            ("big", value!("9007199254740993.5")),
            ("t.n", value!(1.5)),
            ("name", value!("four")),
            ("name", value!("🌡")),
        ] {
            let outcome = db.sql(&format!("INSERT INTO t SET {column} = ?"), value!([input])).await;
            assert_blames_item(&outcome.unwrap_err(), "sql.value");
        }
    }

    #[tokio::test]
    async fn zero_date_is_null_and_a_partial_one_is_text() {
        let db = TestDatabase::mariadb().await;
        db.execute_all([
            "CREATE TABLE t (a DATE, b DATETIME, c TIMESTAMP NULL, d DATE)",
            "INSERT IGNORE INTO t VALUES ('0000-00-00', '0000-00-00', '0000-00-00', '2026-03-00')",
        ])
        .await;
        assert_eq!(db.rows("SELECT * FROM t", Value::Null).await, value!([[null, null, null, "2026-03-00"]]));
    }

    #[tokio::test]
    async fn map_is_stored_as_json() {
        let db = TestDatabase::mariadb().await;
        db.execute_all(["CREATE TABLE t (j JSON)"]).await;
        db.sql("INSERT INTO t VALUES (?)", value!([{"a": [1, "ü"]}])).await.unwrap();

        // In MariaDB, `JSON` is a kind of text.
        assert_eq!(db.rows("SELECT j FROM t", Value::Null).await, value!([[r#"{"a":[1,"ü"]}"#]]));
    }

    #[tokio::test]
    async fn session_has_the_time_zone_of_the_address() {
        let db = TestDatabase::mariadb_with("?timezone=+02:00").await;
        db.execute_all(["CREATE TABLE t (at TIMESTAMP NULL, local DATETIME)"]).await;
        db.sql("INSERT INTO t VALUES (:at, :at)", value!({"at": "1970-01-02T00:00:00Z"})).await.unwrap();

        let rows = db.rows("SELECT at, local, UNIX_TIMESTAMP(at) FROM t", Value::Null).await;
        assert_eq!(rows, value!([["1970-01-02T00:00:00Z", "1970-01-02T02:00:00", 86_400]]));
    }

    #[tokio::test]
    async fn parameter_is_compared_as_the_type_of_its_column() {
        let db = TestDatabase::mariadb().await;
        let noon = "2026-03-02T14:00:00+02:00";
        db.execute_all([
            "CREATE TABLE Log (id INT, at DATETIME, note TEXT)",
            &format!(
                "INSERT INTO Log VALUES (0, '2026-03-02 11:00', 'a'), (1, '2026-03-02 13:00', '{noon}')"
            ),
        ])
        .await;

        for (condition, parameter, expected) in [
            ("l.at > ?", value!(noon), value!([[1]])),
            ("? > at", value!(noon), value!([[0]])),
            ("at + INTERVAL 1 HOUR = CAST(? AS DATETIME)", value!(noon), value!([[0]])),
            ("note = ?", value!(noon), value!([[1]])),
            ("note = ?", value!(0), value!([])),
            ("note IN (?)", value!([false, 0]), value!([])),
        ] {
            let query = format!("SELECT id FROM Log l WHERE {condition}");
            assert_eq!(db.rows(&query, value!([parameter])).await, expected, "{condition}");
        }

        let error = db.sql("DELETE FROM Log WHERE id = ?", value!(["none"])).await.unwrap_err();
        assert_blames_item(&error, "sql.value");
        assert_eq!(db.rows("SELECT ?", value!([noon])).await, value!([[noon]]));
    }
}
