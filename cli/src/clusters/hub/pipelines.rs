//! The commands that push, test, publish and assign the pipelines of a hub.

use std::{path::Path, process::ExitCode};

use anyhow::Result;
use kailash_core::{
    Text, Value,
    format::{read, write},
    to_value,
    validate::Issue,
    value,
    workflow::Dialect,
};
use kailash_host_api::hub::HubPipelinesResponse;
use kailash_host_devices::hub::{
    PipelineAssignment, PipelineDetails, PipelineDraft, PipelineSummary, PipelineVersion, TestReport,
};
use kailash_nodes::pipeline::{FolderSource, includes, is_pipeline, translate};
use reqwest::Method;

use super::{
    args::{self, AssignmentArgs, PipelineVersionArgs},
    or_dash, pairs, seconds,
};
use crate::{
    client::remote::encode_segment,
    host::data::client::DataClient,
    local::load,
    terminal::{
        exit::exit_with,
        refusal::{Refusal, source::read_source},
        term::aligned,
        text::{escaped, json_text},
        warning::warn_of_unreadable,
    },
};

pub(super) async fn push(
    client: &DataClient,
    file: &Path,
    name: Option<&str>,
    base_version: Option<u32>,
) -> Result<ExitCode> {
    let mut draft = read_draft(file)?;
    draft.base_version = base_version;
    let in_document = draft.document.get("name").and_then(Value::as_str).filter(|name| !name.is_empty());
    let of_file =
        file.file_name().and_then(|name| name.to_str()?.split('.').next()).filter(|name| *name != "-");
    let name = args::name(name.or(in_document).or(of_file).unwrap_or_default()).map_err(|_| {
        Refusal::from_issue(
            Issue::error("hub.unnamed", "the pipeline has no name").hint("pass `--name NAME`"),
        )
    })?;
    // Not through `to_value`, which would sort the members of the document.
    let response = client.host.send_json(Method::PUT, &path(&name), &draft).await.map_err(Refusal::from)?;
    let PipelineVersion { version, .. } = client.decode(&response)?;
    let included: Vec<&str> = draft.includes.keys().map(Text::as_str).collect();
    let with = if included.is_empty() { String::new() } else { format!(", with {}", included.join(", ")) };
    client.print(&response, [escaped(&format!("pushed {name}: version {version}{with}"))])
}

/// Reads a document, and reports its faults with their lines. The hub checks it against its own node types.
fn read_draft(file: &Path) -> Result<PipelineDraft, Refusal> {
    let mut source = read_source(file)?;
    let Some(pipeline) = Value::from_json(&source.text).ok().filter(is_pipeline) else {
        let expanded = read(&source.text, source.syntax).and_then(|mut document| {
            load::expand_subflows(&mut document, &mut source, file).map(|()| document)
        });
        return match expanded {
            Ok(document) => Ok(PipelineDraft::new(write(&document, Dialect::Own)?)),
            Err(issues) => Err(Refusal::in_source(source, issues)),
        };
    };
    let bundle = includes(&pipeline, &FolderSource::beside(file));
    match bundle.and_then(|includes| translate(&pipeline, &includes).map(|_| includes)) {
        Ok(includes) => {
            let mut draft = PipelineDraft::new(pipeline);
            draft.includes = includes;
            Ok(draft)
        }
        Err(issues) => Err(Refusal::in_source(source, issues)),
    }
}

pub(super) async fn test(
    client: &DataClient,
    PipelineVersionArgs { name, number }: &PipelineVersionArgs,
    inputs: Option<Value>,
    device: Option<&str>,
) -> Result<ExitCode> {
    // An earlier hub refuses the member `device`, even if it is null.
    let body = match device {
        Some(device) => value!({ "version": (*number), "inputs": inputs, "device": device }),
        None => value!({ "version": (*number), "inputs": inputs }),
    };
    let response = client.send(Method::POST, &format!("{}/test", path(name)), &body).await?;
    let TestReport { version, passed, test, device, output, .. } = client.decode(&response)?;
    let detail = match test.error {
        Some(error) => {
            let stage = error.stage.map(|stage| format!(" in stage {stage}")).unwrap_or_default();
            escaped(&format!("{}{stage}: {}", error.code, error.message))
        }
        None => json_text(&output),
    };
    let (verdict, code) = if passed { ("passed", ExitCode::SUCCESS) } else { ("failed", ExitCode::FAILURE) };
    let settings = device.map(|device| format!(" with the settings of {device}")).unwrap_or_default();
    let heading = escaped(&format!("version {version} of {name} {verdict}{settings}"));
    exit_with(client.print(&response, [heading, detail]).map(drop), code)
}

