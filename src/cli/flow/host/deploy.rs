//! `kailash flow deploy`: deploys a flow to one host, or across several hosts.

use std::{
    io::Write,
    path::PathBuf,
    process::ExitCode,
    time::{Duration, SystemTime},
};

use crate::host::random_hex;
use anyhow::Result;
use kailash_core::{ErrorKind, Map, Text, format::write, workflow::Dialect};
use kailash_runtime::FlowRuntime;
use reqwest::Method;
use serde::de::IgnoredAny;
use serde_json::json;

use super::{super::IsolationMode, engines::EngineOptions, print_status, response::FlowDetails};
use crate::cli::{
    entry::report_error,
    journal::block_on,
    load, params,
    refusal::Refusal,
    remote::{ClientError, HostClient, encode_segment},
    term::err,
};

const EXAMPLES: &str = "\
Examples:
  kailash flow deploy camera.yaml
  kailash flow deploy camera.yaml --watch              redeploy whenever the file changes
  kailash flow deploy camera.yaml --engines edge-1:8470,edge-2:8470 --at detect=edge-2:8470

If the flow is already running and its links are unchanged, only the changed nodes restart.

Engines connect to each other at the given addresses. Durable links keep their items while an engine is down.";

/// Deploy a flow to one or more hosts, which keep it running after this command exits and across restarts
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli::flow) struct DeployArgs {
    /// Workflow document, JSON or YAML; `-` reads stdin
    file: PathBuf,
    #[command(flatten)]
    params: params::ParamArgs,
    #[command(flatten)]
    engines: EngineOptions,
    /// Place a node on an engine; the other nodes are spread evenly
    #[arg(long, value_name = "NODE=URL", value_parser = parse_placement)]
    at: Vec<(String, String)>,
    /// Connect the engines through the Redis in their configs, for engines that a firewall separates
    #[arg(long)]
    over_redis: bool,
    /// Run each node in its own process, which is restarted if it dies
    #[arg(long, value_enum, value_name = "MODE", conflicts_with = "engines")]
    isolate: Option<IsolationMode>,
    /// Redeploy whenever the file changes, until Ctrl-C
    #[arg(long)]
    watch: bool,
}

fn parse_placement(text: &str) -> Result<(String, String), String> {
    let (node, host) = text.split_once('=').ok_or("expected NODE=URL, such as `detect=edge-2:8470`")?;
    Ok((node.to_owned(), host.to_owned()))
}

/// The interval at which `--watch` checks the file for changes.
const WATCH_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The delay before a retry after a transient failure.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Returns whether the error means that a host is temporarily unavailable.
fn is_transient(error: &anyhow::Error) -> bool {
    let issues = error.downcast_ref::<Refusal>().map_or(&[][..], |refusal| &refusal.issues);
    issues.iter().any(|issue| issue.kind == ErrorKind::Unavailable)
}

/// Runs the command.
pub(in crate::cli::flow) fn main(args: &DeployArgs) -> Result<ExitCode> {
    let mut deployed_at = modified_time(args);
    deploy(args)?;
    if !args.watch {
        return Ok(ExitCode::SUCCESS);
    }
    loop {
        pause(WATCH_POLL_INTERVAL)?;
        let modified = modified_time(args);
        if modified.is_none() || modified == deployed_at {
            continue;
        }
        deployed_at = modified;
        while let Err(error) = deploy(args) {
            report_error(&error);
            if !is_transient(&error) {
                writeln!(err(), "waiting for the next change of the file")?;
                break;
            }
            pause(RETRY_DELAY)?;
        }
    }
}

fn pause(duration: Duration) -> Result<()> {
    block_on(async move { tokio::time::sleep(duration).await })
}

/// Returns the modification time of the file, or `None` while it is missing, as when an editor replaces it.
fn modified_time(args: &DeployArgs) -> Option<SystemTime> {
    std::fs::metadata(&args.file).and_then(|file| file.modified()).ok()
}

