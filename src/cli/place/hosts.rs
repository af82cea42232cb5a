//! `kailash place hosts`: lists the directory of hosts.

use std::{collections::BTreeMap, io::Write, process::ExitCode};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value as Json;

use crate::cli::{
    journal::block_on,
    refusal::Refusal,
    remote::HostOptions,
    term::{aligned, out},
};

const HEADERS: [&str; 9] =
    ["host", "state", "parts", "cpu", "memory", "region", "zones", "reserved", "labels"];

/// List the hosts that placement chooses from, with their load, zones, resources and labels
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    host: HostOptions,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Deserialize)]
struct HostListResponse {
    hosts: Json,
}

#[derive(Deserialize)]
struct HostResponse {
    id: String,
    unavailable: Option<String>,
    member: bool,
    maintenance: bool,
    region: Option<String>,
    zones: Vec<String>,
    labels: BTreeMap<String, String>,
    capacity: BTreeMap<String, f64>,
    reserved: BTreeMap<String, f64>,
    workloads: Vec<String>,
    load: LoadResponse,
}

#[derive(Deserialize)]
struct LoadResponse {
    cpu: Option<f64>,
    memory: Option<f64>,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let client = args.host.client()?;
    let HostListResponse { hosts } = block_on(client.get_json("hosts", &[]))?.map_err(Refusal::from)?;
    let mut out = out();
    if args.json {
        writeln!(out, "{hosts}")?;
    } else {
        let hosts: Vec<HostResponse> =
            serde_json::from_value(hosts).context("cannot read the list of hosts")?;
        for line in aligned([HEADERS.map(str::to_owned)].into_iter().chain(hosts.into_iter().map(row))) {
            writeln!(out, "{line}")?;
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn row(host: HostResponse) -> [String; 9] {
    let percent =
        |share: Option<f64>| share.map(|share| format!("{:.0}%", share * 100.0)).unwrap_or_default();
    // Sums of fractions have rounding errors.
    let rounded = |amount: f64| (amount * 1e3).round() / 1e3;
    let reserved = host.capacity.iter().map(|(name, capacity)| {
        format!("{name} {}/{}", rounded(host.reserved.get(name).copied().unwrap_or(0.0)), rounded(*capacity))
    });
    let labels = host.labels.iter().map(|(name, value)| format!("{name}={value}"));
    let state = match (host.member, host.maintenance) {
        (false, _) => "not a member",
        (true, true) => "maintenance",
        (true, false) => "available",
    };
    [
        host.id,
        host.unavailable.unwrap_or_else(|| state.to_owned()),
        host.workloads.len().to_string(),
        percent(host.load.cpu),
        percent(host.load.memory),
        host.region.unwrap_or_default(),
        host.zones.join(","),
        reserved.collect::<Vec<_>>().join(", "),
        labels.collect::<Vec<_>>().join(","),
    ]
}
