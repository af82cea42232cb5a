//! Fetches the snapshot of a remote machine from its host.

use kailash_host_api::monitor::AlertList;
use serde::Deserialize;

use super::{
    rows::COLUMN_SECONDS,
    snapshot::{HISTORY_MINUTES, MachineSnapshot, MetricSample},
};
use crate::client::remote::{ClientError, HostClient};

/// The maximum numbers of samples and alerts to request.
const MAX_SAMPLES: usize = 10_000;
const MAX_ALERTS: usize = 100;

#[derive(Deserialize)]
struct HealthResponse {
    edge_node: String,
}

#[derive(Deserialize)]
struct MetricsResponse {
    metrics: Vec<MetricSample>,
}

/// Fetches the metrics and the active alerts of the host.
pub(super) async fn fetch_snapshot(client: &HostClient) -> Result<MachineSnapshot, ClientError> {
    let HealthResponse { edge_node } = client.get_json("monitor/health", &[]).await?;
    let query = [
        ("edge", edge_node.clone()),
        ("minutes", HISTORY_MINUTES.to_string()),
        ("step_s", COLUMN_SECONDS.to_string()),
        ("limit", MAX_SAMPLES.to_string()),
    ];
    let MetricsResponse { metrics } = client.get_json("monitor/metrics", &query).await?;
    let query = [("active", "true".to_owned()), ("limit", MAX_ALERTS.to_string())];
    let AlertList { alerts, .. } = client.get_json("monitor/alerts", &query).await?;
    Ok(MachineSnapshot { edge_node, metrics, processes: Vec::new(), alerts })
}
