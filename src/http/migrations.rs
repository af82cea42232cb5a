//! Handlers for migrations, which move nodes of flows, runs, data sets and models to another host.

use std::{cmp::Reverse, time::Duration};

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use futures_util::future::join_all;
use kailash_core::{Error, Map, Text};
use kailash_edge::orchestration::{
    Migration, MigrationCommand, MigrationProgress, MigrationRequest, MigrationStrategy,
};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::Caller,
    path::{PathParams, parse_query},
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};
use crate::host::keys::Scope::{Manage, Read};

pub(super) const TOPIC: Topic = Topic {
    name: "migrations",
    description: "Moving nodes of flows, runs, data sets and models to another host.",
    routes: &[routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/migrations", list).access(Read, ByWorkflow),
        Route::post("/migrations", create).access(Manage, ByWorkflow),
        Route::get("/migrations/{id}", get).access(Read, ByWorkflow),
        Route::post("/migrations/{id}/execute", execute).access(Manage, ByWorkflow),
        Route::post("/migrations/{id}/pause", pause).access(Manage, ByWorkflow),
        Route::post("/migrations/{id}/resume", resume).access(Manage, ByWorkflow),
        Route::post("/migrations/{id}/rollback", rollback).access(Manage, ByWorkflow),
    ]
}

/// The longest wait of `?wait=true`. It is below the idle timeouts of common proxies.
const MAX_WAIT: Duration = Duration::from_secs(20);

/// The body of `POST /migrations`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateMigrationRequest {
    workloads: Vec<String>,
    source: Option<Text>,
    target: Option<Text>,
    #[serde(default)]
    strategy: MigrationStrategy,
    #[serde(default)]
    constraints: Map,
    priority: Option<u8>,
    bandwidth_limit_mbps: Option<f64>,
    enable_compression: Option<bool>,
    sync_batch_size: Option<u64>,
    checkpoint_interval: Option<u64>,
    /// Whether the migration starts at once, which is the default.
    execute: Option<bool>,
}

impl CreateMigrationRequest {
    /// Fills in the defaults, and checks the values.
    fn into_request(self) -> kailash_core::Result<MigrationRequest> {
        let workloads = self.workloads.iter().map(|name| name.parse()).collect::<Result<_, Error>>()?;
        let mut request = MigrationRequest::new(
            self.source.unwrap_or_default(),
            self.target.unwrap_or_default(),
            workloads,
        );
        (request.strategy, request.constraints) = (self.strategy, self.constraints);
        request.priority = self.priority.unwrap_or(request.priority);
        let transfer = &mut request.transfer;
        transfer.bandwidth_limit_mbps = self.bandwidth_limit_mbps;
        transfer.enable_compression = self.enable_compression.unwrap_or(transfer.enable_compression);
        transfer.sync_batch_size = self.sync_batch_size.unwrap_or(transfer.sync_batch_size);
        transfer.checkpoint_interval = self.checkpoint_interval.unwrap_or(transfer.checkpoint_interval);
        request.validate()?;
        Ok(request)
    }
}

/// The optional body of `POST /migrations/{id}/rollback`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct RollbackRequest {
    checkpoint: Option<Text>,
}

/// The query parameter of `GET /migrations/{id}`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WaitQuery {
    #[serde(default)]
    wait: bool,
}

async fn list(caller: Caller, State(app): State<App>) -> Result<Response, Problem> {
    let view = app.0.host.placement.orchestrator().view(false).await?;
    let stored = view.migrations.values().map(|migration| &*migration.value);
    let mut visible: Vec<Migration> =
        stored.filter(|migration| is_visible(&app, &caller, migration)).cloned().collect();
    visible.sort_by_key(|migration| Reverse(migration.created_at));
    let current = join_all(visible.into_iter().map(|migration| with_progress(&app, migration))).await;
    let migrations: Vec<Json> = current.iter().map(|progress| migration_json(progress, &caller)).collect();
    let may_manage = caller.allows(Manage);
    json_response(StatusCode::OK, &json!({ "migrations": migrations, "may_manage": may_manage }))
}

