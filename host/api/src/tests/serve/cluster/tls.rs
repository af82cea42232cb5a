//! TLS between the members of a cluster, and the rejection of untrusted peers.

use std::{
    fs,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_edge::coordination::net::{ClusterId, ClusterKey, Dial, LocalIdentity, Peers, plain_dial};
use kailash_host_base::{config::Layers, tls::Tls};
use kailash_test_support::{
    certificates::{authority, signed_certificate, tls_settings},
    free_address,
    wait::Wait,
};
use reqwest::{Certificate, Client, Identity, StatusCode};
use serde_json::json;
use tempfile::TempDir;
use tokio::{io::AsyncReadExt, net::TcpStream, runtime::Runtime};

use crate::{
    testing::{TestServer, listen},
    tests::serve::certificates::client,
};

/// The subject alternative name of hosts on loopback.
const LOOPBACK_SAN: &str = "IP:127.0.0.1";

/// A member's limit on concurrent connections, and its timeout for the TLS handshake.
const MAX_CONNECTIONS: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the dialer with which such a host connects to its peers.
fn dial(folder: &Path, cert_name: &str, authority: &str) -> Dial {
    let settings = tls_settings(folder, cert_name, authority);
    let config = Layers::new().settings(settings.iter().map(String::as_str)).unwrap().config().unwrap();
    Tls::open(&config).unwrap().unwrap().peers().unwrap().dial()
}

/// Requests the cluster id from the member at `address`, as a peer that has the token.
async fn query_cluster_id(dial: &Dial, address: &str) -> kailash_core::Result<ClusterId> {
    let local = LocalIdentity { cluster: None, member: 7, host: "peer".into(), key: ClusterKey::of("") };
    Peers::new(local, dial.clone()).at(&address.into()).cluster().await
}

/// Starts a member with a new certificate signed by `authority`.
async fn member(folder: &TempDir, id: &str, settings: Vec<String>) -> TestServer {
    signed_certificate(folder.path(), "authority", id, LOOPBACK_SAN, 2);
    let settings = [settings, tls_settings(folder.path(), id, "authority")].concat();
    let mut member = TestServer::member(folder, id, &settings).await;
    member.client = client(folder.path(), "authority");
    member
}

mod needs_openssl {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn three_hosts_form_a_cluster_over_tls_and_survive_the_loss_of_their_leader() {
        let folder = Arc::new(tempfile::tempdir().unwrap());
        authority(folder.path(), "authority");
        // The first host dies with its runtime, without notifying the others.
        let first = free_address();
        let leader_runtime = Runtime::new().unwrap();
        let settings = vec![listen(&first)];
        let data = Arc::clone(&folder);
        let leading =
            leader_runtime.spawn(async move { member(&data, "edge-1", settings).await }).await.unwrap();
        let mut members = Vec::new();
        for id in ["edge-2", "edge-3"] {
            let join = format!("cluster.join=[\"{first}\"]");
            members.push(member(&folder, id, vec![listen(&free_address()), join]).await);
        }
        let has_three_members =
            |status: &serde_json::Value| status["members"].as_array().is_some_and(|list| list.len() == 3);
        let leader = leading.wait_for_cluster(has_three_members).await["leader"].clone();
        assert_eq!(
            leader,
            leading.wait_for_cluster(has_three_members).await["member"],
            "the first host leads"
        );
        for member in &members {
            // Once `join` returns, the member counts towards majorities. Before that it may only be a learner.
            let coordinator = member.host.cluster.coordination().coordinator().await.unwrap();
            coordinator.join(&[first.as_str().into()], true).await.unwrap();
        }
        let (status, body) = members[0].cluster_put("/map/forwarded", json!({"value": 1})).await;
        assert_eq!(status, StatusCode::OK, "{body}");
        // Round trips are measured over streams, which negotiate another protocol.
        let orchestrator = members[0].host.placement.orchestrator();
        let is_measured =
            async || !orchestrator.view(true).await.unwrap().hosts["edge-3"].load.round_trips_ms.is_empty();
        Wait::new("a round trip of edge-3").every_ms(100).until(is_measured).await;
        leader_runtime.shutdown_background();
        members[0]
            .wait_for_cluster(|cluster_status| {
                cluster_status["quorum"] == true && cluster_status["leader"] != leader
            })
            .await;
        let (status, body) = members[0].cluster_put("/map/after", json!({"value": 2})).await;
        assert_eq!(status, StatusCode::OK, "{body}");
        for (key, value) in [("forwarded", 1), ("after", 2)] {
            assert_eq!(members[1].cluster_get(&format!("/map/{key}")).await.1["value"], value);
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn peer_without_a_trusted_certificate_is_rejected_and_the_member_keeps_serving() {
        let folder = tempfile::tempdir().unwrap();
        let address = free_address();
        let path = folder.path();
        let read = |name: &str| fs::read(folder.path().join(name)).unwrap();
        authority(path, "authority");
        authority(path, "other");
        signed_certificate(path, "authority", "peer", LOOPBACK_SAN, 2);
        signed_certificate(path, "other", "stranger", LOOPBACK_SAN, 2);
        // The untrusted peer trusts the member, so the rejection comes from the member.
        fs::write(path.join("both.pem"), [read("authority.pem"), read("other.pem")].concat()).unwrap();
        let _member = member(&folder, "edge-1", vec![listen(&address)]).await;

        let peer = dial(path, "peer", "authority");
        query_cluster_id(&peer, &address).await.unwrap();
        let refused = query_cluster_id(&dial(path, "stranger", "both"), &address).await.unwrap_err();
        assert_eq!(refused.code(), "peer.unreachable");
        assert!(refused.message().contains("received fatal alert: UnknownCA"), "{refused}");
        assert_eq!(query_cluster_id(&plain_dial(), &address).await.unwrap_err().code(), "peer.unreachable");
        let url = format!("https://{address}/hello");
        client(path, "authority").post(&url).send().await.unwrap_err();
        let identity = Identity::from_pem(&[read("peer.pem"), read("peer.key")].concat()).unwrap();
        let trusted = Certificate::from_pem(&read("authority.pem")).unwrap();
        let authenticated = Client::builder().tls_certs_only([trusted]).identity(identity).build().unwrap();
        authenticated.post(&url).send().await.unwrap();

        let by_name = address.replace("127.0.0.1", "localhost");
        let error = query_cluster_id(&peer, &by_name).await.unwrap_err();
        assert!(error.message().contains("not valid for name \"localhost\""), "{error}");
        query_cluster_id(&peer, &address).await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn silent_connections_hold_a_slot_until_the_timeout_and_do_not_block_peers() {
        let folder = tempfile::tempdir().unwrap();
        let address = free_address();
        authority(folder.path(), "authority");
        let _member = member(&folder, "edge-1", vec![listen(&address)]).await;
        let peer = dial(folder.path(), "edge-1", "authority");

        let started = Instant::now();
        let mut silent = Vec::new();
        for _ in 1..MAX_CONNECTIONS {
            silent.push(TcpStream::connect(&address).await.unwrap());
        }
        query_cluster_id(&peer, &address).await.unwrap();
        for _ in 0..2 {
            silent.push(TcpStream::connect(&address).await.unwrap());
        }
        drop(peer(address.as_str().into()).await.unwrap());
        assert!(started.elapsed() >= HANDSHAKE_TIMEOUT, "no slot was free before the timeout");
        for mut connection in silent {
            assert_eq!(
                connection.read(&mut [0]).await.unwrap(),
                0,
                "the member closes the silent connection"
            );
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn renewed_certificate_and_new_authority_are_reloaded_without_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let address = free_address();
        let path = folder.path();
        authority(path, "authority");
        let member = member(&folder, "edge-1", vec![listen(&address)]).await;
        signed_certificate(path, "authority", "old", LOOPBACK_SAN, 2);
        let old = dial(path, "old", "authority");
        let cluster = query_cluster_id(&old, &address).await.unwrap();
        let member_tls = member.host.identity.tls.as_ref().unwrap();

        signed_certificate(path, "authority", "edge-1", LOOPBACK_SAN, -1);
        assert_eq!(member_tls.reload().unwrap_err().code(), "tls.certificate");
        assert_eq!(
            query_cluster_id(&old, &address).await.unwrap(),
            cluster,
            "the old certificate stays in use"
        );
        authority(path, "authority");
        signed_certificate(path, "authority", "edge-1", LOOPBACK_SAN, 2);
        signed_certificate(path, "authority", "new", LOOPBACK_SAN, 2);
        assert!(member_tls.reload().unwrap());
        assert_eq!(query_cluster_id(&dial(path, "new", "authority"), &address).await.unwrap(), cluster);
        assert_eq!(query_cluster_id(&old, &address).await.unwrap_err().code(), "peer.unreachable");
    }
}
