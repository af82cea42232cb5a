//! The sets for devices: what each device may fetch, and what the database keeps.

use kailash_core::{Value, value};
use kailash_host_devices::{
    hub::sets::AssignedVersion,
    uplink::{SetAssignment, SetPhase, SetReport},
};
use kailash_host_fleet::rollouts::RolloutOptions;
use kailash_test_support::wait::eventually;

use super::{
    simulated_device::SimulatedDevice,
    support::{Backend, HubScenario, code, request},
};

on_both_databases!(set_reaches_only_its_devices_and_its_rollout_survives_a_restart);

async fn report(hub: &HubScenario, device: &SimulatedDevice, report: SetReport) -> Option<SetAssignment> {
    let mut upload = device.batch(0..0);
    upload.report.sets = Some([("cold".into(), report)].into());
    hub.upload(&device.identity, upload).await.unwrap().sets.unwrap().remove("cold")
}

async fn set_reaches_only_its_devices_and_its_rollout_survives_a_restart(backend: Backend) {
    let mut hub = HubScenario::start(backend, &[]).await;
    for sql in ["DROP TABLE hub_sets", "DROP TABLE hub_releases", "UPDATE hub_state SET format = '1.0'"] {
        hub.sql(sql).await;
    }
    hub.restart().await.unwrap();
    let chosen = SimulatedDevice::add(&hub, "chosen").await;
    let other = SimulatedDevice::add(&hub, "other").await;
    let store = hub.host.as_ref().unwrap().artifacts.store().unwrap();
    let [model, foreign] = [&b"model"[..], b"foreign"].map(|content| store.put(content).unwrap().hash);
    let selector = request(&value!({"names": ["chosen"]}));
    let version = AssignedVersion { version: "1".into(), selector, artifacts: [model].into() };
    hub.sets()
        .start("cold", version, &Value::from("content"), RolloutOptions::default(), None)
        .await
        .unwrap();
    eventually("the admission", async || report(&hub, &chosen, SetReport::default()).await?.version).await;
    assert_eq!(report(&hub, &other, SetReport::default()).await, None);

    let release = || request(&value!({"set": "cold", "version": "1"}));
    assert_eq!(
        hub.assigned_release(&chosen.identity, release()).await.unwrap().content.as_str(),
        Some("content")
    );
    assert_eq!(code(hub.assigned_release(&other.identity, release()).await.map(drop)), "hub.unassigned");
    for (device, hash, expected) in
        [(&chosen, model, Some("de")), (&chosen, foreign, None), (&other, model, None)]
    {
        let range = request(&value!({"hash": (hash.to_string()), "offset": 2, "max_bytes": 2}));
        let chunk = hub.assigned_chunk(&device.identity, range, store.clone()).await;
        assert_eq!(chunk.ok().map(|chunk| chunk.bytes), expected.map(Into::into));
    }

    drop(store);
    hub.restart().await.unwrap();
    let running = SetReport { version: "1".into(), phase: SetPhase::Running, ..SetReport::default() };
    report(&hub, &chosen, running.clone()).await;
    eventually("the completion", async || hub.sets().stable("cold").await.unwrap()).await;

    hub.sql("UPDATE hub_sets SET rollout = 'damaged'").await;
    hub.restart().await.unwrap();
    assert_eq!(
        report(&hub, &chosen, running.clone()).await,
        Some(SetAssignment::default()),
        "it keeps the set"
    );
    hub.sets().remove("cold").await.unwrap();
    assert_eq!(report(&hub, &chosen, running).await, None);
}
