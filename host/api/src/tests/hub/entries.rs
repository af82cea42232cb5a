//! The two-way sync of pipelines, settings and state.

use kailash_core::{Value, value};
use kailash_edge::{
    data::KeyRange,
    sync::{Change, Resolution, Write},
};

use crate::tests::hub::{
    simulated_device::SimulatedDevice,
    support::{Backend, HubScenario, code, pipeline},
};

on_both_databases!(
    entries_travel_both_ways_for_one_device_only,
    edit_on_the_device_stays_or_becomes_a_conflict,
    restored_hub_gets_its_entries_back_from_the_device,
    device_returns_to_its_assigned_pipelines_after_a_deletion_and_a_restore,
    device_cannot_store_more_than_the_limit,
);

fn edited(greeting: &str) -> Value {
    value!({"document": (pipeline("greet", greeting)), "version": "local"})
}

async fn entries_travel_both_ways_for_one_device_only(backend: Backend) {
    let mut hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    let mut other = SimulatedDevice::add(&hub, "other").await;
    other.sync(&hub).await.unwrap();
    device.set("state/door", value!("open")).await;
    for limit in 0..70 {
        hub.set_entry("pi", "settings/limit", value!(limit)).await.unwrap();
    }
    assert!(
        hub.sql("SELECT COUNT(*) FROM hub_replica_records").await < Some(10),
        "the records are compacted"
    );
    device.sync(&hub).await.unwrap();
    assert_eq!(device.get("settings/limit"), Some(value!(69)));

    hub.restart().await.unwrap();
    let entries = hub.entries("pi", "", "", 10).await.unwrap();
    let shown: Vec<_> =
        entries.iter().map(|entry| (&*entry.key, &*entry.host, entry.value.clone())).collect();
    assert_eq!(shown, [("settings/limit", "hub", value!(69)), ("state/door", "device", value!("open"))]);
    assert!(!other.has_news(&hub).await && hub.entries("other", "", "", 10).await.unwrap().is_empty());

    assert!(!device.has_news(&hub).await);
    hub.delete_entry("pi", "state/door").await.unwrap();
    assert!(device.has_news(&hub).await);
    device.sync(&hub).await.unwrap();
    assert_eq!(device.get("state/door"), None);
    assert_eq!(code(hub.delete_entry("pi", "state/door").await), "sync.missing");
    for key in ["pipelines/greet", "settings/", "limit"] {
        assert_eq!(code(hub.set_entry("pi", key, value!(1)).await), "hub.entry_key");
    }
}

async fn edit_on_the_device_stays_or_becomes_a_conflict(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    hub.release("greet", "hello").await;
    device.sync(&hub).await.unwrap();
    device.set("pipelines/greet", edited("servus")).await;
    hub.release("another", "hello").await;
    device.sync(&hub).await.unwrap();
    assert_eq!(device.greeting("greet").unwrap(), "servus");
    assert_eq!(hub.conflicts("pi").await.unwrap(), []);

    hub.release("greet", "hei").await;
    device.set("pipelines/greet", edited("moin")).await;
    device.sync(&hub).await.unwrap();
    assert_eq!(device.greeting("greet").unwrap(), "hei");
    let conflict = hub.conflicts("pi").await.unwrap().remove(0);
    let hidden = conflict.versions.iter().find(|version| !version.is_shown).unwrap();
    assert_eq!(
        (&*conflict.key, &*hidden.host, &hidden.value),
        ("pipelines/greet", "device", &edited("moin"))
    );
    assert_eq!(hub.device("pi").await.unwrap().conflicts, 1);

    let resolve = |id| hub.resolve("pi", "pipelines/greet", Resolution::Keep("device".into()), Some(id));
    assert_eq!(code(resolve("outdated".into()).await), "sync.conflict_changed");
    assert_eq!(resolve(conflict.id).await.unwrap().unwrap().value, edited("moin"));
    assert!(device.has_news(&hub).await);
    device.sync(&hub).await.unwrap();
    assert_eq!(device.greeting("greet").unwrap(), "moin");
    assert_eq!((device.entries.replica().size().conflicts, hub.summary().await.unwrap().conflicts), (0, 0));
}

