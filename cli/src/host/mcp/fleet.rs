//! The tools that summarize the rollout targets, with the names and fields of Codomyrmex' tools.

use std::{collections::BTreeSet, time::Duration};

use kailash_edge::{
    desired::DeploymentStrategy,
    fleet::{FleetHost, FleetHostStatus, HEARTBEAT_TIMEOUT, is_healthy},
};
use kailash_host_api::rollouts::{RolloutList, fleet::FleetList};
use kailash_host_fleet::rollouts::{RolloutHostStatus, RolloutStatus};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    parameter::ToolArguments,
    request::{ToolFailure, get},
};
use crate::client::remote::HostClient;

/// Schedules with `at`, `every_s` and `cron`.
const SCHEDULE_TYPES: [&str; 3] = ["once", "interval", "cron_like"];

#[derive(Deserialize)]
struct SurveyedHost {
    #[serde(flatten)]
    host: FleetHost,
    heartbeat_age_s: f64,
    is_flapping: bool,
    advice: String,
}

/// Returns the hosts that have all of the argument `labels`.
async fn hosts(client: &HostClient, arguments: &ToolArguments) -> Result<Vec<SurveyedHost>, ToolFailure> {
    let FleetList::<SurveyedHost> { mut hosts } = get(client, "fleet").await?;
    for (key, value) in arguments.get("labels").and_then(Json::as_object).into_iter().flatten() {
        hosts.retain(|member| {
            member.host.labels.get(key.as_str()).is_some_and(|label| value == label.as_str())
        });
    }
    Ok(hosts)
}

/// Counts the hosts, the functions that each serves, and their calls.
pub(super) async fn cluster_health(
    client: &HostClient,
    arguments: &ToolArguments,
) -> Result<Json, ToolFailure> {
    let hosts = hosts(client, arguments).await?;
    let RolloutList::<RolloutStatus> { rollouts, .. } = get(client, "rollouts").await?;
    let functions = rollouts.iter().filter(|rollout| rollout.kind == "function");
    let served: Vec<&RolloutHostStatus> = functions
        .flat_map(|rollout| &rollout.hosts)
        .filter(|replica| {
            replica.serving.is_some() && hosts.iter().any(|member| member.host.id == replica.id)
        })
        .collect();
    let nodes = hosts.iter().map(|SurveyedHost { host, .. }| {
        json!({
            "id": host.id, "status": host.status, "draining": host.is_draining, "overloaded": host.is_overloaded,
            "functions": served.iter().filter(|replica| replica.id == host.id).count(),
        })
    });
    Ok(json!({
        "status": "success",
        "total_nodes": hosts.len(),
        "online": hosts.iter().filter(|member| member.host.status == FleetHostStatus::Online).count(),
        "draining": hosts.iter().filter(|member| member.host.is_draining).count(),
        "total_functions": served.len(),
        "total_invocations": served.iter().fold(0_u64, |sum, replica| sum.saturating_add(replica.calls)),
        "nodes": nodes.collect::<Json>(),
    }))
}

/// Lists what a caller can choose from.
pub(super) async fn capabilities(client: &HostClient) -> Result<Json, ToolFailure> {
    let hosts = hosts(client, &ToolArguments::new()).await?;
    let capabilities: BTreeSet<_> = hosts.iter().flat_map(|member| &member.host.capabilities).collect();
    Ok(json!({
        "status": "success", "node_statuses": FleetHostStatus::ALL, "deployment_strategies": DeploymentStrategy::ALL,
        "schedule_types": SCHEDULE_TYPES, "node_capabilities": capabilities,
    }))
}

/// Checks each host once, with the caller's timeout. Flapping and advice are those of the answering host.
pub(super) async fn health_check(
    client: &HostClient,
    arguments: &ToolArguments,
) -> Result<Json, ToolFailure> {
    let timeout = arguments.get("heartbeat_timeout_seconds").and_then(Json::as_f64);
    let timeout = timeout.map_or(HEARTBEAT_TIMEOUT, Duration::from_secs_f64);
    let hosts = hosts(client, arguments).await?;
    let passes = |member: &SurveyedHost| {
        let age = Duration::try_from_secs_f64(member.heartbeat_age_s).unwrap_or(Duration::MAX);
        is_healthy(member.host.status, age, timeout)
    };
    let checks = hosts.iter().map(|member| {
        json!({
            "id": member.host.id, "status": member.host.status, "healthy": passes(member),
            "heartbeat_age_s": member.heartbeat_age_s, "flapping": member.is_flapping, "advice": member.advice,
        })
    });
    Ok(json!({
        "status": "success", "timeout_seconds": timeout.as_secs_f64(),
        "monitored_nodes": hosts.len(), "total_checks": hosts.len(),
        "healthy": hosts.iter().filter(|member| passes(member)).count(), "checks": checks.collect::<Json>(),
    }))
}
