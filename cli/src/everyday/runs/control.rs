//! `kailash runs wait`, `signal`, `resume`, `cancel` and `remove`: act on one run of a host.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::{RunId, Value, value};
use kailash_host_api::run_response::RunOverview;
use reqwest::Method;
use serde_json::{Value as Json, json};

use super::outcome::WaitOptions;
use crate::{
    client::remote::{HostClient, HostOptions},
    terminal::{
        refusal::Refusal,
        term::{err, out},
    },
};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Run id, a prefix or suffix of it, or `last`
    run: String,
    #[command(flatten)]
    host: HostOptions,
}

/// Cancel a run of a host
#[derive(Debug, clap::Args)]
pub(super) struct CancelArgs {
    /// Stop at once, without the compensations of its sagas
    #[arg(long)]
    terminate: bool,
    #[command(flatten)]
    target: Args,
}

/// Wait until a run of a host has ended, and print its outputs
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Exit status: 0 completed, 1 failed or cancelled, 2 refused, 124 not ended within --timeout."
)]
pub(super) struct WaitArgs {
    /// Run id, a prefix or suffix of it, or `last`
    run: String,
    #[command(flatten)]
    wait: WaitOptions,
}

/// Send a signal to a run of a host
#[derive(Debug, clap::Args)]
pub(super) struct SignalArgs {
    #[command(flatten)]
    target: Args,
    /// Name of the signal
    name: String,
    /// Value for the node that waits. Parsed as JSON, or else used as text
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
}

/// A full id needs no request, so that a key which may not list runs can use it.
pub(super) async fn resolve(client: &HostClient, name: &str) -> Result<RunId, Refusal> {
    match name.parse() {
        Ok(run) => Ok(run),
        Err(_) => Ok(client.find(name).await?.run_id),
    }
}

pub(super) async fn cancel(args: &CancelArgs, as_json: bool) -> Result<ExitCode> {
    post(&args.target, if args.terminate { "cancel?terminate=true" } else { "cancel" }, as_json).await
}

/// Posts `action`, which resumes or cancels the run, and prints the status of the run.
pub(super) async fn post(args: &Args, action: &str, as_json: bool) -> Result<ExitCode> {
    let client = args.host.client()?;
    let run = resolve(&client, &args.run).await?;
    let path = format!("runs/{run}/{action}");
    let body: Json = client.send_json(Method::POST, &path, &json!({})).await.map_err(Refusal::from)?;
    let mut out = out();
    match as_json {
        true => writeln!(out, "{body:#}")?,
        false => writeln!(out, "{run} {}", client.decode::<RunOverview>(&body)?.status.as_str())?,
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn remove(args: &Args) -> Result<ExitCode> {
    let client = args.host.client()?;
    let run = resolve(&client, &args.run).await?;
    client.send_empty(Method::DELETE, &format!("runs/{run}")).await.map_err(Refusal::from)?;
    writeln!(err(), "removed run {run}")?;
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn wait(args: &WaitArgs, as_json: bool) -> Result<ExitCode> {
    let client = args.wait.client()?;
    let run = client.find(&args.run).await.map_err(Refusal::from)?.run_id;
    args.wait.wait_and_print(&client, run, as_json).await
}

pub(super) async fn signal(SignalArgs { target, name, value }: &SignalArgs) -> Result<ExitCode> {
    let client = target.host.client()?;
    let run = resolve(&client, &target.run).await?;
    let value = value.as_deref().map(|text| Value::from_json(text).unwrap_or_else(|_| text.into()));
    let body = value!({ "name": (name.as_str()), "value": (value.unwrap_or_default()) });
    let request = client.request(Method::POST, &format!("runs/{run}/signal"), "application/json");
    client.execute(request.map_err(Refusal::from)?.json(&body)).await.map_err(Refusal::from)?;
    writeln!(err(), "run {run} has the signal")?;
    Ok(ExitCode::SUCCESS)
}
