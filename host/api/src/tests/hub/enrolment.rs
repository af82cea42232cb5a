//! Codes, keys and the list of devices.

use futures_util::future::join_all;
use kailash_core::value;
use kailash_host_devices::hub::{CodeRequest, DeviceQuery, DeviceStatus, NewDevice, ResultQuery};

use crate::tests::hub::{
    simulated_device::SimulatedDevice,
    support::{Backend, HubScenario, code, request},
};

on_both_databases!(
    code_enrols_once_and_expires,
    key_stops_working_when_it_is_revoked_replaced_or_expired,
    devices_are_listed_changed_and_removed,
);

async fn code_enrols_once_and_expires(backend: Backend) {
    let mut hub = HubScenario::start(backend, &["devices.key_days=30"]).await;
    let replaced =
        hub.create_code(request(&value!({"name": "pi", "labels": {"site": "oslo"}}))).await.unwrap();
    let valid = hub.create_code(CodeRequest::named("pi")).await.unwrap();
    assert_eq!(hub.device("pi").await.unwrap().status, DeviceStatus::Pending);
    for wrong in [&*replaced.code, "", "0000-0000-0000-0000-0000-0000", "\0"] {
        assert_eq!(code(hub.enrol(wrong).await), "hub.code");
    }

    let typed = format!(" {}\n", valid.code.to_uppercase().replace('-', ""));
    let attempts = join_all((0..8).map(|_| hub.enrol(&typed))).await;
    let (mut enrolled, denied): (Vec<_>, Vec<_>) = attempts.into_iter().partition(Result::is_ok);
    assert_eq!(denied.into_iter().map(code).collect::<Vec<_>>(), ["hub.code"; 7]);
    let credentials = enrolled.remove(0).unwrap();
    assert_eq!(hub.authenticate(&credentials.key).await.unwrap().name(), "pi");
    let device = hub.device("pi").await.unwrap();
    assert_eq!((device.expires_at, &*device.labels["site"]), (credentials.expires_at, "oslo"));
    assert_eq!(device.expires_at.unwrap().saturating_since(device.created_at).as_secs() / 86_400, 30);

    let late = hub.create_code(CodeRequest::named("late")).await.unwrap();
    hub.sql("UPDATE hub_devices SET code_expires_ms = code_expires_ms - 3600000").await;
    assert_eq!(code(hub.enrol(&late.code).await), "hub.code");

    if backend == Backend::Sqlite {
        hub.stop().await;
        let stored = String::from_utf8_lossy(&std::fs::read(hub.sqlite_file()).unwrap()).into_owned();
        assert!(stored.contains("oslo"));
        assert!(!stored.contains(&credentials.key) && !stored.contains(&late.code.replace('-', "")));
    }
}

async fn key_stops_working_when_it_is_revoked_replaced_or_expired(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    let other = SimulatedDevice::add(&hub, "other").await;
    device.run(0..3);
    device.send(&hub, 0..1).await.unwrap();
    assert_eq!(code(hub.authenticate("").await), "hub.key_wrong");

    hub.sql("UPDATE hub_devices SET key_expires_ms = 1 WHERE name = 'pi'").await;
    assert_eq!(code(device.send(&hub, 1..2).await), "hub.key_expired");
    assert_eq!(hub.device("pi").await.unwrap().status, DeviceStatus::Expired);
    hub.update_device("pi", request(&value!({"expires_in_days": 1}))).await.unwrap();
    assert!(device.send(&hub, 1..2).await.unwrap().is_accepted);

    let unused = hub.create_code(CodeRequest::named("pi")).await.unwrap();
    assert_eq!(hub.revoke("pi").await.unwrap().status, DeviceStatus::Revoked);
    assert_eq!(code(device.send(&hub, 2..3).await), "hub.key_revoked");
    assert_eq!(code(device.sync(&hub).await), "hub.key_revoked");
    assert_eq!(code(hub.flowmason_pipelines(&device.identity).await), "hub.key_revoked");
    assert_eq!(code(hub.enrol(&unused.code).await), "hub.code");
    assert_eq!(hub.authenticate(&other.key).await.unwrap().name(), "other");

    let key = hub.enrol(&hub.create_code(CodeRequest::named("pi")).await.unwrap().code).await.unwrap().key;
    assert_eq!(code(device.send(&hub, 2..3).await), "hub.key_wrong");
    device.identity = hub.authenticate(&key).await.unwrap();
    assert!(device.send(&hub, 2..3).await.unwrap().is_accepted);
    assert_eq!((hub.numbers("pi").await, hub.numbers("other").await), (vec![0, 1, 2], vec![]));
}

async fn devices_are_listed_changed_and_removed(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    for (name, site) in [("a", "oslo"), ("b", "Oslo"), ("c", "oslo"), ("d", "oslo-2"), ("e", "oslo")] {
        hub.add_device(request(&value!({"name": name, "labels": {"site": site, "home-site": "oslo"}})))
            .await
            .unwrap();
    }
    assert_eq!(code(hub.add_device(NewDevice::named("a")).await), "hub.device_exists");
    for name in ["", "../a", "a b", "codes"] {
        assert_eq!(code(hub.add_device(NewDevice::named(name)).await), "hub.name", "{name}");
    }
    let mut query = DeviceQuery::default();
    query.labels = [("site".into(), "oslo".into())].into();
    query.limit = Some(2);
    let first = hub.devices(&query).await.unwrap();
    query.after = first.next;
    let second = hub.devices(&query).await.unwrap();
    let names: Vec<_> = first.devices.iter().chain(&second.devices).map(|device| &*device.name).collect();
    assert_eq!((names, second.next), (vec!["a", "c", "e"], None));

    let update = async |body| hub.update_device("a", request(&body)).await;
    let moved = update(value!({"location": {"latitude": 59.9, "longitude": 10.7}})).await.unwrap();
    assert_eq!((moved.location.unwrap().latitude, moved.labels.len()), (59.9, 2));
    assert!(update(value!({"labels": {}})).await.unwrap().location.is_some());
    assert_eq!(update(value!({"location": null})).await.unwrap().location, None);
    assert_eq!(code(update(value!({"location": {"latitude": 91.0, "longitude": 0.0}})).await), "hub.input");
    assert_eq!(code(update(value!({"labels": {"site": "\u{1b}[2J"}})).await), "hub.input");

    let mut device = SimulatedDevice::add(&hub, "pi").await;
    device.run(0..2500);
    device.send(&hub, 0..2500).await.unwrap();
    hub.set_entry("pi", "settings/limit", value!(8)).await.unwrap();
    hub.remove_device("pi").await.unwrap();
    assert_eq!(code(hub.authenticate(&device.key).await), "hub.key_wrong");
    assert_eq!(hub.results(&ResultQuery::default()).await.unwrap().results, []);
    hub.add_device(NewDevice::named("pi")).await.unwrap();
    assert!(hub.numbers("pi").await.is_empty() && hub.entries("pi", "", "", 10).await.unwrap().is_empty());
    hub.enforce_retention().await.unwrap();
    assert_eq!(hub.sql("SELECT COUNT(*) FROM hub_results").await, Some(0));
}