pub(super) async fn publish(
    client: &DataClient,
    PipelineVersionArgs { name, number }: &PipelineVersionArgs,
) -> Result<ExitCode> {
    let body = value!({ "version": (*number) });
    print_state(client, &client.send(Method::POST, &format!("{}/publish", path(name)), &body).await?)
}

pub(super) async fn rollback(client: &DataClient, name: &str) -> Result<ExitCode> {
    let response = client.host.call(Method::POST, &format!("{}/rollback", path(name))).await;
    print_state(client, &response.map_err(Refusal::from)?)
}

pub(super) async fn assign(client: &DataClient, name: &str, args: &AssignmentArgs) -> Result<ExitCode> {
    let mut assignment = PipelineAssignment::default();
    assignment.all = args.all;
    assignment.devices = args.devices.iter().map(Text::from).collect();
    assignment.labels = args.labels.iter().cloned().collect();
    let path = format!("{}/assignment", path(name));
    print_state(client, &client.send(Method::PUT, &path, &to_value(&assignment)?).await?)
}

pub(super) async fn remove(client: &DataClient, name: &str) -> Result<ExitCode> {
    client.host.send_empty(Method::DELETE, &path(name)).await.map_err(Refusal::from)?;
    client.print(&value!({ "removed": name }), [escaped(&format!("removed {name}"))])
}

pub(super) async fn list(client: &DataClient) -> Result<ExitCode> {
    let response = client.get("hub/pipelines").await?;
    let HubPipelinesResponse { pipelines, unreadable } = client.decode(&response)?;
    warn_of_unreadable(&unreadable)?;
    let rows = pipelines.iter().map(|pipeline| {
        let PipelineSummary { name, latest, published, assignment, .. } = pipeline;
        [name.to_string(), latest.to_string(), or_dash(*published), assignees(assignment)]
    });
    let heading = ["PIPELINE", "LATEST", "PUBLISHED", "ASSIGNED TO"].map(str::to_owned);
    client.print(&response, aligned([heading].into_iter().chain(rows)))
}

pub(super) async fn show(client: &DataClient, name: &str) -> Result<ExitCode> {
    let response = client.get(&path(name)).await?;
    let PipelineDetails { summary, versions, .. } = client.decode(&response)?;
    let rows = versions.iter().map(|version| {
        let state = match (version.has_passed, &version.last_test) {
            _ if summary.published == Some(version.version) => "published",
            (true, _) => "passed",
            (false, Some(_)) => "failed",
            (false, None) => "untested",
        };
        [version.version.to_string(), seconds(version.created_at), state.to_owned()]
    });
    let table = aligned([["VERSION", "PUSHED", "STATE"].map(str::to_owned)].into_iter().chain(rows));
    client.print(&response, [state_line(&summary)].into_iter().chain(table))
}

fn path(name: &str) -> String {
    format!("hub/pipelines/{}", encode_segment(name))
}

fn print_state(client: &DataClient, response: &Value) -> Result<ExitCode> {
    client.print(response, [state_line(&client.decode(response)?)])
}

fn state_line(PipelineSummary { name, published, assignment, .. }: &PipelineSummary) -> String {
    let version = published.map_or_else(|| "no version".to_owned(), |version| format!("version {version}"));
    escaped(&format!("{name}: {version} is published, for {}", assignees(assignment)))
}

fn assignees(PipelineAssignment { all, devices, labels, .. }: &PipelineAssignment) -> String {
    match (all, devices.is_empty(), labels.is_empty()) {
        (true, ..) => "all devices".to_owned(),
        (false, false, _) => devices.iter().map(Text::as_str).collect::<Vec<_>>().join(", "),
        (false, true, false) => format!("devices with {}", pairs(labels, '=')),
        (false, true, true) => "no device".to_owned(),
    }
}
