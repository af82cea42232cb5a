//! `kailash place hosts`, the former spelling of `kailash fleet list --placement`: lists the directory of hosts.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_host_api::placement::{HostList, HostResponse};
use serde_json::Value as Json;

use crate::{
    client::remote::HostOptions,
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{aligned, out},
    },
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

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    print(&args.host, args.json)
}

pub(crate) fn print(host: &HostOptions, as_json: bool) -> Result<ExitCode> {
    let client = host.client()?;
    let listing: Json = block_on(client.get_json("hosts", &[]))?.map_err(Refusal::from)?;
    let mut out = out();
    if as_json {
        writeln!(out, "{}", listing["hosts"])?;
    } else {
        let HostList { hosts } = client.decode(&listing)?;
        for line in aligned([HEADERS.map(str::to_owned)].into_iter().chain(hosts.iter().map(row))) {
            writeln!(out, "{line}")?;
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn row(host: &HostResponse) -> [String; 9] {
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
        host.id.to_string(),
        host.unavailable.as_deref().unwrap_or(state).to_owned(),
        host.workloads.len().to_string(),
        percent(host.load.cpu),
        percent(host.load.memory),
        host.region.as_deref().unwrap_or_default().to_owned(),
        host.zones.join(","),
        reserved.collect::<Vec<_>>().join(", "),
        labels.collect::<Vec<_>>().join(","),
    ]
}
