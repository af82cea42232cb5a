//! Tests that values round-trip through the databases.

use kailash_core::{Value, value};

use super::{TestDatabase, all_databases};

#[tokio::test]
async fn sqlite_stores_lists_as_json_and_rejects_unrepresentable_numbers() {
    let db = TestDatabase::sqlite();
    db.execute_all(["CREATE TABLE t (x)"]).await;
    db.sql("INSERT INTO t VALUES (?)", value!([{"a": [1]}])).await.unwrap();
    assert_eq!(db.rows("SELECT x FROM t", Value::Null).await, value!([["{\"a\":[1]}"]]));
    assert_eq!(db.rows("SELECT json_extract(x, '$.a[0]') FROM t", Value::Null).await, value!([[1]]));
    for value in [value!(f64::NAN), value!(u64::MAX)] {
        let error = db.sql("INSERT INTO t VALUES (?)", value!([value])).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("sql.parameters", Some("parameter 1")));
    }
    let rows = db.rows("SELECT CAST(x'ff41' AS TEXT), typeof(1.0), 1.0", Value::Null).await;
    assert_eq!(rows, value!([[(Value::bytes(vec![0xff_u8, 0x41])), "real", 1.0]]));
}

mod needs_database_servers {
    use super::*;

    #[tokio::test]
    async fn common_values_round_trip() {
        for db in all_databases().await {
            let bytes = db.choose("BLOB", "BYTEA", "LONGBLOB");
            let create = format!(
                "CREATE TABLE t (i BIGINT, f DOUBLE PRECISION, s TEXT, b BOOLEAN, x {bytes}, n INTEGER)"
            );
            db.execute_all([create.as_str()]).await;
            let blob = Value::bytes(vec![0_u8, 1, 255]);
            for row in [
                value!([(i64::MAX), 0.1, "käse\n'\"", true, (blob.clone()), null]),
                value!([(i64::MIN), (-1.5e300), "", false, (Value::bytes(Vec::new())), 7]),
            ] {
                db.sql("DELETE FROM t", Value::Null).await.unwrap();
                db.sql("INSERT INTO t VALUES (?, ?, ?, ?, ?, ?)", row.clone()).await.unwrap();
                assert_eq!(db.rows("SELECT * FROM t", Value::Null).await, Value::list(vec![row]));
            }
        }
    }

    #[tokio::test]
    async fn large_blob_round_trips() {
        for db in all_databases().await {
            let bytes = db.choose("BLOB", "BYTEA", "LONGBLOB");
            db.execute_all([format!("CREATE TABLE t (x {bytes})").as_str()]).await;
            let blob: Vec<u8> = (0..3_000_000_u32).map(|n| (n % 251) as u8).collect();
            let blob = Value::bytes(blob);
            db.sql("INSERT INTO t VALUES (?)", value!([(blob.clone())])).await.unwrap();
            assert_eq!(db.rows("SELECT x FROM t", Value::Null).await, value!([[blob]]));
        }
    }

