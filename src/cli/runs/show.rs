//! `kailash runs show` and `kailash runs events`: print the summary or the history of one run.

use std::io::Write;

use anyhow::Result;
use kailash_runtime::Journal;

use super::{status_name, summary_json};
use crate::cli::{
    journal,
    term::{out, sanitize},
};

/// Prints the summary and the node history of a run.
pub(super) async fn show(journal: &Journal, name: &str, as_json: bool) -> Result<()> {
    let run = journal::find_run(journal, name).await?;
    let summary = journal.summary(run).await?;
    let mut out = out();
    if as_json {
        writeln!(out, "{:#}", summary_json(&summary))?;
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
    for entry in journal.history(run).await? {
        let Some(unit) = entry.unit else { continue };
        let message = entry.message.map(|message| format!(": {message}")).unwrap_or_default();
        writeln!(out, "  {:<8}  {}", entry.what, sanitize(&format!("{unit}{message}")))?;
    }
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
