//! Commands for flows that run on hosts.

mod deploy;
mod engines;
mod follow;
pub(super) mod inspection;
mod parts;
pub(super) mod tap;

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::Text;
use kailash_host_api::flows::{FlowHealth, FlowList, FlowOverview, FlowResponse};
use kailash_host_devices::uplink::FlowAction;
use kailash_runtime::NodeStats;
use reqwest::Method;
use serde_json::{Value as Json, json};

use self::engines::EngineOptions;
pub(super) use self::{
    deploy::{DeployArgs, main as deploy},
    follow::{LogsArgs, WaitArgs, logs, wait},
};
use super::{
    live::{LiveTable, REFRESH_INTERVAL},
    table,
};
use crate::{
    client::{
        flows::{DeviceOptions, FlowClient},
        remote::{ClientError, HostOptions, encode_segment},
    },
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{TermPainter, aligned, columns, err, one_line, out, padded, sanitize, sanitize_entry, width},
        text::json_text,
    },
};

/// The arguments that select a deployed flow.
#[derive(Debug, clap::Args)]
pub(super) struct FlowArgs {
    /// Name of the flow, which is the name of its workflow
    name: String,
    #[command(flatten)]
    engines: EngineOptions,
}

/// The arguments that select a flow on hosts, or on a device of a hub.
#[derive(Debug, clap::Args)]
pub(super) struct FlowTarget {
    #[command(flatten)]
    flow: FlowArgs,
    #[command(flatten)]
    device: DeviceOptions,
}

impl FlowTarget {
    fn name(&self) -> Text {
        self.flow.name.as_str().into()
    }

    fn clients(&self) -> Result<Vec<FlowClient>, Refusal> {
        let engines = &self.flow.engines;
        // A device has one hub, whatever engines the environment names.
        let hosts =
            if self.device.device.is_some() { vec![engines.host.client()?] } else { engines.clients()? };
        Ok(hosts.into_iter().map(|host| self.device.client(host)).collect())
    }

    /// Fetches the flow from each host, with `None` for a host whose request fails. Fails only if all requests fail.
    async fn fetch(&self, clients: &[FlowClient]) -> Result<Vec<Option<FlowResponse>>, ClientError> {
        let mut last_error = None;
        let mut flows = Vec::new();
        for client in clients {
            let response = client.ask(FlowAction::GetFlow { flow: self.name() }).await;
            flows.push(response.map_err(|error| last_error = Some(error)).ok());
        }
        match last_error {
            Some(error) if flows.iter().all(Option::is_none) => Err(error),
            _ => Ok(flows),
        }
    }
}

/// The arguments of `top` and `status`.
#[derive(Debug, clap::Args)]
pub(super) struct TopArgs {
    #[command(flatten)]
    flow: FlowTarget,
    /// Print JSON once, one line for each host
    #[arg(long)]
    json: bool,
}

/// List the flows of a host
#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    host: HostOptions,
    #[command(flatten)]
    device: DeviceOptions,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs `kailash flow start`.
pub(super) fn start(args: &FlowTarget) -> Result<ExitCode> {
    change_each(&args.clients()?, async |client| {
        let mut flow: FlowResponse = client.ask(FlowAction::GetFlow { flow: args.name() }).await?;
        if flow.overview.status != "running" {
            flow = client.ask(FlowAction::RestartFlow { flow: args.name() }).await?;
        }
        Ok(print_status(&flow.overview))
    })
}

/// Runs `kailash flow restart`.
pub(super) fn restart(args: &FlowTarget) -> Result<ExitCode> {
    change_each(&args.clients()?, async |client| {
        let flow: FlowResponse = client.ask(FlowAction::RestartFlow { flow: args.name() }).await?;
        Ok(print_status(&flow.overview))
    })
}

/// Runs `kailash flow stop`.
pub(super) fn stop(args: &FlowArgs) -> Result<ExitCode> {
    let path = format!("flows/{}/stop", encode_segment(&args.name));
    change_each(&args.engines.clients()?, async |client| {
        let flow: FlowResponse = client.send_json(Method::POST, &path, &json!({})).await?;
        Ok(print_status(&flow.overview))
    })
}

