//! Handlers that list the hosts of the cluster and explain where the nodes of a flow would run.

use std::{collections::BTreeMap, sync::Arc};

use axum::{extract::State, http::StatusCode, response::Response};
use kailash_core::{Error, Map, Text, Value, Workflow, format::document_of, workflow::PlaceSection};
use kailash_edge::{
    orchestration::{PartId, candidates, explain_leniently, part_request},
    placement::{Candidate, Explanation, HostVerdict},
};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    access::Visibility::{ByWorkflow, WholeHost},
    audit::Audit,
    body::RequestBody,
    caller::Caller,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
    submit::{deserialize_version, find_workflow},
};
use crate::host::keys::Scope::{self, Read};

pub(super) const TOPIC: Topic = Topic {
    name: "placement",
    description: "The hosts of the cluster, and why a node runs on one of them.",
    routes: &[routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/hosts", hosts).access(Read, WholeHost),
        Route::post("/placement", explain).access(Read, ByWorkflow).audit(Audit::Activity),
    ]
}

/// The body of `POST /placement`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExplainRequest {
    /// The name of a placed flow. It excludes all other fields.
    flow: Option<Text>,
    /// The name of a registered workflow, or a document.
    workflow: Option<Value>,
    #[serde(default, deserialize_with = "deserialize_version")]
    version: Option<u32>,
    parameters: Option<Map>,
    /// Rules that override those of the document.
    place: Option<PlaceSection>,
}

async fn hosts(State(app): State<App>) -> Result<Response, Problem> {
    let orchestrator = app.0.host.placement.orchestrator();
    let mut hosts = orchestrator.candidates().await?;
    let view = match orchestrator.view(false).await {
        Err(error) if error.code() == "place.no_cluster" => Arc::default(),
        view => view?,
    };
    hosts.sort_by(|a, b| a.profile.id.cmp(&b.profile.id));
    let hosts = hosts.iter().map(|host| host_json(host, view.hosts.contains_key(&host.profile.id)));
    json_response(StatusCode::OK, &json!({ "hosts": hosts.collect::<Vec<_>>() }))
}

/// Changes nothing.
async fn explain(caller: Caller, State(app): State<App>, content: RequestBody) -> Result<Response, Problem> {
    let body = match content.json()? {
        ExplainRequest { flow: Some(name), workflow: None, version: None, parameters: None, place: None } => {
            caller.require_workflow(&name)?;
            explain_deployed(&app, &name).await?
        }
        ExplainRequest { flow: None, workflow: Some(workflow), version, parameters, place } => {
            let parameters = parameters.unwrap_or_default();
            if !parameters.is_empty() {
                // As in a deployment, they may set any input.
                caller.require(Scope::Manage)?;
            }
            let workflow = select_workflow(&app, &caller, &workflow, version)?;
            let parts =
                app.0.host.placement.explain(&workflow, parameters, place.unwrap_or_default()).await?;
            let parts: Vec<Json> = parts.iter().map(|(name, part)| part_json(name, None, part)).collect();
            json!({ "name": workflow.name(), "parts": parts })
        }
        _ => {
            let error = Error::invalid("http.json", "the request needs either `workflow`, or `flow` alone");
            return Err(error
                .with_hint("`flow` names a placed flow; `workflow` is a name or a document")
                .into());
        }
    };
    json_response(StatusCode::OK, &body)
}

fn select_workflow(
    app: &App,
    caller: &Caller,
    workflow: &Value,
    version: Option<u32>,
) -> Result<Workflow, Problem> {
    match workflow {
        Value::Str(name) => {
            caller.require_workflow(name)?;
            Ok(find_workflow(app, name, version)?.0)
        }
        Value::Map(_) if version.is_some() => {
            Err(Error::invalid("http.json", "a document has no registered version").at("version").into())
        }
        Value::Map(_) => {
            caller.require(Scope::Manage)?;
            Ok(app.0.host.workflows.build(document_of(workflow)?)?)
        }
        other => {
            let message = format!("`workflow` must be a name or a document, not {}", other.kind());
            Err(Error::invalid("http.json", message).at("workflow").into())
        }
    }
}

/// Ranks the hosts for each part of a placed flow, while its other parts stay where they are.
async fn explain_deployed(app: &App, name: &Text) -> Result<Json, Problem> {
    let view = app.0.host.placement.orchestrator().view(true).await?;
    let flow = view.flows.get(name).ok_or_else(|| {
        Error::missing("flow.unknown", format!("there is no placed flow `{name}`"))
            .with_hint("`kailash flow list` shows the flows")
    })?;
    let hosts = candidates(&view);
    let parts = flow.value.parts.keys().filter_map(|part| {
        let id = PartId { flow: name.clone(), deployment: flow.value.id, part: part.clone() };
        let owner = view.parts.get(&id).map(|assignment| &assignment.value.owner);
        Some(part_json(part, owner, &explain_leniently(&hosts, &part_request(&view, &id)?)))
    });
    Ok(json!({ "name": name, "parts": parts.collect::<Vec<_>>() }))
}

fn part_json(name: &Text, owner: Option<&Text>, explanation: &Explanation) -> Json {
    let hosts: Vec<Json> = explanation.hosts.iter().map(verdict_json).collect();
    json!({ "name": name, "host": owner, "chosen": explanation.chosen, "hosts": hosts })
}

fn verdict_json(verdict: &HostVerdict) -> Json {
    let rejections = verdict
        .rejections
        .iter()
        .map(|rejection| json!({ "rule": rejection.rule, "reason": rejection.reason }));
    let scores = verdict.parts.iter().map(
        |part| json!({ "name": part.name, "score": part.score, "weight": part.weight, "reason": part.reason }),
    );
    json!({
        "host": verdict.host, "score": verdict.score, "scores": scores.collect::<Vec<_>>(),
        "rejections": rejections.collect::<Vec<_>>(),
    })
}

fn host_json(host: &Candidate, is_member: bool) -> Json {
    let profile = &host.profile;
    let load = &host.load;
    let mut reserved = BTreeMap::<&Text, f64>::new();
    for (resource, amount) in host.workloads.values().flatten() {
        *reserved.entry(resource).or_default() += amount;
    }
    json!({
        "id": profile.id, "url": profile.url, "member": is_member,
        "unavailable": host.unavailable, "maintenance": profile.maintenance,
        "labels": profile.labels, "region": profile.region, "location": profile.location, "zones": profile.zones,
        "capabilities": profile.capabilities, "capacity": profile.capacity, "reserved": reserved,
        "gpu_type": profile.gpu_type, "cost_per_hour": profile.cost_per_hour,
        "workloads": host.workloads.keys().collect::<Vec<_>>(),
        "load": {
            "cpu": load.cpu, "memory": load.memory, "error_rate": load.error_rate, "failed_checks": load.failed_checks,
            "free_disk_bytes": load.free_disk_bytes, "round_trips_ms": load.round_trips_ms,
        },
    })
}
