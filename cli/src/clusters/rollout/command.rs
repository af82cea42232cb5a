//! The subcommands of `kailash rollout`.

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::{Subcommand, ValueEnum};
use kailash_core::validate::Issue;
use kailash_host_api::rollouts::{PlacedFlowVersion, RolloutList};
use kailash_nodes::pipeline;
use reqwest::Method;
use serde::Serialize;
use serde_json::{Value as Json, json};

use super::{
    RolloutFlags,
    progress::{follow, path_of},
    report::RolloutReport,
};
use crate::{
    client::remote::{HostClient, HostOptions, encode_segment},
    local::{executor::block_on, load::HostDocument},
    terminal::{
        params::ParamArgs,
        refusal::Refusal,
        term::{aligned, err, out, sanitize},
        warning::warn_of_unreadable,
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash rollout start workflow price.yaml --version 2 --wait
  kailash rollout start workflow price.yaml --strategy canary --observe 60 --min-calls 100
  kailash rollout start flow camera.yaml --label site=berlin
  kailash rollout status                              list all rollouts
  kailash rollout status workflow/price --wait        follow one to its end
  kailash rollout undo workflow/price                 return to the previous version
  kailash rollout skip devices/cold van-7             continue without a broken device

`kailash fn deploy` starts the rollout of a function.
Exit status with --wait: 0 the rollout completed or was undone as requested, 1 it did not, 2 the host refused.";

/// Roll out a version to many hosts, and take it back if it is worse
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: RolloutCommand,
}

#[derive(Debug, Subcommand)]
enum RolloutCommand {
    /// Start the rollout of a workflow, a flow or a pipeline
    Start(Box<StartRolloutArgs>),
    /// List the rollouts, or show one with its hosts
    Status {
        /// Rollout, such as workflow/price [default: all]
        #[arg(value_name = "KIND/NAME", value_parser = parse_target)]
        rollout: Option<(String, String)>,
        #[command(flatten)]
        output: OutputFlags,
    },
    /// Pause a rollout: no further host switches
    Pause(TargetArgs),
    /// Resume a paused rollout
    Resume(TargetArgs),
    /// Return all hosts to the previous version
    Undo(TargetArgs),
    /// Leave a device out of this and later rollouts of a set; it keeps what it runs
    Skip(RolloutDeviceArgs),
    /// Let a device that has failed or was skipped try again
    Retry(RolloutDeviceArgs),
    /// Delete a rollout: each host returns to what it had before the first one
    #[command(alias = "rm", alias = "delete")]
    Remove {
        /// Rollout, such as workflow/price
        #[arg(value_name = "KIND/NAME", value_parser = parse_target)]
        rollout: (String, String),
        #[command(flatten)]
        host: HostOptions,
    },
}

#[derive(Debug, clap::Args)]
#[command(disable_version_flag = true)]
struct StartRolloutArgs {
    /// What the hosts do with the document
    #[arg(value_enum)]
    kind: KindArgument,
    /// Workflow document in JSON or YAML, or a FlowMason pipeline; `-` reads stdin
    file: PathBuf,
    /// Name under which the hosts serve it [default: that of the document or the file]
    #[arg(long)]
    name: Option<String>,
    /// Name of the version [default: the start of the document's hash]
    #[arg(long = "version", value_name = "VERSION")]
    version_name: Option<String>,
    #[command(flatten)]
    params: ParamArgs,
    #[command(flatten)]
    output: OutputFlags,
    #[command(flatten)]
    flags: RolloutFlags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum KindArgument {
    /// Register it, and run it on request
    Workflow,
    /// Keep it running as a stream
    Flow,
    /// Register a FlowMason pipeline, and run it on request
    Pipeline,
}

#[derive(Debug, clap::Args)]
struct TargetArgs {
    /// Rollout, such as workflow/price
    #[arg(value_name = "KIND/NAME", value_parser = parse_target)]
    rollout: (String, String),
    #[command(flatten)]
    output: OutputFlags,
}

#[derive(Debug, clap::Args)]
struct RolloutDeviceArgs {
    /// Rollout to devices, such as devices/cold
    #[arg(value_name = "KIND/NAME", value_parser = parse_target)]
    rollout: (String, String),
    /// Name of the device
    device: String,
    #[command(flatten)]
    output: OutputFlags,
}

#[derive(Debug, clap::Args)]
struct OutputFlags {
    /// Report the progress until the rollout has ended or is paused
    #[arg(long)]
    wait: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    host: HostOptions,
}

fn parse_target(text: &str) -> Result<(String, String), &'static str> {
    // A URL drops the segments `.` and `..`, so they would select another route.
    let is_segment = |part: &str| !matches!(part, "" | "." | "..");
    let parts = text.split_once('/').filter(|(kind, name)| is_segment(kind) && is_segment(name));
    let (kind, name) = parts.ok_or("expected KIND/NAME, such as `workflow/price`")?;
    Ok((kind.to_owned(), name.to_owned()))
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    match &args.command {
        RolloutCommand::Start(args) => start(args),
        RolloutCommand::Status { rollout: None, output } => list(output),
        RolloutCommand::Status { rollout: Some((kind, name)), output } => {
            let client = output.host.client()?;
            let status = block_on(client.get_json(&path_of(kind, name), &[]))?.map_err(Refusal::from)?;
            show(&client, status, output, &["completed"])
        }
        RolloutCommand::Pause(args) => steer(&args.rollout, &args.output, "pause", &["paused"]),
        RolloutCommand::Resume(args) => steer(&args.rollout, &args.output, "resume", &["completed"]),
        RolloutCommand::Undo(args) => steer(&args.rollout, &args.output, "undo", &["rolled_back"]),
        RolloutCommand::Skip(args) => steer_device(args, "skip"),
        RolloutCommand::Retry(args) => steer_device(args, "retry"),
        RolloutCommand::Remove { rollout: (kind, name), host } => {
            let client = host.client()?;
            block_on(client.send_empty(Method::DELETE, &path_of(kind, name)))?.map_err(Refusal::from)?;
            writeln!(err(), "{}/{} was removed", sanitize(kind), sanitize(name))?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn start(args: &StartRolloutArgs) -> Result<ExitCode> {
    let HostDocument { workflow, draft, mut document, parameters, code, .. } =
        HostDocument::load(&args.file, &args.params)?;
    if args.kind == KindArgument::Pipeline && !workflow.as_ref().is_some_and(pipeline::is_translated) {
        return Err(usage(
            "the file is not a FlowMason pipeline",
            "use `kailash rollout start workflow FILE`",
        ));
    }
    let name = args.name.as_deref().unwrap_or(draft.name.as_str());
    document["name"] = name.into();
    let mut request = json!({
        "kind": args.kind, "name": name, "version": args.version_name, "document": document,
        "selector": args.flags.selector(), "options": args.flags.options(),
    });
    if !parameters.is_empty() {
        request["parameters"] = serde_json::to_value(&parameters)?;
    }
    let client = args.output.host.client()?;
    block_on(code.upload(&client))?.map_err(Refusal::from)?;
    let status = block_on(client.send_json(Method::POST, "rollouts", &request))?.map_err(Refusal::from)?;
    show(&client, status, &args.output, &["completed"])
}

fn steer(
    (kind, name): &(String, String),
    output: &OutputFlags,
    action: &str,
    goals: &[&str],
) -> Result<ExitCode> {
    let client = output.host.client()?;
    let path = format!("{}/{action}", path_of(kind, name));
    let status = block_on(client.call(Method::POST, &path))?.map_err(Refusal::from)?;
    show(&client, status, output, goals)
}

fn steer_device(args: &RolloutDeviceArgs, action: &str) -> Result<ExitCode> {
    let action = format!("{action}/{}", encode_segment(&args.device));
    steer(&args.rollout, &args.output, &action, &["completed"])
}

/// Prints a rollout. With `--wait`, follows it first, and fails unless it ends in one of the states `goals`.
fn show(client: &HostClient, mut status: Json, output: &OutputFlags, goals: &[&str]) -> Result<ExitCode> {
    let mut rollout: RolloutReport = client.decode(&status)?;
    if output.wait {
        (rollout, status) = block_on(follow(client, &rollout.kind, &rollout.name))??;
    }
    // The progress has ended with the heading.
    let heading = (!output.wait).then(|| rollout.progress());
    print(output, &status, heading.into_iter().chain(rollout.details()))?;
    let has_failed = output.wait && !goals.contains(&rollout.state.as_str());
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn list(output: &OutputFlags) -> Result<ExitCode> {
    if output.wait {
        return Err(usage("`--wait` needs a rollout", "use `kailash rollout status KIND/NAME --wait`"));
    }
    let client = output.host.client()?;
    let listing: Json = block_on(client.get_json("rollouts", &[]))?.map_err(Refusal::from)?;
    let RolloutList { rollouts, placed_flows, unreadable } =
        client.decode::<RolloutList<RolloutReport>>(&listing)?;
    warn_of_unreadable(&unreadable)?;
    let mut lines = if rollouts.is_empty() { Vec::new() } else { RolloutReport::table(&rollouts) };
    if !placed_flows.is_empty() {
        lines.extend((!lines.is_empty()).then(String::new));
        lines.extend(placed_table(placed_flows));
    }
    if lines.is_empty() && !output.json {
        writeln!(err(), "there are no rollouts: start one with `kailash rollout start KIND FILE`")?;
    }
    print(output, &listing, lines)?;
    Ok(ExitCode::SUCCESS)
}

fn placed_table(flows: Vec<PlacedFlowVersion>) -> Vec<String> {
    let header = ["PLACED FLOW", "STATUS", "VERSION", "PARTS"].map(str::to_owned);
    let rows = flows.into_iter().map(|flow| {
        [flow.name, flow.status, flow.version.to_string(), format!("{}/{}", flow.updated_parts, flow.parts)]
    });
    aligned([header].into_iter().chain(rows))
}

fn print(output: &OutputFlags, json: &Json, lines: impl IntoIterator<Item = String>) -> std::io::Result<()> {
    let mut out = out();
    if output.json {
        writeln!(out, "{json}")?;
    } else {
        lines.into_iter().try_for_each(|line| writeln!(out, "{line}"))?;
    }
    out.flush()
}

fn usage(message: &str, hint: &str) -> anyhow::Error {
    Refusal::from_issue(Issue::error("cli.usage", message).hint(hint)).into()
}
