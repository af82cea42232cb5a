//! `kailash flow keys`, `reset` and `inject`: look at the state of a node, delete it, and send the node a test item.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::{Value, validate::Issue};
use kailash_host_api::flows::{FlowKeyList, FlowReset};
use reqwest::Method;
use serde::Serialize;
use serde_json::{Value as Json, json};

use crate::{
    client::remote::{HostOptions, encode_segment},
    local::executor::block_on,
    terminal::{
        refusal::{Refusal, diagnostics::plural},
        term::{aligned, err, out, sanitize},
    },
};

/// List the keys of a stateful node with their states and timers, such as open windows or raised alarms
#[derive(Debug, clap::Args)]
pub(in crate::everyday::flow) struct KeysArgs {
    /// Name of the flow
    name: String,
    /// Id of the node
    node: String,
    /// Only keys that contain this text
    #[arg(long, value_name = "TEXT")]
    contains: Option<String>,
    /// Only keys after this one, as it is listed
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    after: Option<String>,
    /// List at most this many keys, up to 1000
    #[arg(long, short = 'n', value_name = "KEYS", default_value_t = 100)]
    limit: usize,
    #[command(flatten)]
    host: HostOptions,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Delete the state and the timers of one key of a node, or of all; the node emits nothing for them
#[derive(Debug, clap::Args)]
pub(in crate::everyday::flow) struct ResetArgs {
    /// Name of the flow
    name: String,
    /// Id of the node
    node: String,
    /// The key as JSON; anything else counts as text
    #[arg(required_unless_present = "all", allow_negative_numbers = true)]
    #[arg(id = "state_key", value_name = "KEY")]
    key: Option<String>,
    /// Delete the whole state of the node
    #[arg(long, conflicts_with = "state_key")]
    all: bool,
    #[command(flatten)]
    host: HostOptions,
}

/// Send a test item to a node, as if it had come by a link
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The item is real for the nodes behind it: they count it, and write it to their files and machines."
)]
pub(in crate::everyday::flow) struct InjectArgs {
    /// Name of the flow
    name: String,
    /// The end of the link
    #[arg(value_name = "NODE[.INPUT]")]
    to: String,
    /// The item as JSON
    #[arg(allow_negative_numbers = true)]
    item: String,
    #[command(flatten)]
    host: HostOptions,
}

/// The request of `inject`. Its item keeps the order of its fields.
#[derive(Serialize)]
struct TestItem<'a> {
    item: Value,
    input: Option<&'a str>,
}

fn node_path(flow: &str, node: &str) -> String {
    format!("flows/{}/nodes/{}", encode_segment(flow), encode_segment(node))
}

/// Runs `kailash flow keys`.
pub(in crate::everyday::flow) fn keys(args: &KeysArgs) -> Result<ExitCode> {
    let mut query = vec![("limit", args.limit.to_string())];
    query.extend(args.contains.clone().map(|text| ("contains", text)));
    query.extend(args.after.clone().map(|key| ("after", key)));

    let client = args.host.client()?;
    let path = format!("{}/keys", node_path(&args.name, &args.node));
    let body: Json = block_on(client.get_json(&path, &query))?.map_err(Refusal::from)?;
    let mut out = out();
    if args.json {
        writeln!(out, "{body}")?;
        out.flush()?;
        return Ok(ExitCode::SUCCESS);
    }

    let page: FlowKeyList = client.decode(&body)?;
    let rows = page.keys.iter().map(|key| {
        let due = key.due.map(|due| format!("  due {due}")).unwrap_or_default();
        [sanitize(&key.key).into_owned(), sanitize(&format!("{}{due}", key.state)).into_owned()]
    });
    for line in aligned(rows) {
        writeln!(out, "{line}")?;
    }
    out.flush()?;

    if !page.by_state.is_empty() {
        let counts: Vec<String> =
            page.by_state.iter().map(|(state, count)| format!("{state} {count}")).collect();
        writeln!(err(), "keys in each state: {}", sanitize(&counts.join(", ")))?;
    }
    if page.next.is_some() {
        writeln!(
            err(),
            "{} of {} keys; continue with `--after` and the last key",
            page.keys.len(),
            page.total
        )?;
    } else if page.keys.is_empty() {
        writeln!(err(), "there are no keys to list")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs `kailash flow reset`.
pub(in crate::everyday::flow) fn reset(args: &ResetArgs) -> Result<ExitCode> {
    let mut path = format!("{}/keys", node_path(&args.name, &args.node));
    let key = args.key.as_deref().map(as_json);
    if let Some(key) = &key {
        path = format!("{path}/{}", encode_segment(key));
    }

    let client = args.host.client()?;
    let reset: FlowReset = block_on(client.call(Method::DELETE, &path))?.map_err(Refusal::from)?;
    if let Some(key) = key.filter(|_| reset.deleted == 0) {
        let issue = Issue::error("flow.inspect", format!("the node `{}` has no key {key}", args.node));
        return Err(Refusal::from_issue(issue.hint("`kailash flow keys` lists its keys")).into());
    }

    let deleted = plural(usize::try_from(reset.deleted)?, "key");
    writeln!(err(), "deleted the state of {deleted} of `{}`", sanitize(&args.node))?;
    Ok(ExitCode::SUCCESS)
}

/// A shell removes the quotes of a listed text, so a key that is not JSON gets them back.
fn as_json(key: &str) -> String {
    if serde_json::from_str::<Json>(key).is_ok() { key.to_owned() } else { json!(key).to_string() }
}

/// Runs `kailash flow inject`.
pub(in crate::everyday::flow) fn inject(args: &InjectArgs) -> Result<ExitCode> {
    let item = Value::from_json(&args.item).map_err(|error| {
        let issue = Issue::error("cli.usage", format!("the item is not JSON: {}", error.message()));
        Refusal::from_issue(issue.hint("write it like '{\"celsius\": 95}', and a text like '\"open\"'"))
    })?;
    let (node, input) = match args.to.split_once('.') {
        Some((node, input)) => (node, Some(input)),
        None => (args.to.as_str(), None),
    };

    let client = args.host.client()?;
    let path = format!("{}/items", node_path(&args.name, node));
    let request = client.request(Method::POST, &path, "application/json").map_err(Refusal::from)?;
    block_on(client.execute(request.json(&TestItem { item, input })))?.map_err(Refusal::from)?;
    writeln!(err(), "sent the item to `{}`", sanitize(&args.to))?;
    Ok(ExitCode::SUCCESS)
}
