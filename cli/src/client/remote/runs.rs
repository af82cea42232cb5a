//! Finds the runs of a host, and waits for their end.

use std::time::{Duration, Instant};

use kailash_core::{RunId, RunStatus, exec::RetryDelays, validate::Issue};
use kailash_host_api::{run_response::RunOverview, runs::RunPage};

use super::{ClientError, HostClient};

/// The maximum number of runs per page.
pub(crate) const PAGE_SIZE: usize = 1000;

/// The pauses between two questions whether something has ended.
const POLL_DELAYS: RetryDelays = RetryDelays::from_millis(20, 1000);

/// How long a wait outlasts a host that does not respond. It covers a restart.
const MAX_OUTAGE: Duration = Duration::from_secs(60);

impl HostClient {
    /// Fetches up to `limit` runs, newest first.
    pub(crate) async fn runs(
        &self,
        limit: usize,
        status: Option<RunStatus>,
    ) -> Result<Vec<RunOverview>, ClientError> {
        let mut query = vec![("limit", limit.to_string())];
        query.extend(status.map(|status| ("status", status.as_str().to_owned())));
        Ok(self.get_json::<RunPage<RunOverview>>("runs", &query).await?.runs)
    }

    /// Fetches one run. Tries the list route first, because the route of a single run also returns all its outputs.
    pub(crate) async fn run_entry(&self, run: RunId) -> Result<RunOverview, ClientError> {
        let next_id = RunId::from_u128(u128::from_be_bytes(*run.as_bytes()).saturating_add(1));
        let query = [("before", next_id.to_string()), ("limit", "1".to_owned())];
        let mut page: RunPage<RunOverview> = self.get_json("runs", &query).await?;
        if let Some(entry) = page.runs.pop_if(|entry| entry.run_id == run) {
            return Ok(entry);
        }

        // The list has only the runs of this host. It passes a request about one run to the member that has it.
        match self.get_json(&format!("runs/{run}"), &[]).await {
            Err(error) if error.issue.code == "run.unknown" && !error.transient => {
                Err(unknown_run(&run.to_string()))
            }
            answer => answer,
        }
    }

    /// Looks up a run by its id, a prefix or suffix of the id, or `last`.
    pub(crate) async fn find(&self, name: &str) -> Result<RunOverview, ClientError> {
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

    /// Waits until `run` has ended. Calls `on_suspension` when it first finds the run suspended.
    pub(crate) async fn wait_for_end(
        &self,
        run: RunId,
        on_suspension: impl FnOnce(),
    ) -> Result<RunOverview, ClientError> {
        let mut on_suspension = Some(on_suspension);
        poll_until(async || {
            let entry = self.run_entry(run).await?;
            if let Some(notify) = on_suspension.take_if(|_| entry.status == RunStatus::Suspended) {
                notify();
            }
            Ok(Some(entry).filter(|entry| entry.status.is_end()))
        })
        .await
    }
}

/// Calls `ask` until it has an answer, also across a restart of the host.
pub(crate) async fn poll_until<T>(
    mut ask: impl AsyncFnMut() -> Result<Option<T>, ClientError>,
) -> Result<T, ClientError> {
    let mut delays = POLL_DELAYS;
    let mut answered_at: Option<Instant> = None;
    loop {
        match ask().await {
            Ok(Some(answer)) => return Ok(answer),
            Ok(None) => answered_at = Some(Instant::now()),
            Err(error) if error.transient && answered_at.is_some_and(|at| at.elapsed() < MAX_OUTAGE) => {}
            Err(error) => return Err(error),
        }
        tokio::time::sleep(delays.next_delay()).await;
    }
}

fn unknown_run(name: &str) -> ClientError {
    let issue = Issue::error("run.unknown", format!("the host has no run `{name}`"));
    ClientError::new(
        issue.hint(
            "`kailash runs list` shows the runs; only the latest 1,000 are found by a part of their id",
        ),
        false,
    )
}
