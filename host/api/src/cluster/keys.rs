//! Handlers for the API keys that work on every member of the cluster.

use axum::{
    extract::State,
    http::{StatusCode, header::LOCATION},
    response::{IntoResponse, Response},
};
use kailash_core::{Text, exec::Timestamp};
use kailash_host_base::keys::{
    Key, Restrictions,
    Scope::{Execute, Manage, Read},
    Scopes,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::name_in_path;
use crate::{
    access::Visibility::WholeHost,
    body::RequestBody,
    caller::{Caller, denied},
    path::PathParams,
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/cluster/keys", list).access(Manage, WholeHost).describe(|api| {
            api.named("listClusterKeys", "List the API keys of the cluster")
                .returns::<KeyList>(200, "The keys, the oldest first.")
                .error(409, "The host is not in a cluster.")
        }),
        Route::post("/cluster/keys", add).access(Manage, WholeHost).describe(|api| {
            api.named("addClusterKey", "Create an API key that works on every member")
                .description("The caller's key must have the scopes of the new one, and no restrictions.")
                .body::<NewKey>()
                .example(&json!({ "name": "dashboard", "scopes": "read" }))
                .returns::<KeyInfo>(201, "The key with its token, which is not stored.")
                .error(409, "The host is not in a cluster, or that has too many keys.")
        }),
        Route::delete("/cluster/keys/{key}", revoke).access(Manage, WholeHost).describe(|api| {
            name_in_path(api, "key", "Its name or id.")
                .named("revokeClusterKey", "Revoke an API key on every member")
                .returns::<RevokedKey>(200, "The key is revoked.")
                .error(404, "There is no such key.")
                .error(409, "The host is not in a cluster, or several keys have this name.")
        }),
    ]
}

/// An API key.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Key")]
#[non_exhaustive]
pub struct KeyInfo {
    /// The part of the token that is not secret.
    pub id: String,
    /// The name.
    pub name: String,
    /// The scopes, separated by commas.
    pub scopes: String,
    /// The time of its creation.
    pub created: Timestamp,
    /// The restrictions in addition to the scopes.
    pub restrictions: Restrictions,
    /// The token, only in the response that creates the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

impl KeyInfo {
    /// Describes `key` without its hash.
    #[must_use]
    pub fn of(key: Key, token: Option<String>) -> Self {
        let Key { id, name, scopes, created, restrictions, .. } = key;
        Self { id, name, scopes: scopes.to_string(), created, restrictions, token }
    }
}

/// The API keys of a cluster.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Keys")]
#[non_exhaustive]
pub struct KeyList {
    /// The keys, the oldest first.
    pub keys: Vec<KeyInfo>,
}

/// A revoked API key.
#[derive(Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RevokedKey {
    /// The key.
    pub key: KeyInfo,
    /// The members that are stopped or cut off. They accept the key until they reach a majority again.
    pub absent_members: Vec<Text>,
}

/// The body of `POST /cluster/keys`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewKey {
    /// The name.
    #[schemars(length(min = 1, max = 100))]
    name: String,
    /// The scopes, separated by commas.
    #[schemars(with = "String", pattern(r"^ *(read|execute|manage) *(, *(read|execute|manage) *)*$"))]
    scopes: Scopes,
    /// The restrictions in addition to the scopes.
    #[serde(default)]
    restrictions: Restrictions,
}

async fn list(State(app): State<App>) -> Result<Response, Problem> {
    let keys = app.0.host.cluster_keys.refresh().await?;
    json_response(
        StatusCode::OK,
        &KeyList { keys: keys.into_iter().map(|key| KeyInfo::of(key, None)).collect() },
    )
}

async fn add(caller: Caller, State(app): State<App>, body: RequestBody) -> Result<Response, Problem> {
    let NewKey { name, scopes, restrictions } = body.json()?;
    // Otherwise a key could escape its own scopes, or its expiry.
    [Read, Execute]
        .into_iter()
        .filter(|scope| scopes.allow(*scope))
        .try_for_each(|scope| caller.require(scope))?;
    if caller.restrictions().is_some_and(|own| *own != Restrictions::default()) {
        return Err(denied("key.scope", "an API key with restrictions cannot create keys".to_owned()));
    }
    let (key, token) = app.0.host.cluster_keys.add(&name, scopes, restrictions).await?;
    let location = [(LOCATION, format!("/cluster/keys/{}", key.id))];
    Ok((location, json_response(StatusCode::CREATED, &KeyInfo::of(key, Some(token)))?).into_response())
}

async fn revoke(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let (key, absent_members) = app.0.host.cluster_keys.revoke(&name).await?;
    json_response(StatusCode::OK, &RevokedKey { key: KeyInfo::of(key, None), absent_members })
}