/// Runs `kailash flow remove`.
pub(super) fn remove(args: &FlowArgs) -> Result<ExitCode> {
    let path = format!("flows/{}", encode_segment(&args.name));
    change_each(&args.engines.clients()?, async |client| {
        client.send_empty(Method::DELETE, &path).await?;
        Ok(writeln!(err(), "{} was removed", sanitize(&args.name)))
    })
}

/// Makes a change on every host, even if one of them fails. `change` prints what it has done.
fn change_each<C>(
    clients: &[C],
    mut change: impl AsyncFnMut(&C) -> Result<std::io::Result<()>, ClientError>,
) -> Result<ExitCode> {
    let mut first_error = None;
    for client in clients {
        match block_on(change(client))? {
            Ok(printed) => printed?,
            Err(error) => drop(first_error.get_or_insert(error)),
        }
    }

    match first_error {
        Some(error) => Err(Refusal::from(error).into()),
        None => Ok(ExitCode::SUCCESS),
    }
}

/// Prints the status of a flow, and the hosts of a placed one.
fn print_status(flow: &FlowOverview) -> std::io::Result<()> {
    writeln!(err(), "{} (version {}) is {}", sanitize(&flow.name), flow.version, sanitize(&flow.status))?;
    parts::lines(flow).iter().try_for_each(|line| writeln!(err(), "{line}"))
}

/// Returns the status, or `failing` for a flow that runs with a failing node.
fn shown_status(flow: &FlowOverview) -> &str {
    if flow.status == "running" && flow.health == FlowHealth::Failing { "failing" } else { &flow.status }
}

/// Returns an indented line that says why a flow has failed, if it has.
fn reason_line(flow: &FlowOverview) -> Option<String> {
    let note = flow.note.as_deref().filter(|_| flow.status == "failed")?;
    Some(format!("  {note}"))
}

/// Returns indented lines about the failing node and the dead letters of a flow, if it has any.
fn health_lines(flow: &FlowOverview, device: &DeviceOptions) -> impl Iterator<Item = String> + use<> {
    let letters = (flow.dead_letters > 0).then(|| {
        format!(
            "dead letters: {}; see `kailash dlq list --flow {} {}`",
            flow.dead_letters,
            flow.name,
            device.hint()
        )
    });
    flow.failure.clone().into_iter().chain(letters).map(|line| format!("  {}", sanitize_entry(&line)))
}

/// Returns indented lines about the connection of each node, what it waits for, and the time of its last error.
fn node_lines(flow: &FlowResponse) -> Vec<String> {
    let mut lines = Vec::new();
    for node in &flow.nodes {
        let id = &node.node;
        let is_named =
            flow.overview.failure.as_ref().is_some_and(|line| line.starts_with(&format!("node `{id}` ")));
        if let Some(connection) =
            node.connection.as_ref().filter(|connection| connection.connected || !is_named)
        {
            let state = if connection.connected { "connected" } else { "not connected" };
            lines.push(format!("  `{id}` is {state} since {}", connection.since));
        }
        if let Some(awaited) = &node.waits_for {
            lines.push(format!("  `{id}` waits for {awaited}"));
        }
        if let Some(at) = node.error_at.filter(|_| node.error.is_some()) {
            lines.push(format!("  `{id}` had its last error at {at}"));
        }
    }
    lines
}

