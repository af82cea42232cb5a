//! `kailash edge run`: runs a pipeline on the device and prints its result.

use std::{io::Write, pin::pin, process::ExitCode, time::Duration};

use anyhow::Result;
use kailash_core::{Error, Map, RunStatus, Value, validate::Issues};
use kailash_host_api::device::ResultResponse;
use kailash_host_base::files::random_hex;
use reqwest::Method;

use super::{
    args::RunArgs,
    client::{DeviceClient, decode},
    output::EdgeOutput,
    pipeline_file::{PipelineFile, includes_value},
};
use crate::terminal::{
    exit::exit_with,
    file,
    refusal::{Refusal, source::read_source},
    signals::StopSignals,
    term::{TermPainter, err, sanitize},
    text::{escape_json_controls, json_text, parse_json},
};

/// How often the status of a run is read while it waits for a timer or a signal.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn main(args: &RunArgs, device: &DeviceClient, output: EdgeOutput) -> Result<ExitCode> {
    let mut request = Map::new();
    let mut inputs = read_inputs(args)?;
    inputs.extend(args.params.flat()?);
    request.insert("inputs", inputs);
    // No cached pipeline has a slash in its name, and a folder may have the name of one.
    let is_file = args.pipeline.as_os_str() == "-"
        || args.pipeline.components().count() > 1
        || args.pipeline.metadata().is_ok_and(|metadata| !metadata.is_dir());
    let file = if is_file { Some(PipelineFile::read(&args.pipeline, device).await?) } else { None };
    match &file {
        Some(file) => {
            request.insert("pipeline", file.document.clone());
            request.insert("includes", includes_value(&file.includes));
        }
        None => drop(request.insert("pipeline", &*args.pipeline.to_string_lossy())),
    }
    let result = match (execute(device, request).await, file) {
        (Ok(result), _) => result,
        (Err(refusal), Some(file)) => return Err(file.locate(refusal).into()),
        (Err(refusal), None) => return Err(refusal.into()),
    };
    let ResultResponse { status, error, details, .. } = decode(&result)?;
    let failed_stage = details.and_then(|details| details.failed_stage);
    if let Some(message) = error.filter(|_| !output.is_json) {
        let stage = failed_stage.map(|stage| format!("stage `{stage}`: ")).unwrap_or_default();
        writeln!(err(), "{}: {}", TermPainter::stderr().red("error"), sanitize(&(stage + &message)))?;
    }
    let text = if output.is_json { json_text(&result) } else { indented_json(&result)? };
    let code = if status == RunStatus::Completed { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    exit_with(file::write(args.output.as_deref(), &(text + "\n")), code)
}

fn read_inputs(args: &RunArgs) -> Result<Map, Refusal> {
    let inputs = match (&args.input, &args.input_json) {
        (Some(path), _) => {
            let source = read_source(path)?;
            Value::from_json(&source.text).map_err(|error| Refusal::in_source(source, Issues::from(error)))?
        }
        (None, Some(json)) => parse_json(json)?,
        (None, None) => return Ok(Map::new()),
    };
    inputs.into_map().map_err(|other| {
        let error =
            Error::invalid("cli.usage", format!("the inputs must be a JSON object, not {}", other.kind()));
        error.with_hint(r#"name each input: {"celsius": 4}"#).into()
    })
}

/// Returns the result of the run. The first Ctrl-C cancels the run, and the second stops waiting for it.
async fn execute(device: &DeviceClient, request: Map) -> Result<Value, Refusal> {
    let mut signals =
        StopSignals::new().map_err(|error| Error::internal(format!("cannot handle signals: {error}")))?;
    let key = random_hex::<16>()?;
    let mut ending = pin!(wait_for_result(device, request.clone(), &key));
    tokio::select! {
        result = &mut ending => return result,
        _ = signals.next() => {}
    }
    tokio::select! {
        (result, ()) = async { tokio::join!(ending, cancel(device, request, &key)) } => result,
        () = signals.forced() => std::process::exit(1),
    }
}

async fn wait_for_result(device: &DeviceClient, request: Map, key: &str) -> Result<Value, Refusal> {
    let mut response = device.send(Method::POST, "/execute", Some(&request.into()), Some(key)).await?;
    loop {
        let ResultResponse { run_id, status, .. } = decode(&response)?;
        if status.is_end() {
            return Ok(response);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        response = device.get(&format!("/status/{run_id}")).await?;
    }
}

/// Cancels the run of `request`. A repetition with the same idempotency key returns its id.
async fn cancel(device: &DeviceClient, mut request: Map, key: &str) {
    request.insert("mode", "async");
    let repeated = device.send(Method::POST, "/execute", Some(&request.into()), Some(key)).await;
    if let Ok(ResultResponse { run_id, .. }) = repeated.and_then(|response| decode(&response)) {
        // The run may have just ended. Its result shows what happened in either case.
        drop(device.send(Method::POST, &format!("/runs/{run_id}/cancel"), None, None).await);
    }
}

/// Returns JSON on several lines, in which every control character of the strings is escaped.
fn indented_json(value: &Value) -> Result<String> {
    let text = serde_json::to_string_pretty(value)?;
    Ok(text.lines().map(escape_json_controls).collect::<Vec<_>>().join("\n"))
}
