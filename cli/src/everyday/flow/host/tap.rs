//! `kailash flow tap`: prints the items that a node of a flow emits.

use std::{io::Write, process::ExitCode};

use anyhow::{Context, Result, anyhow};
use kailash_host_api::flows::FlowItem;

use crate::{
    client::remote::{HostClient, HostOptions, MessageTooLong, SseParser, encode_segment},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{TermPainter, err, out, sanitize},
    },
};

/// Print the items that a node of a flow emits, without slowing it
#[derive(Debug, clap::Args)]
#[command(after_help = "It shows at most 20 items a second, masked and cut to about a kilobyte.")]
pub(in crate::everyday::flow) struct Args {
    /// Name of the flow
    name: String,
    /// The start of the link
    #[arg(value_name = "NODE[.OUTPUT]")]
    from: String,
    /// Stop after this many items
    #[arg(long, short = 'n', value_name = "ITEMS", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Begin with the last few items that the node emitted before
    #[arg(long)]
    recent: bool,
    #[command(flatten)]
    host: HostOptions,
    /// Print each item as JSON, with its output, its time and the number of items skipped before it
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(in crate::everyday::flow) fn main(args: &Args) -> Result<ExitCode> {
    let client = args.host.client()?;
    block_on(async {
        tokio::select! {
            printed = print_items(args, &client) => printed,
            _ = tokio::signal::ctrl_c() => Ok(()),
        }
    })?
    .map(|()| ExitCode::SUCCESS)
}

async fn print_items(args: &Args, client: &HostClient) -> Result<()> {
    let path = format!("flows/{}/tap", encode_segment(&args.name));
    let mut query = vec![("from", args.from.clone())];
    if args.recent {
        query.push(("recent", true.to_string()));
    }

    let mut items = client.stream(&path, &query).await.map_err(Refusal::from)?;
    let mut parser = SseParser::default();
    let mut printed = 0;
    while let Some(bytes) = items.chunk().await.context("the connection to the host broke")? {
        for message in parser.feed(&bytes).map_err(|MessageTooLong| anyhow!("an item is too long"))? {
            let line =
                if args.json { message.data } else { describe(&serde_json::from_str(&message.data)?)? };
            let mut out = out();
            writeln!(out, "{line}")?;
            out.flush()?;
            printed += 1;
            if args.limit == Some(printed) {
                return Ok(());
            }
        }
    }
    Ok(writeln!(err(), "the node has stopped")?)
}

fn describe(item: &FlowItem) -> Result<String> {
    let paint = TermPainter::stdout();
    let skipped =
        if item.skipped > 0 { format!("  ({} skipped before)", item.skipped) } else { String::new() };
    let origin = paint.dim(format!("{}  {}", item.at, sanitize(&item.output)));
    Ok(format!("{origin}  {}{}", sanitize(&item.value.to_json()?), paint.dim(skipped)))
}
