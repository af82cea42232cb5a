//! `kailash health`: the health check of a container.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Result, anyhow, ensure};
use kailash_host_base::http_client::describe_error;
use reqwest::Client;

use crate::{
    local::{executor::block_on, host_config::ConfigArgs},
    terminal::refusal::Refusal,
};

const TIMEOUT: Duration = Duration::from_secs(4);

/// Exit with 0 if the host of this machine or container answers, and with 1 otherwise
#[derive(Debug, clap::Args)]
#[command(after_help = "The config of the host says where it listens. The command needs no API key.")]
pub(crate) struct Args {
    /// Also require that the host accepts runs
    #[arg(long)]
    ready: bool,
    #[command(flatten)]
    config: ConfigArgs,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let config = args.config.config().map_err(Refusal::from)?;
    let ip = match config.http.listen.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        own => own,
    };
    let address = SocketAddr::new(ip, config.http.listen.port());
    let scheme = if config.identity.tls.key.is_some() { "https" } else { "http" };
    let url = format!("{scheme}://{address}/{}", if args.ready { "ready" } else { "health" });
    // The certificate names the host as others see it, and the request has no secret.
    let client =
        Client::builder().tls_danger_accept_invalid_certs(true).no_proxy().timeout(TIMEOUT).build()?;
    let response = block_on(async { client.get(&url).send().await })?;
    let status = response.map_err(|error| anyhow!("{url}: {}", describe_error(&error)))?.status();
    ensure!(status.is_success(), "{url}: {status}");
    Ok(ExitCode::SUCCESS)
}
