//! The requests that a hub keeps for its devices.

use kailash_core::{Result, Text};
use kailash_host_base::{config::HubRequests, keys::Scopes};
use kailash_host_devices::{
    hub::Hub,
    uplink::{FlowAction, RequestAnswer, RequestState, Requester, Upload},
};

use super::{
    simulated_device::SimulatedDevice,
    support::{Backend, HubScenario, code},
};

on_both_databases!(
    request_is_offered_until_its_first_answer,
    change_reaches_no_later_process_even_after_a_restore,
    requests_are_bounded_and_expire,
);

/// Uploads as `process`, and returns whether the hub announces a request.
async fn sync(hub: &Hub, device: &SimulatedDevice, process: u32) -> bool {
    let upload = Upload { process: Some(process), allows: HubRequests::Repair, ..Upload::default() };
    hub.upload(&device.identity, upload).await.unwrap().has_request
}

async fn ask_for_restart(hub: &Hub, key: &str) -> Result<Text> {
    let requester =
        Requester { key: key.into(), scopes: Scopes::all(), workflows: None, hide_outputs: false };
    let action = FlowAction::RestartFlow { flow: "doors".into() };
    Ok(hub.requests().add("pi", &action, &requester, None).await?.id)
}

async fn state(hub: &Hub, id: &str) -> RequestState {
    hub.requests().get("pi", id, "ada").await.unwrap().state
}

async fn request_is_offered_until_its_first_answer(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    // With PostgreSQL, the device reaches another process than the operator.
    let mut second = None;
    if backend == Backend::Postgres {
        second = Some(HubScenario::start_at(hub.address.clone(), &[]).await);
    }
    let uplink = second.as_ref().unwrap_or(&hub);
    let device = SimulatedDevice::add(&hub, "pi").await;
    let other = SimulatedDevice::add(&hub, "other").await;
    assert_eq!(code(ask_for_restart(&hub, "ada").await), "hub.no_recipient");
    assert!(!sync(uplink, &device, 1).await);

    let id = ask_for_restart(&hub, "ada").await.unwrap();
    assert!(sync(uplink, &device, 1).await);
    for _ in 0..2 {
        assert_eq!(uplink.requests().offer(&device.identity, 1).await.unwrap().unwrap().id, id);
    }

    for (sender, body) in [(&other, "1"), (&device, "2"), (&device, "3")] {
        let answer = RequestAnswer { id: id.clone(), status: 200, body: body.to_owned() };
        uplink.requests().answer(&sender.identity, answer).await.unwrap();
    }
    assert!(!sync(uplink, &device, 1).await);
    assert_eq!(hub.requests().get("pi", &id, "ada").await.unwrap().body, 2);
    assert_eq!(code(hub.requests().get("pi", &id, "bob").await), "hub.request_unknown");
}

async fn change_reaches_no_later_process_even_after_a_restore(backend: Backend) {
    let mut hub = HubScenario::start(backend, &[]).await;
    let device = SimulatedDevice::add(&hub, "pi").await;
    sync(&hub, &device, 1).await;
    let fetched = ask_for_restart(&hub, "ada").await.unwrap();
    let waiting = ask_for_restart(&hub, "ada").await.unwrap();
    let backup = hub.take_backup().await;
    hub.requests().offer(&device.identity, 1).await.unwrap();

    assert!(!sync(&hub, &device, 2).await);
    assert_eq!(state(&hub, &fetched).await, RequestState::Unanswered);
    assert_eq!(state(&hub, &waiting).await, RequestState::Dropped);

    hub.restore(&backup).await;
    assert!(hub.requests().offer(&device.identity, 2).await.unwrap().is_none());
}

async fn requests_are_bounded_and_expire(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let device = SimulatedDevice::add(&hub, "pi").await;
    sync(&hub, &device, 1).await;
    let id = ask_for_restart(&hub, "ada").await.unwrap();
    for _ in 1..16 {
        ask_for_restart(&hub, "ada").await.unwrap();
    }
    assert_eq!(code(ask_for_restart(&hub, "ada").await), "device.requests");

    let large = ask_for_restart(&hub, "bob").await.unwrap();
    let answer =
        RequestAnswer { id: large.clone(), status: 200, body: format!("\"{}\"", "x".repeat(1 << 20)) };
    hub.requests().answer(&device.identity, answer).await.unwrap();
    assert_eq!(hub.requests().get("pi", &large, "bob").await.unwrap().body["code"], "device.answer_size");

    hub.sql("UPDATE hub_requests SET expires_ms = 1").await;
    assert!(!sync(&hub, &device, 1).await);
    assert_eq!(state(&hub, &id).await, RequestState::Expired);

    hub.sql("UPDATE hub_requests SET ended_ms = 1").await;
    hub.enforce_retention().await.unwrap();
    assert_eq!(hub.sql("SELECT COUNT(*) FROM hub_requests").await, Some(0));
}