/// Runs `kailash flow list`.
pub(super) fn list(args: &ListArgs) -> Result<ExitCode> {
    let client = args.device.client(args.host.client()?);
    let body: Json = block_on(client.ask(FlowAction::ListFlows))?.map_err(Refusal::from)?;
    let FlowList { flows } = client.host.decode(&body)?;
    let mut out = out();
    let paint = TermPainter::stdout();
    if args.json {
        writeln!(out, "{}", json_text(&body["flows"]))?;
    } else if flows.is_empty() {
        writeln!(err(), "the host has no flows: deploy one with `kailash flow deploy FILE`")?;
    }
    let name_width = flows.iter().map(|flow| columns(&flow.name)).max().unwrap_or(0);
    for flow in flows.iter().filter(|_| !args.json) {
        let status = format!("{:8}", sanitize(shown_status(flow)));
        let status = match shown_status(flow) {
            "running" => paint.green(status),
            "failed" | "failing" => paint.red(status),
            _ => paint.dim(status),
        };
        let restarts =
            if flow.restarts > 0 { format!("  {} restarts", flow.restarts) } else { String::new() };
        let note = flow.note.as_deref().filter(|note| *note != flow.status).unwrap_or_default();
        let line = format!("version {}  since {}{restarts}  {note}", flow.version, flow.since);
        let name = padded(&sanitize(&flow.name), name_width);
        writeln!(
            out,
            "{}  {status}  {}",
            paint.bold(name),
            one_line(&line, width().saturating_sub(name_width + 12))
        )?;
        for line in health_lines(flow, &args.device).chain(parts::lines(flow)) {
            writeln!(out, "{}", one_line(&line, width()))?;
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Runs `kailash flow top` and `status`. If it `is_live` and stderr is a terminal, it updates its table until Ctrl-C.
pub(super) fn top(TopArgs { flow: args, json }: &TopArgs, is_live: bool) -> Result<ExitCode> {
    let clients = args.clients()?;
    if *json {
        for client in &clients {
            let flow: Json =
                block_on(client.ask(FlowAction::GetFlow { flow: args.name() }))?.map_err(Refusal::from)?;
            crate::terminal::file::write(None, &format!("{}\n", json_text(&flow)))?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    let mut live = if is_live { LiveTable::new() } else { None };
    block_on(async {
        loop {
            let flows = args.fetch(&clients).await.map_err(Refusal::from)?;
            let describe = |flow: &Option<FlowResponse>| match flow {
                Some(FlowResponse { overview: glance, .. }) => {
                    let failing = if shown_status(glance) == "failing" { ", failing" } else { "" };
                    format!("{} since {}{failing}", sanitize(&glance.status), glance.since)
                }
                None => "unreachable".to_owned(),
            };
            let statuses: Vec<String> = flows.iter().map(describe).collect();
            let mut heading = vec![format!("{}: {}", sanitize(&args.name()), statuses.join(", "))];
            // Every member of a cluster reports the same parts.
            let hosts = flows.iter().flatten().take(1).flat_map(|flow| parts::lines(&flow.overview));
            let reasons = flows.iter().flatten().filter_map(|flow| reason_line(&flow.overview));
            let health = flows
                .iter()
                .flatten()
                .flat_map(|flow| health_lines(&flow.overview, &args.device).chain(node_lines(flow)));
            let links = flows.iter().flatten().flat_map(|flow| &flow.links);
            let links =
                aligned(links.map(|link| [format!("  {} -> {}", link.from, link.to), link.carrier.clone()]));
            // Only a table that is redrawn needs lines that fit. Otherwise the cause of a failure would be cut.
            let fit = |line: String| {
                if live.is_some() { one_line(&line, width()) } else { sanitize(&line).into_owned() }
            };
            heading.extend(reasons.chain(health).chain(hosts).chain(links).map(fit));
            let heading = heading.join("\n");
            let nodes: Vec<_> =
                flows.into_iter().flatten().flat_map(|flow| flow.nodes).map(NodeStats::from).collect();
            let Some(live) = &mut live else {
                let mut out = out();
                writeln!(out, "{heading}")?;
                for line in table::totals(&nodes, TermPainter::stdout(), width()) {
                    writeln!(out, "{line}")?;
                }
                return Ok(out.flush()?);
            };
            live.show(nodes, &heading);
            tokio::select! {
                () = tokio::time::sleep(REFRESH_INTERVAL) => {}
                _ = tokio::signal::ctrl_c() => return Ok(()),
            }
        }
    })?
    .map(|()| ExitCode::SUCCESS)
}
