//! The host requests that `kailash runs watch` uses.

use kailash_core::{RunId, RunStatus, Text, exec::Timestamp, validate::Issue};
use kailash_host_api::{
    run_response::RunOverview,
    runs::{HistoryPage, RunPage},
};
use reqwest::Response;
use serde::Deserialize;

use crate::cli::remote::{ClientError, HostClient};

/// The maximum number of runs per page.
pub(super) const PAGE_SIZE: usize = 1000;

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

    /// Fetches up to `limit` runs, newest first.
    pub(super) async fn runs(
        &self,
        limit: usize,
        status: Option<RunStatus>,
    ) -> Result<Vec<RunOverview>, ClientError> {
        let mut query = vec![("limit", limit.to_string())];
        query.extend(status.map(|status| ("status", status.as_str().to_owned())));
        Ok(self.get_json::<RunPage<RunOverview>>("runs", &query).await?.runs)
    }

    /// Fetches one run. Uses the list route, because the route of a single run also returns all its outputs.
    pub(super) async fn run_entry(&self, run: RunId) -> Result<RunOverview, ClientError> {
        let next_id = RunId::from_u128(u128::from_be_bytes(*run.as_bytes()).saturating_add(1));
        let query = [("before", next_id.to_string()), ("limit", "1".to_owned())];
        let found = self
            .get_json::<RunPage<RunOverview>>("runs", &query)
            .await?
            .runs
            .pop()
            .filter(|entry| entry.run_id == run);
        found.ok_or_else(|| unknown_run(&run.to_string()))
    }

    /// Looks up a run by its id, a prefix or suffix of the id, or `last`.
    pub(super) async fn find(&self, name: &str) -> Result<RunOverview, ClientError> {
        if let Ok(run) = name.parse::<RunId>() {
            return self.run_entry(run).await;
        }
        let limit = if name == "last" { 1 } else { PAGE_SIZE };
        let mut runs = self.runs(limit, None).await?;
        if name != "last" {
            runs.retain(|entry| {
                let id = entry.run_id.to_string();
                !name.is_empty() && (id.starts_with(name) || id.ends_with(name))
            });
        }
        if runs.len() > 1 {
            let message = format!("{} runs match `{name}`", runs.len());
            return Err(ClientError::new(
                Issue::error("run.ambiguous", message).hint("use a longer part of the id"),
                false,
            ));
        }
        runs.pop().ok_or_else(|| unknown_run(name))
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

fn unknown_run(name: &str) -> ClientError {
    let issue = Issue::error("run.unknown", format!("the host has no run `{name}`"));
    ClientError::new(issue.hint("`kailash runs watch` shows the active runs"), false)
}
