//! Flows that hosts keep running: `deploy`, `list`, `stop`, `restart`, `remove`, `logs` and `top`.

mod deploy;
mod engines;
mod told;

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_runtime::NodeStats;
use reqwest::Method;
use serde_json::json;

pub(super) use self::deploy::{Deploy, main as deploy};
use self::{
    engines::Engines,
    told::{Flow, Flows, Glance, Note},
};
use super::{
    live::{Live, TICK},
    table,
};
use crate::cli::{
    journal::wait,
    refusal::Refusal,
    remote::{Client, Place, Trouble, part_of_path},
    term::{Paint, clean, columns, err, one_line, out, padded, width},
};

/// A flow of a host.
#[derive(Debug, clap::Args)]
pub(super) struct One {
    /// The flow: the name of its workflow
    name: String,
    #[command(flatten)]
    engines: Engines,
}

impl One {
    /// The flow as each of its hosts has it; none where a host is away, if another is not.
    async fn read(&self, clients: &[Client]) -> Result<Vec<Option<Flow>>, Trouble> {
        let (path, mut trouble) = (format!("flows/{}", part_of_path(&self.name)), None);
        let mut flows = Vec::new();
        for client in clients {
            let read = client.read(&path, &[]).await;
            flows.push(read.map_err(|error| trouble = Some(error)).ok());
        }
        match trouble {
            Some(trouble) if flows.iter().all(Option::is_none) => Err(trouble),
            _ => Ok(flows),
        }
    }
}

/// Show the flows of a host
#[derive(Debug, clap::Args)]
pub(super) struct List {
    #[command(flatten)]
    host: Place,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs `kailash flow stop`, `restart` and `remove`. Of several hosts each does it, also if another does not.
pub(super) fn change(args: &One, what: &str) -> Result<ExitCode> {
    let (path, mut trouble) = (format!("flows/{}", part_of_path(&args.name)), None);
    for client in args.engines.clients()? {
        let changed = if what == "remove" {
            let removed = wait(client.tell(Method::DELETE, &path))?;
            removed.map(|()| writeln!(err(), "{} is forgotten", clean(&args.name)))
        } else {
            let change = format!("{path}/{what}");
            let changed = wait(client.give::<Flow>(Method::POST, &change, &json!({})))?;
            changed.map(|flow| tell(&flow.glance))
        };
        match changed {
            Ok(said) => said?,
            Err(refused) => drop(trouble.get_or_insert(refused)),
        }
    }
    trouble.map_or(Ok(ExitCode::SUCCESS), |trouble| Err(Refusal::from(trouble).into()))
}

/// Says how a flow stands.
fn tell(flow: &Glance) -> std::io::Result<()> {
    writeln!(err(), "{} (version {}) is {}", clean(&flow.name), flow.version, clean(&flow.status))
}

/// Runs `kailash flow list`.
pub(super) fn list(args: &List) -> Result<ExitCode> {
    let client = args.host.client()?;
    let Flows { flows } = wait(client.read("flows", &[]))?.map_err(Refusal::from)?;
    let (mut out, paint) = (out(), Paint::stdout());
    if args.json {
        writeln!(out, "{}", serde_json::to_string(&flows)?)?;
    } else if flows.is_empty() {
        writeln!(err(), "the host keeps no flow running: `kailash flow deploy FILE`")?;
    }
    let column = flows.iter().map(|flow| columns(&flow.name)).max().unwrap_or(0);
    for flow in flows.iter().filter(|_| !args.json) {
        let status = format!("{:8}", clean(&flow.status));
        let status = match flow.status.as_str() {
            "running" => paint.green(status),
            "failed" => paint.red(status),
            _ => paint.dim(status),
        };
        let again = if flow.restarts > 0 { format!("  {} restarts", flow.restarts) } else { String::new() };
        let note = flow.note.as_deref().filter(|note| *note != flow.status).unwrap_or_default();
        let line = format!("version {}  since {}{again}  {note}", flow.version, flow.since);
        let name = padded(&clean(&flow.name), column);
        writeln!(
            out,
            "{}  {status}  {}",
            paint.bold(name),
            one_line(&line, width().saturating_sub(column + 12))
        )?;
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Runs `kailash flow logs`.
pub(super) fn logs(args: &One) -> Result<ExitCode> {
    let clients = args.engines.clients()?;
    let flows = wait(args.read(&clients))?.map_err(Refusal::from)?;
    let mut out = out();
    for (client, flow) in clients.iter().zip(flows) {
        if clients.len() > 1 {
            writeln!(out, "{}", clean(client.url()))?;
        }
        let Some(flow) = flow else {
            writeln!(out, "no answer")?;
            continue;
        };
        for Note { at, what } in flow.notes {
            writeln!(out, "{}  {}", clean(&at), clean(&what))?;
        }
        for node in flow.nodes {
            if let Some(error) = node.error {
                let (node, failed) = (clean(&node.node), node.failed);
                writeln!(out, "node {node}: {failed} items failed, the last with {}", clean(&error))?;
            }
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Runs `kailash flow top`: a table that changes in place until Ctrl-C, or once where stderr is no terminal.
pub(super) fn top(args: &One) -> Result<ExitCode> {
    let clients = args.engines.clients()?;
    let mut live = Live::new();
    wait(async {
        loop {
            let flows = args.read(&clients).await.map_err(Refusal::from)?;
            let stands = |flow: &Option<Flow>| match flow {
                Some(Flow { glance, .. }) => format!("{} since {}", clean(&glance.status), glance.since),
                None => "away".to_owned(),
            };
            let standing: Vec<String> = flows.iter().map(stands).collect();
            let head = format!("{}: {}", clean(&args.name), standing.join(", "));
            let nodes: Vec<_> =
                flows.into_iter().flatten().flat_map(|flow| flow.nodes).map(NodeStats::from).collect();
            let Some(live) = &mut live else {
                let mut out = out();
                writeln!(out, "{head}")?;
                for line in table::totals(&nodes, Paint::stdout(), width()) {
                    writeln!(out, "{line}")?;
                }
                return Ok(out.flush()?);
            };
            live.show(nodes, &head);
            tokio::select! {
                () = tokio::time::sleep(TICK) => {}
                _ = tokio::signal::ctrl_c() => return Ok(()),
            }
        }
    })?
    .map(|()| ExitCode::SUCCESS)
}
