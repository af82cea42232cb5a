//! The connection between the monitor of a host and its device.

use kailash_edge::monitor::Measurement;
use kailash_host_base::config::Layers;
use kailash_host_devices::device::HubConnection;
use kailash_test_support::wait::wait_until;

use crate::lifecycle::Host;

#[tokio::test]
async fn alert_enters_the_outbox_of_a_device_without_a_webhook() {
    let data = tempfile::tempdir().unwrap();
    let hub = format!("edge.cloud_url=http://{}", kailash_core::testing::reserve_address());
    let settings = [hub.as_str(), "edge.api_key=k", "edge.auto_sync=false", "monitor.interval_s=0"];
    let mut config = Layers::new().settings(settings).unwrap().config().unwrap();
    config.host.data = data.path().into();
    let host = Host::start(config).await.unwrap();
    let outbox_bytes = || host.device.as_ref().unwrap().status().outbox_bytes;
    let empty = outbox_bytes();

    let slow = Measurement { edge_node: "press", metric: "latency", tags: &[], value: 60.0, at: None };
    host.monitoring.with(|monitor, now| monitor.record_metric(now, &slow)).unwrap();
    wait_until("the alert in the outbox", || outbox_bytes() != empty).await;
    host.stop().await;
}

#[tokio::test]
async fn device_with_a_ping_interval_notices_its_hub_without_a_sync() {
    let data = tempfile::tempdir().unwrap();
    let hub = format!("edge.cloud_url=http://{}", kailash_core::testing::reserve_address());
    let settings = [hub.as_str(), "edge.api_key=k", "edge.auto_sync=false", "edge.ping_interval=1"];
    let mut config = Layers::new().settings(settings).unwrap().config().unwrap();
    config.host.data = data.path().into();

    let host = Host::start(config).await.unwrap();

    let mut uplink = host.device.as_ref().unwrap().watch_uplink();
    assert_eq!(uplink.borrow().connection, HubConnection::Checking);
    uplink.wait_for(|state| state.connection == HubConnection::Disconnected).await.unwrap();
    host.stop().await;
}
