//! `kailash flow deploy`: deploys a flow to one host, across several hosts, or to a cluster that places its nodes.

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, SystemTime},
};

use anyhow::{Result, bail, ensure};
use kailash_core::{
    Error, ErrorKind, Retry, Text,
    validate::{Issue, Issues},
};
use kailash_host_api::flows::FlowResponse;
use kailash_host_base::files::random_hex;
use kailash_host_runs::workflows::held_by_set;
use kailash_runtime::FlowRuntime;
use reqwest::Method;
use serde::de::IgnoredAny;
use serde_json::{Value as Json, json};

use super::{
    super::{IsolationMode, plan},
    engines::EngineOptions,
    print_status,
};
use crate::{
    client::remote::{ClientError, HostClient, encode_segment},
    clusters::{place::parse_rules, rollout::wait_for_set},
    everyday::run::print_warnings,
    local::{
        executor::block_on,
        load::{HostDocument, Registration},
    },
    terminal::{
        exit::report_error,
        params,
        refusal::Refusal,
        term::{err, sanitize},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash flow deploy camera.yaml
  kailash flow deploy camera.yaml --dry-run            show what would happen to each node
  kailash flow deploy camera.yaml --watch              redeploy whenever the file changes
  kailash flow deploy camera.yaml --engines edge-1:8470,edge-2:8470 --at detect=edge-2:8470
  kailash flow deploy camera.yaml --place              let the cluster choose the hosts
  kailash flow deploy camera.yaml --place detect=edge-2 store.zones=gdpr '*.labels.site=berlin'

A flow that is already deployed is changed: its nodes keep their state, and its durable links their items. If
the state of a node does not fit its new settings, the command is refused, and the flow runs on as it is.

Engines connect to each other at the given addresses, or else through the Redis in their configs. Durable links
keep their items while an engine is down.

With --place, or with `place` in the document, the cluster places the nodes and restarts them elsewhere when a
host fails. NODE=HOST prefers a host, and NODE.hosts=HOST requires it. `*` stands for all nodes. Lists are
separated by commas. `kailash place FILE --explain` shows the choice in advance.";

/// Deploy a flow to one or more hosts, which keep it running after this command exits and across restarts
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::everyday::flow) struct DeployArgs {
    /// Workflow document, JSON or YAML; `-` reads stdin
    #[arg(required_unless_present = "place")]
    file: Option<PathBuf>,
    #[command(flatten)]
    params: params::ParamArgs,
    #[command(flatten)]
    engines: EngineOptions,
    /// Place a node on an engine; the other nodes are spread evenly
    #[arg(long, value_name = "NODE=URL", value_parser = parse_placement)]
    at: Vec<(String, String)>,
    /// Connect the engines only through the Redis in their configs, without trying a direct connection
    #[arg(long)]
    over_redis: bool,
    /// Run each node in its own process, which is restarted if it dies
    #[arg(long, value_enum, value_name = "MODE", conflicts_with = "engines")]
    isolate: Option<IsolationMode>,
    /// Let the cluster place the nodes; each rule overrides that of the document
    #[arg(long, value_name = "NODE[.RULE]=VALUE", num_args = 0..)]
    #[arg(conflicts_with_all = ["engines", "at", "over_redis", "isolate"])]
    place: Option<Vec<PathBuf>>,
    /// Redeploy whenever the file changes, until Ctrl-C
    #[arg(long)]
    watch: bool,
    /// Show what would happen to each node, and change nothing
    #[arg(long, conflicts_with = "watch")]
    dry_run: bool,
}

impl DeployArgs {
    /// Returns the file and the values of `--place`. That option also consumes a file that follows it, which is the last
    /// value that does not look like a rule.
    fn file_and_rules(&self) -> Result<(&Path, Option<Vec<String>>), Refusal> {
        let is_file = |value: &Path| !value.to_string_lossy().contains('=') || value.is_file();
        let mut values: Vec<&PathBuf> = self.place.iter().flatten().collect();
        let file = self.file.as_ref().or_else(|| {
            let at = values.iter().rposition(|value| is_file(value))?;
            Some(values.remove(at))
        });
        let file = file.ok_or_else(|| {
            let issue = Issue::error("cli.usage", "the workflow document is missing");
            Refusal::from_issue(issue.hint("use `kailash flow deploy FILE --place`"))
        })?;
        let rules = values.iter().map(|value| value.to_string_lossy().into_owned()).collect();
        Ok((file.as_path(), self.place.is_some().then_some(rules)))
    }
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
pub(in crate::everyday::flow) fn main(args: &DeployArgs) -> Result<ExitCode> {
    let (file, rules) = args.file_and_rules()?;
    let mut deployed_at = modified_time(file);
    deploy(args, file, rules.as_deref())?;
    if !args.watch {
        return Ok(ExitCode::SUCCESS);
    }
    loop {
        pause(WATCH_POLL_INTERVAL)?;
        let modified = modified_time(file);
        if modified.is_none() || modified == deployed_at {
            continue;
        }
        deployed_at = modified;
        while let Err(error) = deploy(args, file, rules.as_deref()) {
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
fn modified_time(file: &Path) -> Option<SystemTime> {
    std::fs::metadata(file).and_then(|file| file.modified()).ok()
}

fn deploy(args: &DeployArgs, file: &Path, rules: Option<&[String]>) -> Result<()> {
    let loaded = HostDocument::load(file, &args.params)?;
    if let Some(workflow) = &loaded.workflow {
        let warnings = FlowRuntime::warnings(workflow);
        Issues::check_new(&warnings)
            .map_err(|Issues(mut errors)| Refusal::from_issue(errors.swap_remove(0)))?;
        print_warnings(warnings.iter())?;
    }

    for client in args.engines.clients()? {
        let planned = block_on(loaded.plan(&client))?;
        if args.dry_run {
            plan::print_dry_run(&planned.map_err(Refusal::from)?)?;
        } else if let Ok(planned) = planned {
            // The deployment reports any error again, and an earlier release has no plans.
            plan::print_if_notable(&planned)?;
        }
    }
    if args.dry_run || deploy_to_set(args, &loaded, rules.is_some())? {
        return Ok(());
    }
    match rules {
        None if loaded.draft.place.is_none() => deploy_to_engines(args, &loaded),
        rules => deploy_to_cluster(args, &loaded, rules.unwrap_or_default()),
    }
}

/// Rolls out the set that holds the flow, and returns false if none does.
fn deploy_to_set(args: &DeployArgs, loaded: &HostDocument, has_rules: bool) -> Result<bool> {
    let has_options =
        has_rules || args.engines.has_engines() || args.isolate.is_some() || !loaded.parameters.is_empty();
    let client = &args.engines.clients()?[0];
    let name = encode_segment(&loaded.draft.name);
    block_on(async {
        // Any error comes up again in the deployment.
        let source: Json =
            client.get_json(&format!("workflows/{name}/source"), &[]).await.unwrap_or_default();
        let Some(set) = source["set"].as_str() else { return Ok(false) };
        if has_options {
            return Err(Refusal::from(held_by_set(set, &loaded.draft.name)).into());
        }
        if let Registration::RolledOut(started) = loaded.register(client).await.map_err(Refusal::from)? {
            ensure!(wait_for_set(client, &started).await? == ExitCode::SUCCESS, "the flow was not deployed");
        }
        let flow: FlowResponse =
            client.get_json(&format!("flows/{name}"), &[]).await.map_err(Refusal::from)?;
        print_status(&flow.overview)?;
        Ok(true)
    })?
}

/// Sends the flow to one member of a cluster, which places its nodes.
fn deploy_to_cluster(args: &DeployArgs, loaded: &HostDocument, rules: &[String]) -> Result<()> {
    let HostDocument { draft, parameters, .. } = loaded;
    if args.engines.has_engines() || !args.at.is_empty() || args.over_redis || args.isolate.is_some() {
        let error = Error::new(
            ErrorKind::Conflict,
            "flow.placed",
            "the document has `place`, so the cluster places it",
        );
        let hint = "omit --engines, --at, --over-redis and --isolate, or remove `place`";
        return Err(Refusal::from(error.with_retry(Retry::Never).with_hint(hint)).into());
    }
    let place = parse_rules(draft, rules).map_err(Refusal::from)?;
    let clients = args.engines.deploying_clients()?;
    let name = encode_segment(&draft.name);
    let deployed = async {
        let client = &clients[0];
        let path = format!("flows/{name}");
        loaded.register(client).await?;
        let request = json!({ "parameters": parameters, "place": place });
        client.send_json::<FlowResponse>(Method::PUT, &path, &request).await
    };
    report(&[block_on(deployed)?.map_err(Refusal::from)?])
}

/// Prints the status of the flow on each host, and fails unless it has started on all.
fn report(flows: &[FlowResponse]) -> Result<()> {
    for flow in flows {
        plan::print_outcome(&flow.outcome)?;
        print_status(&flow.overview)?;
    }

    if let Some(FlowResponse { overview, .. }) = flows.iter().find(|flow| flow.overview.status == "failed") {
        let cause = overview.note.as_deref().unwrap_or("see `kailash flow logs`");
        bail!("the flow is deployed, but does not run; the host keeps trying: {}", sanitize(cause));
    }
    Ok(())
}

/// Assigns the nodes to the engines, and sends each engine its share.
fn deploy_to_engines(args: &DeployArgs, loaded: &HostDocument) -> Result<()> {
    let HostDocument { workflow, draft, parameters, .. } = loaded;
    let nodes: Vec<Text> = draft.nodes.iter().map(|node| node.id.clone()).collect();
    let groups = match workflow {
        Some(workflow) => FlowRuntime::cycle_groups(workflow),
        None => (0..nodes.len()).collect(),
    };
    let placement = args.engines.assign_nodes(&nodes, &groups, &args.at).map_err(Refusal::from)?;
    let clients = args.engines.deploying_clients()?;
    let secret = random_hex::<32>().map_err(Refusal::from)?;
    let name = encode_segment(&draft.name);
    let deployed = async {
        // Register the workflow on all hosts first, so that an unsupported one fails before any host starts the flow.
        for client in &clients {
            loaded.register(client).await?;
        }
        let path = format!("flows/{name}");
        let active = remove_if_ended(&clients, &path).await?;
        let mut flows: Vec<FlowResponse> = Vec::new();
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
    report(&block_on(deployed)?.map_err(Refusal::from)?)
}

/// Removes the flow if it has ended on all engines, so that it restarts from scratch. Otherwise keeps it, so that no
/// pending work is lost. Returns for each engine whether the flow is still active there.
async fn remove_if_ended(clients: &[HostClient], path: &str) -> Result<Vec<bool>, ClientError> {
    let mut flows = Vec::new();
    for client in clients {
        flows.push(match client.get_json::<FlowResponse>(path, &[]).await {
            Err(error) if error.issue.code == "flow.unknown" => None,
            response => Some(response?),
        });
    }
    let is_active =
        |flow: &Option<FlowResponse>| flow.as_ref().is_some_and(|flow| flow.overview.status != "ended");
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
    use clap::Parser;
    use reqwest::StatusCode;

    use super::*;

    #[derive(Parser)]
    struct DeployCommand {
        #[command(flatten)]
        args: DeployArgs,
    }

    /// Returns the file and the rules of a command line, or `None` if it is refused.
    fn parsed(line: &str) -> Option<(String, Option<String>)> {
        let command = DeployCommand::try_parse_from(["deploy"].into_iter().chain(line.split(' '))).ok()?;
        let (file, rules) = command.args.file_and_rules().ok()?;
        Some((file.display().to_string(), rules.map(|rules| rules.join(" "))))
    }

    #[test]
    fn place_option_leaves_the_file_wherever_it_stands() {
        for (line, rules) in [
            ("a.yaml", None),
            ("a.yaml --place", Some("")),
            ("--place a.yaml", Some("")),
            ("--place x=h a.yaml", Some("x=h")),
            ("--place a.yaml --place x=h", Some("x=h")),
            ("a.yaml --place x=h y.zones=z --watch --place typo", Some("x=h y.zones=z typo")),
        ] {
            assert_eq!(parsed(line), Some(("a.yaml".to_owned(), rules.map(str::to_owned))), "{line}");
        }
        for line in [
            "--watch",
            "--place",
            "--place x=h",
            "a.yaml --place --isolate process",
            "a.yaml --place --at x=h",
        ] {
            assert_eq!(parsed(line), None, "{line}");
        }
    }

    #[test]
    fn watch_retries_only_transient_host_errors() {
        let is_retried = |error: ClientError| is_transient(&Refusal::from(error).into());
        let response = |status| ClientError::from_response("http://127.0.0.1:8470", status, b"");
        assert!(is_retried(ClientError::disconnected("the host closed the connection")));
        assert!(is_retried(response(StatusCode::SERVICE_UNAVAILABLE)));
        assert!(!is_retried(response(StatusCode::NOT_FOUND)));
    }
}
