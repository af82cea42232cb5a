//! The health that devices report, and devices that share a key.

use kailash_host_devices::{
    hub::{CodeRequest, DeviceQuery, HealthStatus, ProblemKind},
    uplink::{FlowReport, FlowReports, Upload},
};

use super::{
    simulated_device::SimulatedDevice,
    support::{Backend, HubScenario},
};

on_both_databases!(
    device_is_sick_until_it_reports_its_recovery,
    report_that_the_last_sync_has_not_confirmed_is_not_current,
    copies_continue_their_own_logs_and_are_noticed_until_the_key_is_replaced,
    restored_device_is_no_copy,
);

fn upload(health: Option<u32>, status: Option<&str>) -> Upload {
    let mut upload = Upload { process: Some(1), health, ..Upload::default() };
    if let Some(status) = status {
        let flow = FlowReport { name: "doors".into(), status: status.into(), ..FlowReport::default() };
        upload.flows = Some(FlowReports { flows: vec![flow], omitted: 0 });
    }
    upload
}

async fn device_is_sick_until_it_reports_its_recovery(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let device = SimulatedDevice::add(&hub, "pi").await;
    let mut sick = DeviceQuery::default();
    sick.only_sick = true;

    hub.upload(&device.identity, upload(Some(7), Some("failed"))).await.unwrap();
    assert!(!hub.upload(&device.identity, upload(Some(7), None)).await.unwrap().wants_flows);
    let devices = hub.devices(&sick).await.unwrap().devices;
    assert_eq!(devices[0].health.problems[0].message, "flow `doors` has failed");
    assert_eq!(hub.summary().await.unwrap().sick, 1);

    hub.upload(&device.identity, upload(None, None)).await.unwrap();
    let problem = hub.device("pi").await.unwrap().health.problems.remove(0);
    assert!(problem.message.starts_with("as last reported at "), "{problem:?}");

    hub.upload(&device.identity, upload(Some(8), Some("running"))).await.unwrap();
    assert_eq!(hub.devices(&sick).await.unwrap().devices, []);
    assert_eq!(hub.device("pi").await.unwrap().health.status, HealthStatus::Ok);
}

async fn report_that_the_last_sync_has_not_confirmed_is_not_current(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let device = SimulatedDevice::add(&hub, "pi").await;
    let health = async || hub.device("pi").await.unwrap().health;
    hub.upload(&device.identity, upload(Some(7), Some("running"))).await.unwrap();
    assert!(health().await.is_current);

    hub.sql("UPDATE hub_devices SET online_until_ms = 1").await;
    assert_eq!(health().await.status, HealthStatus::Unknown);

    assert!(hub.upload(&device.identity, upload(Some(8), None)).await.unwrap().wants_flows);
    assert_eq!(health().await.status, HealthStatus::Unknown);

    hub.upload(&device.identity, Upload::default()).await.unwrap();
    assert_eq!(health().await.flows, [], "an earlier release reports no flows");
}

async fn copies_continue_their_own_logs_and_are_noticed_until_the_key_is_replaced(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let mut original = SimulatedDevice::add(&hub, "pi").await;
    let mut copy = SimulatedDevice::add(&hub, "copy").await;
    copy.identity = original.identity.clone();
    original.run(1..4);
    copy.run(11..14);

    for index in 0..3 {
        for device in [&original, &copy] {
            assert!(device.send(&hub, index..index + 1).await.unwrap().is_accepted);
        }
    }
    assert_eq!(hub.numbers("pi").await, [1, 11, 2, 12, 3, 13]);
    let device = hub.device("pi").await.unwrap();
    assert_eq!(device.lost_records, 0);
    assert_eq!(device.health.problems[0].kind, ProblemKind::KeyShared);

    hub.enrol(&hub.create_code(CodeRequest::named("pi")).await.unwrap().code).await.unwrap();
    assert_eq!(hub.device("pi").await.unwrap().health.problems, []);
}

async fn restored_device_is_no_copy(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    device.run(1..2);

    for process in 1..6 {
        device.log.truncate(1);
        device.run(u64::from(process) * 10..u64::from(process) * 10 + 2);
        for range in [1..1, 0..2, 2..3] {
            let upload = Upload { process: Some(process), ..device.batch(range) };
            hub.upload(&device.identity, upload).await.unwrap();
        }
    }
    assert_eq!(hub.numbers("pi").await.len(), 11);
    assert_eq!(hub.device("pi").await.unwrap().health.problems, []);
}
