//! `POST /sets/{set}/apply`, and the answer to a deployment of a name that a set holds.

use std::collections::BTreeMap;

use axum::{extract::State, http::StatusCode, response::Response};
use futures_util::FutureExt;
use kailash_core::{Map, Text, Value};
use kailash_host::sets::{AppliedSet, SetChange, SetRequest, devices::DeviceTarget};
use kailash_host_base::{keys::Scope::Manage, object_only::object_only};
use kailash_host_fleet::{
    functions::FunctionCode,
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
replaced by those of the request. With `devices`, a hub rolls it out to these as `devices/NAME`.";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::post("/sets/{set}/apply", apply).access(Manage, WholeHost).describe(|api| {
        let sum = json!({ "type": "Expression", "config": { "expression": "40 + 2" } });
        api.named("applySet", "Roll out workflows, flows, functions, schedules and vars together")
            .description(DESCRIPTION)
            .path::<String>("set", "The name of the set.")
            .body::<ApplyRequest>()
            .example(&json!({ "documents": { "answer": { "format": "2.0", "nodes": { "sum": sum } } } }))
            .returns::<ApplyResponse<RolloutStatus>>(
                200,
                "The changes, and their rollout if one has started.",
            )
            .error(404, "The selector names an unknown host or device, a schedule an unknown workflow, or the host is no hub.")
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
    /// The functions, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub functions: BTreeMap<Text, FunctionCode>,
    /// The values for the vars of all documents.
    pub vars: Map,
    /// The hosts that get the set; all by default.
    #[serde(deserialize_with = "object_only")]
    pub selector: HostSelector,
    /// The devices that get the set instead of hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub devices: Option<DeviceTarget>,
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
    let ApplyRequest {
        documents,
        mut sources,
        flows,
        schedules,
        functions,
        vars,
        selector,
        devices,
        options,
        prune,
        dry_run,
    } = content.json()?;
    sources.retain(|name, _| !dry_run && devices.is_none() && documents.contains_key(name));
    let request = SetRequest {
        documents,
        flows,
        schedules,
        functions,
        vars,
        selector,
        options,
        prunes: prune,
        is_dry_run: dry_run,
    };
    let host = &app.0.host;
    let AppliedSet { changes, rollout } = match devices {
        None => host.sets.apply(&set, request).boxed().await?,
        #[cfg(feature = "sql")]
        Some(target) => super::devices::apply(host, &set, request, target).await?,
        #[cfg(not(feature = "sql"))]
        Some(_) => return Err(kailash_core::Error::missing("hub.disabled", "this build has no hub").into()),
    };
    for (name, text) in sources {
        host.workflows.keep_source(&name, text).await;
    }
    json_response(StatusCode::OK, &ApplyResponse { changes, rollout })
}
