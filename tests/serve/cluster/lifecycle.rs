//! Where hosts stand in their lives, as the others see it.

use std::{
    process::{Child, Command, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};

use kailash::host::Host;
use serde_json::{Value as Json, json};

use super::{Member, free_address, listen, stop, three};

impl Member {
    /// Its host, when it takes no more runs and answers nobody.
    async fn at_rest(self) -> Arc<Host> {
        self.stop.cancel();
        let host = self.host.unwrap();
        host.shutdown().await;
        host
    }
}

/// Whether the cluster tells that `host` stands at `state`.
fn stands<'h>(host: &'h str, state: &'h str) -> impl Fn(&Json) -> bool + 'h {
    move |told| {
        let members = told["members"].as_array().unwrap();
        members.iter().any(|member| member["host"] == host && member["lifecycle"] == state)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_is_stopped_drains_and_ends_in_sight_of_the_others() {
    let data = tempfile::tempdir().unwrap();
    let mut members = three(&data).await;
    for host in ["edge-1", "edge-2", "edge-3"] {
        members[1].status(stands(host, "active")).await;
    }
    let host = members.remove(2).at_rest().await;
    members[0].status(stands("edge-3", "draining")).await;
    stop(host).await;
    members[0].status(stands("edge-3", "terminated")).await;
    let again = Member::start(&data, "edge-3", &[listen(&free_address())]).await;
    members[0].status(stands("edge-3", "active")).await;
    drop(again);
}

/// Waits until the monitor of the host that leads has an alert about `host`, or none any more, and gives it.
async fn alert(members: &[Member], host: &str, is_expected: bool) -> Json {
    let began = Instant::now();
    loop {
        for member in members {
            if member.get("").await.1["role"] != "leader" {
                continue;
            }
            let path = format!("{}/monitor/alerts?active=true&severity=critical", member.http);
            let told: Json = member.client.get(path).send().await.unwrap().json().await.unwrap();
            let alerts = told["alerts"].as_array().unwrap();
            let alert = alerts.iter().find(|alert| alert["edge_node"] == host);
            if alert.is_some() == is_expected {
                return alert.cloned().unwrap_or_default();
            }
        }
        assert!(began.elapsed().as_secs() < 30, "an alert about {host} is expected: {is_expected}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_host_that_leads_has_an_alert_about_one_that_is_gone_until_it_is_back() {
    let data = tempfile::tempdir().unwrap();
    let mut members = three(&data).await;
    members[1].status(stands("edge-3", "active")).await;
    alert(&members, "edge-3", false).await;
    stop(members.remove(2).at_rest().await).await;
    let told = alert(&members, "edge-3", true).await;
    assert_eq!((&told["metric_type"], &told["current_value"]), (&json!("availability"), &json!(0.0)));
    members.push(Member::start(&data, "edge-3", &[listen(&free_address())]).await);
    alert(&members, "edge-3", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_a_host_stops_and_starts_without_waiting_for_one() {
    let data = tempfile::tempdir().unwrap();
    let first = free_address();
    let member = Member::start(&data, "edge-1", &[listen(&first)]).await;
    let join = format!("cluster.join=[\"{first}\"]");
    let other = Member::start(&data, "edge-2", &[listen(&free_address()), join]).await;
    member.status(stands("edge-2", "active")).await;
    stop(other.at_rest().await).await;
    member.status(|told| told["quorum"] == false).await;
    let began = Instant::now();
    stop(member.at_rest().await).await;
    let again = Member::start(&data, "edge-1", &[listen(&first)]).await;
    let took = began.elapsed();
    assert!(took < Duration::from_secs(4), "somebody waited for a majority: {took:?}");
    assert!(stands("edge-1", "active")(&again.status(|_| true).await));
}

/// A host in a process of its own, which ends with this.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_is_killed_is_gone_once_it_was_not_heard_for_its_time() {
    let data = tempfile::tempdir().unwrap();
    let first = free_address();
    let member = Member::start(&data, "edge-1", &[listen(&first)]).await;
    let settings = ["identity.id=edge-2", "cluster.listen=127.0.0.1:0", "cluster.voter=false"];
    let mut serve = Command::new(env!("CARGO_BIN_EXE_kailash"));
    serve.args(["serve", "--listen", "127.0.0.1:0", "--data"]).arg(data.path().join("edge-2"));
    serve.args(settings.iter().flat_map(|setting| ["--set", setting]));
    serve.args(["--set", &format!("cluster.join=[\"{first}\"]")]);
    let killed = Process(serve.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    member.status(stands("edge-2", "active")).await;
    drop(killed);
    assert!(stands("edge-2", "active")(&member.status(|_| true).await), "nobody can know it yet");
    member.status(stands("edge-2", "gone")).await;
}
