//! Handlers for leases. A lease has one holder at a time, and a fencing token distinguishes successive holders.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Retry, Text, exec::FencingToken};
use kailash_edge::coordination::state::{Command, CommandResponse, LeaseGrant};
use kailash_host_base::keys::Scope::{Execute, Read};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    ConsistencyQuery, ListQuery, MAX_SAFE_INTEGER, MAX_TTL_S, MIN_TTL_S, READ_DESCRIPTION,
    check_not_reserved, consistency, local_coordinator, name_in_path, query_integer, required_integer,
    response::ReadFreshness, ttl_millis,
};
use crate::{
    access::Visibility::{Entries, WholeHost},
    audit::Audit,
    body::RequestBody,
    openapi::Operation,
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/cluster/leases", list_leases).access(Read, Entries).describe(|api| {
            api.named("listLeases", "List held leases, ordered by name")
                .description(READ_DESCRIPTION)
                .query::<ListQuery>()
                .returns::<LeaseList>(200, "The leases.")
        }),
        Route::get("/cluster/leases/{lease}", holder).access(Read, Entries).describe(|api| {
            api.named("getLease", "Get the holder of a lease")
                .description(READ_DESCRIPTION)
                .with(lease_in_path)
                .query::<ConsistencyQuery>()
                .returns::<ReadLeaseResponse>(200, "The lease and its holder.")
                .error(404, "The lease is not held.")
        }),
        Route::post("/cluster/leases/{lease}", acquire)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("acquireLease", "Acquire a free lease")
                    .description("A guarded resource must reject tokens below the highest that it has seen.")
                    .with(lease_in_path)
                    .body::<AcquireLeaseRequest>()
                    .example(&json!({ "holder": "press-1", "ttl_s": 10 }))
                    .returns::<LeaseInfo>(200, "The lease was granted.")
                    .error(409, "The lease is already held.")
            }),
        Route::put("/cluster/leases/{lease}", renew)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("renewLease", "Renew a lease")
                    .with(lease_in_path)
                    .body::<RenewLeaseRequest>()
                    .example(&json!({ "token": 17, "ttl_s": 10 }))
                    .returns::<RenewLeaseResponse>(200, "The time to live was restarted.")
                    .error(409, "The lease is no longer held with this token.")
            }),
        Route::delete("/cluster/leases/{lease}", release)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("releaseLease", "Release a lease")
                    .with(lease_in_path)
                    .query::<ReleaseLeaseQuery>()
                    .returns::<ReleaseLeaseResponse>(200, "The lease is no longer held with this token.")
            }),
    ]
}

fn lease_in_path(api: Operation) -> Operation {
    name_in_path(
        api,
        "lease",
        "Its name. The prefixes `group/`, `owner/` and `lock/` are reserved for node types.",
    )
}

/// A lease that is held.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Lease")]
pub struct LeaseInfo {
    /// The name.
    pub lease: Text,
    /// The holder.
    pub holder: Text,
    /// The fencing token: higher than all earlier tokens of this lease.
    pub token: u64,
    /// The number of successive holders of a leadership; 1 for other leases.
    pub epoch: u64,
    /// When the lease was granted, in milliseconds since 1970-01-01T00:00:00Z.
    pub since_ms: u64,
}

/// A lease that is held, with the freshness of the read.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "ReadLease")]
struct ReadLeaseResponse {
    #[serde(flatten)]
    lease: LeaseInfo,
    #[serde(flatten)]
    freshness: ReadFreshness,
}

/// Leases that are held.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Leases")]
pub struct LeaseList {
    /// Ordered by name.
    pub leases: Vec<LeaseInfo>,
    #[serde(flatten)]
    freshness: ReadFreshness,
}

/// A lease whose time to live was restarted.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "RenewedLease")]
struct RenewLeaseResponse {
    lease: String,
    /// The fencing token.
    token: u64,
}

/// The result of releasing a lease.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "ReleasedLease")]
struct ReleaseLeaseResponse {
    lease: String,
    /// Whether the lease was held with that token.
    released: bool,
}

/// The body of `POST /cluster/leases/{lease}`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "AcquireLease")]
struct AcquireLeaseRequest {
    #[schemars(length(min = 1, max = 512))]
    holder: String,
    /// Seconds until the lease expires unless it is renewed.
    #[schemars(range(min = MIN_TTL_S, max = MAX_TTL_S))]
    ttl_s: f64,
}