    /// Each case lists the column type, the input and the expected output.
    #[tokio::test]
    async fn postgres_types_round_trip() {
        let db = TestDatabase::postgres().await;
        db.execute_all([
            "CREATE TYPE mood AS ENUM ('sad', 'so \"so\"')",
            "CREATE DOMAIN document AS jsonb",
            "CREATE DOMAIN small AS int CHECK (VALUE < 9)",
        ])
        .await;
        let id = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6";
        for (type_name, input, expected) in [
            ("int2", value!(-3), value!(-3)),
            ("int4", value!("42"), value!(42)),
            ("int8", value!(7.0), value!(7)),
            ("float4", value!(0.1), value!(0.1)),
            ("float8", value!(3), value!(3.0)),
            ("bool", value!("yes"), value!(true)),
            ("text", value!(5), value!("5")),
            ("varchar(3)", value!("abc"), value!("abc")),
            ("char(3)", value!("a"), value!("a  ")),
            ("\"char\"", value!("a"), value!("a")),
            ("name", value!("a"), value!("a")),
            ("bytea", (Value::bytes(vec![0_u8, 200])), (Value::bytes(vec![0_u8, 200]))),
            ("numeric", value!("12345678901234567890.0012300"), value!("12345678901234567890.0012300")),
            ("numeric", value!(-17), value!("-17")),
            ("numeric[]", value!([1, 2.5]), value!(["1", "2.5"])),
            ("numeric(10,2)", value!(1.5), value!("1.50")),
            ("numeric", value!("123456789012345678901234567890"), value!("123456789012345678901234567890")),
            ("date", value!("2024-02-29"), value!("2024-02-29")),
            ("time", value!("23:59:59.25"), value!("23:59:59.25")),
            ("timetz", value!("12:00:00+02"), value!("12:00:00+02:00")),
            ("timestamp", value!("1969-12-31 23:00:00.5"), value!("1969-12-31T23:00:00.5")),
            ("timestamptz", value!("2024-05-01T12:00:00+02:00"), value!("2024-05-01T10:00:00Z")),
            ("timestamptz", value!("infinity"), value!("infinity")),
            ("interval", value!("1 year 2 days 3.5 seconds"), value!("P1Y2DT3.5S")),
            ("uuid", value!(id), value!(id)),
            ("inet", value!("10.0.0.1/8"), value!("10.0.0.1/8")),
            ("cidr", value!("2001:db8::/32"), value!("2001:db8::/32")),
            ("json", value!({"a": [1, null]}), value!({"a": [1, null]})),
            ("jsonb", value!([1, {"b": "x"}]), value!([1, {"b": "x"}])),
            ("jsonb", value!("{\"a\": 1}"), value!({"a": 1})),
            ("jsonb", value!("\"quoted\""), value!("quoted")),
            ("jsonb", value!("hello"), value!("hello")),
            ("jsonb", value!("123"), value!("123")),
            ("jsonb", value!("[INFO] up"), value!("[INFO] up")),
            ("json", value!("true"), value!("true")),
            ("json", value!(""), value!("")),
            ("json", value!(123), value!(123)),
            ("document", value!("null"), value!("null")),
            ("jsonb[]", value!(["a \"b\"", "1", 1]), value!(["a \"b\"", "1", 1])),
            ("bit(10)", value!("1010000011"), value!("1010000011")),
            ("bit(2)[]", value!(["10", "01"]), value!(["10", "01"])),
            ("varbit", value!(""), value!("")),
            ("\"char\"[]", value!(["a"]), value!(["a"])),
            ("int4[]", value!([1, null, 3]), value!([1, null, 3])),
            ("text[]", value!(["a,b", "\"}", null, ""]), value!(["a,b", "\"}", null, ""])),
            ("int4[]", value!([[1, 2], [3, 4]]), value!([[1, 2], [3, 4]])),
            ("timestamptz[]", value!(["2024-01-01T00:00:00Z"]), value!(["2024-01-01T00:00:00Z"])),
            ("jsonb[]", value!([{"a": "\"q\""}, [1]]), value!([{"a": "\"q\""}, [1]])),
            ("text[]", value!([]), value!([])),
            ("mood", value!("so \"so\""), value!("so \"so\"")),
            ("mood[]", value!(["sad"]), value!(["sad"])),
            ("small", value!(8), value!(8)),
            ("xml", value!("<a/>"), value!("<a/>")),
        ] {
            db.execute_all(["DROP TABLE IF EXISTS t", format!("CREATE TABLE t (x {type_name})").as_str()])
                .await;
            db.sql("INSERT INTO t VALUES (?)", value!([(input.clone())])).await.unwrap();
            assert_eq!(
                db.rows("SELECT x FROM t", Value::Null).await,
                value!([[(expected.clone())]]),
                "{type_name}"
            );
            let bulk = db.bulk(value!({"table": "t", "on_conflict": "error"}));
            bulk.run(value!({"rows": [{"x": (input.clone())}, {"x": null}]})).await.unwrap();
            let rows = db.rows("SELECT x FROM t", Value::Null).await;
            assert_eq!(rows, value!([[(expected.clone())], [expected], [null]]), "{type_name}");
        }
    }

