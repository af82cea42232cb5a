//! `kailash runs prune`: deletes runs from a journal.

use std::io::Write;

use anyhow::Result;
use kailash_core::exec::{Clock, SystemClock};
use kailash_runtime::Journal;
use serde_json::json;

use crate::{local::journal, terminal::term::out};

/// Delete runs, by id or by the time since they ended
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Runs to delete, whether or not they have ended
    #[arg(required_unless_present = "ended_days")]
    runs: Vec<String>,
    /// Delete every run that ended at least this many days ago
    #[arg(long, value_name = "DAYS")]
    ended_days: Option<u32>,
}

/// Deletes the selected runs and prints how many there were.
pub(super) async fn main(journal: &Journal, args: &Args, as_json: bool) -> Result<()> {
    let mut pruned = Vec::new();
    for name in &args.runs {
        pruned.push(journal::find_run(journal, name).await?);
    }
    if let Some(days) = args.ended_days {
        let cutoff = SystemClock::default().now().unix_millis() - i64::from(days) * 24 * 60 * 60 * 1000;
        for summary in super::readable_runs(journal).await? {
            let run = summary.run;
            if summary.end.is_some_and(|end| end.at.unix_millis() <= cutoff) && !pruned.contains(&run) {
                pruned.push(run);
            }
        }
    }
    for run in &pruned {
        journal.prune(*run).await?;
    }
    let mut out = out();
    if as_json {
        let ids: Vec<String> = pruned.iter().map(ToString::to_string).collect();
        writeln!(out, "{}", json!({ "pruned": ids }))?;
    } else {
        writeln!(out, "{} deleted", pruned.len())?;
    }
    Ok(out.flush()?)
}
