//! Tests of a cluster of hosts on loopback.

mod api;
mod lifecycle;
mod nodes;
mod one_address;
mod runs;
mod schedules;
mod tls;

use std::sync::Arc;

use kailash::{
    Error,
    host::{Host, config::Layers},
    http::Listener,
};
use kailash_test_support::{free_address, wait::Wait};
use reqwest::Client;
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::http_client;

/// A host in this process that is a member of a cluster.
pub(crate) struct ClusterMember {
    host: Option<Arc<Host>>,
    pub(crate) http: String,
    pub(crate) client: Client,
    stop: CancellationToken,
}

impl ClusterMember {
    pub(crate) async fn start(data: &TempDir, id: &str, settings: &[String]) -> Self {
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
        tokio::spawn(listener.serve(stop.clone(), std::time::Duration::ZERO));
        Self { host: Some(host), http, client, stop }
    }

    /// Stops the host, which stays a member of its cluster.
    pub(crate) async fn stop_host(self) {
        self.stop.cancel();
        let host = self.host.unwrap();
        host.shutdown().await;
        stop(host).await;
    }

    async fn coordinate(&self, config: Json) -> Json {
        self.run("EdgeCoordinationNode", config).await
    }

    /// Runs a workflow with one node of type `kind` and returns the outputs of that node.
    async fn run(&self, kind: &str, config: Json) -> Json {
        let nodes = json!({"n": {"type": kind, "config": config}});
        let request = self.client.post(format!("{}/execute", self.http));
        let response = request.json(&json!({"workflow": {"nodes": nodes}})).send().await.unwrap();
        let body: Json = response.json().await.unwrap();
        assert_eq!(body["status"], "completed", "{body}");
        body["outputs"]["n"].clone()
    }
}

pub(crate) fn listen(address: &str) -> String {
    format!("cluster.listen={address}")
}

/// Starts three hosts: edge-1, edge-2 and edge-3.
pub(crate) async fn start_three(data: &TempDir) -> Vec<ClusterMember> {
    start_three_with(data, &[]).await
}

/// Starts three hosts with additional settings, in which `{id}` stands for the host.
async fn start_three_with(data: &TempDir, settings: &[&str]) -> Vec<ClusterMember> {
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
async fn stop(mut host: Arc<Host>) {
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

#[tokio::test(flavor = "multi_thread")]
async fn member_waits_for_the_lock_that_its_predecessor_in_this_process_still_holds() {
    let data = TempDir::new().unwrap();
    let lock = kailash::log::Folder::open(data.path().join("edge-1/cluster")).unwrap();
    let address = free_address();
    let settings = [listen(&address)];
    let release = async {
        // The member listens for its peers just before it takes the lock.
        let is_listening = async || tokio::net::TcpStream::connect(&address).await.is_ok();
        Wait::new("the member listens").every_ms(10).until(is_listening).await;
        drop(lock);
    };
    let (member, ()) = tokio::join!(ClusterMember::start(&data, "edge-1", &settings), release);
    member.stop_host().await;
}

#[test]
fn exposed_unreachable_or_too_slow_cluster_config_is_rejected() {
    let rejection = |settings: &[&str]| -> Error {
        Layers::new().settings(settings.iter().copied()).unwrap().config().unwrap_err()
    };
    for (settings, expected) in [
        (&["cluster.listen=10.0.0.1:1"][..], "cluster.open"),
        (&["cluster.join=[\"a:1\"]"], "cluster.listen"),
        (&["cluster.listen=0.0.0.0:1", "identity.cluster_token=env:HOME"], "cluster.advertise"),
        (&["cluster.tls.authority=authority.pem"], "config.tls"),
        (&["cluster.heartbeat_ms=500"], "config.bounds"),
        // An authority may also sign certificates for hosts outside the cluster.
        (
            &[
                "cluster.listen=10.0.0.1:1",
                "cluster.tls.authority=authority.pem",
                "identity.tls.certificates=host.pem",
                "identity.tls.key=host.key",
            ],
            "cluster.open",
        ),
    ] {
        assert_eq!(rejection(settings).code(), expected);
    }
}
