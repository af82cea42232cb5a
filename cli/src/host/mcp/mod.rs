//! `kailash mcp`: a server of the Model Context Protocol whose tools are requests to a running host.

#[cfg(feature = "mcp")]
mod answer;
#[cfg(feature = "mcp")]
mod fleet;
#[cfg(feature = "mcp")]
mod parameter;
#[cfg(feature = "mcp")]
mod request;
#[cfg(feature = "mcp")]
mod server;
#[cfg(feature = "mcp")]
mod tools;

use std::process::ExitCode;

use anyhow::Result;

use crate::client::remote::HostOptions;

const EXAMPLES: &str = "\
Examples:
  kailash mcp
  kailash mcp --url https://edge-1:8470 --key file:assistant.key

An MCP client starts this command and exchanges messages with it over stdin and stdout.
Each tool is a request to the host, so the scopes of the key decide what the client may do.
The command needs a build with the feature `mcp`.";

/// Offer the workflows, functions and hosts of a running host as tools to an MCP client
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    host: HostOptions,
}

/// Serves one client until it closes stdin.
#[cfg(feature = "mcp")]
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    server::serve(args.host.client_with_read_timeout(request::CALL_TIMEOUT)?)?;
    Ok(ExitCode::SUCCESS)
}

/// Refuses the command, and says how to get it.
#[cfg(not(feature = "mcp"))]
pub(crate) fn main(_: &Args) -> Result<ExitCode> {
    let issue = kailash_core::validate::Issue::error("mcp.unavailable", "this build has no MCP server");
    let hint = "build Kailash with the feature `mcp`: `cargo install --locked --path . --features mcp`";
    Err(crate::terminal::refusal::Refusal::from_issue(issue.hint(hint)).into())
}
