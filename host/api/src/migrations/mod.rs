//! Handlers for migrations, which move nodes of flows, runs, data sets and models to another host.

mod response;

use std::{cmp::Reverse, time::Duration};

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use futures_util::future::join_all;
use kailash_core::{Error, Map, Text};
use kailash_edge::orchestration::{
    Migration, MigrationCommand, MigrationProgress, MigrationRequest, MigrationStrategy, TransferOptions,
    Workload,
};
use kailash_host_base::keys::Scope::{Manage, Read};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

pub use self::response::{MigrationList, MigrationResponse};
use crate::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::Caller,
    openapi::Operation,
    path::{PathParams, parse_query},
    placement::NO_CLUSTER,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};

pub(crate) const TOPIC: Topic = Topic {
    name: "migrations",
    description: "Moving nodes of flows, runs, data sets and models to another host.",
    routes: &[routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/migrations", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listMigrations", "List planned, active and recent migrations, newest first")
                .description(
                    "A key that lists its workflows sees a migration only if all its workloads belong to \
                     them.",
                )
                .returns::<MigrationList>(200, "The migrations.")
                .error(409, NO_CLUSTER)
        }),
        Route::post("/migrations", create).access(Manage, ByWorkflow).describe(|api| {
            api.named("createMigration", "Plan a migration and start it")
                .description(
                    "The host responds before the workloads have moved. They keep running on the source \
                     if the plan is refused or the migration fails.",
                )
                .body::<CreateMigrationRequest>()
                .example(&json!({ "workloads": ["counter/count"], "target": "edge-2" }))
                .returns::<MigrationResponse>(
                    201,
                    "The migration was planned, and started unless `execute` is false.",
                )
                .header(201, "Location", "The path of the migration.")
                .links(201, &["getMigration"], "id", "$response.body#/id")
                .error(404, "There is no such workload or host.")
                .error(409, &format!("{NO_CLUSTER} {REFUSED_PLAN}"))
        }),
        Route::get("/migrations/{id}", get).access(Read, ByWorkflow).describe(|api| {
            api.named("getMigration", "Get the progress of a migration")
                .with(migration_in_path)
                .query::<WaitQuery>()
                .returns::<MigrationResponse>(200, "The migration.")
                .error(409, NO_CLUSTER)
        }),
        Route::post("/migrations/{id}/execute", execute)
            .access(Manage, ByWorkflow)
            .describe(|api| api.named("executeMigration", "Start a planned migration").with(stores_command)),
        Route::post("/migrations/{id}/pause", pause).access(Manage, ByWorkflow).describe(|api| {
            api.named("pauseMigration", "Interrupt a migration while its workloads keep running")
                .with(stores_command)
        }),
        Route::post("/migrations/{id}/resume", resume)
            .access(Manage, ByWorkflow)
            .describe(|api| api.named("resumeMigration", "Continue a paused migration").with(stores_command)),
        Route::post("/migrations/{id}/rollback", rollback).access(Manage, ByWorkflow).describe(|api| {
            api.named("rollBackMigration", "Undo a migration, in any phase or after its end")
                .with(stores_command)
                .body::<RollbackRequest>()
                .body_optional()
                .error(404, "There is no such migration or checkpoint.")
        }),
    ]
}

const REFUSED_PLAN: &str = "Or the plan is refused: the target breaks a rule or lacks space, the source does not \
                            have the workload, or another migration moves it.";

fn migration_in_path(api: Operation) -> Operation {
    let schema = json!({ "type": "string", "minLength": 1 });
    api.parameter("path", "id", "The id of the migration.", schema).error(404, "There is no such migration.")
}

fn stores_command(api: Operation) -> Operation {
    let refused = "Or the phase does not allow the command, or another migration moves a workload.";
    api.with(migration_in_path)
        .returns::<MigrationResponse>(
            200,
            "The command was stored. The migration follows it in the background.",
        )
        .error(409, &format!("{NO_CLUSTER} {refused}"))
}

/// The longest wait of `?wait=true`. It is below the idle timeouts of common proxies.
const MAX_WAIT: Duration = Duration::from_secs(20);

/// What to move, where to, and how.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "WantedMigration")]
struct CreateMigrationRequest {
    /// The workloads.
    #[schemars(with = "Vec<Workload>", length(min = 1, max = 256))]
    workloads: Vec<String>,
    /// The host that has the workloads. By default, the plan finds it.
    source: Option<Text>,
    /// The host that gets them. By default, placement chooses it.
    target: Option<Text>,
    /// How the workloads move.
    #[serde(default)]
    strategy: MigrationStrategy,
    /// Placement rules for the target, and `max_duration_s`.
    #[serde(default)]
    constraints: Map,
    /// Of the migrations that wait for each other, the highest starts first.
    #[schemars(range(min = 1, max = 10), extend("default" = 5))]
    priority: Option<u8>,
    /// The limit in megabits per second; none by default.
    #[schemars(range(min = 0.01, max = 1e7))]
    bandwidth_limit_mbps: Option<f64>,
    /// Whether the bytes are compressed on the way.
    #[schemars(extend("default" = TransferOptions::default().enable_compression))]
    enable_compression: Option<bool>,
    /// The backlog in records at which an incremental migration cuts over.
    #[schemars(range(min = 1), extend("default" = TransferOptions::default().sync_batch_size))]
    sync_batch_size: Option<u64>,
    /// The seconds between the checkpoints of a long transfer.
    #[schemars(range(min = 1), extend("default" = TransferOptions::default().checkpoint_interval))]
    checkpoint_interval: Option<u64>,
    /// Whether the migration starts at once.
    #[schemars(extend("default" = true))]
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
        request.strategy = self.strategy;
        request.constraints = self.constraints;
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

/// How far a migration is undone.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "MigrationRollback")]
struct RollbackRequest {
    /// The id of the checkpoint to return to. Workloads that had finished by then stay on the target.
    checkpoint: Option<Text>,
}

/// The query parameter of `GET /migrations/{id}`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WaitQuery {
    /// Whether to wait up to 20 s until the migration ends or is paused.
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
    let migrations = current.iter().map(|progress| MigrationResponse::new(progress, &caller)).collect();
    let may_manage = caller.allows(Manage);
    json_response(StatusCode::OK, &MigrationList { migrations, may_manage })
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
    json_response(StatusCode::OK, &MigrationResponse::new(&progress, &caller))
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
    let mut response = json_response(StatusCode::CREATED, &MigrationResponse::new(&progress, &caller))?;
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
    json_response(StatusCode::OK, &MigrationResponse::new(&with_progress(app, migration).await, caller))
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
