//! Tests of a cluster of hosts on loopback.

mod api;
mod forwarding;
mod lifecycle;
mod nodes;
mod one_address;
mod runs;
mod schedules;
mod tls;

use kailash_core::Error;
use kailash_host_base::config::Layers;
use kailash_test_support::{free_address, wait::Wait};
use reqwest::Method;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::testing::{TestServer, listen};

impl TestServer {
    async fn coordinate(&self, config: Json) -> Json {
        self.run("EdgeCoordinationNode", config).await
    }

    /// Runs a workflow with one node of type `kind` and returns the outputs of that node.
    async fn run(&self, kind: &str, config: Json) -> Json {
        let nodes = json!({"n": {"type": kind, "config": config}});
        let request = self.request(Method::POST, "/execute");
        let response = request.json(&json!({"workflow": {"nodes": nodes}})).send().await.unwrap();
        let body: Json = response.json().await.unwrap();
        assert_eq!(body["status"], "completed", "{body}");
        body["outputs"]["n"].clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn member_waits_for_the_lock_that_its_predecessor_in_this_process_still_holds() {
    let data = TempDir::new().unwrap();
    let lock = kailash_core::log::Folder::open(data.path().join("edge-1/cluster")).unwrap();
    let address = free_address();
    let settings = [listen(&address)];
    let release = async {
        // The member listens for its peers just before it takes the lock.
        let is_listening = async || tokio::net::TcpStream::connect(&address).await.is_ok();
        Wait::new("the member listens").every_ms(10).until(is_listening).await;
        drop(lock);
    };
    let (member, ()) = tokio::join!(TestServer::member(&data, "edge-1", &settings), release);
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
