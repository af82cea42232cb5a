//! Handlers for leases. A lease has one holder at a time, and a fencing token distinguishes successive holders.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Retry, exec::Token};
use kailash_edge::coordination::state::{Command, CommandResponse, LeaseGrant};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    super::{body::RequestBody, path::PathParams, problem::Problem, run_response::json_response, state::App},
    ConsistencyQuery, ListQuery, check_not_reserved, consistency, local_coordinator, query_integer,
    required_integer, ttl_millis,
};
use crate::{
    host::keys::Scope::{Execute, Read},
    http::{
        access::Visibility::{Entries, WholeHost},
        audit::Audit,
        path::parse_query,
        route::Route,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/cluster/leases", list_leases).access(Read, Entries),
        Route::get("/cluster/leases/{lease}", holder).access(Read, Entries),
        Route::post("/cluster/leases/{lease}", acquire).access(Execute, WholeHost).audit(Audit::Activity),
        Route::put("/cluster/leases/{lease}", renew).access(Execute, WholeHost).audit(Audit::Activity),
        Route::delete("/cluster/leases/{lease}", release).access(Execute, WholeHost).audit(Audit::Activity),
    ]
}

/// The body of `POST /cluster/leases/{lease}`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AcquireLeaseRequest {
    holder: String,
    ttl_s: f64,
}

/// The body of `PUT /cluster/leases/{lease}`. The time to live counts from now.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RenewLeaseRequest {
    #[serde(deserialize_with = "required_integer")]
    token: u64,
    ttl_s: f64,
}

/// The query parameters of `DELETE /cluster/leases/{lease}`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct ReleaseLeaseQuery {
    #[serde(default, deserialize_with = "query_integer")]
    token: Option<u64>,
}

fn lease_json(grant: &LeaseGrant) -> Json {
    json!({
        "lease": grant.lease, "holder": grant.holder, "token": grant.token.0, "epoch": grant.epoch,
        "since_ms": grant.since.millis,
    })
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
    let leases: Vec<Json> = reading.value.iter().map(lease_json).collect();
    let body = json!({ "leases": leases, "index": reading.index, "stale": reading.stale });
    json_response(StatusCode::OK, &body)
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
    let mut body = lease_json(&grant);
    body["index"] = reading.index.into();
    body["stale"] = reading.stale.into();
    json_response(StatusCode::OK, &body)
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
        CommandResponse::Held(grant) => json_response(StatusCode::OK, &lease_json(&grant)),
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
    let grants = vec![(lease.as_str().into(), Token(token))];
    let command = Command::Renew { grants, ttl: ttl_millis(ttl_s, "ttl_s")? };
    match local_coordinator(&app).await?.propose(command).await?.answer {
        CommandResponse::Renewed(renewed) if renewed == [true] => {
            json_response(StatusCode::OK, &json!({ "lease": lease, "token": token }))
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
    let token = Token(token);
    match local_coordinator(&app)
        .await?
        .propose(Command::Release { lease: lease.as_str().into(), token })
        .await?
        .answer
    {
        CommandResponse::Released { held } => {
            json_response(StatusCode::OK, &json!({ "lease": lease, "released": held }))
        }
        _ => Err(Error::internal("unexpected response to a lease command").into()),
    }
}