async fn restored_hub_gets_its_entries_back_from_the_device(backend: Backend) {
    let mut hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    hub.set_entry("pi", "settings/a", value!(1)).await.unwrap();
    device.sync(&hub).await.unwrap();
    let backup = hub.take_backup().await;
    hub.set_entry("pi", "settings/b", value!(2)).await.unwrap();
    device.sync(&hub).await.unwrap();

    hub.restore(&backup).await;
    assert!(device.has_news(&hub).await);
    // As many writes as were lost, so a counter would be back at the device's revision.
    hub.set_entry("pi", "settings/c", value!(3)).await.unwrap();
    assert!(device.has_news(&hub).await);
    device.sync(&hub).await.unwrap();
    let entries = hub.entries("pi", "settings/", "", 10).await.unwrap();
    assert_eq!(entries.into_iter().map(|entry| entry.value).collect::<Vec<_>>(), [1, 2, 3].map(Value::from));
    assert_eq!(device.get("settings/c"), Some(value!(3)));
}

async fn device_returns_to_its_assigned_pipelines_after_a_deletion_and_a_restore(backend: Backend) {
    let mut hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    hub.release("greet", "hello").await;
    hub.release("removed", "bye").await;
    device.sync(&hub).await.unwrap();
    device.entries.write(Write::new("pipelines/greet", Change::Delete)).await.unwrap();
    device.sync(&hub).await.unwrap();
    assert_eq!(device.greeting("greet").unwrap(), "hello");

    let backup = hub.take_backup().await;
    hub.release("greet", "hei").await;
    hub.release("later", "hei").await;
    hub.remove_pipeline("removed").await.unwrap();
    device.set("pipelines/own", edited("moin")).await;
    device.sync(&hub).await.unwrap();
    hub.restore(&backup).await;
    device.sync(&hub).await.unwrap();
    let greetings =
        ["greet", "later", "removed", "own"].map(|name| device.greeting(name).unwrap_or_default());
    assert_eq!(greetings, ["hello", "", "bye", "moin"]);
    assert!(hub.conflicts("pi").await.unwrap().is_empty() && !device.has_news(&hub).await);
}

async fn device_cannot_store_more_than_the_limit(backend: Backend) {
    let mut hub = HubScenario::start(backend, &["devices.max_entries_mb=1"]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    for index in 0..10 {
        device.set(&format!("state/{index}"), "x".repeat(300_000).into()).await;
    }
    assert_eq!(code(device.sync(&hub).await), "hub.entries");
    assert_eq!(hub.entries("pi", "state/", "", 100).await.unwrap().len(), 4);

    hub.release("greet", "hello").await;
    assert_eq!(code(device.sync(&hub).await), "hub.entries");
    assert_eq!(device.greeting("greet").unwrap(), "hello", "the hub's changes still arrive");

    hub.settings.clear();
    hub.restart().await.unwrap();
    device.sync(&hub).await.unwrap();
    assert_eq!(hub.entries("pi", "state/", "", 100).await.unwrap().len(), 10);
}

#[tokio::test]
async fn pages_of_entries_and_conflicts_are_bounded_by_the_memory_of_their_values() {
    let hub = HubScenario::start(Backend::Sqlite, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    for (key, lists) in [("state/a", 140_000), ("state/b", 1)] {
        device.set(key, value!(1)).await;
        hub.set_entry("pi", key, Value::list(vec![value!([]); lists])).await.unwrap();
    }
    device.sync(&hub).await.unwrap();
    for (after, next) in [("", Some("state/a")), ("state/a", None)] {
        let range = KeyRange { after: after.into(), ..KeyRange::default() };
        let entries = hub.entry_page("pi", &range).await.unwrap();
        assert_eq!((entries.items.len(), entries.next.as_deref()), (1, next));
        let conflicts = hub.conflict_page("pi", &range).await.unwrap();
        assert_eq!((conflicts.items.len(), conflicts.next.as_deref()), (1, next));
    }
}

#[tokio::test]
async fn deleted_entries_are_collected_and_stay_deleted_after_a_restore() {
    let mut hub = HubScenario::start(Backend::Sqlite, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    device.set("state/0", value!(1)).await;
    device.sync(&hub).await.unwrap();
    let backup = hub.take_backup().await;
    let deletions = (0..2048).map(|index| Write::new(format!("state/{index}"), Change::Delete));
    device.entries.write_all(deletions.collect()).await.unwrap();
    device.sync(&hub).await.unwrap();
    assert_eq!(device.entries.replica().size().keys, 0);

    hub.restore(&backup).await;
    device.sync(&hub).await.unwrap();
    assert!(hub.entries("pi", "state/", "", 10).await.unwrap().is_empty() && device.get("state/0").is_none());
}
