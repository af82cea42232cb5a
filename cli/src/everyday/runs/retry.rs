//! `kailash runs retry`: repeats failed runs of a host.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use clap::ArgGroup;
use kailash_core::{RunId, RunStatus, Text, Value};
use kailash_host_api::{run_response::RunOverview, runs::RetryBody};
use reqwest::Method;

use super::{
    list::{self, RunFilters},
    outcome::{EXIT_TIMED_OUT, RunReport, WaitOptions, print_started},
};
use crate::{
    client::remote::{ClientError, HostClient},
    terminal::{
        params::InputArgs,
        refusal::Refusal,
        term::{err, out, sanitize},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash runs retry last                         from its failed node, on the newest version
  kailash runs retry last --param rate=1.2        with another input
  kailash runs retry last --from-start            also read files and query databases again
  kailash runs retry --all --error http. --since 6h --dry-run

A side effect that has happened is not repeated. If the inputs or settings of its node have changed, or if it is
unknown whether it happened, the retry fails and names the node for --repeat.
Exit status: 0 completed, 1 failed or cancelled, 2 refused, 124 not ended within --timeout.";

/// Repeat a failed or cancelled run of a host as a new run, and wait for it
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, group(ArgGroup::new("runs").required(true).args(["run", "all"])))]
pub(super) struct Args {
    /// Run id, a prefix or suffix of it, or `last`
    #[arg(conflicts_with = "RunFilters")]
    run: Option<String>,
    /// Run the nodes without side effects again, even if they have completed
    #[arg(long)]
    from_start: bool,
    /// Node that runs again even if that repeats a side effect; repeatable
    #[arg(long, value_name = "NODE")]
    repeat: Vec<String>,
    #[command(flatten)]
    inputs: InputArgs,
    /// Version of the workflow [default: the newest]
    #[arg(long, value_name = "N")]
    workflow_version: Option<u32>,
    /// Print the id of the new run, and do not wait
    #[arg(long, conflicts_with = "all")]
    detach: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// Retry each failed run that the filters select and that has no retry, oldest first and one at a time
    #[arg(long, help_heading = "Several runs", conflicts_with = "names")]
    all: bool,
    /// List these runs instead
    #[arg(long, help_heading = "Several runs", conflicts_with = "run")]
    dry_run: bool,
    #[command(flatten, next_help_heading = "Several runs")]
    filters: RunFilters,
}

impl Args {
    async fn submit(
        &self,
        client: &HostClient,
        run: &RunOverview,
    ) -> Result<Result<Value, ClientError>, Refusal> {
        let body = RetryBody {
            from_start: self.from_start,
            inputs: self.inputs.for_host(client, &run.workflow_id, self.workflow_version).await?,
            version: self.workflow_version,
            repeat: self.repeat.iter().map(|node| Text::from(node.as_str())).collect(),
        };
        Ok(client.send_json(Method::POST, &format!("runs/{}/retry", run.run_id), &body).await)
    }
}

pub(super) async fn main(args: &Args, as_json: bool) -> Result<ExitCode> {
    let client = args.wait.client()?;
    let Some(name) = &args.run else { return retry_all(args, &client, as_json).await };
    let run = client.find(name).await.map_err(Refusal::from)?;
    let body = args.submit(&client, &run).await?.map_err(Refusal::from)?;
    let retry = RunReport::decode(&client, &body)?.overview.run_id;
    if args.detach {
        return print_started(retry, &body, as_json);
    }
    args.wait.wait_and_print(&client, retry, as_json).await
}

async fn retry_all(args: &Args, client: &HostClient, as_json: bool) -> Result<ExitCode> {
    let mut query = args.filters.query();
    query.extend(args.filters.status.is_none().then(|| ("status", "failed".to_owned())));
    // Listed before the first retry starts, so that a retry which fails is not retried in turn.
    let mut runs: Vec<RunOverview> =
        client.decode(&list::search(client, &query, usize::MAX).await?.into())?;
    runs.retain(|run| run.retried_by.is_none());
    runs.reverse();
    if runs.is_empty() {
        writeln!(err(), "the host has no such runs without a retry")?;
    }
    if args.dry_run {
        let lines = match as_json {
            true => vec![serde_json::to_string(&runs)?],
            false => list::table(&runs).into_iter().filter(|_| !runs.is_empty()).collect(),
        };
        return lines.iter().try_for_each(|line| print_line(line)).map(|()| ExitCode::SUCCESS);
    }
    let mut code = ExitCode::SUCCESS;
    for run in &runs {
        let (retry, result) = match args.submit(client, run).await? {
            Ok(body) => {
                let retry = RunReport::decode(client, &body)?.overview.run_id;
                let Some(ended) = args.wait.wait(client, retry).await? else {
                    return Ok(ExitCode::from(EXIT_TIMED_OUT));
                };
                if ended.status != RunStatus::Completed {
                    code = ExitCode::FAILURE;
                }
                (Some(retry), end_text(&ended))
            }
            Err(error) if error.issue.code == "retry.exists" => {
                (None, format!("skipped: {}", error.issue.message))
            }
            Err(error) if error.transient => {
                anyhow::bail!("cannot retry run {}: {}", run.run_id, error.issue.message)
            }
            Err(error) => {
                code = ExitCode::FAILURE;
                (None, format!("refused: {}", error.issue.message))
            }
        };
        print_line(&result_line(run.run_id, retry, &result, as_json))?;
    }
    Ok(code)
}

/// Returns the status of a run that has ended, with its error.
pub(crate) fn end_text(run: &RunOverview) -> String {
    let failure = run.failure.as_ref().map(|failure| format!(": {}: {}", failure.code, failure.message));
    format!("{}{}", run.status.as_str(), failure.unwrap_or_default())
}

fn result_line(run: RunId, retry: Option<RunId>, result: &str, as_json: bool) -> String {
    match retry {
        _ if as_json => {
            serde_json::json!({ "run_id": run, "retried_by": retry, "result": result }).to_string()
        }
        Some(retry) => format!("{run}  -> {retry}  {}", sanitize(result)),
        None => format!("{run}  {}", sanitize(result)),
    }
}

fn print_line(line: &str) -> Result<()> {
    let mut out = out();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}
