//! Monitoring of a host: machine and run metrics, alerts, webhook delivery, and persistence across restarts.

use std::sync::{Arc, Mutex};

use axum::{
    Json as Content, Router,
    extract::State,
    http::{HeaderMap, StatusCode as Answer},
    routing::post,
};
use kailash_edge::monitor::Measurement;
use kailash_test_support::wait::Wait;
use reqwest::StatusCode;
use serde_json::{Value as Json, json};

use crate::{
    testing::{TestServer, inputs, wait_until},
    tests::serve::metrics::{metrics, value},
};

/// Records a latency of a machine, as a node would.
fn record_latency(server: &TestServer, machine: &str, seconds: f64) {
    let measured = Measurement { edge_node: machine, metric: "latency", tags: &[], value: seconds, at: None };
    server.host.monitoring.with(|monitor, now| monitor.record_metric(now, &measured)).unwrap();
}

async fn get(server: &TestServer, path: &str) -> Json {
    let (status, response) = server.get(path).await;
    assert_eq!(status, StatusCode::OK, "{response}");
    response
}

/// Returns the active critical alert for the machine `press`.
async fn alert(server: &TestServer) -> Json {
    let response = get(server, "/monitor/alerts?active=true&severity=critical").await;
    let alerts = response["alerts"].as_array().unwrap();
    alerts.iter().find(|alert| alert["edge_node"] == "press").cloned().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn machine_and_run_metrics_are_recorded_and_survive_a_restart() {
    let server = TestServer::with(&["monitor.every_s=1"]).await;
    let (status, response) = server.post("/workflows/count/execute", &inputs(1)).await;
    assert_eq!(status, StatusCode::OK, "{response}");
    record_latency(&server, "press", 3.0);
    // CPU usage is available after the second sample.
    let scrape = async || metrics(&server).await;
    let text = Wait::new("CPU usage").value(scrape, |text| text.contains("kailash_host_cpu_usage ")).await;
    let used = value(&text, "kailash_host_memory_usage");
    assert!(used > 0.0 && used <= 1.0, "{text}");
    assert!(value(&text, "kailash_monitor_series") >= 4.0, "{text}");
    assert!(value(&text, r#"kailash_alerts_active{severity="critical"}"#) >= 1.0, "{text}");
    let summary = get(&server, "/monitor").await;
    assert_eq!((&summary["monitoring_active"], &summary["total_nodes"]), (&json!(true), &json!(2)));

    let server = server.restarted(&["monitor.every_s=1"]).await;
    let response = get(&server, "/monitor/metrics?metric=run_duration&minutes=10").await;
    assert_eq!(response["metrics"][0]["tags"], json!({ "workflow": "count" }), "{response}");
    let response = get(&server, "/monitor/metrics?metric=latency&minutes=10").await;
    let samples: Vec<_> = response["metrics"].as_array().unwrap().iter().collect();
    assert_eq!(samples.len(), 1, "{samples:?}");
    assert_eq!((&samples[0]["edge_node"], &samples[0]["value"]), (&json!("press"), &json!(3.0)));
    assert!(
        samples[0]["timestamp"].as_str().is_some_and(|timestamp| timestamp.ends_with('Z')),
        "{samples:?}"
    );
    let health = get(&server, "/monitor/health?edge=press").await;
    assert!(health["issues"][0].as_str().is_some_and(|issue| issue.contains("3.000 s")), "{health}");
    let local = get(&server, "/monitor/health").await;
    assert_eq!(local["edge_node"], "local");
    let analytics = get(&server, "/monitor/analytics?edge=press").await;
    assert_eq!(analytics["metrics_summary"]["latency"]["count"], 1, "{analytics}");

    let alert = alert(&server).await;
    let path = format!("/monitor/alerts/{}/acknowledge", alert["alert_id"]);
    let (status, response) = server.post(&path, &json!({})).await;
    assert_eq!((status, response["acknowledged"].is_string()), (StatusCode::OK, true), "{response}");
    record_latency(&server, "press", 0.1);
    let (status, response) = server.post(&path, &json!({})).await;
    assert_eq!((status, &response["code"]), (StatusCode::CONFLICT, &json!("alert.over")));
    let (status, response) = server.post("/monitor/alerts/999999/acknowledge", &json!({})).await;
    assert_eq!((status, &response["code"]), (StatusCode::NOT_FOUND, &json!("alert.unknown")));
}

#[tokio::test(flavor = "multi_thread")]
async fn out_of_range_queries_are_rejected_with_the_parameter_name() {
    let server = TestServer::with(&["monitor.every_s=0"]).await;
    let long = format!("health?edge={}", "x".repeat(1025));
    for (path, location) in [
        ("metrics?minutes=0", Some("minutes")),
        ("metrics?step_s=86401", Some("step_s")),
        ("metrics?limit=10001", Some("limit")),
        ("alerts?limit=0", Some("limit")),
        ("alerts?severity=bad", None),
        (long.as_str(), Some("edge")),
    ] {
        let (status, response) = server.get(&format!("/monitor/{path}")).await;
        assert_eq!(
            (status, response["place"].as_str()),
            (StatusCode::UNPROCESSABLE_ENTITY, location),
            "{response}"
        );
    }
    assert_eq!(get(&server, "/monitor").await["monitoring_active"], false);
}

/// The payloads that a webhook has received, and the statuses that it returns in order. After those it returns 200.
#[derive(Clone, Default)]
struct WebhookReceiver(Arc<Mutex<(Vec<Json>, Vec<Answer>)>>);

impl WebhookReceiver {
    /// Starts the receiver and returns its URL.
    async fn open(&self) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new().route("/alerts", post(Self::receive)).with_state(self.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        format!("http://{address}/alerts")
    }

    async fn receive(
        State(hook): State<Self>,
        headers: HeaderMap,
        Content(mut sent): Content<Json>,
    ) -> Answer {
        sent["token"] = headers["authorization"].to_str().unwrap().into();
        let (received, statuses) = &mut *hook.0.lock().unwrap();
        received.push(sent);
        if statuses.is_empty() { Answer::OK } else { statuses.remove(0) }
    }

    fn sent(&self) -> Vec<Json> {
        self.0.lock().unwrap().0.clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_receives_alerts_in_order_until_it_accepts_or_rejects_them() {
    let hook = WebhookReceiver::default();
    hook.0.lock().unwrap().1 = vec![Answer::SERVICE_UNAVAILABLE, Answer::OK, Answer::BAD_REQUEST];
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(token.path(), "hunter2\n").unwrap();
    let webhook = format!("monitor.webhook={}", hook.open().await);
    let secret = format!("monitor.webhook_token=file:{}", token.path().display());
    let settings = ["monitor.every_s=0", webhook.as_str(), secret.as_str()];
    let server = TestServer::with(&settings).await;
    record_latency(&server, "press", 3.0);
    record_latency(&server, "press", 0.1);
    wait_until(|| hook.sent().len() == 3).await;
    let pending = || server.host.monitoring.with(|monitor, _| monitor.alert_store().outbox().waiting().len());
    wait_until(|| pending() == 0).await;
    let server = server.restarted(&settings).await;
    // A rejected notification is not sent again.
    record_latency(&server, "oven", 1.5);
    wait_until(|| hook.sent().len() == 4).await;
    let sent = hook.sent();
    let events: Vec<_> = sent.iter().map(|sent| sent["event"].as_str().unwrap()).collect();
    assert_eq!(events, ["raised", "raised", "resolved", "raised"]);
    let numbers: Vec<_> = sent.iter().map(|sent| sent["sequence"].as_u64().unwrap()).collect();
    assert!(
        numbers[0] == numbers[1] && numbers[1..].is_sorted_by(|previous, next| previous < next),
        "{numbers:?}"
    );
    assert_eq!(
        (&sent[3]["alert"]["edge_node"], &sent[3]["alert"]["severity"]),
        (&json!("oven"), &json!("error"))
    );
    assert_eq!(
        (&sent[0]["host"], &sent[0]["token"]),
        (&json!(server.host.identity.id), &json!("Bearer hunter2"))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rotated_token_is_used_and_a_401_loses_no_notification() {
    let hook = WebhookReceiver::default();
    hook.0.lock().unwrap().1 = vec![Answer::UNAUTHORIZED];
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(token.path(), "old").unwrap();
    let webhook = format!("monitor.webhook={}", hook.open().await);
    let secret = format!("monitor.webhook_token=file:{}", token.path().display());
    let server = TestServer::with(&["monitor.every_s=0", webhook.as_str(), secret.as_str()]).await;
    std::fs::write(token.path(), "new").unwrap();
    record_latency(&server, "press", 3.0);
    wait_until(|| hook.sent().len() == 2).await;
    let sent = hook.sent();
    assert!(sent.iter().all(|sent| sent["token"] == "Bearer new"), "{sent:?}");
    assert_eq!(sent[0]["sequence"], sent[1]["sequence"], "the same notification is sent again");
}
