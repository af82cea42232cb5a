//! The database: failures, retention, its version and its files.

use kailash_core::{ErrorKind, Retry};
use kailash_host_devices::{
    hub::{EventQuery, ResultQuery},
    uplink::RecordContent,
};
use kailash_test_support::postgres::TestServer;

use crate::tests::hub::{
    simulated_device::{SimulatedDevice, record},
    support::{Backend, HubScenario, code},
};

on_both_databases!(
    failed_transaction_stores_and_acknowledges_nothing,
    damaged_record_is_reported_in_its_place,
    retention_follows_the_clock_of_the_hub,
    database_of_a_later_release_is_refused,
);

async fn failed_transaction_stores_and_acknowledges_nothing(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    device.run(0..5);
    device.log.push(record(5, RecordContent::Alert("hot".into())));
    // The transaction fails after it has inserted the results.
    hub.sql("ALTER TABLE hub_events RENAME TO moved").await;
    let error = device.send(&hub, 0..6).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "hub.storage"));
    assert!(matches!(error.retry(), Retry::After(_)) && !error.message().contains("hub_events"));
    assert!(hub.numbers("pi").await.is_empty());
    assert_eq!(device.send(&hub, 0..0).await.unwrap().position, device.position(0));

    hub.sql("ALTER TABLE moved RENAME TO hub_events").await;
    assert!(device.send(&hub, 0..6).await.unwrap().is_accepted);
    assert_eq!(hub.numbers("pi").await, [0, 1, 2, 3, 4]);
}

async fn damaged_record_is_reported_in_its_place(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    device.run(0..2);
    device.log.extend([2, 3].map(|number| record(number, RecordContent::Alert("hot".into()))));
    device.send(&hub, 0..4).await.unwrap();
    for table in ["hub_results", "hub_events"] {
        hub.sql(&format!("UPDATE {table} SET record = id WHERE seq = (SELECT MAX(seq) FROM {table})")).await;
    }
    let results = hub.results(&ResultQuery::default()).await.unwrap().results;
    let codes: Vec<_> = results.iter().map(|result| Some(result.error.as_ref()?.code.as_str())).collect();
    assert_eq!(codes, [Some("result.unreadable"), None]);
    assert_eq!(results[0].pipeline, "cold-room");
    let events = hub.events("pi", &EventQuery::default()).await.unwrap().events;
    assert!(events[0].content.get("error").is_some());
    assert_eq!(events[1].content.as_str(), Some("hot"));
}

async fn retention_follows_the_clock_of_the_hub(backend: Backend) {
    let hub = HubScenario::start(backend, &["devices.keep_days=30"]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    device.run(0..5000);
    device.log.insert(10, record(9999, RecordContent::Alert("old".into())));
    let age = async |days: i64| {
        for table in ["hub_results", "hub_events"] {
            hub.sql(&format!("UPDATE {table} SET received_ms = received_ms - ({})", days * 86_400_000)).await;
        }
    };
    // The first result arrives while the hub's clock is a year ahead.
    device.send(&hub, 0..1).await.unwrap();
    age(-365).await;
    device.send(&hub, 1..4991).await.unwrap();
    age(2).await;
    device.send(&hub, 4991..5001).await.unwrap();
    age(29).await;
    hub.enforce_retention().await.unwrap();
    assert_eq!(hub.numbers("pi").await, Vec::from_iter([0].into_iter().chain(4990..5000)));
    assert_eq!(hub.events("pi", &EventQuery::default()).await.unwrap().events, []);
}

async fn database_of_a_later_release_is_refused(backend: Backend) {
    let mut hub = HubScenario::start(backend, &[]).await;
    hub.sql("UPDATE hub_state SET format = '1.9'").await;
    hub.restart().await.unwrap();
    assert_eq!(hub.summary().await.unwrap().devices, 0);
    hub.sql("UPDATE hub_state SET format = '2.0'").await;
    assert_eq!(code(hub.restart().await), "format.newer");
}

#[cfg(unix)]
#[tokio::test]
async fn files_are_for_their_owner_only() {
    use std::os::unix::fs::PermissionsExt as _;

    let hub = HubScenario::start(Backend::Sqlite, &[]).await;
    SimulatedDevice::add(&hub, "pi").await;
    let file = hub.sqlite_file();
    let backup = hub.backup().await.unwrap();
    assert_eq!(backup.path.metadata().unwrap().len(), backup.bytes);
    for path in [file.with_extension("db-wal"), file.with_extension("db-shm"), file, backup.path] {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600, "{}", path.display());
    }
}

mod needs_postgres {
    use kailash_test_support::pgbouncer::PgBouncer;

    use super::*;

    #[tokio::test]
    async fn hubs_share_the_sessions_of_pgbouncer_in_transaction_mode() {
        let server = TestServer::start();
        let pooler = PgBouncer::start(&server, "transaction", 2);
        // Both hubs give their prepared statements the same names.
        let first = HubScenario::start_at(Some(pooler.address("postgres")), &[]).await;
        let second = HubScenario::start_at(Some(pooler.address("postgres")), &[]).await;
        let exercise = async |hub: &HubScenario, name: &str| {
            let mut device = SimulatedDevice::add(hub, name).await;
            device.run(0..30);
            for start in [0, 10, 20] {
                assert!(device.send(hub, start..start + 10).await.unwrap().is_accepted);
                // This transaction is rolled back, and must release the lock of the writers.
                assert_eq!(code(hub.revoke("unknown").await), "hub.device_unknown");
            }
            hub.release(name, "Hello").await;
            hub.set_entry(name, "settings/unit", "kelvin".into()).await.unwrap();
            hub.enforce_retention().await.unwrap();
        };
        tokio::join!(Box::pin(exercise(&first, "north")), Box::pin(exercise(&second, "south")));
        for (mut hub, other) in [(first, "south"), (second, "north")] {
            assert_eq!(hub.numbers(other).await, Vec::from_iter(0..30));
            assert_eq!(hub.entries(other, "settings/", "", 10).await.unwrap().len(), 1);
            assert_eq!(hub.metric("storage_errors_total").await, 0);
            hub.stop().await;
        }
    }

    #[tokio::test]
    async fn hub_starts_without_its_server_and_continues_when_it_is_back() {
        let server = TestServer::start();
        server.control("stop");
        let hub = HubScenario::start_at(Some(server.address("postgres")), &[]).await;
        server.control("start");
        let mut device = SimulatedDevice::add(&hub, "pi").await;
        device.run(0..4);
        device.send(&hub, 0..2).await.unwrap();

        server.control("stop");
        let error = device.send(&hub, 2..4).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "hub.storage"));
        assert!(!format!("{error:?}").contains(kailash_test_support::postgres::PASSWORD));
        server.control("start");
        assert!(device.send(&hub, 2..4).await.unwrap().is_accepted);
        assert_eq!(hub.numbers("pi").await, [0, 1, 2, 3]);
        assert_eq!(code(hub.backup().await), "hub.backup");
    }
}
