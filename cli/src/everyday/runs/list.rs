//! `kailash runs list`: searches the runs of a host.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use clap::builder::PossibleValuesParser;
use kailash_core::exec::Timestamp;
use kailash_host_api::{run_response::RunOverview, runs::RunPage};
use serde_json::Value as Json;

use super::outcome::duration_text;
use crate::{
    client::remote::{HostClient, HostOptions, PAGE_SIZE},
    terminal::{
        refusal::Refusal,
        term::{aligned, err, one_line, out},
        time_argument,
    },
};

const STATUSES: [&str; 6] = ["pending", "running", "suspended", "completed", "failed", "cancelled"];

/// The width at which an error is cut.
const MAX_ERROR_COLUMNS: usize = 80;

/// List the runs of a host, newest first
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    pub(super) filters: RunFilters,
    /// Maximum number of runs
    #[arg(long, value_name = "N", default_value_t = 20)]
    limit: usize,
    /// Print only the ids, one on each line
    #[arg(long, conflicts_with = "json")]
    ids: bool,
    #[command(flatten)]
    pub(super) host: HostOptions,
}

/// The options that select runs.
#[derive(Debug, clap::Args)]
pub(super) struct RunFilters {
    /// Only runs of this workflow
    #[arg(long, value_name = "NAME")]
    workflow: Option<String>,
    /// Only runs with this status
    #[arg(long, value_parser = PossibleValuesParser::new(STATUSES))]
    pub(super) status: Option<String>,
    /// Only runs since this time, such as `2026-07-01` (UTC), or in the last duration, such as `2h`
    #[arg(long, value_name = "TIME", value_parser = time_argument::past)]
    since: Option<Timestamp>,
    /// Only runs before this time, such as `2026-07-02` (UTC)
    #[arg(long, value_name = "TIME", value_parser = time_argument::past)]
    until: Option<Timestamp>,
    /// Only runs that this has started: api, retry, alert, node, schedule or 'schedule NAME'
    #[arg(long)]
    trigger: Option<String>,
    /// Only runs with this text in the code of their error, or at the start of its message
    #[arg(long, value_name = "TEXT")]
    error: Option<String>,
}

impl RunFilters {
    pub(super) fn query(&self) -> Vec<(&'static str, String)> {
        let parameters = [
            ("workflow", self.workflow.clone()),
            ("status", self.status.clone()),
            ("since", self.since.map(|since| since.to_string())),
            ("until", self.until.map(|until| until.to_string())),
            ("trigger", self.trigger.clone()),
            ("error", self.error.clone()),
        ];
        parameters.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

/// Fetches up to `limit` runs that match `query`, newest first.
pub(crate) async fn search(
    client: &HostClient,
    query: &[(&'static str, String)],
    limit: usize,
) -> Result<Vec<Json>, Refusal> {
    let mut runs = Vec::new();
    let mut before = None;
    while runs.len() < limit {
        let mut query = query.to_vec();
        query.push(("limit", PAGE_SIZE.min(limit - runs.len()).to_string()));
        query.extend(before.map(|before: kailash_core::RunId| ("before", before.to_string())));
        let page: RunPage<Json> = client.get_json("runs", &query).await?;
        runs.extend(page.runs);
        before = page.next;
        if before.is_none() {
            break;
        }
    }
    Ok(runs)
}

pub(super) async fn main(args: &Args, as_json: bool) -> Result<ExitCode> {
    let client = args.host.client()?;
    // One more shows whether the list is complete.
    let mut runs = search(&client, &args.filters.query(), args.limit.saturating_add(1)).await?;
    let is_cut = runs.len() > args.limit;
    runs.truncate(args.limit);
    let mut out = out();
    if as_json {
        writeln!(out, "{}", Json::from(runs))?;
    } else if args.ids {
        let runs: Vec<RunOverview> = client.decode(&runs.into())?;
        runs.iter().try_for_each(|run| writeln!(out, "{}", run.run_id))?;
    } else if runs.is_empty() {
        writeln!(err(), "the host has no such runs")?;
    } else {
        let runs: Vec<RunOverview> = client.decode(&runs.into())?;
        table(&runs).iter().try_for_each(|line| writeln!(out, "{line}"))?;
    }
    out.flush()?;
    if is_cut {
        writeln!(err(), "there are more; raise --limit")?;
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) fn table(runs: &[RunOverview]) -> Vec<String> {
    let header = ["RUN", "WORKFLOW", "STATUS", "STARTED", "TOOK", "TRIGGER", "ERROR"].map(str::to_owned);
    let row = |run: &RunOverview| {
        let failure = run.failure.as_ref().map(|failure| format!("{}: {}", failure.code, failure.message));
        [
            run.run_id.to_string(),
            run.workflow_id.to_string(),
            run.status.as_str().to_owned() + if run.retried_by.is_some() { ", retried" } else { "" },
            time_argument::to_seconds(run.began),
            duration_text(run).unwrap_or_else(|| "-".to_owned()),
            run.trigger.as_deref().unwrap_or("-").to_owned(),
            one_line(&failure.unwrap_or_default(), MAX_ERROR_COLUMNS),
        ]
    };
    aligned([header].into_iter().chain(runs.iter().map(row)))
}
