//! `kailash apply`: makes a host, a cluster or the devices of a hub run what a folder holds.

pub(crate) mod deploy_settings;
mod devices;
pub(crate) mod folder;

use std::{
    io::Write,
    path::PathBuf,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::Result;
use kailash_host::sets::{ChangeAction, SetChange};
use kailash_host_api::{
    flows::{FlowList, FlowOverview, FlowResponse},
    rollouts::sets::{ApplyRequest, ApplyResponse},
};
use reqwest::Method;
use serde_json::{Value as Json, json};

use self::folder::SetFolder;
use super::flow::plan::print_outcome;
use crate::{
    client::remote::{HostClient, HostOptions, encode_segment},
    clusters::rollout::{OptionFlags, wait_for_version},
    local::executor::block_on,
    terminal::{
        params::VarArgs,
        refusal::Refusal,
        term::{TermPainter, err, out, sanitize},
    },
};

/// A host deletes a pruned flow shortly after the rollout has completed.
const DELETION_TIMEOUT: Duration = Duration::from_secs(2);

const EXAMPLES: &str = "\
Examples:
  kailash apply plant --dry-run          show the difference
  kailash apply plant --var limit=95
  kailash apply plant --prune            also delete what the folder no longer holds
  kailash rollout undo set/plant         return to what was applied before

The folder holds workflow documents, and may have a `kailash.yaml` with `name`, `flows`, `functions`, `schedules`, `vars`,
`hosts` and `deploy`. With `devices`, a hub rolls it out to these as devices/NAME, with a canary first, and `program` upgrades them.
Exit status: 0 the hosts run the folder, 1 the rollout has failed, 2 refused.";

/// Make hosts or devices run the workflows, flows, functions and schedules of a folder
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Folder of the documents
    folder: PathBuf,
    /// Show the difference, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Delete what was applied before and is no longer in the folder; a flow that holds items only stops
    #[arg(long)]
    prune: bool,
    /// File with the secret key that signs code and files, from `kailash artifact keygen`
    #[arg(long, value_name = "KEYFILE")]
    sign: Option<PathBuf>,
    /// Return when the rollout has started
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    vars: VarArgs,
    #[command(flatten)]
    host: HostOptions,
    /// Print the changes as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    options: OptionFlags,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let mut set = folder::read(&args.folder, &args.vars)?;
    let options = serde_json::from_value(args.options.to_json())?;
    set.request = ApplyRequest { options, prune: args.prune, dry_run: args.dry_run, ..set.request };
    set.code.sign_with(args.sign.as_deref())?;
    let client = args.host.client()?;
    if args.no_wait {
        if block_on(send(&set, &client, args.json))??.rollout.is_some() {
            writeln!(err(), "the rollout has started; `kailash rollout status` shows it")?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    block_on(deliver(&set, &client, args.json))?
}

/// Sends `set` to a host, and prints the changes.
async fn send(set: &SetFolder, client: &HostClient, as_json: bool) -> Result<ApplyResponse<Json>> {
    let SetFolder { name, request, code, .. } = set;
    if !request.dry_run {
        code.upload(client).await.map_err(Refusal::from)?;
    }
    let path = format!("sets/{}/apply", encode_segment(name));
    let response: ApplyResponse<Json> =
        client.send_json(Method::POST, &path, request).await.map_err(Refusal::from)?;
    print_changes(&response.changes, as_json)?;
    Ok(response)
}

/// Like [`send`], and waits for the rollout.
pub(crate) async fn deliver(set: &SetFolder, client: &HostClient, as_json: bool) -> Result<ExitCode> {
    let SetFolder { name, request, .. } = set;
    // Any error comes up again in the request.
    let before = client.get_json::<FlowList>("flows", &[]).await.map(|list| list.flows).unwrap_or_default();
    let response = send(set, client, as_json).await?;
    match response.rollout {
        Some(rollout) => {
            let [kind, version] =
                ["kind", "version"].map(|field| rollout[field].as_str().unwrap_or_default());
            let code = wait_for_version(client, kind, name, version).await?;
            report_waiting_items(client, &response.changes, &before).await?;
            if code == ExitCode::SUCCESS {
                report_kept_flows(client, &response.changes).await?;
            }
            return Ok(code);
        }
        None if request.dry_run => writeln!(err(), "dry run: nothing was changed")?,
        None => writeln!(err(), "the hosts run this already")?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Says what has become of the items that a changed flow could not process, in its change or in the rollback of that.
async fn report_waiting_items(
    client: &HostClient,
    changes: &[SetChange],
    before: &[FlowOverview],
) -> Result<()> {
    for SetChange { action, kind, name, .. } in changes {
        let is_deployed = matches!(action, ChangeAction::Add | ChangeAction::Adopt | ChangeAction::Change);
        if !is_deployed || !matches!(kind.as_str(), "flow" | "placed flow") {
            continue;
        }

        // The set may select only other hosts than this one.
        let path = format!("flows/{}", encode_segment(name));
        let Ok(flow) = client.get_json::<FlowResponse>(&path, &[]).await else { continue };
        // A rollout that fails before it reaches a flow leaves it with the outcome of an earlier change.
        if !before.iter().any(|earlier| is_same_start(earlier, &flow.overview)) {
            print_outcome(&flow.outcome)?;
        }
    }
    Ok(())
}

/// Returns whether both describe one flow, and no version of it has started in between.
fn is_same_start(earlier: &FlowOverview, later: &FlowOverview) -> bool {
    // A placed flow counts every change in its version, also a rollback. Any other returns to its former number.
    let is_same = if later.placed { earlier.version == later.version } else { earlier.since == later.since };
    earlier.name == later.name && is_same
}

/// Names the pruned flows that the host has not deleted.
async fn report_kept_flows(client: &HostClient, changes: &[SetChange]) -> Result<()> {
    let deadline = Instant::now() + DELETION_TIMEOUT;
    let is_pruned_flow =
        |change: &&SetChange| change.action == ChangeAction::Remove && change.kind.ends_with("flow");
    for SetChange { name, .. } in changes.iter().filter(is_pruned_flow) {
        let path = format!("flows/{}", encode_segment(name));
        while client.get_json::<Json>(&path, &[]).await.is_ok_and(|flow| flow["status"] == "stopped") {
            if Instant::now() > deadline {
                let name = sanitize(name);
                writeln!(
                    err(),
                    "the flow `{name}` is stopped, and kept for its items; `kailash flow remove {name}` deletes it"
                )?;
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

fn print_changes(changes: &[SetChange], as_json: bool) -> Result<()> {
    let mut out = out();
    if as_json {
        writeln!(out, "{}", json!(changes))?;
        return Ok(out.flush()?);
    }
    let paint = TermPainter::stdout();
    for SetChange { action, kind, name, details } in changes {
        let member = format!("{} {}", sanitize(kind), sanitize(name));
        let line = match action {
            ChangeAction::Add => paint.green(format!("+ {member}")),
            ChangeAction::Adopt => paint.yellow(format!("~ {member} (taken over)")),
            ChangeAction::Change => paint.yellow(format!("~ {member}")),
            ChangeAction::Unchanged => paint.dim(format!("= {member}")),
            ChangeAction::Keep => paint.dim(format!("? {member} is not in the folder; --prune deletes it")),
            ChangeAction::Remove => paint.red(format!("- {member}")),
        };
        writeln!(out, "{line}")?;
        details.iter().try_for_each(|detail| writeln!(out, "    {}", sanitize(detail)))?;
    }
    Ok(out.flush()?)
}
