//! `POST /sets/{set}/apply`, and the answer to a deployment of a name that a set holds.

use std::collections::BTreeMap;

use axum::{extract::State, http::StatusCode, response::Response};
use futures_util::FutureExt;
use kailash_core::{Map, Text, Value};
use kailash_host::sets::{AppliedSet, SetChange, SetRequest};
use kailash_host_base::{keys::Scope::Manage, object_only::object_only};
use kailash_host_fleet::{
    rollouts::{HostSelector, RolloutOptions, RolloutStatus},
    schedules::ScheduleDefinition,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    access::Visibility::WholeHost, body::RequestBody, openapi::Operation, path::PathParams, problem::Problem,
    route::Route, run_response::json_response, state::App,
};

const DESCRIPTION: &str = "\
The set is rolled out as `set/NAME`, unless the hosts have this content already. It has at most 400 KiB. Its vars are \
replaced by those of the request.";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::post("/sets/{set}/apply", apply).access(Manage, WholeHost).describe(|api| {
        let sum = json!({ "type": "Expression", "config": { "expression": "40 + 2" } });
        api.named("applySet", "Roll out workflows, flows, schedules and vars together")
            .description(DESCRIPTION)
            .path::<String>("set", "The name of the set.")
            .body::<ApplyRequest>()
            .example(&json!({ "documents": { "answer": { "format": "2.0", "nodes": { "sum": sum } } } }))
            .returns::<ApplyResponse<RolloutStatus>>(
                200,
                "The changes, and their rollout if one has started.",
            )
            .error(404, "The selector names an unknown host, or a schedule an unknown workflow.")
            .error(
                409,
                "A name has another owner, a pruned flow has items, or another rollout has not ended.",
            )
    })]
}

/// Describes the answer of a route that deploys something which a set may hold.
pub(crate) fn may_start_rollout(api: Operation) -> Operation {
    api.returns::<StartedRollout>(202, "A set holds the name, and its rollout has started.")
}

/// What a set should hold.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApplyRequest {
    /// The workflow documents, by name.
    #[schemars(with = "BTreeMap<String, Map>")]
    pub documents: BTreeMap<Text, Value>,
    /// The YAML texts of documents, which this host keeps for its editor.
    pub sources: BTreeMap<Text, String>,
    /// The documents that run as flows, besides those that cannot run otherwise.
    pub flows: Vec<Text>,
    /// The schedules, by name.
    pub schedules: BTreeMap<Text, ScheduleDefinition>,
    /// The values for the vars of all documents.
    pub vars: Map,
    /// The hosts that get the set; all by default.
    #[serde(deserialize_with = "object_only")]
    pub selector: HostSelector,
    /// The strategy and the gates.
    #[serde(deserialize_with = "object_only")]
    pub options: RolloutOptions,
    /// Whether members that the request lacks are deleted.
    pub prune: bool,
    /// Whether only the changes are returned.
    pub dry_run: bool,
}

/// What a request changes in a set.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "AppliedSet")]
pub struct ApplyResponse<R> {
    /// One entry for each member.
    pub changes: Vec<SetChange>,
    /// Null for a dry run, and if nothing changes.
    pub rollout: Option<R>,
}

/// The rollout that a deployment has started.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StartedRollout {
    /// The set, whose rollout is at `/rollouts/set/NAME`.
    pub set: Text,
    /// The version of the set that holds the change.
    pub version: Text,
}

pub(crate) fn started_response(rollout: RolloutStatus) -> Result<Response, Problem> {
    json_response(StatusCode::ACCEPTED, &StartedRollout { set: rollout.name, version: rollout.version })
}

async fn apply(
    State(app): State<App>,
    PathParams(set): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let ApplyRequest { documents, mut sources, flows, schedules, vars, selector, options, prune, dry_run } =
        content.json()?;
    sources.retain(|name, _| !dry_run && documents.contains_key(name));
    let request = SetRequest {
        documents,
        flows,
        schedules,
        vars,
        selector,
        options,
        prunes: prune,
        is_dry_run: dry_run,
    };
    let host = &app.0.host;
    let AppliedSet { changes, rollout } = host.sets.apply(&set, request).boxed().await?;
    for (name, text) in sources {
        host.workflows.keep_source(&name, text).await;
    }
    json_response(StatusCode::OK, &ApplyResponse { changes, rollout })
}
