//! Tests of the date style and the time zone of a server.

mod needs_postgres {
    use kailash_core::value;
    use kailash_test_support::{
        pgbouncer::PgBouncer,
        postgres::{PASSWORD, TestServer},
    };

    use crate::tests::TestDatabase;

    #[tokio::test]
    async fn dates_are_read_as_in_psql_and_returned_as_iso_8601() {
        let server = TestServer::start();
        let admin = server.address("postgres");
        let create = format!("CREATE ROLE app LOGIN PASSWORD '{PASSWORD}' CONNECTION LIMIT 1");
        let setup = [
            "ALTER SYSTEM SET timezone = 'Europe/Vienna'",
            "ALTER DATABASE postgres SET datestyle = 'German'",
            "ALTER ROLE kailash SET timezone = 'Asia/Tokyo'",
            create.as_str(),
        ];
        TestDatabase::with_secret(&admin).execute_all(setup).await;
        server.control("stop");
        server.control("start");
        let pooler = PgBouncer::start(&server, "transaction", 1);
        for (address, instant) in [
            (server.address("postgres?user=app"), "2026-03-02T11:00:00Z"),
            (admin, "2026-03-02T03:00:00Z"),
            (pooler.address("postgres"), "2026-03-02T03:00:00Z"),
            (server.address("postgres?options=-c%20timezone%3DAsia/Dubai"), "2026-03-02T08:00:00Z"),
        ] {
            let db = TestDatabase::with_secret(&address);
            let rows =
                db.rows("SELECT ?::date, '02.03.2026 12:00'::timestamptz", value!(["02.03.2026"])).await;
            assert_eq!(rows, value!([["2026-03-02", instant]]), "{address}");
        }
    }
}
