//! `kailash flow deploy`: a flow that one host keeps running, or several together.

use std::{
    io::Write,
    path::PathBuf,
    process::ExitCode,
    time::{Duration, SystemTime},
};

use anyhow::Result;
use kailash::host::random_hex;
use kailash_core::{ErrorKind, Map, Text, format::write, workflow::Dialect};
use kailash_runtime::FlowRuntime;
use reqwest::Method;
use serde::de::IgnoredAny;
use serde_json::json;

use super::{super::Isolate, engines::Engines, tell, told::Flow};
use crate::cli::{
    entry::failed,
    journal::wait,
    load, params,
    refusal::Refusal,
    remote::{Client, Trouble, part_of_path},
    term::err,
};

const EXAMPLES: &str = "\
Examples:
  kailash flow deploy camera.yaml
  kailash flow deploy camera.yaml --watch              and again with each change of the file
  kailash flow deploy camera.yaml --engines edge-1:8470,edge-2:8470 --at detect=edge-2:8470

Of a flow that runs only those nodes begin anew that do something else, if the links are the same.

Several engines reach each other at the addresses given here. What a durable link holds waits while one of them is away.";

/// Have one host, or several, keep a flow running: without this command, and after a restart
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli::flow) struct Deploy {
    /// The document, JSON or YAML; `-` reads stdin
    file: PathBuf,
    #[command(flatten)]
    params: params::ParamArgs,
    #[command(flatten)]
    engines: Engines,
    /// The engine at which a node works; the other nodes are spread evenly
    #[arg(long, value_name = "NODE=URL", value_parser = placed)]
    at: Vec<(String, String)>,
    /// Connect the engines through the Redis that their configs name, for those that firewalls separate
    #[arg(long)]
    over_redis: bool,
    /// Have each node work in a process of its own, which is started again if it dies
    #[arg(long, value_enum, value_name = "HOW", conflicts_with = "engines")]
    isolate: Option<Isolate>,
    /// Deploy it again whenever the file changes, until Ctrl-C
    #[arg(long)]
    watch: bool,
}

fn placed(text: &str) -> Result<(String, String), String> {
    let (node, host) = text.split_once('=').ok_or("it looks like `detect=edge-2:8470`")?;
    Ok((node.to_owned(), host.to_owned()))
}

/// How often a file is looked at that may change.
const LOOK: Duration = Duration::from_millis(200);

/// How long after a failure that may pass it is tried again.
const AGAIN: Duration = Duration::from_secs(5);

/// Whether a failure is one of a host that may be back soon.
fn passes(error: &anyhow::Error) -> bool {
    let issues = error.downcast_ref::<Refusal>().map_or(&[][..], |refusal| &refusal.issues);
    issues.iter().any(|issue| issue.kind == ErrorKind::Unavailable)
}

/// Runs the command.
pub(in crate::cli::flow) fn main(args: &Deploy) -> Result<ExitCode> {
    let mut seen = changed(args);
    deploy(args)?;
    if !args.watch {
        return Ok(ExitCode::SUCCESS);
    }
    loop {
        pause(LOOK)?;
        let now = changed(args);
        if now.is_none() || now == seen {
            continue;
        }
        seen = now;
        while let Err(error) = deploy(args) {
            failed(&error);
            if !passes(&error) {
                writeln!(err(), "the next change of the file may mend it")?;
                break;
            }
            pause(AGAIN)?;
        }
    }
}

fn pause(time: Duration) -> Result<()> {
    wait(async move { tokio::time::sleep(time).await })
}

/// When the file was changed last; none while it is not there, as when an editor replaces it.
fn changed(args: &Deploy) -> Option<SystemTime> {
    std::fs::metadata(&args.file).and_then(|file| file.modified()).ok()
}

fn deploy(args: &Deploy) -> Result<()> {
    let (source, mut document) = load::document(&args.file)?;
    if document.name.is_empty() {
        document.name = args.file.file_stem().unwrap_or_default().to_string_lossy().as_ref().into();
    }
    let given = args.params.files()?;
    let (_, workflow) = load::workflow(source, document)?;
    let params = given.of(&workflow)?;
    let of_nodes = params.nodes().map(|(node, inputs)| (node.clone(), inputs.clone().into()));
    let every = params.everywhere().iter().map(|(name, value)| (name.clone(), value.clone()));
    let parameters: Map = every.chain(of_nodes).collect();
    let document = serde_json::to_value(write(workflow.document(), Dialect::Own)?)?;

    let nodes: Vec<Text> = workflow.nodes().iter().map(|node| node.id.clone()).collect();
    let shared =
        args.engines.share(&nodes, &FlowRuntime::cycle_groups(&workflow), &args.at).map_err(Refusal::from)?;
    let (clients, secret) = (args.engines.clients()?, random_hex::<32>().map_err(Refusal::from)?);
    let name = part_of_path(workflow.name());
    let deployed = async {
        // What a host cannot do is known before any of them begins.
        for client in &clients {
            let _: IgnoredAny = client.give(Method::PUT, &format!("workflows/{name}"), &document).await?;
        }
        let path = format!("flows/{name}");
        let go_on = forget_ended(&clients, &path).await?;
        let mut flows: Vec<Flow> = Vec::new();
        for (at, client) in clients.iter().enumerate() {
            if !shared.contains(&at) {
                if go_on[at] {
                    let _: IgnoredAny =
                        client.give(Method::POST, &format!("{path}/stop"), &json!({})).await?;
                }
                continue;
            }
            let mut wanted = json!({ "parameters": parameters });
            let mut elsewhere = args.engines.elsewhere(at, &nodes, &shared);
            if args.over_redis {
                elsewhere.values_mut().for_each(|url| "redis".clone_into(url));
            }
            if let Some(Isolate::Process) = args.isolate {
                wanted["isolate"] = json!("process");
            }
            if !elsewhere.is_empty() {
                (wanted["hosts"], wanted["secret"]) = (json!(elsewhere), json!(secret));
            }
            flows.push(client.give(Method::PUT, &path, &wanted).await?);
        }
        Ok::<_, Trouble>(flows)
    };
    for flow in wait(deployed)?.map_err(Refusal::from)? {
        tell(&flow.glance)?;
    }
    Ok(())
}

/// Removes a flow that has ended at all engines, so that it begins anew: what some of them still have to do is not lost. Returns at which
/// of them it has not ended.
async fn forget_ended(clients: &[Client], path: &str) -> Result<Vec<bool>, Trouble> {
    let mut flows = Vec::new();
    for client in clients {
        flows.push(match client.read::<Flow>(path, &[]).await {
            Err(trouble) if trouble.issue.code == "flow.unknown" => None,
            read => Some(read?),
        });
    }
    let goes_on = |flow: &Option<Flow>| flow.as_ref().is_some_and(|flow| flow.glance.status != "ended");
    let go_on: Vec<bool> = flows.iter().map(goes_on).collect();
    if !go_on.contains(&true) {
        for (client, _) in clients.iter().zip(&flows).filter(|(_, flow)| flow.is_some()) {
            client.tell(Method::DELETE, path).await?;
        }
    }
    Ok(go_on)
}
