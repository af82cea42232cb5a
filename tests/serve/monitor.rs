//! What the host knows of its machine, its runs and what is wrong; who is told; and what is left of it after a restart.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{
    Json as Content, Router,
    extract::State,
    http::{HeaderMap, StatusCode as Answer},
    routing::post,
};
use kailash_edge::monitor::Measurement;
use reqwest::StatusCode;
use serde_json::{Value as Json, json};

use crate::{
    metrics::{metrics, value},
    support::{Served, inputs, until},
};

/// Records how long a machine takes, as a node would.
fn took(served: &Served, machine: &str, seconds: f64) {
    let measured = Measurement { edge_node: machine, metric: "latency", tags: &[], value: seconds, at: None };
    served.host.monitoring.with(|monitor, now| monitor.record_metric(now, &measured)).unwrap();
}

async fn get(served: &Served, path: &str) -> Json {
    let (status, told) = served.get(path).await;
    assert_eq!(status, StatusCode::OK, "{told}");
    told
}

/// The alert about the press.
async fn alert(served: &Served) -> Json {
    let told = get(served, "/monitor/alerts?active=true&severity=critical").await;
    let alerts = told["alerts"].as_array().unwrap();
    alerts.iter().find(|alert| alert["edge_node"] == "press").cloned().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn machine_and_runs_are_watched_and_what_was_seen_is_there_after_a_restart() {
    let served = Served::with(&["monitor.every_s=1"]).await;
    let (status, told) = served.post("/workflows/count/execute", &inputs(1)).await;
    assert_eq!(status, StatusCode::OK, "{told}");
    took(&served, "press", 3.0);
    // The second look tells how busy the machine is.
    let text = loop {
        let text = metrics(&served).await;
        if text.contains("kailash_host_cpu_usage ") {
            break text;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    let used = value(&text, "kailash_host_memory_usage");
    assert!(used > 0.0 && used <= 1.0, "{text}");
    assert!(value(&text, "kailash_monitor_series") >= 4.0, "{text}");
    assert!(value(&text, r#"kailash_alerts_active{severity="critical"}"#) >= 1.0, "{text}");
    let summary = get(&served, "/monitor").await;
    assert_eq!((&summary["monitoring_active"], &summary["total_nodes"]), (&json!(true), &json!(2)));

    let served = served.restarted(&["monitor.every_s=1"]).await;
    let told = get(&served, "/monitor/metrics?metric=run_duration&minutes=10").await;
    assert_eq!(told["metrics"][0]["tags"], json!({ "workflow": "count" }), "{told}");
    let told = get(&served, "/monitor/metrics?metric=latency&minutes=10").await;
    let told: Vec<_> = told["metrics"].as_array().unwrap().iter().collect();
    assert_eq!(told.len(), 1, "{told:?}");
    assert_eq!((&told[0]["edge_node"], &told[0]["value"]), (&json!("press"), &json!(3.0)));
    assert!(told[0]["timestamp"].as_str().is_some_and(|at| at.ends_with('Z')), "{told:?}");
    let health = get(&served, "/monitor/health?edge=press").await;
    assert!(health["issues"][0].as_str().is_some_and(|issue| issue.contains("3.000 s")), "{health}");
    let own = get(&served, "/monitor/health").await;
    assert_eq!(own["edge_node"], "local");
    let analytics = get(&served, "/monitor/analytics?edge=press").await;
    assert_eq!(analytics["metrics_summary"]["latency"]["count"], 1, "{analytics}");

    let alert = alert(&served).await;
    let path = format!("/monitor/alerts/{}/acknowledge", alert["alert_id"]);
    let (status, told) = served.post(&path, &json!({})).await;
    assert_eq!((status, told["acknowledged"].is_string()), (StatusCode::OK, true), "{told}");
    took(&served, "press", 0.1);
    let (status, told) = served.post(&path, &json!({})).await;
    assert_eq!((status, &told["code"]), (StatusCode::CONFLICT, &json!("alert.over")));
    let (status, told) = served.post("/monitor/alerts/999999/acknowledge", &json!({})).await;
    assert_eq!((status, &told["code"]), (StatusCode::NOT_FOUND, &json!("alert.unknown")));
}

#[tokio::test(flavor = "multi_thread")]
async fn questions_beyond_their_bounds_are_refused_with_their_place() {
    let served = Served::with(&["monitor.every_s=0"]).await;
    let long = format!("health?edge={}", "x".repeat(1025));
    for (path, place) in [
        ("metrics?minutes=0", Some("minutes")),
        ("metrics?step_s=86401", Some("step_s")),
        ("metrics?limit=10001", Some("limit")),
        ("alerts?limit=0", Some("limit")),
        ("alerts?severity=bad", None),
        (long.as_str(), Some("edge")),
    ] {
        let (status, told) = served.get(&format!("/monitor/{path}")).await;
        assert_eq!((status, told["place"].as_str()), (StatusCode::UNPROCESSABLE_ENTITY, place), "{told}");
    }
    assert_eq!(get(&served, "/monitor").await["monitoring_active"], false);
}

/// What a webhook was sent, and how it answers: in this order, then with 200.
#[derive(Clone, Default)]
struct Hook(Arc<Mutex<(Vec<Json>, Vec<Answer>)>>);

impl Hook {
    /// Its address.
    async fn open(&self) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new().route("/alerts", post(Self::take)).with_state(self.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        format!("http://{address}/alerts")
    }

    async fn take(State(hook): State<Self>, headers: HeaderMap, Content(mut sent): Content<Json>) -> Answer {
        sent["token"] = headers["authorization"].to_str().unwrap().into();
        let (all, answers) = &mut *hook.0.lock().unwrap();
        all.push(sent);
        if answers.is_empty() { Answer::OK } else { answers.remove(0) }
    }

    fn sent(&self) -> Vec<Json> {
        self.0.lock().unwrap().0.clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_hears_of_alerts_in_order_until_it_has_taken_or_refused_them() {
    let hook = Hook::default();
    hook.0.lock().unwrap().1 = vec![Answer::SERVICE_UNAVAILABLE, Answer::OK, Answer::BAD_REQUEST];
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(token.path(), "hunter2\n").unwrap();
    let webhook = format!("monitor.webhook={}", hook.open().await);
    let secret = format!("monitor.webhook_token=file:{}", token.path().display());
    let settings = ["monitor.every_s=0", webhook.as_str(), secret.as_str()];
    let served = Served::with(&settings).await;
    took(&served, "press", 3.0);
    took(&served, "press", 0.1);
    until(|| hook.sent().len() == 3).await;
    let waits = || served.host.monitoring.with(|monitor, _| monitor.alert_store().outbox().waiting().len());
    until(|| waits() == 0).await;
    let served = served.restarted(&settings).await;
    // What was refused does not come again.
    took(&served, "oven", 1.5);
    until(|| hook.sent().len() == 4).await;
    let sent = hook.sent();
    let events: Vec<_> = sent.iter().map(|sent| sent["event"].as_str().unwrap()).collect();
    assert_eq!(events, ["raised", "raised", "resolved", "raised"]);
    let numbers: Vec<_> = sent.iter().map(|sent| sent["sequence"].as_u64().unwrap()).collect();
    assert!(numbers[0] == numbers[1] && numbers[1..].is_sorted_by(|one, other| one < other), "{numbers:?}");
    assert_eq!(
        (&sent[3]["alert"]["edge_node"], &sent[3]["alert"]["severity"]),
        (&json!("oven"), &json!("error"))
    );
    assert_eq!(
        (&sent[0]["host"], &sent[0]["token"]),
        (&json!(served.host.identity.id), &json!("Bearer hunter2"))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_token_is_shown_and_a_refused_one_loses_no_notice() {
    let hook = Hook::default();
    hook.0.lock().unwrap().1 = vec![Answer::UNAUTHORIZED];
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(token.path(), "old").unwrap();
    let webhook = format!("monitor.webhook={}", hook.open().await);
    let secret = format!("monitor.webhook_token=file:{}", token.path().display());
    let served = Served::with(&["monitor.every_s=0", webhook.as_str(), secret.as_str()]).await;
    std::fs::write(token.path(), "new").unwrap();
    took(&served, "press", 3.0);
    until(|| hook.sent().len() == 2).await;
    let sent = hook.sent();
    assert!(sent.iter().all(|sent| sent["token"] == "Bearer new"), "{sent:?}");
    assert_eq!(sent[0]["sequence"], sent[1]["sequence"], "it is the same notice");
}
