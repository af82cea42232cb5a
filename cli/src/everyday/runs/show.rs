//! `kailash runs show` and `kailash runs events`: print the summary or the history of one run.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::{RunStatus, Value};
use kailash_host_api::runs::{RunNode, RunNodePage};
use kailash_runtime::{Journal, ResumeCondition};

use super::{
    control::resolve,
    outcome::{RunReport, duration_text, write_problems},
    status_name, summary_json, timeline,
};
use crate::{
    client::remote::{HostClient, HostOptions, PAGE_SIZE},
    local::journal,
    terminal::{
        refusal::Refusal,
        term::{TermPainter, out, sanitize},
        text::json_text,
    },
};

/// Show the times, attempts, printed text and errors of the nodes of a run
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Run id, a prefix or suffix of it, or `last`
    run: String,
    /// Also show the inputs and outputs of each node, masked and cut; only on a host
    #[arg(long)]
    pub(super) values: bool,
    /// Maximum number of nodes of a host's run; failed ones are shown in addition
    #[arg(long, value_name = "N", default_value_t = 200)]
    limit: usize,
    #[command(flatten)]
    pub(super) host: HostOptions,
}

/// Prints the summary and the timeline of a run in `journal`.
pub(super) async fn from_journal(journal: &Journal, args: &Args, as_json: bool) -> Result<()> {
    let run = journal::find_run(journal, &args.run).await?;
    let summary = journal.summary(run).await?;
    let mut nodes: Vec<RunNode> = journal.timeline(run).await?.into_iter().map(RunNode::from).collect();
    let mut out = out();
    if as_json {
        nodes.retain(|node| matches!(node.status.as_str(), "done" | "failed"));
        let mut json = summary_json(&summary);
        json["nodes"] = serde_json::to_value(nodes)?;
        writeln!(out, "{json:#}")?;
        return Ok(out.flush()?);
    }
    writeln!(out, "run       {run}")?;
    writeln!(out, "workflow  {}", sanitize(&summary.workflow))?;
    writeln!(out, "status    {}", status_name(&summary))?;
    writeln!(out, "started   {}", summary.began)?;
    write_wait(&mut out, summary.wait.as_ref())?;
    if let Some(end) = &summary.end {
        writeln!(out, "ended     {}", end.at)?;
        if let Some(error) = &end.error {
            writeln!(out, "error     {} [{}]", sanitize(&error.to_string()), error.code())?;
        }
    }
    timeline::write_text(&mut out, &nodes, summary.began, false)?;
    Ok(out.flush()?)
}

/// Prints the status and the nodes of a run of a host.
pub(super) async fn from_host(args: &Args, as_json: bool) -> Result<ExitCode> {
    let client = args.host.client()?.with_response_limit(1 << 30);
    let run = resolve(&client, &args.run).await?;
    let mut body: Value = client.get_json(&format!("runs/{run}"), &[]).await.map_err(Refusal::from)?;
    let report = RunReport::decode(&client, &body)?;
    let path = format!("runs/{run}/nodes");
    let (mut nodes, is_cut) = fetch_nodes(&client, &path, false, args.limit).await?;
    if is_cut {
        let shown_failures = nodes.iter().filter(|node| node.error.is_some()).count();
        let (failed, _) =
            fetch_nodes(&client, &path, true, shown_failures.saturating_add(args.limit)).await?;
        nodes.extend(failed.into_iter().skip(shown_failures));
    }
    let mut out = out();
    if as_json {
        if let Value::Map(members) = &mut body {
            std::sync::Arc::make_mut(members).insert("nodes", kailash_core::to_ordered_value(&nodes)?);
        }
        writeln!(out, "{}", json_text(&body))?;
    } else {
        write_heading(&mut out, &report)?;
        timeline::write_text(&mut out, &nodes, report.overview.began, args.values)?;
        write_problems(&mut out, TermPainter::stdout(), &report)?;
    }
    out.flush()?;
    if is_cut {
        writeln!(crate::terminal::term::err(), "the run has more nodes; raise --limit")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns up to `limit` nodes, and whether there are more.
async fn fetch_nodes(
    client: &HostClient,
    path: &str,
    only_failed: bool,
    limit: usize,
) -> Result<(Vec<RunNode>, bool), Refusal> {
    let mut nodes = Vec::new();
    let mut next = Some(0);
    while let Some(from) = next.filter(|_| nodes.len() < limit) {
        let size = PAGE_SIZE.min(limit - nodes.len());
        let query =
            [("from", from.to_string()), ("limit", size.to_string()), ("failed", only_failed.to_string())];
        let page: RunNodePage = client.get_json(path, &query).await?;
        nodes.extend(page.nodes);
        next = page.next;
    }
    Ok((nodes, next.is_some()))
}

fn write_heading(out: &mut impl Write, report: &RunReport) -> std::io::Result<()> {
    let run = &report.overview;
    let version = if report.version == 0 { String::new() } else { format!(", version {}", report.version) };
    let status = match run.status {
        RunStatus::Suspended if report.quarantined => "quarantined",
        status => status.as_str(),
    };
    let duration = duration_text(run).map(|duration| format!(" after {duration}")).unwrap_or_default();
    let origin = report.started_by.as_ref();
    let trigger = origin.map(|origin| format!(" by {}", origin.trigger())).unwrap_or_default();
    writeln!(out, "run       {}", run.run_id)?;
    writeln!(out, "workflow  {}{version}", sanitize(&run.workflow_id))?;
    writeln!(out, "status    {status}{duration}")?;
    writeln!(out, "started   {}{}", run.began, sanitize(&trigger))?;
    if let Some(earlier) = origin.and_then(|origin| origin.retry_of) {
        writeln!(out, "retry of  {earlier}")?;
    }
    if let Some(retry) = run.retried_by {
        writeln!(out, "retried   {retry}")?;
    }
    write_wait(out, report.waits.as_ref())
}

fn write_wait(out: &mut impl Write, wait: Option<&ResumeCondition>) -> std::io::Result<()> {
    let Some(wait) = wait else { return Ok(()) };
    let until = wait.until.map(|until| format!("until {until} ")).unwrap_or_default();
    writeln!(out, "waits     {until}{}", sanitize(&wait.signals.join(", ")))
}

/// Prints the history of a run, one JSON object per line.
pub(super) async fn events(journal: &Journal, name: &str) -> Result<()> {
    let run = journal::find_run(journal, name).await?;
    let mut out = out();
    for entry in journal.history(run).await? {
        serde_json::to_writer(&mut out, &entry).map_err(std::io::Error::from)?;
        out.write_all(b"\n")?;
    }
    Ok(out.flush()?)
}
