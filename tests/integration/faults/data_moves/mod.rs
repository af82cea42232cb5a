//! Migrations of data sets, models and runs between host processes, through the HTTP API.

mod files;
mod mixed_releases;
mod runs;

use std::time::Duration;

use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::harness::{Launcher, TestCluster};
use crate::http_client;

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster. Requests go to its first host, unless they name another.
struct MoveScenario {
    cluster: TestCluster,
    http: reqwest::Client,
}

impl MoveScenario {
    async fn new(settings: &[&str]) -> Self {
        Self::on(TestCluster::with(3, |_| Launcher::default(), settings).await).await
    }

    async fn on(cluster: TestCluster) -> Self {
        let scenario = Self { cluster, http: http_client::new() };
        scenario
            .wait_for("the directory", async || {
                let hosts = scenario.get(0, "/hosts").await.to_string();
                scenario.cluster.hosts.iter().all(|host| hosts.contains(&host.name)).then_some(())
            })
            .await;
        scenario
    }

    async fn get(&self, host: usize, path: &str) -> Json {
        let url = format!("{}{path}", self.cluster.hosts[host].url);
        self.http.get(url).send().await.unwrap().json().await.unwrap()
    }

    /// Returns the status and the body of the response, which is null if it is empty.
    async fn post(&self, host: usize, path: &str, body: &Json) -> (u16, Json) {
        let url = format!("{}{path}", self.cluster.hosts[host].url);
        let response = self.http.post(url).json(body).send().await.unwrap();
        (response.status().as_u16(), response.json().await.unwrap_or_default())
    }

    /// Starts a migration from the first host to the second one, and returns its path.
    async fn migrate(&self, workload: &str, mut options: Json) -> String {
        (options["source"], options["target"]) = (json!("edge-1"), json!("edge-2"));
        options["workloads"] = json!([workload]);
        let (status, migration) = self.post(0, "/migrations", &options).await;
        assert_eq!(status, 201, "{migration}");
        format!("/migrations/{}", migration["id"].as_str().unwrap())
    }

    async fn command(&self, migration: &str, command: &str) {
        let (status, body) = self.post(0, &format!("{migration}/{command}"), &json!({})).await;
        assert!((200..300).contains(&status), "{command}: {status} {body}");
    }

    async fn wait_for_end(&self, migration: &str) -> Json {
        let ended = async || Some(self.get(0, migration).await).filter(|body| !body["ended_at"].is_null());
        self.wait_for("the end of the migration", ended).await
    }

    async fn complete(&self, migration: &str) -> Json {
        let ended = self.wait_for_end(migration).await;
        assert!(ended["phase"] == "completed" && ended["error"].is_null(), "{ended}");
        ended
    }

    async fn roll_back(&self, migration: &str) {
        self.command(migration, "rollback").await;
        let failed = async || Some(self.get(0, migration).await).filter(|body| body["phase"] == "failed");
        let ended = self.wait_for("the end of the rollback", failed).await;
        assert_eq!(ended["rolled_back"], true, "{ended}");
    }

    async fn wait_for<T>(&self, description: &str, check: impl AsyncFn() -> Option<T>) -> T {
        let started = Instant::now();
        loop {
            if let Some(value) = check().await {
                return value;
            }
            if started.elapsed() > WAIT_TIMEOUT {
                let logs = self.cluster.logs();
                panic!("timed out waiting for {description}: {}\n{logs}", self.get(0, "/migrations").await);
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
}
