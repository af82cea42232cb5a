//! `kailash place`: shows where the nodes of a flow run or would run, and why.

mod explanation;
pub(crate) mod hosts;
mod rules;

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use clap::Subcommand;
use kailash_core::validate::Issue;
use kailash_host_api::{flows::FlowList, placement::PlacementResponse};
use reqwest::Method;
use serde_json::{Value as Json, json};

pub(crate) use self::rules::parse_rules;
use crate::{
    client::remote::{ClientError, HostClient, HostOptions},
    local::{executor::block_on, load::HostDocument},
    terminal::{
        exit::exit_with,
        params::ParamArgs,
        refusal::Refusal,
        term::{err, out},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash place counter.yaml                            where the nodes would run; deploys nothing
  kailash place counter.yaml --place count.zones=gdpr --explain
  kailash place counter --explain                       how the hosts rank for a deployed flow

Exit status: 0 every part has a host, 1 a part fits on none, 2 the request was refused.";

/// Show on which hosts of the cluster the nodes of a flow run or would run, and why
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<PlaceCommand>,
    /// Workflow document, or the name of a placed flow or registered workflow [default: all placed flows]
    #[arg(value_name = "FILE | FLOW")]
    subject: Option<PathBuf>,
    /// Show the scores of each host, or the rules that it breaks
    #[arg(long)]
    explain: bool,
    /// Placement rule for FILE, as in `kailash flow deploy`
    #[arg(long, value_name = "NODE[.RULE]=VALUE")]
    place: Vec<String>,
    #[command(flatten)]
    params: ParamArgs,
    #[command(flatten)]
    host: HostOptions,
    /// Print JSON, with the explanation
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum PlaceCommand {
    #[command(hide = true)]
    Hosts(hosts::Args),
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    if let Some(PlaceCommand::Hosts(args)) = &args.command {
        return hosts::main(args);
    }
    let client = args.host.client()?;
    let placements = match &args.subject {
        Some(file) if is_file(file) => {
            let HostDocument { draft, document, parameters, .. } = HostDocument::load(file, &args.params)?;
            let place = parse_rules(&draft, &args.place).map_err(Refusal::from)?;
            let question = json!({ "workflow": document, "parameters": parameters, "place": place });
            block_on(explain(&client, &question))?.map(|placement| vec![placement])
        }
        _ if !args.place.is_empty() || !args.params.is_empty() => {
            let issue = Issue::error("cli.usage", "rules and parameters apply only to a document");
            return Err(Refusal::from_issue(issue.hint("pass the file of the flow")).into());
        }
        Some(name) => {
            block_on(explain_name(&client, &name.to_string_lossy()))?.map(|placement| vec![placement])
        }
        None => block_on(explain_all(&client))?,
    };
    let placements = placements.map_err(Refusal::from)?;
    let is_complete = placements.iter().all(explanation::is_complete);
    exit_with(print(args, &placements), if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns whether an argument names a document. One that looks like a path does, even if the file is missing.
fn is_file(argument: &Path) -> bool {
    let has_syntax = argument
        .extension()
        .is_some_and(|ending| ["yaml", "yml", "json"].iter().any(|known| ending == *known));
    argument == Path::new("-") || argument.is_file() || argument.components().count() > 1 || has_syntax
}

async fn explain(client: &HostClient, question: &Json) -> Result<PlacementResponse, ClientError> {
    client.send_json(Method::POST, "placement", question).await
}

/// Explains the placed flow `name`, or else the registered workflow.
async fn explain_name(client: &HostClient, name: &str) -> Result<PlacementResponse, ClientError> {
    match explain(client, &json!({ "flow": name })).await {
        Err(error) if error.issue.code == "flow.unknown" => {
            explain(client, &json!({ "workflow": name })).await
        }
        response => response,
    }
}

async fn explain_all(client: &HostClient) -> Result<Vec<PlacementResponse>, ClientError> {
    let FlowList { flows } = client.get_json("flows", &[]).await?;
    let mut placements = Vec::new();
    for flow in flows.iter().filter(|flow| flow.placed) {
        match explain(client, &json!({ "flow": flow.name })).await {
            // The flow was removed in the meantime.
            Err(error) if error.issue.code == "flow.unknown" => {}
            response => placements.push(response?),
        }
    }
    Ok(placements)
}

fn print(args: &Args, placements: &[PlacementResponse]) -> Result<()> {
    let mut out = out();
    match (args.json, placements) {
        (true, [only]) if args.subject.is_some() => writeln!(out, "{}", serde_json::to_string(only)?)?,
        (true, all) => writeln!(out, "{}", serde_json::to_string(all)?)?,
        (false, []) => {
            writeln!(
                err(),
                "the cluster has no placed flows: deploy one with `kailash flow deploy FILE --place`"
            )?;
        }
        (false, all) => {
            for line in explanation::lines(all, args.explain) {
                writeln!(out, "{line}")?;
            }
        }
    }
    Ok(out.flush()?)
}
