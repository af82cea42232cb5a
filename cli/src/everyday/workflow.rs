//! `kailash workflow`: deploys, lists, runs and removes the workflows of a host.

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::Subcommand;
use kailash_core::{
    Value,
    format::{Syntax, document_of, to_text},
    value,
    workflow::Dialect,
};
use kailash_host_api::workflows::{VersionSummary, WorkflowPage, WorkflowResponse};
use reqwest::Method;
use serde_json::Value as Json;

use crate::{
    client::remote::{HostOptions, encode_segment},
    clusters::rollout::wait_for_set,
    everyday::runs::{RunReport, WaitOptions, print_started},
    local::{
        executor::block_on,
        load::{HostDocument, Registration},
    },
    terminal::{
        file,
        params::{InputArgs, ParamArgs, VarArgs},
        refusal::Refusal,
        term::{aligned, err, one_line, out, sanitize},
        time_argument,
        warning::warn,
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash workflow deploy invoice.yaml
  kailash workflow run invoice --param month=2026-11
  kailash workflow run invoice --output total
  kailash workflow list --url https://edge-7:8470 --key env:KAILASH_KEY

Exit status of `run`: 0 completed, 1 failed or cancelled, 2 refused, 124 not ended within --timeout.";

/// The width at which a description is cut.
const MAX_DESCRIPTION_COLUMNS: usize = 80;

/// Deploy, list and run the workflows of a host
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, arg_required_else_help = true)]
pub(crate) struct Args {
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: WorkflowCommand,
}

#[derive(Debug, Subcommand)]
enum WorkflowCommand {
    /// Store documents on a host, each as the next version of its workflow
    Deploy {
        /// Workflow documents, JSON or YAML; one without a name gets that of its file
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        #[command(flatten)]
        vars: VarArgs,
        #[command(flatten)]
        host: HostOptions,
    },
    /// List the newest version of each workflow
    List(HostOptions),
    /// Print the document of a workflow, with its secrets masked
    Show {
        #[command(flatten)]
        workflow: VersionArgs,
        #[command(flatten)]
        host: HostOptions,
    },
    /// Run a workflow on the host, and print its outputs
    Run(Box<WorkflowRunArgs>),
    /// Delete a workflow with all its versions, or one version; runs that have started continue
    #[command(alias = "rm", alias = "delete")]
    Remove {
        #[command(flatten)]
        workflow: VersionArgs,
        #[command(flatten)]
        host: HostOptions,
    },
}

#[derive(Debug, clap::Args)]
struct VersionArgs {
    /// Name of the workflow
    name: String,
    /// Version of the workflow
    #[arg(long, value_name = "N")]
    workflow_version: Option<u32>,
}

impl VersionArgs {
    fn path(&self) -> String {
        let version = self.workflow_version.map(|version| format!("?version={version}"));
        format!("workflows/{}{}", encode_segment(&self.name), version.unwrap_or_default())
    }
}

#[derive(Debug, clap::Args)]
struct WorkflowRunArgs {
    #[command(flatten)]
    workflow: VersionArgs,
    #[command(flatten)]
    inputs: InputArgs,
    /// Print the id of the run, and do not wait
    #[arg(long)]
    detach: bool,
    #[command(flatten)]
    wait: WaitOptions,
}

