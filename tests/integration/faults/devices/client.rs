//! A client of a device and of its hub, which remembers each result that the device has acknowledged.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use reqwest::{Method, RequestBuilder};
use serde_json::{Value as Json, json};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::scenario::{DEVICE, WAIT_TIMEOUT};
use crate::{
    faults::edge_data::scenario::{random_text, send, succeeds},
    http_client,
};

pub(super) const PIPELINE: &str = "reading";

/// Returns a pipeline whose output has the input `number`, and the input `note` under the name `label`.
pub(super) fn pipeline(label: &str) -> Json {
    json!({
        "name": PIPELINE,
        "sample_input": { "number": 0, "note": "" },
        "stages": [{
            "id": "copy",
            "component_type": "json_transform",
            "inputs": { "number": "$inputs.number", "note": "$inputs.note" },
            "config": { "mapping": { "number": "number", label: "note" } },
        }],
    })
}

/// Why the device has not acknowledged a run.
#[derive(Debug, PartialEq)]
pub(super) enum RunFailure {
    /// The status and the code of the problem.
    Rejected(u16, String),
    /// There was no response, so the run may have a result.
    InDoubt,
}

#[derive(Clone)]
pub(super) struct DeviceClient {
    http: reqwest::Client,
    device_url: String,
    hub_url: String,
    history: Arc<RunHistory>,
}

#[derive(Default)]
struct RunHistory {
    next_number: AtomicU64,
    /// The output of each run, by its id. As text, a million fit into memory.
    acknowledged: Mutex<HashMap<String, String>>,
    /// The numbers of the runs that got no response.
    in_doubt: Mutex<HashSet<u64>>,
}

fn canonical(output: &Json) -> String {
    let mut output = output.clone();
    output.sort_all_objects();
    output.to_string()
}

impl DeviceClient {
    pub(super) fn new(device_url: &str, hub_url: &str) -> Self {
        let http = http_client::with_timeout(WAIT_TIMEOUT);
        Self { http, device_url: device_url.into(), hub_url: hub_url.into(), history: Arc::default() }
    }

