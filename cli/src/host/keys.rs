//! `kailash keys`: manages the API keys of a host or a cluster.

use std::{
    io::Write,
    num::{NonZeroU32, NonZeroUsize},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use clap::Subcommand;
use kailash_core::{
    Error,
    exec::{Clock, SystemClock, Timestamp},
    validate::Issue,
};
use kailash_host_api::cluster::{KeyInfo, KeyList, RevokedKey};
use kailash_host_base::{
    audit::{AuditEntry, AuditLog},
    files::{random_hex, write_atomically},
    keys::{Key, Keys, Restrictions, Scopes},
};
use reqwest::Method;
use serde_json::json;

use crate::{
    client::remote::{HostClient, HostOptions, encode_segment},
    local::{data_folder::write_as_owner, executor::block_on},
    terminal::{
        refusal::Refusal,
        term::{err, out, sanitize},
        time_argument,
        warning::warn,
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash keys add dashboard --scopes read
  kailash keys add ci --scopes read,execute,manage
  kailash keys add shop --workflows 'order-*' --expires 90d --max-runs 100
  kailash keys add tablet --panels ovens
  kailash keys add app --cluster --url http://kailash:8470 --key env:ADMIN_KEY
  kailash keys list
  kailash keys revoke dashboard

Scopes: read (read only), execute (execute registered workflows, signal, cancel), manage (change workflows,
execute documents sent with a request, delete runs). A running host applies changes at its next request.
Once the first key has been created, clients on a loopback address need a key too.";

/// Create, list and revoke API keys
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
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
        cluster: ClusterArgs,
        #[command(flatten)]
        restrictions: RestrictionArgs,
    },
    /// List the keys, without their tokens
    List(ClusterArgs),
    /// Revoke a key
    #[command(visible_alias = "remove", alias = "rm", alias = "delete")]
    Revoke {
        /// Name or id of the key
        #[arg(value_name = "KEY")]
        name: String,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Write a random secret to each file that does not exist, as a first key or a cluster token
    Generate {
        /// Files that only their owner can read
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
}

#[derive(Debug, clap::Args)]
struct ClusterArgs {
    /// Use the keys that work on every member of a cluster, through its host at --url
    #[arg(long)]
    cluster: bool,
    #[command(flatten)]
    host: HostOptions,
}

impl ClusterArgs {
    /// Returns `None` for the keys of the data folder.
    fn client(&self) -> Result<Option<HostClient>, Refusal> {
        if !self.cluster && !self.host.arguments().is_empty() {
            let issue = Issue::error("cli.usage", "`--url` and `--key` need `--cluster`");
            return Err(Refusal::from_issue(
                issue.hint("the keys of one host are in its folder: pass `--data`"),
            ));
        }
        self.cluster.then(|| self.host.client()).transpose()
    }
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
    /// Panels that the key may view, and with the scope `execute` operate; it reaches nothing else
    #[arg(long, alias = "panel", value_name = "NAMES", value_delimiter = ',')]
    panels: Option<Vec<String>>,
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
        restrictions.panels = args.panels.clone();
        restrictions.hide_outputs = args.hide_outputs;
        restrictions.hide_entries = args.hide_entries;
        restrictions.rate_per_s = args.rate;
        restrictions.max_runs = args.max_runs;
        restrictions.max_streams = args.max_streams;
        restrictions
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let (json, lines) = match &args.command {
        KeysCommand::Add { name, scopes, cluster, restrictions } => {
            let key =
                add(&args.data, cluster, name, scopes.parse().map_err(Refusal::from)?, restrictions.into())?;
            if !args.json {
                writeln!(err(), "save this token: it is shown only once")?;
            }
            (json!(key), Vec::from_iter(key.token))
        }
        KeysCommand::List(cluster) => {
            let keys = list(&args.data, cluster)?;
            (json!(keys), keys.iter().map(format_key).collect())
        }
        KeysCommand::Revoke { name, cluster } => {
            let key = revoke(&args.data, cluster, name)?;
            (json!(key), vec![format!("{} revoked", sanitize(&key.id))])
        }
        KeysCommand::Generate { files } => {
            files.iter().try_for_each(|file| generate_secret(file)).map_err(Refusal::from)?;
            return Ok(ExitCode::SUCCESS);
        }
    };
    let mut out = out();
    match args.json {
        true => writeln!(out, "{json:#}")?,
        false => lines.iter().try_for_each(|line| writeln!(out, "{line}"))?,
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn add(
    data: &Path,
    cluster: &ClusterArgs,
    name: &str,
    scopes: Scopes,
    restrictions: Restrictions,
) -> Result<KeyInfo> {
    if let Some(client) = cluster.client()? {
        let request = json!({ "name": name, "scopes": scopes, "restrictions": restrictions });
        return Ok(
            block_on(client.send_json(Method::POST, "cluster/keys", &request))?.map_err(Refusal::from)?
        );
    }
    let (key, token) = open(data)?.add_restricted(name, scopes, restrictions).map_err(Refusal::from)?;
    record_audit(data, "keys add", &key)?;
    Ok(KeyInfo::of(key, Some(token)))
}

fn list(data: &Path, cluster: &ClusterArgs) -> Result<Vec<KeyInfo>> {
    if let Some(client) = cluster.client()? {
        return Ok(block_on(client.get_json::<KeyList>("cluster/keys", &[]))?.map_err(Refusal::from)?.keys);
    }
    let keys = open(data)?.list().map_err(Refusal::from)?;
    Ok(keys.into_iter().map(|key| KeyInfo::of(key, None)).collect())
}

fn revoke(data: &Path, cluster: &ClusterArgs, name: &str) -> Result<KeyInfo> {
    if let Some(client) = cluster.client()? {
        let path = format!("cluster/keys/{}", encode_segment(name));
        let revoked: RevokedKey = block_on(client.call(Method::DELETE, &path))?.map_err(Refusal::from)?;
        for member in &revoked.absent_members {
            warn(&format!(
                "`{}` is away, and accepts the key until it reaches a majority",
                sanitize(member)
            ))?;
        }
        return Ok(revoked.key);
    }
    let key = open(data)?.revoke(name).map_err(Refusal::from)?;
    record_audit(data, "keys revoke", &key)?;
    Ok(KeyInfo::of(key, None))
}

fn open(data: &Path) -> Result<Keys> {
    write_as_owner(data).map_err(Refusal::from)?;

    let keys = Keys::open(data).map_err(Refusal::from)?;
    if !keys.has_host() {
        warn(&format!(
            "no host has used `{}` yet; for an existing host, pass its folder with --data, or use --cluster",
            data.display()
        ))?;
    }
    Ok(keys)
}

/// Writes 256 random bits to `file`, unless it exists.
pub(crate) fn generate_secret(file: &Path) -> kailash_core::Result<()> {
    match file.try_exists().map_err(|error| Error::io(file, error))? {
        true => Ok(()),
        false => write_atomically(file, random_hex::<32>()?.as_bytes()),
    }
}

/// Writes the change to the audit log. The key is already created or revoked, so a failure is only a warning.
fn record_audit(data: &Path, command: &'static str, key: &Key) -> Result<()> {
    let target = format!("{} ({}; {})", key.id, key.name, key.scopes);
    if let Err(error) = AuditLog::append_change(data, &AuditEntry::new(command, target)) {
        warn(&format!("cannot write the audit log: {error}"))?;
    }
    Ok(())
}

fn format_key(KeyInfo { id, created, scopes, name, restrictions, .. }: &KeyInfo) -> String {
    sanitize(&format!("{id}  {created}  {scopes:<20}  {name}{}", format_restrictions(restrictions)))
        .into_owned()
}

/// Formats the restrictions of a key as command-line options.
fn format_restrictions(restrictions: &Restrictions) -> String {
    let now = SystemClock::default().now();
    let state = if restrictions.is_expired(now) { " (expired)" } else { "" };
    let options = [
        restrictions.expires.map(|time| format!("  --expires {time}{state}")),
        restrictions.workflows.as_ref().map(|names| format!("  --workflows {}", names.join(","))),
        restrictions.panels.as_ref().map(|names| format!("  --panels {}", names.join(","))),
        restrictions.hide_outputs.then(|| "  --hide-outputs".to_owned()),
        restrictions.hide_entries.then(|| "  --hide-entries".to_owned()),
        restrictions.rate_per_s.map(|rate| format!("  --rate {rate}")),
        restrictions.max_runs.map(|runs| format!("  --max-runs {runs}")),
        restrictions.max_streams.map(|streams| format!("  --max-streams {streams}")),
    ];
    options.into_iter().flatten().collect()
}
