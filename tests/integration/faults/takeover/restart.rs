//! Requests about a run whose host has restarted and has not read the journals yet.

use std::time::Duration;

use serde_json::{Value as Json, json};
use tokio::{
    net::TcpListener,
    time::{Instant, sleep},
};

use super::TAKEOVER_TIMEOUT;
use crate::{
    faults::harness::{Launcher, LinkFault, TestCluster},
    http_client,
};

/// Repeats a `POST` while the response is 503.
async fn post(url: &str, body: &Json) -> (u16, String) {
    let started = Instant::now();
    loop {
        let response = http_client::new().post(url).json(body).send().await.unwrap();
        let status = response.status().as_u16();
        let text = response.text().await.unwrap();
        if status != 503 || started.elapsed() > TAKEOVER_TIMEOUT {
            return (status, text);
        }
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn signal_and_cancel_reach_a_run_whose_host_has_just_restarted() {
    let mut cluster = TestCluster::with(3, |_| Launcher::default(), &["journal.place=cluster"]).await;
    let leader = cluster.leader().await;
    let driver = (leader + 1) % 3;
    let url = cluster.hosts[(leader + 2) % 3].url.clone();
    // It never responds, so the runs stay with their host.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let request = json!({"url": format!("http://{}", silent.local_addr().unwrap()), "method": "GET", "idempotent": true});
    let execute = json!({"mode": "async", "workflow": {"name": "waits", "nodes": {
        "wait": {"type": "SignalWait", "config": {"signal_name": "go"}},
        "slow": {"type": "HTTPRequest", "config": request},
    }}});
    let mut runs = Vec::new();
    for _ in 0..2 {
        let (status, text) = post(&format!("{}/execute", cluster.hosts[driver].url), &execute).await;
        assert_eq!(status, 202, "{text}");
        let run: Json = serde_json::from_str(&text).unwrap();
        runs.push(format!("{url}/runs/{}", run["run_id"].as_str().unwrap()));
    }
    cluster.hosts[driver].kill().await;
    // Without the leader it does not learn which entries of its log are committed.
    cluster.links.set(LinkFault::CUT, [(driver, leader), (leader, driver)]);
    cluster.start(driver);
    cluster.hosts[driver].wait_for_status("its start", |_| true).await;
    let signal = format!("{}/signal", runs[0]);
    let cancel = format!("{}/cancel", runs[1]);
    let go = json!({"name": "go"});
    let nothing = Json::Null;
    let heal = async {
        sleep(Duration::from_millis(500)).await;
        cluster.links.heal()
    };
    let (signalled, cancelled, blocked_bytes) =
        tokio::join!(post(&signal, &go), post(&cancel, &nothing), heal);
    assert!(blocked_bytes > 0, "the host was cut off from the leader");
    assert_eq!((signalled.0, cancelled.0), (204, 200), "{signalled:?} {cancelled:?}");
}