/// The body of `PUT /cluster/leases/{lease}`. The time to live counts from now.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "RenewLease")]
struct RenewLeaseRequest {
    #[serde(deserialize_with = "required_integer")]
    #[schemars(range(max = MAX_SAFE_INTEGER))]
    token: u64,
    /// Seconds until the lease expires unless it is renewed.
    #[schemars(range(min = MIN_TTL_S, max = MAX_TTL_S))]
    ttl_s: f64,
}

/// The query parameters of `DELETE /cluster/leases/{lease}`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("required" = ["token"]))]
struct ReleaseLeaseQuery {
    /// The fencing token that the lease was granted with.
    #[serde(default, deserialize_with = "query_integer")]
    #[schemars(range(max = MAX_SAFE_INTEGER))]
    token: Option<u64>,
}

fn lease_info(grant: &LeaseGrant) -> LeaseInfo {
    let LeaseGrant { lease, holder, token, epoch, since } = grant.clone();
    LeaseInfo { lease, holder, token: token.0, epoch, since_ms: since.millis }
}

async fn list_leases(
    State(app): State<App>,
    params: Result<Query<ListQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let params = parse_query(params)?;
    let limit = params.limit()?;
    let coordinator = local_coordinator(&app).await?;
    let reading =
        coordinator.leases(&params.prefix, &params.after, limit, consistency(params.stale_ok)).await?;
    let leases = reading.value.iter().map(lease_info).collect();
    let freshness = ReadFreshness { index: reading.index, stale: reading.stale };
    json_response(StatusCode::OK, &LeaseList { leases, freshness })
}

async fn holder(
    State(app): State<App>,
    PathParams(lease): PathParams<String>,
    params: Result<Query<ConsistencyQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let reading =
        local_coordinator(&app).await?.holder(&lease, consistency(parse_query(params)?.stale_ok)).await?;
    let grant = reading
        .value
        .ok_or_else(|| Error::missing("lease.free", format!("the lease `{lease}` is not held")))?;
    let freshness = ReadFreshness { index: reading.index, stale: reading.stale };
    json_response(StatusCode::OK, &ReadLeaseResponse { lease: lease_info(&grant), freshness })
}

async fn acquire(
    State(app): State<App>,
    PathParams(lease): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    check_not_reserved(&lease)?;
    let AcquireLeaseRequest { holder, ttl_s } = content.json()?;
    let command =
        Command::Acquire { lease: lease.into(), holder: holder.into(), ttl: ttl_millis(ttl_s, "ttl_s")? };
    match local_coordinator(&app).await?.propose(command).await?.answer {
        CommandResponse::Held(grant) => json_response(StatusCode::OK, &lease_info(&grant)),
        _ => Err(Error::internal("unexpected response to a lease command").into()),
    }
}

async fn renew(
    State(app): State<App>,
    PathParams(lease): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    check_not_reserved(&lease)?;
    let RenewLeaseRequest { token, ttl_s } = content.json()?;
    let grants = vec![(lease.as_str().into(), FencingToken(token))];
    let command = Command::Renew { grants, ttl: ttl_millis(ttl_s, "ttl_s")? };
    match local_coordinator(&app).await?.propose(command).await?.answer {
        CommandResponse::Renewed(renewed) if renewed == [true] => {
            json_response(StatusCode::OK, &RenewLeaseResponse { lease, token })
        }
        CommandResponse::Renewed(_) => {
            let message = format!("`{lease}` is no longer held with token {token}");
            let error = Error::new(kailash_core::ErrorKind::Conflict, "lease.lost", message);
            Err(error.with_retry(Retry::Never).into())
        }
        _ => Err(Error::internal("unexpected response to a lease command").into()),
    }
}

async fn release(
    State(app): State<App>,
    PathParams(lease): PathParams<String>,
    params: Result<Query<ReleaseLeaseQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    check_not_reserved(&lease)?;
    let token = parse_query(params)?
        .token
        .ok_or_else(|| Error::invalid("http.query", "`token` is missing").at("token"))?;
    let token = FencingToken(token);
    match local_coordinator(&app)
        .await?
        .propose(Command::Release { lease: lease.as_str().into(), token })
        .await?
        .answer
    {
        CommandResponse::Released { held } => {
            json_response(StatusCode::OK, &ReleaseLeaseResponse { lease, released: held })
        }
        _ => Err(Error::internal("unexpected response to a lease command").into()),
    }
}