    #[tokio::test]
    async fn value_gets_the_type_that_another_client_has_just_given_its_column() {
        let db = TestDatabase::postgres().await;
        for (before, after, input, expected) in [
            ("timestamp", "timestamptz", value!("2024-05-01T12:00:00+02:00"), value!("2024-05-01T10:00:00Z")),
            ("date", "timestamp", value!("2024-05-01T12:00:00"), value!("2024-05-01T12:00:00")),
            ("float4", "float8", value!(0.123_456_789_012), value!(0.123_456_789_012)),
            ("int4", "text", value!("007"), value!("007")),
            ("float8", "int8", value!(7), value!(7)),
        ] {
            let bulk = db.bulk(value!({"table": "t", "on_conflict": "error"}));
            let write = async || {
                db.sql("INSERT INTO t VALUES (?)", value!([(input.clone())])).await.unwrap();
                bulk.run(value!({"rows": [{"x": (input.clone())}]})).await.unwrap();
            };
            db.execute_all(["DROP TABLE IF EXISTS t", &format!("CREATE TABLE t (x {before})")]).await;
            write().await;

            db.execute_elsewhere(["DELETE FROM t", &format!("ALTER TABLE t ALTER x TYPE {after}")]).await;
            write().await;

            let rows = db.rows(&format!("SELECT x::{after} FROM t"), Value::Null).await;
            assert_eq!(rows, value!([[(expected.clone())], [expected]]), "{after}");
        }
    }

    #[tokio::test]
    async fn parameters_are_never_truncated_to_their_type() {
        let db = TestDatabase::postgres().await;
        db.execute_all([
            "CREATE DOMAIN code AS varchar(3)",
            "CREATE TABLE t (flags bit(4), code code)",
            "INSERT INTO t VALUES (B'1010', 'a'), (B'1000', 'b')",
        ])
        .await;
        assert_eq!(db.rows("SELECT code FROM t WHERE flags = ?", value!(["1010"])).await, value!([["a"]]));
        for row in [value!(["10101", "c"]), value!(["1010", "too long"])] {
            let error = db.sql("INSERT INTO t VALUES (?, ?)", row).await.unwrap_err();
            assert_eq!(error.code(), "sql.value", "{error:?}");
        }
    }

    #[tokio::test]
    async fn a_cast_decides_whether_text_is_parsed_as_json() {
        let db = TestDatabase::postgres().await;
        let rows = db.rows("SELECT ?::text::jsonb, to_jsonb(?::text)", value!(["123", "[1]"])).await;
        assert_eq!(rows, value!([[123, "[1]"]]));
    }

    #[tokio::test]
    async fn json_keeps_the_last_value_of_a_key_and_all_digits_of_an_id() {
        let db = TestDatabase::postgres().await;
        let query = r#"SELECT '{"a": 1, "a": 2}'::json, '[123456789012345678901234]'::jsonb"#;
        assert_eq!(db.rows(query, Value::Null).await, value!([[{"a": 2}, ["123456789012345678901234"]]]));
    }

    #[tokio::test]
    async fn infinities_round_trip_through_postgres() {
        let db = TestDatabase::postgres().await;
        let rows =
            db.rows("SELECT ?::float8, ?::numeric", value!([(f64::INFINITY), (f64::NEG_INFINITY)])).await;
        assert_eq!(rows, value!([[(f64::INFINITY), "-Infinity"]]));
    }

    #[tokio::test]
    async fn unsupported_type_is_reported_and_readable_as_text() {
        let db = TestDatabase::postgres().await;
        let error = db.sql("SELECT point(1, 2) AS here", Value::Null).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("sql.type", Some("column here")));
        assert_eq!(db.rows("SELECT point(1, 2)::text", Value::Null).await, value!([["(1,2)"]]));
    }
}
