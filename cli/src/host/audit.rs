//! `kailash audit`: prints the audit log of a data folder.

use std::{collections::HashMap, io::Write, path::PathBuf, process::ExitCode};

use anyhow::Result;
use kailash_core::{RunId, exec::Timestamp, validate::Issue};
use kailash_host_base::{
    audit::{self, AuditEntry, Series},
    keys::Keys,
};

use crate::terminal::{refusal::Refusal, term::out, time_argument, warning::warn};

const EXAMPLES: &str = "\
Examples:
  kailash audit --data /var/lib/kailash --changes     who changed workflows, flows, members and keys
  kailash audit --key ci --since 12h
  kailash audit --run 01920000-0000-7000-8000-000000000000
  kailash audit --json | jq 'select(.status == 403)'

Entries are printed oldest first. The host may be running.";

/// Show the audit log of a host: who changed and ran what
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Data folder of the host
    #[arg(long, value_name = "FOLDER", env = "KAILASH_HOST__DATA", default_value = "kailash-data")]
    data: PathBuf,
    /// Show only changes to workflows, flows, members and keys
    #[arg(long)]
    changes: bool,
    /// Show only entries of this key (id or name)
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Show only entries of this run
    #[arg(long, value_name = "RUN")]
    run: Option<RunId>,
    /// Show only entries since a time, such as `2026-07-01` (UTC), or within a duration, such as `12h` or `7d`
    #[arg(long, value_name = "TIME", value_parser = time_argument::past)]
    since: Option<Timestamp>,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    if !args.data.is_dir() {
        let issue =
            Issue::error("audit.folder", format!("data folder `{}` does not exist", args.data.display()));
        return Err(Refusal::from_issue(issue.hint("pass the host's data folder with --data")).into());
    }
    let keys = Keys::open(&args.data).and_then(|keys| keys.list()).map_err(Refusal::from)?;
    let names: HashMap<&str, &str> = keys.iter().map(|key| (key.id.as_str(), key.name.as_str())).collect();
    let series: &[Series] =
        if args.changes { &[Series::Changes] } else { &[Series::Changes, Series::Activity] };
    let mut out = out();
    for entry in audit::read(&args.data, series).map_err(Refusal::from)? {
        let entry = match entry {
            Ok(entry) => entry,
            Err(error) if error.code() == "audit.line" => {
                warn(&error.to_string())?;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let name = entry.key.as_deref().and_then(|id| names.get(id).copied());
        let is_match =
            args.key.as_deref().is_none_or(|key| [entry.key.as_deref(), name].contains(&Some(key)))
                && args.run.is_none_or(|run| entry.run == Some(run))
                && args.since.is_none_or(|since| entry.at >= since);
        if is_match && args.json {
            writeln!(out, "{}", serde_json::to_string(&entry)?)?;
        } else if is_match {
            writeln!(out, "{}", format_entry(&entry, name))?;
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn format_entry(entry: &AuditEntry<'_>, key_name: Option<&str>) -> String {
    let second = Timestamp::from_unix_millis(entry.at.unix_millis() / 1000 * 1000);
    let key = column(entry.key.as_deref().unwrap_or("-"));
    let address = entry.address.map_or("-".to_owned(), |address| address.to_string());
    let status = entry.status.map_or("-".to_owned(), |status| status.to_string());
    let mut line = format!(
        "{second}  {key:<16}  {address:<15}  {status:<3}  {}  {}",
        column(&entry.route),
        column(&entry.target)
    );
    if let Some(run) = entry.run.filter(|_| entry.status.is_none()) {
        line += &format!("  run {run}");
    }
    if let Some(name) = key_name {
        line += &format!("  by {}", column(name));
    }
    line
}

/// Escapes what would start another line or column, or control the terminal.
fn column(text: &str) -> String {
    text.escape_debug().to_string().replace("  ", r"\u{20}\u{20}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_cannot_add_a_line_or_a_column() {
        let line = format_entry(&AuditEntry::new("DELETE /a", "/é\n\u{2028}  by root"), Some("ci"));
        assert!(line.ends_with(r"  /é\n\u{2028}\u{20}\u{20}by root  by ci"), "{line}");
    }
}
