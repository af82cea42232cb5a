//! Starts the part of a host that makes it a device of a hub.

use std::sync::Arc;

use kailash_core::Result;
use kailash_edge::monitor::Monitoring;
use kailash_host_base::service::{HostPurpose, Startup};
use kailash_host_devices::device::{Device, DeviceParts, DeviceService, ResultRecorder};
use kailash_host_runs::cluster::Cluster;

use crate::alert_delivery::AlertDelivery;

/// Returns whether a device applies the sets of its hub. In a cluster, the set of one member would reach all.
pub(super) fn takes_sets(purpose: HostPurpose, cluster: &Cluster) -> bool {
    purpose == HostPurpose::Serve && cluster.streams().is_none()
}

/// Opens the device, starts its uplink, and lets `alerts` reach the hub. Only the host of a device has a `recorder`.
pub(super) async fn start(
    recorder: Option<Arc<ResultRecorder>>,
    parts: &DeviceParts<'_>,
    cluster: &Cluster,
    monitoring: &Monitoring,
    alerts: Option<&mut AlertDelivery>,
    startup: &mut Startup<'_>,
) -> Result<Option<Device>> {
    let Some(recorder) = recorder else { return Ok(None) };
    let device = Device::open(&recorder, parts).await?;
    if takes_sets(startup.purpose, cluster) {
        // Before the first upload, so that no rollout passes over a device that restarts.
        device.report_sets(|_| ());
    }

    let service = DeviceService::new(&device, monitoring, alerts.is_some());
    if let Some(delivery) = alerts {
        delivery.uplink = Some(service.alerts.clone());
    }
    startup.add(service).await;
    Ok(Some(device))
}