    pub(super) fn device(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}{path}", self.device_url))
    }

    pub(super) fn hub(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}{path}", self.hub_url))
    }

    pub(super) async fn device_get(&self, path: &str) -> Json {
        succeeds(self.device(Method::GET, path)).await
    }

    pub(super) async fn hub_get(&self, path: &str) -> Json {
        succeeds(self.hub(Method::GET, path)).await
    }

    /// Returns the status of the device, or null if it does not respond.
    pub(super) async fn status(&self) -> Json {
        match self.device(Method::GET, "/status").send().await {
            Ok(response) => response.json().await.unwrap_or_default(),
            Err(_) => Json::Null,
        }
    }

    /// Returns a number from the status of the device.
    pub(super) async fn count(&self, field: &str) -> usize {
        let status = self.device_get("/status").await;
        status[field].as_u64().unwrap_or_else(|| panic!("no `{field}` in {status}")) as usize
    }

    /// Returns what the hub shows of the device.
    pub(super) async fn summary(&self) -> Json {
        self.hub_get(&format!("/devices/{DEVICE}")).await
    }

    pub(super) async fn count_at_hub(&self) -> usize {
        self.summary().await["results"].as_u64().unwrap() as usize
    }

    /// Returns the value of an entry in the hub's replica, or null.
    pub(super) async fn entry_at_hub(&self, key: &str) -> Json {
        let listed = self.hub_get(&format!("/devices/{DEVICE}/entries")).await;
        let entry = listed["entries"].as_array().unwrap().iter().find(|entry| entry["key"] == key);
        entry.map_or(Json::Null, |entry| entry["value"].clone())
    }

    pub(super) fn count_acknowledged(&self) -> usize {
        self.history.acknowledged.lock().unwrap().len()
    }

    /// Runs the pipeline with a new number and a note that does not compress. Returns the device's response.
    pub(super) async fn try_run(&self, note_bytes: usize) -> Result<Json, RunFailure> {
        let number = self.history.next_number.fetch_add(1, Ordering::SeqCst);
        let note = if note_bytes == 0 { String::new() } else { random_text(number, note_bytes) };
        let request = self.device(Method::POST, &format!("/execute/{PIPELINE}"));
        let exchange = async {
            let response =
                request.json(&json!({ "inputs": { "number": number, "note": note } })).send().await?;
            Ok::<_, reqwest::Error>((response.status().as_u16(), response.json::<Json>().await?))
        };
        let Ok((status, run)) = exchange.await else {
            self.history.in_doubt.lock().unwrap().insert(number);
            return Err(RunFailure::InDoubt);
        };
        if status != 200 {
            return Err(RunFailure::Rejected(status, run["code"].as_str().unwrap_or_default().to_owned()));
        }
        assert!(run["status"] == "completed" && run["output"]["number"] == number, "{run}");
        assert!(run["output"].as_object().unwrap().values().any(|value| *value == note), "{run}");
        let id = run["run_id"].as_str().unwrap().to_owned();
        let earlier = self.history.acknowledged.lock().unwrap().insert(id, canonical(&run["output"]));
        assert_eq!(earlier, None, "two runs have the id {}", run["run_id"]);
        Ok(run)
    }

    /// Runs the pipeline `count` times in turn, and returns the ids of the runs.
    pub(super) async fn run(&self, count: usize, note_bytes: usize) -> Vec<String> {
        let mut ids = Vec::new();
        for _ in 0..count {
            ids.push(self.try_run(note_bytes).await.unwrap()["run_id"].as_str().unwrap().to_owned());
        }
        ids
    }

    /// Runs the pipeline again and again, until `stop` or the first failure.
    pub(super) fn spawn_runs(
        &self,
        note_bytes: usize,
        stop: &CancellationToken,
    ) -> JoinHandle<Option<RunFailure>> {
        let client = self.clone();
        let stop = stop.clone();
        tokio::spawn(async move {
            while !stop.is_cancelled() {
                if let Err(failure) = client.try_run(note_bytes).await {
                    return Some(failure);
                }
            }
            None
        })
    }

    /// Expects the hub to lack the results of these runs.
    pub(super) fn expect_dropped(&self, ids: &[String]) {
        let mut acknowledged = self.history.acknowledged.lock().unwrap();
        assert!(ids.iter().all(|id| acknowledged.remove(id).is_some()));
    }

    /// Asks the device to sync. Returns its report, or the reason for the failure.
    pub(super) async fn try_sync(&self) -> Result<Json, String> {
        let response = self.device(Method::POST, "/sync").send().await.map_err(|error| error.to_string())?;
        let report: Json = response.json().await.map_err(|error| error.to_string())?;
        if report["results"].is_object() && report["error"].is_null() {
            Ok(report)
        } else {
            Err(report.to_string())
        }
    }

    pub(super) fn spawn_sync(&self) -> JoinHandle<Result<Json, String>> {
        let client = self.clone();
        tokio::spawn(async move { client.try_sync().await })
    }

    pub(super) async fn sync(&self) -> Json {
        self.try_sync().await.unwrap()
    }

    /// Stores a draft at the hub. Returns the status and the body of the response.
    pub(super) async fn push(&self, document: &Json, base_version: u32) -> (u16, Json) {
        let draft = json!({ "document": document, "base_version": base_version });
        send(self.hub(Method::PUT, &format!("/hub/pipelines/{PIPELINE}")).json(&draft)).await
    }

    /// Stores, tests and publishes `version` at the hub, and assigns it to all devices.
    pub(super) async fn publish(&self, document: &Json, version: u32) {
        let (status, body) = self.push(document, version - 1).await;
        assert!(status < 300, "{body}");
        let request = |method, action| self.hub(method, &format!("/hub/pipelines/{PIPELINE}/{action}"));
        for action in ["test", "publish"] {
            succeeds(request(Method::POST, action).json(&json!({ "version": version }))).await;
        }
        succeeds(request(Method::PUT, "assignment").json(&json!({ "all": true }))).await;
    }

    /// Syncs, and asserts that the hub has each acknowledged result once and unchanged. Any other result there must be
    /// the only one of a run that got no response.
    pub(super) async fn check_exactly_once(&self) {
        self.sync().await;
        let mut missing = self.history.acknowledged.lock().unwrap().clone();
        let mut in_doubt = self.history.in_doubt.lock().unwrap().clone();
        assert!(!missing.is_empty(), "the device has acknowledged no result");
        let mut listed = 0;
        let mut before = String::new();
        loop {
            let page = self.hub_get(&format!("/devices/{DEVICE}/results?limit=10000{before}")).await;
            for result in page["results"].as_array().unwrap() {
                listed += 1;
                match missing.remove(result["id"].as_str().unwrap()) {
                    Some(output) => assert_eq!(canonical(&result["output"]), output, "{}", result["id"]),
                    None => {
                        let number = result["output"]["number"].as_u64();
                        assert!(
                            number.is_some_and(|number| in_doubt.remove(&number)),
                            "doubled or unknown: {result}"
                        );
                    }
                }
            }
            let Some(next) = page["next"].as_u64() else { break };
            before = format!("&before={next}");
        }
        let examples: Vec<_> = missing.keys().take(5).collect();
        assert!(missing.is_empty(), "the hub lacks {} results, such as {examples:?}", missing.len());
        assert_eq!(self.count_at_hub().await, listed, "the hub's count is that of its list");
    }
}
