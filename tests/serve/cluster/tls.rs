//! TLS between the members of a cluster, and what strangers get there.

use std::{
    fs,
    path::Path,
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use kailash::host::{Tls, config::Layers};
use kailash_edge::coordination::net::{ClusterId, ClusterKey, Dial, LocalIdentity, Peers, plain_dial};
use reqwest::{Certificate, Client, Identity, StatusCode};
use serde_json::json;
use tempfile::TempDir;
use tokio::{io::AsyncReadExt, net::TcpStream, runtime::Runtime};

use super::{Member, free_address, listen};
use crate::certificates::{authority, certificate, client};

/// What certificates must call hosts on loopback.
const HERE: &str = "IP:127.0.0.1";

/// How many connections a member takes at a time, and how long each may take to begin TLS.
const PLACES: usize = 256;
const GREETING: Duration = Duration::from_secs(2);

/// The settings of a host that shows the certificate `own` and speaks to whom `authority` has signed one for.
fn tls(folder: &Path, own: &str, authority: &str) -> Vec<String> {
    let file = |name: &str, kind: &str| folder.join(name).with_extension(kind).display().to_string();
    vec![
        format!("identity.tls.certificates={}", file(own, "pem")),
        format!("identity.tls.key={}", file(own, "key")),
        format!("cluster.tls.authority={}", file(authority, "pem")),
    ]
}

/// How such a host connects to its peers.
fn dial(folder: &Path, own: &str, authority: &str) -> Dial {
    let settings = tls(folder, own, authority);
    let config = Layers::new().settings(settings.iter().map(String::as_str)).unwrap().config().unwrap();
    Tls::open(&config).unwrap().unwrap().peers().unwrap().dial()
}

/// Asks the member at `address` for its cluster, as a peer that knows the token.
async fn ask(dial: &Dial, address: &str) -> kailash::Result<ClusterId> {
    let local = LocalIdentity { cluster: None, member: 7, host: "peer".into(), key: ClusterKey::of("") };
    Peers::new(local, dial.clone()).at(&address.into()).cluster().await
}

/// A member with a certificate of its own from `authority`.
async fn member(folder: &TempDir, id: &str, settings: Vec<String>) -> Member {
    certificate(folder.path(), "authority", id, HERE, 2);
    let settings = [settings, tls(folder.path(), id, "authority")].concat();
    let member = Member::start(folder, id, &settings).await;
    Member { client: client(folder.path(), "authority"), ..member }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_hosts_are_one_cluster_over_tls_and_survive_the_end_of_their_leader() {
    let folder = Arc::new(tempfile::tempdir().unwrap());
    authority(folder.path(), "authority");
    // The first one ends with its executor, without a word to the others.
    let (first, alone) = (free_address(), Runtime::new().unwrap());
    let (settings, data) = (vec![listen(&first)], Arc::clone(&folder));
    let leading = alone.spawn(async move { member(&data, "edge-1", settings).await }).await.unwrap();
    let mut members = Vec::new();
    for id in ["edge-2", "edge-3"] {
        let join = format!("cluster.join=[\"{first}\"]");
        members.push(member(&folder, id, vec![listen(&free_address()), join]).await);
    }
    let whole = |told: &serde_json::Value| told["members"].as_array().is_some_and(|all| all.len() == 3);
    let leader = leading.status(whole).await["leader"].clone();
    assert_eq!(leader, leading.status(whole).await["member"], "the first one leads");
    for member in &members {
        // Whoever is answered counts in majorities from then on; before that it may only learn.
        let coordinator = member.host.as_ref().unwrap().cluster.coordination().coordinator().await.unwrap();
        coordinator.join(&[first.as_str().into()], true).await.unwrap();
    }
    let (status, told) = members[0].put("/map/forwarded", json!({"value": 1})).await;
    assert_eq!(status, StatusCode::OK, "{told}");
    alone.shutdown_background();
    members[0].status(|told| told["quorum"] == true && told["leader"] != leader).await;
    let (status, told) = members[0].put("/map/after", json!({"value": 2})).await;
    assert_eq!(status, StatusCode::OK, "{told}");
    for (key, value) in [("forwarded", 1), ("after", 2)] {
        assert_eq!(members[1].get(&format!("/map/{key}")).await.1["value"], value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_shows_no_certificate_of_the_authority_gets_nothing_and_the_member_goes_on() {
    let (folder, address) = (tempfile::tempdir().unwrap(), free_address());
    let (path, read) = (folder.path(), |name: &str| fs::read(folder.path().join(name)).unwrap());
    authority(path, "authority");
    authority(path, "other");
    certificate(path, "authority", "peer", HERE, 2);
    certificate(path, "other", "stranger", HERE, 2);
    // It trusts the member: it is the member that refuses.
    fs::write(path.join("both.pem"), [read("authority.pem"), read("other.pem")].concat()).unwrap();
    let _member = member(&folder, "edge-1", vec![listen(&address)]).await;

    let peer = dial(path, "peer", "authority");
    ask(&peer, &address).await.unwrap();
    let refused = ask(&dial(path, "stranger", "both"), &address).await.unwrap_err();
    assert_eq!(refused.code(), "peer.unreachable");
    assert!(refused.message().contains("received fatal alert: UnknownCA"), "{refused}");
    assert_eq!(ask(&plain_dial(), &address).await.unwrap_err().code(), "peer.unreachable");
    let url = format!("https://{address}/hello");
    client(path, "authority").post(&url).send().await.unwrap_err();
    let shown = Identity::from_pem(&[read("peer.pem"), read("peer.key")].concat()).unwrap();
    let trusted = Certificate::from_pem(&read("authority.pem")).unwrap();
    let known = Client::builder().tls_certs_only([trusted]).identity(shown).build().unwrap();
    known.post(&url).send().await.unwrap();

    let by_name = address.replace("127.0.0.1", "localhost");
    let error = ask(&peer, &by_name).await.unwrap_err();
    assert!(error.message().contains("not valid for name \"localhost\""), "{error}");
    ask(&peer, &address).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn who_connects_and_says_nothing_takes_a_place_for_a_while_and_holds_up_nobody() {
    let (folder, address) = (tempfile::tempdir().unwrap(), free_address());
    authority(folder.path(), "authority");
    let _member = member(&folder, "edge-1", vec![listen(&address)]).await;
    let peer = dial(folder.path(), "edge-1", "authority");

    let (began, mut silent) = (Instant::now(), Vec::new());
    for _ in 1..PLACES {
        silent.push(TcpStream::connect(&address).await.unwrap());
    }
    ask(&peer, &address).await.unwrap();
    for _ in 0..2 {
        silent.push(TcpStream::connect(&address).await.unwrap());
    }
    drop(peer(address.as_str().into()).await.unwrap());
    assert!(began.elapsed() >= GREETING, "there was no place before");
    for mut stranger in silent {
        assert_eq!(stranger.read(&mut [0]).await.unwrap(), 0, "it is let go");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewed_certificate_and_another_authority_are_taken_without_a_restart() {
    let (folder, address) = (tempfile::tempdir().unwrap(), free_address());
    let path = folder.path();
    authority(path, "authority");
    let member = member(&folder, "edge-1", vec![listen(&address)]).await;
    certificate(path, "authority", "old", HERE, 2);
    let old = dial(path, "old", "authority");
    let cluster = ask(&old, &address).await.unwrap();
    let own = member.host.as_ref().unwrap().identity.tls.as_ref().unwrap();

    certificate(path, "authority", "edge-1", HERE, -1);
    assert_eq!(own.reload().unwrap_err().code(), "tls.certificate");
    assert_eq!(ask(&old, &address).await.unwrap(), cluster, "the old one stays");
    authority(path, "authority");
    certificate(path, "authority", "edge-1", HERE, 2);
    certificate(path, "authority", "new", HERE, 2);
    assert!(own.reload().unwrap());
    assert_eq!(ask(&dial(path, "new", "authority"), &address).await.unwrap(), cluster);
    assert_eq!(ask(&old, &address).await.unwrap_err().code(), "peer.unreachable");
}

#[test]
fn a_certificate_that_peers_would_refuse_is_refused_before_anything_begins() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    authority(path, "authority");
    authority(path, "other");
    certificate(path, "authority", "good", HERE, 2);
    certificate(path, "authority", "expired", HERE, -1);
    certificate(path, "authority", "elsewhere", "DNS:edge-2,IP:10.0.0.2", 2);
    let check = |own: &str, authority: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
        command.args(["serve", "--check", "--set", "cluster.listen=127.0.0.1:8471"]);
        command.args(tls(path, own, authority).iter().flat_map(|setting| ["--set", setting]));
        let output = command.output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    let (status, findings) = check("good", "authority");
    assert!(status == Some(0) && !findings.contains("warning"), "{findings}");
    for (own, authority, code, place, hint) in [
        ("expired", "authority", "tls.certificate", "identity.tls.certificates", "renew it"),
        ("elsewhere", "authority", "tls.certificate", "identity.tls.certificates", "it must name the host"),
        ("good", "other", "tls.certificate", "identity.tls.certificates", "must have signed it"),
        ("good", "missing", "io.not_found", "cluster.tls.authority", "a relative path begins"),
        ("missing", "authority", "io.not_found", "identity.tls.certificates", "a relative path begins"),
    ] {
        let (status, told) = check(own, authority);
        assert_eq!(status, Some(2), "{told}");
        for part in [code, place, hint] {
            assert!(told.contains(part), "{part} is missing in\n{told}");
        }
    }
}
