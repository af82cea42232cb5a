//! `kailash runs resume` and `kailash runs cancel`: act on a run of a host.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::RunId;
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::cli::{
    journal,
    refusal::Refusal,
    remote::Place,
    term::{clean, out},
};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The id of the run
    run: RunId,
    #[command(flatten)]
    host: Place,
}

/// Posts `action`, which is `resume` or `cancel`, and prints the status of the run.
pub(super) fn main(args: &Args, action: &str, as_json: bool) -> Result<ExitCode> {
    let (client, path) = (args.host.client()?, format!("runs/{}/{action}", args.run));
    let run: Json = journal::wait(client.give(Method::POST, &path, &json!({})))?.map_err(Refusal::from)?;
    let mut out = out();
    match as_json {
        true => writeln!(out, "{run:#}")?,
        false => writeln!(out, "{} {}", args.run, clean(run["status"].as_str().unwrap_or_default()))?,
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}
