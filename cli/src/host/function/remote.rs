//! `kailash fn invoke`, `list`, `logs` and `rm`.

use std::{io::Write, process::ExitCode, time::Duration};

use anyhow::Result;
use kailash_core::Error;
use kailash_host_api::functions::{FunctionList, FunctionLogResponse};
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value as Json;

use super::{code::read_text, parse_name};
use crate::{
    client::remote::HostOptions,
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{aligned, err, out, sanitize},
    },
};

/// The host ends a call at its timeout, which is at most a day.
const CALL_TIMEOUT: Duration = Duration::from_secs(24 * 3600 + 60);

/// The largest input from stdin, and the largest response.
const MAX_VALUE_BYTES: usize = 64 << 20;

#[derive(Debug, clap::Args)]
pub(super) struct FunctionOutputFlags {
    /// Print the host's JSON response
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    host: HostOptions,
}

#[derive(Debug, clap::Args)]
pub(super) struct InvokeArgs {
    /// Name of the function
    #[arg(value_parser = parse_name)]
    name: String,
    /// List of arguments, or object of named arguments; `-` reads stdin
    #[arg(
        value_name = "JSON",
        default_value = "[]",
        allow_negative_numbers = true,
        conflicts_with = "InputArgs"
    )]
    input: String,
    #[command(flatten)]
    params: crate::terminal::params::InputArgs,
    /// Start the call as a run, and print its id
    #[arg(long = "async")]
    is_async: bool,
    #[command(flatten)]
    output: FunctionOutputFlags,
}

pub(super) fn invoke(args: &InvokeArgs) -> Result<ExitCode> {
    let input = match args.params.is_empty() {
        true => read_input(&args.input).map_err(Refusal::from)?,
        false => serde_json::to_value(args.params.flat()?)?,
    };
    let client =
        args.output.host.client_with_read_timeout(CALL_TIMEOUT)?.with_response_limit(MAX_VALUE_BYTES);
    let path = format!("functions/{}/invoke{}", args.name, if args.is_async { "?mode=async" } else { "" });
    match block_on(client.send_json::<Json>(Method::POST, &path, &input))? {
        Ok(run) if args.is_async => print(&args.output, &run, [text(&run["run_id"])]),
        Ok(call) => print(&args.output, &call, [call["output"].to_string()]),
        Err(error) => {
            let code = error.issue.code.as_str();
            let has_run = code.ends_with("_limit")
                || ["function.failed", "function.timeout", "function.no_reply"].contains(&code);
            let refusal = Refusal::from(error);
            if has_run { Ok(refusal.print().map(|()| ExitCode::FAILURE)?) } else { Err(refusal.into()) }
        }
    }
}

fn read_input(argument: &str) -> Result<Json, Error> {
    let text = match argument {
        "-" => read_text(std::io::stdin().lock(), MAX_VALUE_BYTES as u64)
            .map_err(|error| Error::invalid("cli.usage", format!("cannot read the input: {error}")))?,
        text => text.to_owned(),
    };
    serde_json::from_str(&text).map_err(|error| {
        Error::invalid("cli.usage", format!("the input is not JSON: {error}")).with_hint(
            "pass a list such as '[25]', an object such as '{\"celsius\": 25}', or a file with `- <FILE`",
        )
    })
}

/// What is shown of a `FunctionInfo`, which would refuse the languages, states and grants of a later release.
#[derive(Deserialize)]
struct FunctionRow {
    name: String,
    version: String,
    language: String,
    state: String,
    calls: u64,
    errors: u64,
    avg_latency_ms: f64,
    hosts: Vec<String>,
}

pub(super) fn list(output: &FunctionOutputFlags) -> Result<ExitCode> {
    let client = output.host.client()?;
    let listing: Json = block_on(client.get_json("functions", &[]))?.map_err(Refusal::from)?;
    let FunctionList { functions } = client.decode::<FunctionList<FunctionRow>>(&listing)?;
    if functions.is_empty() && !output.json {
        writeln!(err(), "there are no functions: deploy one with `kailash fn deploy FILE`")?;
        return Ok(ExitCode::SUCCESS);
    }
    let header =
        ["NAME", "VERSION", "LANGUAGE", "ROLLOUT", "CALLS", "ERRORS", "MEAN", "HOSTS"].map(str::to_owned);
    let rows = functions.into_iter().map(|function| {
        // Only successful calls are timed.
        let mean = Some(function.avg_latency_ms).filter(|ms| *ms > 0.0);
        [
            function.name,
            function.version,
            function.language,
            function.state,
            function.calls.to_string(),
            function.errors.to_string(),
            mean.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.3} ms")),
            function.hosts.join(","),
        ]
    });
    print(output, &listing, aligned([header].into_iter().chain(rows)))
}

pub(super) fn logs(name: &str, output: &FunctionOutputFlags) -> Result<ExitCode> {
    let client = output.host.client()?;
    let path = format!("functions/{name}/logs");
    let log: Json = block_on(client.get_json(&path, &[]))?.map_err(Refusal::from)?;
    let FunctionLogResponse { lines } = client.decode(&log)?;
    let rows = lines.into_iter().map(|line| [line.time.to_string(), line.host.to_string(), line.text]);
    print(output, &log, aligned(rows))
}

pub(super) fn remove(name: &str, host: &HostOptions) -> Result<ExitCode> {
    let client = host.client()?;
    let path = format!("functions/{name}");
    block_on(client.send_empty(Method::DELETE, &path))?.map_err(Refusal::from)?;
    writeln!(err(), "removed the function {name}")?;
    Ok(ExitCode::SUCCESS)
}

fn text(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), |text| sanitize(text).into_owned())
}

fn print(
    output: &FunctionOutputFlags,
    response: &Json,
    lines: impl IntoIterator<Item = String>,
) -> Result<ExitCode> {
    let mut out = out();
    match output.json {
        true => writeln!(out, "{response}")?,
        false => lines.into_iter().try_for_each(|line| writeln!(out, "{line}"))?,
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}
