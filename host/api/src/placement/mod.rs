//! Handlers that list the hosts of the cluster and explain where the nodes of a flow would run.

mod response;

use std::sync::Arc;

use axum::{extract::State, http::StatusCode, response::Response};
use kailash_core::{Error, Map, Text, Value, Workflow, format::document_of, workflow::PlaceSection};
use kailash_edge::orchestration::{ClusterView, PartId, candidates, explain_leniently, part_request};
use kailash_host_base::keys::Scope::{self, Read};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;
use serde_json::json;

pub use self::response::{HostList, HostResponse, PartPlacement, PlacementResponse};
use crate::{
    access::Visibility::{ByWorkflow, WholeHost},
    audit::Audit,
    body::RequestBody,
    caller::Caller,
    openapi::{place_section, reference, workflow_name},
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
    submit::{deserialize_version, find_workflow},
};

pub(crate) const TOPIC: Topic = Topic {
    name: "placement",
    description: "The hosts of the cluster, and why a node runs on one of them.",
    routes: &[routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/hosts", hosts).access(Read, WholeHost).describe(|api| {
            api.named("listHosts", "List the hosts that placement chooses from, ordered by id")
                .description(
                    "These are the members of the cluster and the hosts that discovery has found. A host \
                     without a cluster lists itself.",
                )
                .returns::<HostList>(200, "The hosts.")
        }),
        Route::post("/placement", explain).access(Read, ByWorkflow).audit(Audit::Activity).describe(|api| {
            api.named("explainPlacement", "Explain where the nodes of a flow would run")
                .description(
                    "Nothing is deployed or moved. A document or `parameters` also need the scope \
                     `manage`.",
                )
                .body::<ExplainRequest>()
                .example(&json!({ "workflow": "add", "place": { "*": { "zones": ["gdpr"] } } }))
                .returns::<PlacementResponse>(200, "The verdict on each host for each part.")
                .error(404, "There is no such workflow, version or placed flow.")
                .error(409, &format!("{NO_CLUSTER} Or the workflow cannot run as a flow."))
        }),
    ]
}

/// Describes the status 409 of a route that needs a cluster.
pub(crate) const NO_CLUSTER: &str = "The host has no `[cluster]` section (`place.no_cluster`).";

/// What to place: a workflow as if it were deployed now, or the parts of a placed flow.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "PlacementQuestion", extend("oneOf" = [
    { "required": ["workflow"], "not": { "required": ["flow"] } },
    { "required": ["flow"], "maxProperties": 1 },
]))]
struct ExplainRequest {
    /// The name of a placed flow. It excludes all other fields.
    #[serde(default)]
    #[schemars(schema_with = "workflow_name")]
    flow: Option<Text>,
    /// The name of a registered workflow, or a document.
    #[serde(default)]
    #[schemars(schema_with = "name_or_document")]
    workflow: Option<Value>,
    /// The version of a registered workflow; the latest by default.
    #[serde(default, deserialize_with = "deserialize_version")]
    #[schemars(range(min = 1, max = u32::MAX))]
    version: Option<u32>,
    /// Input values, as in a deployment.
    parameters: Option<Map>,
    /// Rules by node or `*`, which override those of the document.
    #[serde(default)]
    #[schemars(schema_with = "place_section")]
    place: Option<PlaceSection>,
}

fn name_or_document(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "anyOf": [reference("Name"), reference("AnyDocument")] })
}

async fn hosts(State(app): State<App>) -> Result<Response, Problem> {
    let orchestrator = app.0.host.placement.orchestrator();
    let mut hosts = orchestrator.candidates().await?;
    let view: Arc<ClusterView> = match orchestrator.view(false).await {
        Err(error) if error.code() == "place.no_cluster" => Arc::default(),
        view => view?,
    };
    hosts.sort_by(|a, b| a.profile.id.cmp(&b.profile.id));
    let hosts = hosts.into_iter().map(|host| HostResponse::new(host, &view)).collect();
    json_response(StatusCode::OK, &HostList { hosts })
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
            let parts = parts.into_iter().map(|(name, part)| PartPlacement::new(name, None, part)).collect();
            PlacementResponse { name: workflow.name().clone(), parts }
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
async fn explain_deployed(app: &App, name: &Text) -> Result<PlacementResponse, Problem> {
    let view = app.0.host.placement.orchestrator().view(true).await?;
    let flow = view.flows.get(name).ok_or_else(|| {
        Error::missing("flow.unknown", format!("there is no placed flow `{name}`"))
            .with_hint("`kailash flow list` shows the flows")
    })?;
    let hosts = candidates(&view);
    let parts = flow.value.parts.keys().filter_map(|part| {
        let id = PartId { flow: name.clone(), deployment: flow.value.id, part: part.clone() };
        let owner = view.parts.get(&id).map(|assignment| &assignment.value.owner);
        Some(PartPlacement::new(
            part.clone(),
            owner.cloned(),
            explain_leniently(&hosts, &part_request(&view, &id)?),
        ))
    });
    Ok(PlacementResponse { name: name.clone(), parts: parts.collect() })
}