fn deploy(args: &DeployArgs) -> Result<()> {
    let (source, mut document) = load::document(&args.file)?;
    if document.name.is_empty() {
        document.name = args.file.file_stem().unwrap_or_default().to_string_lossy().as_ref().into();
    }
    let loaded = args.params.load_files()?;
    let (_, workflow) = load::workflow(source, document)?;
    let params = loaded.resolve(&workflow)?;
    let per_node = params.nodes().map(|(node, inputs)| (node.clone(), inputs.clone().into()));
    let global = params.everywhere().iter().map(|(name, value)| (name.clone(), value.clone()));
    let parameters: Map = global.chain(per_node).collect();
    let document = serde_json::to_value(write(workflow.document(), Dialect::Own)?)?;

    let nodes: Vec<Text> = workflow.nodes().iter().map(|node| node.id.clone()).collect();
    let placement = args
        .engines
        .assign_nodes(&nodes, &FlowRuntime::cycle_groups(&workflow), &args.at)
        .map_err(Refusal::from)?;
    let (clients, secret) = (args.engines.clients()?, random_hex::<32>().map_err(Refusal::from)?);
    let name = encode_segment(workflow.name());
    let deployed = async {
        // Register the workflow on all hosts first, so that an unsupported one fails before any host starts the flow.
        for client in &clients {
            let _: IgnoredAny =
                client.send_json(Method::PUT, &format!("workflows/{name}"), &document).await?;
        }
        let path = format!("flows/{name}");
        let active = remove_if_ended(&clients, &path).await?;
        let mut flows: Vec<FlowDetails> = Vec::new();
        for (index, client) in clients.iter().enumerate() {
            if !placement.contains(&index) {
                if active[index] {
                    let _: IgnoredAny =
                        client.send_json(Method::POST, &format!("{path}/stop"), &json!({})).await?;
                }
                continue;
            }
            let mut request = json!({ "parameters": parameters });
            let mut remote_nodes = args.engines.remote_nodes(index, &nodes, &placement);
            if args.over_redis {
                remote_nodes.values_mut().for_each(|url| "redis".clone_into(url));
            }
            if let Some(IsolationMode::Process) = args.isolate {
                request["isolate"] = json!("process");
            }
            if !remote_nodes.is_empty() {
                (request["hosts"], request["secret"]) = (json!(remote_nodes), json!(secret));
            }
            flows.push(client.send_json(Method::PUT, &path, &request).await?);
        }
        Ok::<_, ClientError>(flows)
    };
    for flow in block_on(deployed)?.map_err(Refusal::from)? {
        print_status(&flow.overview)?;
    }
    Ok(())
}

/// Removes the flow if it has ended on all engines, so that it restarts from scratch. Otherwise keeps it, so that no
/// pending work is lost. Returns for each engine whether the flow is still active there.
async fn remove_if_ended(clients: &[HostClient], path: &str) -> Result<Vec<bool>, ClientError> {
    let mut flows = Vec::new();
    for client in clients {
        flows.push(match client.get_json::<FlowDetails>(path, &[]).await {
            Err(error) if error.issue.code == "flow.unknown" => None,
            response => Some(response?),
        });
    }
    let is_active =
        |flow: &Option<FlowDetails>| flow.as_ref().is_some_and(|flow| flow.overview.status != "ended");
    let active: Vec<bool> = flows.iter().map(is_active).collect();
    if !active.contains(&true) {
        for (client, _) in clients.iter().zip(&flows).filter(|(_, flow)| flow.is_some()) {
            client.send_empty(Method::DELETE, path).await?;
        }
    }
    Ok(active)
}

#[cfg(test)]
mod tests {
    use reqwest::StatusCode;

    use super::*;

    #[test]
    fn watch_retries_only_transient_host_errors() {
        let is_retried = |error: ClientError| is_transient(&Refusal::from(error).into());
        let response = |status| ClientError::from_response("http://127.0.0.1:8470", status, b"");
        assert!(is_retried(ClientError::disconnected("the host closed the connection")));
        assert!(is_retried(response(StatusCode::SERVICE_UNAVAILABLE)));
        assert!(!is_retried(response(StatusCode::NOT_FOUND)));
    }
}
