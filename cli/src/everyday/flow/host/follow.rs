//! `kailash flow logs` and `wait`: follow a flow on its hosts.

use std::{collections::HashSet, io::Write, process::ExitCode, time::Duration};

use anyhow::Result;
use kailash_host_api::flows::{FlowNote, FlowResponse};

use super::{FlowTarget, health_lines, parts, print_status};
use crate::{
    client::remote::{HostClient, poll_until},
    everyday::{flow::live::REFRESH_INTERVAL, runs::EXIT_TIMED_OUT},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{err, out, sanitize, sanitize_entry},
        time_argument,
    },
};

/// Show the log of a flow on a host
#[derive(Debug, clap::Args)]
pub(in crate::everyday::flow) struct LogsArgs {
    #[command(flatten)]
    flow: FlowTarget,
    /// Keep printing new lines, until Ctrl-C
    #[arg(short, long)]
    follow: bool,
}

/// Wait until a flow on a host no longer runs
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status: 0 its sources have ended and no item has failed; 1 it has failed, was stopped or has failed items;
2 refused; 124 it still runs after --timeout.")]
pub(in crate::everyday::flow) struct WaitArgs {
    #[command(flatten)]
    flow: FlowTarget,
    /// Stop waiting after this time, such as `90s` or `2h`
    #[arg(long, value_name = "DURATION", value_parser = time_argument::duration)]
    timeout: Option<Duration>,
}

/// Runs `kailash flow logs`.
pub(in crate::everyday::flow) fn logs(args: &LogsArgs) -> Result<ExitCode> {
    let clients = args.flow.clients()?;
    block_on(async {
        let mut flows = args.flow.fetch(&clients).await.map_err(Refusal::from)?;
        let mut printed = vec![HashSet::new(); clients.len()];
        loop {
            for ((client, flow), printed) in clients.iter().zip(flows).zip(&mut printed) {
                print_new_lines(Some(&client.host).filter(|_| clients.len() > 1), flow.as_ref(), printed)?;
            }
            if !args.follow {
                return Ok(ExitCode::SUCCESS);
            }
            tokio::select! {
                () = tokio::time::sleep(REFRESH_INTERVAL) => {}
                _ = tokio::signal::ctrl_c() => return Ok(ExitCode::SUCCESS),
            }
            flows = match args.flow.fetch(&clients).await {
                Err(error) if error.transient => clients.iter().map(|_| None).collect(),
                fetched => fetched.map_err(Refusal::from)?,
            };
        }
    })?
}

/// Prints the lines of the log that `printed` lacks, below the URL of `host`.
fn print_new_lines(
    host: Option<&HostClient>,
    flow: Option<&FlowResponse>,
    printed: &mut HashSet<String>,
) -> Result<()> {
    let lines = flow.map_or_else(|| vec!["no response".to_owned()], log_lines);
    let mut new = lines.iter().filter(|line| !printed.contains(*line)).peekable();
    let mut out = out();
    if let Some(host) = host.filter(|_| new.peek().is_some()) {
        writeln!(out, "{}", sanitize(host.url()))?;
    }
    new.try_for_each(|line| writeln!(out, "{line}"))?;
    // The host keeps a bounded log, so this is bounded too. After an outage, the log is not printed again.
    if flow.is_some() {
        printed.clear();
    }
    printed.extend(lines);
    Ok(out.flush()?)
}

fn log_lines(flow: &FlowResponse) -> Vec<String> {
    let notes = flow.notes.iter().map(|FlowNote { at, what }| format!("{at}  {}", sanitize_entry(what)));
    let parts = parts::lines(&flow.overview).into_iter().map(|line| format!("node {}", line.trim_start()));
    let failures = flow.nodes.iter().filter(|node| node.failed > 0).filter_map(|node| {
        let line = format!(
            "node {}: {} items failed, the last with {}",
            node.node,
            node.failed,
            node.error.as_ref()?
        );
        Some(sanitize_entry(&line))
    });
    notes.chain(parts).chain(failures).collect()
}

/// Runs `kailash flow wait`.
pub(in crate::everyday::flow) fn wait(args: &WaitArgs) -> Result<ExitCode> {
    let clients = args.flow.clients()?;
    let stopped = poll_until(async || {
        // A host that does not respond may still run its share.
        let flows: Option<Vec<FlowResponse>> = args.flow.fetch(&clients).await?.into_iter().collect();
        Ok(flows.filter(|flows| flows.iter().all(|flow| flow.overview.status != "running")))
    });
    let limit = args.timeout.unwrap_or(Duration::MAX);
    let Ok(flows) = block_on(async { tokio::time::timeout(limit, stopped).await })? else {
        writeln!(err(), "{} still runs", sanitize(&args.flow.name()))?;
        return Ok(ExitCode::from(EXIT_TIMED_OUT));
    };
    let mut code = ExitCode::SUCCESS;
    for flow in flows.map_err(Refusal::from)? {
        print_status(&flow.overview)?;
        health_lines(&flow.overview, &args.flow.device).try_for_each(|line| writeln!(err(), "{line}"))?;
        let failed: u64 = flow.nodes.iter().map(|node| node.failed).sum();
        if failed > 0 {
            writeln!(err(), "  failed items: {failed}")?;
        }
        if failed > 0 || flow.overview.status != "ended" {
            code = ExitCode::FAILURE;
        }
    }
    Ok(code)
}
