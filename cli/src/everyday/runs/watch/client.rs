//! The host requests that `kailash runs watch` uses.

use kailash_core::{RunId, Text, exec::Timestamp};
use kailash_host_api::runs::HistoryPage;
use reqwest::Response;
use serde::Deserialize;

use crate::client::remote::{ClientError, HostClient};

/// One entry of a run's journaled history.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct UnitHistoryEntry {
    #[serde(rename = "type")]
    pub(super) kind: String,
    #[serde(default)]
    pub(super) unit: Option<Text>,
    #[serde(default)]
    pub(super) code: Option<Text>,
    #[serde(default)]
    pub(super) signal: Option<Text>,
    #[serde(default)]
    pub(super) at: Option<Timestamp>,
}

impl HostClient {
    /// Subscribes to new events of `run`, or of all runs.
    pub(super) async fn events(&self, run: Option<RunId>) -> Result<Response, ClientError> {
        let query = run.map(|run| ("run", run.to_string()));
        self.stream("events", query.as_slice()).await
    }

    /// Fetches the journaled history of a run. It is empty if the host has no journal.
    pub(super) async fn history(&self, run: RunId) -> Result<Vec<UnitHistoryEntry>, ClientError> {
        let path = format!("runs/{run}/history");
        let mut entries = Vec::new();
        let mut from = Some(0);
        while let Some(position) = from {
            let page = self
                .get_json::<HistoryPage<UnitHistoryEntry>>(&path, &[("from", position.to_string())])
                .await?;
            entries.extend(page.history);
            from = page.next;
        }
        Ok(entries)
    }
}
