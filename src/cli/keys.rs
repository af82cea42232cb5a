//! `kailash keys`: who may use the HTTP API.

use std::{
    io::Write,
    num::{NonZeroU32, NonZeroUsize},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use clap::Subcommand;
use kailash::host::{
    audit::{AuditEntry, AuditLog},
    keys::{Key, Keys, Restrictions, Scopes},
};
use kailash_core::exec::{Clock, SystemClock, Timestamp};
use serde_json::{Value as Json, json};

use super::{
    refusal::Refusal,
    term::{Paint, clean, err, out},
    time_argument,
};

const EXAMPLES: &str = "\
Examples:
  kailash keys add dashboard --scopes read
  kailash keys add ci --scopes read,execute,manage
  kailash keys add shop --workflows 'order-*' --expires 90d --max-runs 100
  kailash keys list
  kailash keys revoke dashboard

Scopes: read (look), execute (execute registered workflows, signal, cancel), manage (change workflows, execute documents
that come with a request, forget runs). A running host sees changes at its next request.
From the first key on, callers on a loopback address need one, too.";

/// Make, list and revoke API keys
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// The data folder of the host
    #[arg(
        long,
        value_name = "FOLDER",
        env = "KAILASH_HOST__DATA",
        default_value = "kailash-data",
        global = true
    )]
    data: PathBuf,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Make a key and print its token, which is kept nowhere
    Add {
        /// What people call it
        name: String,
        /// What it allows
        #[arg(long, default_value = "read,execute")]
        scopes: String,
        #[command(flatten)]
        restrictions: RestrictionArgs,
    },
    /// List the keys, without their tokens
    List,
    /// Revoke a key
    Revoke {
        /// Its name or id
        key: String,
    },
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Restrictions")]
struct RestrictionArgs {
    /// The time from which it is rejected, such as `2027-01-31` (UTC), or a duration such as `90d`
    #[arg(long, value_name = "TIME", value_parser = time_argument::future)]
    expires: Option<Timestamp>,
    /// The only workflows that it sees and runs; a name that ends in `*` is a prefix
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    workflows: Option<Vec<String>>,
    /// Leave outputs and error messages of runs and flows out of what it reads
    #[arg(long)]
    hide_outputs: bool,
    /// Deny it reading entries and leases of the cluster
    #[arg(long)]
    hide_entries: bool,
    /// The most requests a second [default: `http.rate_per_s`]
    #[arg(long, value_name = "NUMBER")]
    rate: Option<NonZeroU32>,
    /// The most runs that have not ended, suspended ones included
    #[arg(long, value_name = "NUMBER")]
    max_runs: Option<NonZeroUsize>,
    /// The most open event streams [default: `http.max_streams_per_client`]
    #[arg(long, value_name = "NUMBER")]
    max_streams: Option<NonZeroUsize>,
}

impl From<&RestrictionArgs> for Restrictions {
    fn from(args: &RestrictionArgs) -> Self {
        let mut restrictions = Self::default();
        (restrictions.expires, restrictions.workflows) = (args.expires, args.workflows.clone());
        (restrictions.hide_outputs, restrictions.hide_entries) = (args.hide_outputs, args.hide_entries);
        (restrictions.rate_per_s, restrictions.max_runs) = (args.rate, args.max_runs);
        restrictions.max_streams = args.max_streams;
        restrictions
    }
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let keys = Keys::open(&args.data).map_err(Refusal::from)?;
    let mut out = out();
    match &args.command {
        Command::Add { name, scopes, restrictions } => {
            let scopes: Scopes = scopes.parse().map_err(Refusal::from)?;
            let (key, token) =
                keys.add_restricted(name, scopes, restrictions.into()).map_err(Refusal::from)?;
            audit(&args.data, "keys add", &key)?;
            if args.json {
                let mut made = told(&key);
                made["token"] = token.into();
                writeln!(out, "{made:#}")?;
            } else {
                writeln!(out, "{token}")?;
                writeln!(err(), "keep it: it is shown only now")?;
            }
        }
        Command::List => {
            let keys = keys.list().map_err(Refusal::from)?;
            if args.json {
                writeln!(out, "{:#}", keys.iter().map(told).collect::<Json>())?;
            } else {
                for key in keys {
                    writeln!(
                        out,
                        "{}  {}  {:<20}  {}{}",
                        key.id,
                        key.created,
                        key.scopes.to_string(),
                        clean(&key.name),
                        options(&key.restrictions)
                    )?;
                }
            }
        }
        Command::Revoke { key } => {
            let gone = keys.revoke(key).map_err(Refusal::from)?;
            audit(&args.data, "keys revoke", &gone)?;
            if args.json {
                writeln!(out, "{:#}", told(&gone))?;
            } else {
                writeln!(out, "{} revoked", gone.id)?;
            }
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Writes the change to the audit log. The key is made or revoked already, so a failure is only a warning.
fn audit(data: &Path, command: &'static str, key: &Key) -> Result<()> {
    let target = format!("{} ({}; {})", key.id, key.name, key.scopes);
    if let Err(error) = AuditLog::append_change(data, &AuditEntry::new(command, target)) {
        writeln!(err(), "{}: cannot write the audit log: {error}", Paint::stderr().yellow("warning"))?;
    }
    Ok(())
}

fn told(key: &Key) -> Json {
    json!({
        "id": key.id, "name": key.name, "scopes": key.scopes.to_string(), "created": key.created,
        "restrictions": key.restrictions,
    })
}

/// The restrictions of a key, as the options that make them.
fn options(restrictions: &Restrictions) -> String {
    let now = SystemClock::default().now();
    let state = if restrictions.is_expired(now) { " (expired)" } else { "" };
    let options = [
        restrictions.expires.map(|time| format!("  --expires {time}{state}")),
        restrictions.workflows.as_ref().map(|names| format!("  --workflows {}", names.join(","))),
        restrictions.hide_outputs.then(|| "  --hide-outputs".to_owned()),
        restrictions.hide_entries.then(|| "  --hide-entries".to_owned()),
        restrictions.rate_per_s.map(|rate| format!("  --rate {rate}")),
        restrictions.max_runs.map(|runs| format!("  --max-runs {runs}")),
        restrictions.max_streams.map(|streams| format!("  --max-streams {streams}")),
    ];
    options.into_iter().flatten().collect()
}
