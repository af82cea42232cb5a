//! `kailash runs show` and `kailash runs events`: print the summary or the history of one run.

use std::io::Write;

use anyhow::Result;
use kailash_runtime::Journal;

use super::{status_name, summary_json, timeline};
use crate::cli::{
    journal,
    term::{out, sanitize},
};

/// Prints the summary and the timeline of a run.
pub(super) async fn show(journal: &Journal, name: &str, as_json: bool) -> Result<()> {
    let run = journal::find_run(journal, name).await?;
    let summary = journal.summary(run).await?;
    let entries = journal.timeline(run).await?;
    let mut out = out();
    if as_json {
        let mut json = summary_json(&summary);
        json["nodes"] = timeline::to_json(&entries);
        writeln!(out, "{json:#}")?;
        return Ok(out.flush()?);
    }
    writeln!(out, "run       {run}")?;
    writeln!(out, "workflow  {}", sanitize(&summary.workflow))?;
    writeln!(out, "status    {}", status_name(&summary))?;
    writeln!(out, "started   {}", summary.began)?;
    if let Some(wait) = &summary.wait {
        let until = wait.until.map(|until| format!("until {until} ")).unwrap_or_default();
        writeln!(out, "waits     {until}{}", sanitize(&wait.signals.join(", ")))?;
    }
    if let Some(end) = &summary.end {
        writeln!(out, "ended     {}", end.at)?;
        if let Some(error) = &end.error {
            writeln!(out, "error     {} [{}]", sanitize(&error.to_string()), error.code())?;
        }
    }
    timeline::write_text(&mut out, &entries, summary.began)?;
    Ok(out.flush()?)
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
