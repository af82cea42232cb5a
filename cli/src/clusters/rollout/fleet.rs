//! `kailash fleet`: lists, drains and rebalances the hosts that rollouts choose from.

use std::{collections::BTreeMap, io::Write, process::ExitCode};

use anyhow::Result;
use clap::Subcommand;
use kailash_host_api::rollouts::fleet::{FleetList, FleetMoves};
use kailash_host_fleet::rollouts::{FleetHost, FunctionMove};
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value as Json;

use crate::{
    client::remote::{HostOptions, encode_segment},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{aligned, err, one_line, out, sanitize},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash fleet list
  kailash fleet drain edge-2         move its replicas to other hosts before maintenance
  kailash fleet undrain edge-2
  kailash fleet rebalance            move replicas off overloaded hosts";

/// The width at which a cell with a list is cut.
const MAX_LIST_COLUMNS: usize = 40;

/// List the hosts of a cluster, and drain or rebalance them
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: FleetCommand,
}

#[derive(Debug, Subcommand)]
enum FleetCommand {
    /// List the hosts with their status, their load and what they serve
    List {
        /// Show what placement sees instead: parts, region, zones and reserved resources
        #[arg(long)]
        placement: bool,
        #[command(flatten)]
        output: FleetOutputArgs,
    },
    /// Give a host nothing new, and move its replicas to other hosts
    Drain(DrainArgs),
    /// Give a drained host work again
    Undrain(DrainArgs),
    /// Move replicas off overloaded hosts
    Rebalance(FleetOutputArgs),
}

#[derive(Debug, clap::Args)]
struct FleetOutputArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    host: HostOptions,
}

#[derive(Debug, clap::Args)]
struct DrainArgs {
    /// Id of the host, from `kailash fleet list`
    #[arg(value_name = "HOST")]
    id: String,
    #[command(flatten)]
    host: HostOptions,
}

/// The columns of a `FleetMember`, whose advice arrives as a sentence and cannot be read back.
#[derive(Deserialize)]
struct FleetRow {
    #[serde(flatten)]
    host: FleetHost,
    load: BTreeMap<String, Json>,
    advice: String,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    match &args.command {
        FleetCommand::List { placement: true, output } => {
            crate::clusters::place::hosts::print(&output.host, output.json)
        }
        FleetCommand::List { output, .. } => print(output, Method::GET, "fleet", host_lines),
        FleetCommand::Rebalance(args) => print(args, Method::POST, "fleet/rebalance", move_lines),
        FleetCommand::Drain(args) => {
            drain(args, Method::PUT, "is draining; `kailash fleet list` shows what it still serves")
        }
        FleetCommand::Undrain(args) => drain(args, Method::DELETE, "takes work again"),
    }
}

fn drain(args: &DrainArgs, method: Method, confirmation: &str) -> Result<ExitCode> {
    let client = args.host.client()?;
    let path = format!("fleet/{}/drain", encode_segment(&args.id));
    block_on(client.send_empty(method, &path))?.map_err(Refusal::from)?;
    writeln!(err(), "{} {confirmation}", sanitize(&args.id))?;
    Ok(ExitCode::SUCCESS)
}

fn print(
    args: &FleetOutputArgs,
    method: Method,
    path: &str,
    lines: fn(&Json) -> Result<Vec<String>>,
) -> Result<ExitCode> {
    let client = args.host.client()?;
    let response: Json = block_on(client.call(method, path))?.map_err(Refusal::from)?;
    let lines = if args.json { vec![response.to_string()] } else { lines(&response)? };
    let mut out = out();
    lines.iter().try_for_each(|line| writeln!(out, "{line}"))?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn host_lines(response: &Json) -> Result<Vec<String>> {
    let header =
        ["HOST", "STATUS", "CPU", "MEMORY", "LABELS", "CAPABILITIES", "SERVES", "ADVICE"].map(str::to_owned);
    let list = |items: Vec<String>| {
        if items.is_empty() { "-".to_owned() } else { one_line(&items.join(","), MAX_LIST_COLUMNS) }
    };
    let FleetList { hosts } = FleetList::<FleetRow>::deserialize(response)?;
    let rows = hosts.into_iter().map(|FleetRow { host, load, advice }| {
        let percent = |name: &str| {
            load.get(name)
                .and_then(Json::as_f64)
                .map_or_else(|| "-".to_owned(), |share| format!("{:.0}%", share * 100.0))
        };
        let draining = if host.is_draining { ", draining" } else { "" };
        let overloaded = if host.is_overloaded { ", overloaded" } else { "" };
        [
            host.id.to_string(),
            format!("{}{draining}{overloaded}", host.status),
            percent("cpu"),
            percent("memory"),
            list(host.labels.iter().map(|(key, value)| format!("{key}={value}")).collect()),
            list(host.capabilities.iter().map(ToString::to_string).collect()),
            list(host.functions.iter().map(ToString::to_string).collect()),
            advice,
        ]
    });
    Ok(aligned([header].into_iter().chain(rows)))
}

fn move_lines(response: &Json) -> Result<Vec<String>> {
    let moves = FleetMoves::deserialize(response)?.moves;
    if moves.is_empty() {
        writeln!(err(), "nothing moves: no overloaded host has a replica that another host can take")?;
    }
    let line = |step: &FunctionMove| format!("{} moves from {} to {}", step.function, step.from, step.to);
    Ok(moves.iter().map(|step| sanitize(&line(step)).into_owned()).collect())
}
