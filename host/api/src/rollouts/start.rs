//! `POST /rollouts`: starts the rollout of a document, after the checks of registering it directly.

use axum::{
    extract::State,
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use kailash_core::{Error, Map, Text, Value};
use kailash_host::rollout_subjects::{DocumentHost, DocumentVersions};
use kailash_host_base::{keys::Scope::Manage, object_only::object_only};
use kailash_host_fleet::rollouts::{
    DocumentKind, HostSelector, RolloutOptions, RolloutRequest, RolloutStatus, SubjectVersion,
};
use kailash_host_runs::workflows::held_by_set;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::redact;
use crate::{
    access::Visibility::ByWorkflow, body::RequestBody, caller::Caller, flows::placement_conflict,
    openapi::workflow_name, problem::Problem, route::Route, run_response::json_response, state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![Route::post("/rollouts", start).access(Manage, ByWorkflow).describe(|api| {
        let sum = json!({ "type": "Expression", "config": { "expression": "40 + 2" } });
        let example = json!({
            "kind": "workflow", "name": "answer", "version": "2",
            "document": { "format": "1.0", "nodes": { "sum": sum } },
            "options": { "strategy": "canary", "min_calls": 100 },
        });
        api.named("startRollout", "Start the rollout of a workflow, a flow or a pipeline")
            .description(
                "The document is checked as for `PUT /workflows/{name}`. Repeating the request of a \
                 running or completed rollout changes nothing. `PUT /functions/{name}` starts the \
                 rollout of a function.",
            )
            .body::<StartRolloutRequest>()
            .example(&example)
            .returns::<RolloutStatus>(202, "The rollout has started.")
            .header(202, "Location", "The path of the rollout.")
            .error(404, "The selector names an unknown host.")
            .error(
                409,
                "Another rollout of the name has not ended, something else owns the name, or no host \
                 matches.",
            )
    })]
}

/// The request to roll out a document.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "RolloutRequest")]
struct StartRolloutRequest {
    /// What the hosts do with the document.
    #[schemars(extend("enum" = ["workflow", "flow", "pipeline"]))]
    kind: Text,
    /// The name under which they serve it.
    #[schemars(schema_with = "workflow_name")]
    name: Text,
    /// The name of the version; the start of its hash by default.
    version: Option<Text>,
    /// A workflow document or a FlowMason pipeline.
    #[schemars(with = "Map")]
    document: Value,
    /// The input values of a flow.
    parameters: Option<Map>,
    /// The hosts that get it; all by default.
    #[serde(default, deserialize_with = "object_only")]
    selector: HostSelector,
    /// The strategy and the gates.
    #[serde(default, deserialize_with = "object_only")]
    options: RolloutOptions,
}

async fn start(caller: Caller, State(app): State<App>, content: RequestBody) -> Result<Response, Problem> {
    let StartRolloutRequest { kind, name, version, document, parameters, selector, options } =
        content.json()?;
    let host = &app.0.host;
    let mut payload = Map::new();
    let document_kind = DocumentKind::named(&kind).ok_or_else(|| {
        let shown: String = kind.chars().take(40).collect();
        Error::invalid("rollout.request", format!("this route cannot roll out the kind {shown:?}"))
            .at("kind")
            .with_hint("use `workflow`, `flow` or `pipeline`; `PUT /functions/{name}` rolls out a function")
    })?;
    payload.insert("document", document);
    if let Some(parameters) = parameters {
        if document_kind != DocumentKind::Flow {
            let error =
                Error::invalid("rollout.request", format!("a {kind} gets its parameters with each run"));
            return Err(error.at("parameters").with_hint("omit them, or use the kind `flow`").into());
        }
        payload.insert("parameters", parameters);
    }
    if document_kind == DocumentKind::Flow && host.placement.has_flow(&name) {
        let hint =
            format!("update it with `kailash flow deploy`, or remove it: `kailash flow remove {name}`");
        return Err(placement_conflict(format!("the cluster places the flow `{name}`"), hint));
    }
    if let Some((set, _)) = host.sets.holding_document(&name) {
        return Err(held_by_set(&set, &name).into());
    }

    let documents = DocumentHost { workflows: host.workflows.clone(), device: host.device.clone() };
    let versions = DocumentVersions::new(document_kind, documents);
    versions.check_name(&name, None)?;
    let workflow = versions.build(&name, &SubjectVersion::of(payload.clone().into())?).await?;
    versions.check_warnings(&workflow)?;

    if let Some(files) = workflow.hash_of_files()? {
        payload.insert("files", files);
    }
    let named_by_hash = SubjectVersion::of(payload.into())?;
    let version = SubjectVersion { version: version.unwrap_or(named_by_hash.version), ..named_by_hash };

    let location = HeaderValue::try_from(format!("/rollouts/{kind}/{name}"));
    let status = host.rollouts.start(RolloutRequest { kind, name, version, selector, options }).await?;
    let mut response = json_response(StatusCode::ACCEPTED, &redact(status, &caller))?;
    response.headers_mut().extend(location.ok().map(|location| (header::LOCATION, location)));
    Ok(response)
}
