//! `kailash keys`: manages the API keys of a host.

use std::{
    io::Write,
    num::{NonZeroU32, NonZeroUsize},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use clap::Subcommand;
use kailash_core::exec::{Clock, SystemClock, Timestamp};
use kailash_host_base::{
    audit::{AuditEntry, AuditLog},
    keys::{Key, Keys, Restrictions, Scopes},
};
use serde_json::{Value as Json, json};

use super::{
    refusal::Refusal,
    term::{err, out, sanitize},
    time_argument,
    warning::warn,
};

const EXAMPLES: &str = "\
Examples:
  kailash keys add dashboard --scopes read
  kailash keys add ci --scopes read,execute,manage
  kailash keys add shop --workflows 'order-*' --expires 90d --max-runs 100
  kailash keys list
  kailash keys revoke dashboard

Scopes: read (read only), execute (execute registered workflows, signal, cancel), manage (change workflows,
execute documents sent with a request, delete runs). A running host applies changes at its next request.
Once the first key has been created, clients on a loopback address need a key too.";

/// Create, list and revoke API keys
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Data folder of the host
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
    command: KeysCommand,
}

#[derive(Debug, Subcommand)]
enum KeysCommand {
    /// Create a key and print its token, which is not stored
    Add {
        /// Name of the key
        name: String,
        /// Scopes of the key, separated by commas
        #[arg(long, default_value = "read,execute")]
        scopes: String,
        #[command(flatten)]
        restrictions: RestrictionArgs,
    },
    /// List the keys, without their tokens
    List,
    /// Revoke a key
    #[command(visible_alias = "remove", alias = "rm", alias = "delete")]
    Revoke {
        /// Name or id of the key
        key: String,
    },
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Restrictions")]
struct RestrictionArgs {
    /// Expiry time, such as `2027-01-31` (UTC), or a duration from now, such as `90d`
    #[arg(long, value_name = "TIME", value_parser = time_argument::future)]
    expires: Option<Timestamp>,
    /// Workflows that the key may read and run; a name that ends in `*` is a prefix
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    workflows: Option<Vec<String>>,
    /// Omit outputs and error messages of runs and flows from responses
    #[arg(long)]
    hide_outputs: bool,
    /// Deny reading the entries and leases of the cluster, and the entries of collections
    #[arg(long)]
    hide_entries: bool,
    /// Maximum requests per second [default: `http.rate_per_s`]
    #[arg(long, value_name = "NUMBER")]
    rate: Option<NonZeroU32>,
    /// Maximum number of unfinished runs, including suspended ones
    #[arg(long, value_name = "NUMBER")]
    max_runs: Option<NonZeroUsize>,
    /// Maximum number of open event streams [default: `http.max_streams_per_client`]
    #[arg(long, value_name = "NUMBER")]
    max_streams: Option<NonZeroUsize>,
}

impl From<&RestrictionArgs> for Restrictions {
    fn from(args: &RestrictionArgs) -> Self {
        let mut restrictions = Self::default();
        restrictions.expires = args.expires;
        restrictions.workflows = args.workflows.clone();
        restrictions.hide_outputs = args.hide_outputs;
        restrictions.hide_entries = args.hide_entries;
        restrictions.rate_per_s = args.rate;
        restrictions.max_runs = args.max_runs;
        restrictions.max_streams = args.max_streams;
        restrictions
    }
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let keys = Keys::open(&args.data).map_err(Refusal::from)?;
    let mut out = out();
    match &args.command {
        KeysCommand::Add { name, scopes, restrictions } => {
            let scopes: Scopes = scopes.parse().map_err(Refusal::from)?;
            let (key, token) =
                keys.add_restricted(name, scopes, restrictions.into()).map_err(Refusal::from)?;
            record_audit(&args.data, "keys add", &key)?;
            if !keys.has_host() {
                warn(&format!(
                    "no host has used `{}` yet; for an existing host, pass its folder with --data",
                    args.data.display()
                ))?;
            }
            if args.json {
                let mut created = key_json(&key);
                created["token"] = token.into();
                writeln!(out, "{created:#}")?;
            } else {
                writeln!(out, "{token}")?;
                writeln!(err(), "save this token: it is shown only once")?;
            }
        }
        KeysCommand::List => {
            let keys = keys.list().map_err(Refusal::from)?;
            if args.json {
                writeln!(out, "{:#}", keys.iter().map(key_json).collect::<Json>())?;
            } else {
                for key in keys {
                    writeln!(
                        out,
                        "{}  {}  {:<20}  {}{}",
                        key.id,
                        key.created,
                        key.scopes.to_string(),
                        sanitize(&key.name),
                        format_restrictions(&key.restrictions)
                    )?;
                }
            }
        }
        KeysCommand::Revoke { key } => {
            let revoked = keys.revoke(key).map_err(Refusal::from)?;
            record_audit(&args.data, "keys revoke", &revoked)?;
            if args.json {
                writeln!(out, "{:#}", key_json(&revoked))?;
            } else {
                writeln!(out, "{} revoked", revoked.id)?;
            }
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Writes the change to the audit log. The key is already created or revoked, so a failure is only a warning.
fn record_audit(data: &Path, command: &'static str, key: &Key) -> Result<()> {
    let target = format!("{} ({}; {})", key.id, key.name, key.scopes);
    if let Err(error) = AuditLog::append_change(data, &AuditEntry::new(command, target)) {
        warn(&format!("cannot write the audit log: {error}"))?;
    }
    Ok(())
}

fn key_json(key: &Key) -> Json {
    json!({
        "id": key.id, "name": key.name, "scopes": key.scopes.to_string(), "created": key.created,
        "restrictions": key.restrictions,
    })
}

/// Formats the restrictions of a key as command-line options.
fn format_restrictions(restrictions: &Restrictions) -> String {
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