async fn get(
    caller: Caller,
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    params: Result<Query<WaitQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let WaitQuery { wait } = parse_query(params)?;
    let orchestrator = app.0.host.placement.orchestrator();
    // One error for both cases, so that a key cannot tell a hidden migration from an unknown one.
    let mut progress = match orchestrator.progress(&id).await {
        Ok(progress) if is_visible(&app, &caller, &progress.migration) => progress,
        Err(error) if error.code() != "migration.unknown" => return Err(error.into()),
        _ => {
            let error = Error::missing("migration.unknown", format!("there is no migration `{id}`"));
            return Err(error.with_hint("`kailash migrate list` shows them").into());
        }
    };
    if wait {
        progress = tokio::select! {
            settled = orchestrator.wait(&id) => with_progress(&app, settled?).await,
            () = tokio::time::sleep(MAX_WAIT) => orchestrator.progress(&id).await?,
            () = app.0.stopping.cancelled() => progress,
        };
    }
    json_response(StatusCode::OK, &migration_json(&progress, &caller))
}

/// A key with the scope `manage` has no list of workflows, so it may move every workload.
async fn create(caller: Caller, State(app): State<App>, content: RequestBody) -> Result<Response, Problem> {
    let body = content.json::<CreateMigrationRequest>()?;
    let placement = &app.0.host.placement;
    let migration = match body.execute.unwrap_or(true) {
        true => placement.start_migration(body.into_request()?).await?,
        false => placement.orchestrator().plan(body.into_request()?).await?,
    };
    let location = HeaderValue::try_from(format!("/migrations/{}", migration.id));
    let progress = with_progress(&app, migration).await;
    let mut response = json_response(StatusCode::CREATED, &migration_json(&progress, &caller))?;
    response.headers_mut().extend(location.ok().map(|location| (header::LOCATION, location)));
    Ok(response)
}

async fn execute(
    caller: Caller,
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> Result<Response, Problem> {
    apply(&app, &caller, &id, MigrationCommand::Execute).await
}

async fn pause(
    caller: Caller,
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> Result<Response, Problem> {
    apply(&app, &caller, &id, MigrationCommand::Pause).await
}

async fn resume(
    caller: Caller,
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> Result<Response, Problem> {
    apply(&app, &caller, &id, MigrationCommand::Resume).await
}

async fn rollback(
    caller: Caller,
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let RollbackRequest { checkpoint } =
        if content.bytes.is_empty() { RollbackRequest::default() } else { content.json()? };
    apply(&app, &caller, &id, MigrationCommand::Rollback { checkpoint }).await
}

async fn apply(app: &App, caller: &Caller, id: &str, command: MigrationCommand) -> Result<Response, Problem> {
    let migration = app.0.host.placement.orchestrator().command(id, command).await?;
    json_response(StatusCode::OK, &migration_json(&with_progress(app, migration).await, caller))
}

/// Adds the current progress to an active migration. If that is unavailable, the stored state is still true.
async fn with_progress(app: &App, migration: Migration) -> MigrationProgress {
    if migration.is_active()
        && let Ok(progress) = app.0.host.placement.orchestrator().progress(&migration.id).await
    {
        return progress;
    }
    MigrationProgress { migration, waits_for: None }
}

fn is_visible(app: &App, caller: &Caller, migration: &Migration) -> bool {
    migration.request.workloads.iter().all(|workload| caller.can_see_workload(&app.0.host, workload))
}

fn migration_json(progress: &MigrationProgress, caller: &Caller) -> Json {
    let migration = &progress.migration;
    let request = &progress.migration.request;
    let moved = migration.moved.iter().map(
        |moved| json!({ "workload": moved.workload, "pause_ms": moved.pause_ms, "content_hash": moved.content_hash }),
    );
    let checkpoints = migration.checkpoints.iter().map(|checkpoint| {
        json!({ "id": migration.checkpoint_id(checkpoint), "phase": checkpoint.phase, "at": checkpoint.at })
    });
    // The error of a node that does not start on the target may quote values.
    let error = migration.failure.as_ref().map(|failure| match caller.can_see_outputs() {
        true => json!({ "code": failure.code, "message": failure.message, "hint": failure.hint }),
        false => json!({ "code": failure.code, "message": "the API key hides error messages", "hint": null }),
    });
    json!({
        "id": migration.id, "source": request.source, "target": request.target, "workloads": request.workloads,
        "strategy": request.strategy, "priority": request.priority, "phase": migration.phase,
        "control": migration.control, "percent": progress.percent(), "size_estimate": migration.size_estimate,
        "estimated_duration_s": migration.estimated_duration_s, "transferred_bytes": migration.transferred_bytes,
        "wire_bytes": migration.wire_bytes, "waits_for": progress.waits_for, "moved": moved.collect::<Vec<_>>(),
        "checkpoints": checkpoints.collect::<Vec<_>>(), "rolled_back": migration.is_rolled_back, "error": error,
        "cause": migration.cause, "created_at": migration.created_at, "started_at": migration.started_at,
        "ended_at": migration.ended_at,
    })
}
