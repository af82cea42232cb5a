//! `kailash runs resume` and `kailash runs cancel`: act on a run of a host.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::RunId;
use kailash_host_api::run_response::RunOverview;
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::cli::{journal, refusal::Refusal, remote::HostOptions, term::out};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Id of the run
    run: RunId,
    #[command(flatten)]
    host: HostOptions,
}

/// Posts `action`, which is `resume` or `cancel`, and prints the status of the run.
pub(super) fn main(args: &Args, action: &str, as_json: bool) -> Result<ExitCode> {
    let client = args.host.client()?;
    let path = format!("runs/{}/{action}", args.run);
    let run: Json =
        journal::block_on(client.send_json(Method::POST, &path, &json!({})))?.map_err(Refusal::from)?;
    let mut out = out();
    match as_json {
        true => writeln!(out, "{run:#}")?,
        false => writeln!(out, "{} {}", args.run, client.decode::<RunOverview>(&run)?.status.as_str())?,
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}
