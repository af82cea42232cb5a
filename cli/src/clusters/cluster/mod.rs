//! `kailash cluster`: inspects and changes a cluster of hosts.
//!
//! ```text
//! status, events, step-down, remove ──HTTP──> a host of the cluster
//! recover ──files──> the data folder of a stopped host
//! demo ──processes──> hosts on loopback, for trying out failover
//! ```

mod demo;
mod events;
mod recover;
mod status;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use reqwest::Method;

use crate::{
    client::remote::{HostOptions, encode_segment},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{err, sanitize},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash cluster demo --hosts 3                     run three hosts on loopback until Ctrl-C
  kailash cluster status                             query the host at 127.0.0.1:8470
  kailash cluster status --url https://edge-7:8470 --key env:KAILASH_KEY --json
  kailash cluster events                             follow leader changes and lost peers
  kailash cluster step-down                          transfer leadership before maintenance
  kailash cluster remove edge-3                      remove a host permanently

Exit status of `status`: 0 the cluster has a quorum, 1 it has none, 2 the request to the host failed.";

/// Inspect and change a cluster of hosts, or run a demo cluster
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    Status(status::Args),
    Events(events::Args),
    /// Transfer leadership to another host
    StepDown {
        #[command(flatten)]
        host: HostOptions,
    },
    /// Remove a host permanently: it no longer counts towards the majority, and the cluster cannot use its data again
    #[command(alias = "rm", alias = "delete")]
    Remove {
        /// Name of the host, or its member id from `kailash cluster status --json`
        member: String,
        #[command(flatten)]
        host: HostOptions,
    },
    Recover(recover::Args),
    Demo(demo::Args),
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    match &args.command {
        ClusterCommand::Status(args) => status::main(args),
        ClusterCommand::Events(args) => events::main(args),
        ClusterCommand::StepDown { host } => send_command(
            host,
            &Method::POST,
            "cluster/step-down",
            "leadership was transferred to another host",
        ),
        ClusterCommand::Remove { member, host } => {
            let path = format!("cluster/members/{}", encode_segment(member));
            send_command(
                host,
                &Method::DELETE,
                &path,
                &format!("{} was removed from the cluster", sanitize(member)),
            )
        }
        ClusterCommand::Recover(args) => recover::main(args),
        ClusterCommand::Demo(args) => demo::main(args),
    }
}

fn send_command(host: &HostOptions, method: &Method, path: &str, confirmation: &str) -> Result<ExitCode> {
    use std::io::Write;
    let client = host.client()?;
    block_on(client.send_empty(method.clone(), path))?.map_err(Refusal::from)?;
    writeln!(err(), "{confirmation}")?;
    Ok(ExitCode::SUCCESS)
}