/// Runs the command.
pub(crate) fn main(Args { json, command }: &Args) -> Result<ExitCode> {
    block_on(async {
        match command {
            WorkflowCommand::Deploy { files, vars, host } => return deploy(files, vars, host, *json).await,
            WorkflowCommand::List(host) => list(host, *json).await?,
            WorkflowCommand::Show { workflow, host } => show(workflow, host, *json).await?,
            WorkflowCommand::Run(args) => return run(args, *json).await,
            WorkflowCommand::Remove { workflow, host } => {
                host.client()?.send_empty(Method::DELETE, &workflow.path()).await.map_err(Refusal::from)?;
                let version = workflow.workflow_version.map(|version| format!("version {version} of "));
                writeln!(err(), "removed {}{}", version.unwrap_or_default(), sanitize(&workflow.name))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    })?
}

async fn deploy(files: &[PathBuf], vars: &VarArgs, host: &HostOptions, as_json: bool) -> Result<ExitCode> {
    let client = host.client()?;
    let params = ParamArgs::from(vars.clone());
    // All are checked before the first is sent.
    let documents = files.iter().map(|file| HostDocument::load(file, &params)).collect::<Result<Vec<_>>>()?;
    for document in documents {
        let (body, is_new) = match document.register(&client).await.map_err(Refusal::from)? {
            Registration::Stored(body, is_new) => (body, is_new),
            Registration::RolledOut(started)
                if wait_for_set(&client, &started).await? == ExitCode::SUCCESS =>
            {
                let path = format!("workflows/{}", encode_segment(&document.draft.name));
                (client.get_json(&path, &[]).await.map_err(Refusal::from)?, true)
            }
            Registration::RolledOut(_) => return Ok(ExitCode::FAILURE),
        };
        let WorkflowResponse { summary: VersionSummary { name, version, .. }, warnings, .. } =
            client.decode(&body)?;
        warnings.iter().try_for_each(|warning| warn(&format!("{name}: {warning}")))?;
        let line = match is_new {
            _ if as_json => body.to_string(),
            true => format!("{}: deployed as version {version}", sanitize(&name)),
            false => format!("{}: version {version} is unchanged", sanitize(&name)),
        };
        file::write(None, &(line + "\n"))?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn list(host: &HostOptions, as_json: bool) -> Result<()> {
    let client = host.client()?;
    let mut workflows: Vec<VersionSummary> = Vec::new();
    let mut query = Some(Vec::new());
    while let Some(position) = query {
        let page: WorkflowPage = client.get_json("workflows", &position).await.map_err(Refusal::from)?;
        workflows.extend(page.workflows);
        query = page.next.map(|after| vec![("after", after.to_string())]);
    }
    let row = |workflow: &VersionSummary| {
        [
            workflow.name.to_string(),
            workflow.version.to_string(),
            time_argument::to_seconds(workflow.registered),
            workflow.nodes.to_string(),
            one_line(workflow.description.as_deref().unwrap_or_default(), MAX_DESCRIPTION_COLUMNS),
        ]
    };
    let mut out = out();
    if as_json {
        writeln!(out, "{}", serde_json::to_string(&workflows)?)?;
    } else if workflows.is_empty() {
        writeln!(
            err(),
            "the host has no workflows: deploy one with `{}`",
            host.command("workflow deploy FILE")
        )?;
    } else {
        let header = ["NAME", "VERSION", "DEPLOYED", "NODES", "DESCRIPTION"].map(str::to_owned);
        for line in aligned([header].into_iter().chain(workflows.iter().map(row))) {
            writeln!(out, "{line}")?;
        }
    }
    Ok(out.flush()?)
}

async fn show(workflow: &VersionArgs, host: &HostOptions, as_json: bool) -> Result<()> {
    let client = host.client()?;
    let body: Json = client.get_json(&workflow.path(), &[]).await.map_err(Refusal::from)?;
    if as_json {
        return file::write(None, &format!("{body}\n"));
    }
    let WorkflowResponse { summary, document, .. } = client.decode(&body)?;
    let document = document_of(&kailash_core::to_value(&document)?).map_err(kailash_core::Error::from)?;
    let deployed = time_argument::to_seconds(summary.registered);
    let text = to_text(&document, Dialect::Own, Syntax::Yaml)?;
    file::write(None, &format!("# version {}, deployed {deployed}\n{}", summary.version, sanitize(&text)))
}

async fn run(
    WorkflowRunArgs { workflow, inputs, detach, wait }: &WorkflowRunArgs,
    as_json: bool,
) -> Result<ExitCode> {
    let VersionArgs { name, workflow_version } = workflow;
    let client = wait.client()?;
    let inputs = inputs.for_host(&client, name, *workflow_version).await?;
    // Only a synchronous run returns its warnings, but its id is unknown until it ends.
    let mode = if *detach || wait.timeout.is_some() { "async" } else { "sync" };
    let request = value!({ "inputs": inputs, "mode": mode, "version": (*workflow_version) });
    let path = format!("workflows/{}/execute", encode_segment(name));
    let body: Value = wait.patient_client()?.start_run(&path, &request).await.map_err(Refusal::from)?;
    let report = RunReport::decode(&client, &body)?;
    match report.overview.run_id {
        run if *detach => print_started(run, &body, as_json),
        _ if mode == "sync" && report.overview.status.is_end() => wait.print(&report, &body, as_json),
        run => wait.wait_and_print(&client, run, as_json).await,
    }
}
