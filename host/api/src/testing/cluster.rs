//! Hosts in the process of the test that form a cluster.

use kailash_test_support::free_address;
use reqwest::Method;
use serde_json::Value as Json;
use tempfile::TempDir;

use super::TestServer;

impl TestServer {
    /// Polls until the cluster status satisfies `condition`, and returns it.
    pub async fn wait_for_cluster(&self, condition: impl Fn(&Json) -> bool) -> Json {
        let started = std::time::Instant::now();
        loop {
            let response = self.request(Method::GET, "/cluster").send().await.unwrap();
            let body = response.json().await.unwrap_or_default();
            if condition(&body) {
                return body;
            }
            assert!(started.elapsed().as_secs() < 30, "{body:#}");
        }
    }
}

/// Returns the setting with which a member listens for its peers at `address`.
pub fn listen(address: &str) -> String {
    format!("cluster.listen={address}")
}

/// Starts three hosts: edge-1, edge-2 and edge-3.
pub async fn start_three(data: &TempDir) -> Vec<TestServer> {
    start_three_with(data, &[]).await
}

/// Starts three hosts with additional settings, in which `{id}` stands for the host.
pub async fn start_three_with(data: &TempDir, settings: &[&str]) -> Vec<TestServer> {
    let first = free_address();
    let with_settings = |id: &str, own: Vec<String>| {
        [own, settings.iter().map(|setting| setting.replace("{id}", id)).collect()].concat()
    };
    let mut members =
        vec![TestServer::member(data, "edge-1", &with_settings("edge-1", vec![listen(&first)])).await];
    for id in ["edge-2", "edge-3"] {
        let join = format!("cluster.join=[\"{first}\"]");
        members.push(
            TestServer::member(data, id, &with_settings(id, vec![listen(&free_address()), join])).await,
        );
    }
    members
}

/// Returns a predicate that is true if a cluster status shows `host` in the lifecycle `state`.
pub fn has_lifecycle<'h>(host: &'h str, state: &'h str) -> impl Fn(&Json) -> bool + 'h {
    move |status| {
        let members = status["members"].as_array().unwrap();
        members.iter().any(|member| member["host"] == host && member["lifecycle"] == state)
    }
}
