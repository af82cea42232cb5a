//! Hosts in the process of the test that form a cluster.

use std::sync::Arc;

use kailash_host::lifecycle::Host;
use kailash_host_base::config::Layers;
use kailash_runtime::task;
use kailash_test_support::{free_address, http_client};
use reqwest::Client;
use serde_json::Value as Json;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::Listener;

/// A host in this process that is a member of a cluster.
pub struct ClusterMember {
    pub host: Option<Arc<Host>>,
    pub http: String,
    pub client: Client,
    pub stop: CancellationToken,
}

impl ClusterMember {
    pub async fn start(data: &TempDir, id: &str, settings: &[String]) -> Self {
        let folder = format!("host.data={}", data.path().join(id).display());
        let id = format!("identity.id={id}");
        let defaults = [folder.as_str(), id.as_str(), "http.listen=127.0.0.1:0"];
        let listens = settings.iter().any(|setting| setting.starts_with("cluster.listen="));
        let no_bootstrap_wait = listens.then_some("cluster.bootstrap_wait_ms=0");
        let settings =
            defaults.into_iter().chain(no_bootstrap_wait).chain(settings.iter().map(String::as_str));
        let host =
            Arc::new(Host::start(Layers::new().settings(settings).unwrap().config().unwrap()).await.unwrap());
        let listener = Listener::bind(Arc::clone(&host)).await.unwrap();
        let http = listener.url();
        let client = http_client::new();
        let stop = CancellationToken::new();
        task::spawn(listener.serve(stop.clone(), std::time::Duration::ZERO));
        Self { host: Some(host), http, client, stop }
    }

    /// Stops the host, which stays a member of its cluster.
    pub async fn stop_host(self) {
        self.stop.cancel();
        let host = self.host.unwrap();
        host.shutdown().await;
        stop(host).await;
    }

    /// Polls until the cluster status satisfies `condition`, and returns it.
    pub async fn wait_for_cluster(&self, condition: impl Fn(&Json) -> bool) -> Json {
        let started = std::time::Instant::now();
        loop {
            let response = self.client.get(format!("{}/cluster", self.http)).send().await.unwrap();
            let body = response.json().await.unwrap_or_default();
            if condition(&body) {
                return body;
            }
            assert!(started.elapsed().as_secs() < 30, "{body:#}");
        }
    }
}

pub fn listen(address: &str) -> String {
    format!("cluster.listen={address}")
}

/// Starts three hosts: edge-1, edge-2 and edge-3.
pub async fn start_three(data: &TempDir) -> Vec<ClusterMember> {
    start_three_with(data, &[]).await
}

/// Starts three hosts with additional settings, in which `{id}` stands for the host.
pub async fn start_three_with(data: &TempDir, settings: &[&str]) -> Vec<ClusterMember> {
    let first = free_address();
    let with_settings = |id: &str, own: Vec<String>| {
        [own, settings.iter().map(|setting| setting.replace("{id}", id)).collect()].concat()
    };
    let mut members =
        vec![ClusterMember::start(data, "edge-1", &with_settings("edge-1", vec![listen(&first)])).await];
    for id in ["edge-2", "edge-3"] {
        let join = format!("cluster.join=[\"{first}\"]");
        members.push(
            ClusterMember::start(data, id, &with_settings(id, vec![listen(&free_address()), join])).await,
        );
    }
    members
}

/// Waits until all other references to a host are dropped, then stops it.
pub async fn stop(mut host: Arc<Host>) {
    loop {
        match Arc::try_unwrap(host) {
            Ok(owned) => return owned.stop().await,
            Err(shared) => {
                host = shared;
                tokio::task::yield_now().await;
            }
        }
    }
}

/// Returns a predicate that is true if a cluster status shows `host` in the lifecycle `state`.
pub fn has_lifecycle<'h>(host: &'h str, state: &'h str) -> impl Fn(&Json) -> bool + 'h {
    move |status| {
        let members = status["members"].as_array().unwrap();
        members.iter().any(|member| member["host"] == host && member["lifecycle"] == state)
    }
}
