//! Plans and controls migrations of the flow, and follows their phases.

use reqwest::Method;
use serde_json::{Value as Json, json};

use super::scenario::{FLOW, FlowScenario, host_name};

/// The phase after each write to the record of a migration without a fault, from its plan and its start on.
pub(super) const PHASE_OF_WRITE: [&str; 8] =
    ["planning", "planning", "pre_sync", "sync", "cutover", "validation", "cleanup", "completed"];

/// The message with which the source logs a phase, just before it stores it.
const PHASE_LOG: &str = "migration phase changed";

/// A migration of one part that a host has planned.
pub(super) struct PlannedMove {
    pub(super) id: String,
    pub(super) source: usize,
    pub(super) target: usize,
    /// The size of the source's log before the plan.
    log_size: u64,
}

/// Returns the body of a request that only plans a move of `part`.
pub(super) fn plan_request(part: &str, source: usize, target: usize) -> Json {
    json!({
        "workloads": [format!("{FLOW}/{part}")], "source": host_name(source), "target": host_name(target),
        // The padding would shrink to nothing.
        "enable_compression": false,
        "execute": false,
    })
}

impl FlowScenario {
    /// Plans a move of `part`, with a bandwidth limit in Mbit/s.
    pub(super) async fn plan(
        &self,
        part: &str,
        (source, target): (usize, usize),
        limit: Option<f64>,
    ) -> PlannedMove {
        let mut body = plan_request(part, source, target);
        if let Some(limit) = limit {
            body["bandwidth_limit_mbps"] = limit.into();
        }
        let log_size = self.cluster.hosts[source].log_size();
        let plan = self
            .wait_until("the migration is planned", async || {
                match self.request(source, Method::POST, "/migrations", Some(&body)).await {
                    // A host that has just restarted may not be active yet.
                    Err(problem)
                        if problem["kind"] == "unavailable" || problem["code"] == "migration.host_gone" =>
                    {
                        None
                    }
                    planned => Some(planned.unwrap()),
                }
            })
            .await;
        assert_eq!(plan["phase"], "planning");
        PlannedMove { id: plan["id"].as_str().unwrap().to_owned(), source, target, log_size }
    }

    /// Sends a command such as `execute` for a migration to `host`.
    pub(super) async fn command(&self, host: usize, plan: &PlannedMove, command: &str) -> Result<Json, Json> {
        self.request(host, Method::POST, &format!("/migrations/{}/{command}", plan.id), Some(&json!({})))
            .await
    }

    /// Waits until a reachable host returns the migration in a phase that satisfies `condition`.
    pub(super) async fn wait_for_migration(
        &self,
        plan: &PlannedMove,
        condition: impl Fn(&str) -> bool,
    ) -> Json {
        let host = self.reachable_hosts()[0];
        let path = format!("/migrations/{}", plan.id);
        self.wait_until("the migration reaches the expected phase", async || {
            let migration = self.request(host, Method::GET, &path, None).await.ok()?;
            condition(migration["phase"].as_str().unwrap()).then_some(migration)
        })
        .await
    }

    /// Waits until the migration has completed, or has failed with a reason.
    pub(super) async fn wait_for_end(&self, plan: &PlannedMove) -> Json {
        let migration = self.wait_for_migration(plan, |phase| ["completed", "failed"].contains(&phase)).await;
        assert!(migration["phase"] == "completed" || migration["error"]["code"].is_string(), "{migration:#}");
        migration
    }

    /// Moves `part` without a fault. The copies must have the same hash, and no effect may repeat.
    pub(super) async fn migrate(&self, part: &str, (source, target): (usize, usize)) -> PlannedMove {
        let repeats = self.repeats();
        let plan = self.plan(part, (source, target), None).await;
        self.command(source, &plan, "execute").await.unwrap();
        let migration = self.wait_for_end(&plan).await;
        assert_eq!(migration["phase"], "completed");
        let moved = &migration["moved"][0];
        assert!(moved["pause_ms"].is_number() && moved["content_hash"].is_string(), "{moved}");
        assert_eq!(self.settle().await[part].owner(), target);
        assert_eq!(self.repeats(), repeats, "a move without a fault repeats no effect");
        plan
    }

    /// Returns how many writes to the migration `host` has applied after its plan: an index of [`PHASE_OF_WRITE`].
    /// Unlike `GET /migrations/{id}`, this asks no other host, so delayed links do not slow it down.
    pub(super) async fn applied_writes(&self, host: usize, plan: &PlannedMove) -> usize {
        let path = format!("/cluster/map?stale_ok=true&prefix=lifecycle/desired/migration/{}", plan.id);
        let page = self.request(host, Method::GET, &path, None).await.unwrap();
        page["entries"][0]["version"].as_u64().map_or(0, |version| version as usize - 1)
    }

    /// Returns the phases that the source has logged.
    pub(super) fn logged_phases(&self, plan: &PlannedMove) -> Vec<String> {
        let log = self.cluster.hosts[plan.source].log_since(plan.log_size);
        let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let phases = lines
            .filter(|line| line.contains(PHASE_LOG) && line.contains(&plan.id))
            .filter_map(|line| line.split_once(" phase=")?.1.split_whitespace().next());
        phases.map(|phase| phase.trim_matches('"').to_owned()).collect()
    }
}
