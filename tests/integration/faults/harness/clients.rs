//! Clients that read and write entries through all hosts and record a history for the linearizability check.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use kailash::Value;
use kailash_edge::{
    coordination::state::Expect,
    testing::linearizability::{History, MapRequest, MapResponse, Verdict, VersionedEntry, check},
};
use kailash_test_support::{
    http_client,
    wait::{Wait, wait_until},
};
use rand::RngExt;
use reqwest::{Client as Http, StatusCode};
use serde_json::{Value as Json, json};
use tokio::{task::JoinSet, time::Instant};

/// Timeout of a request, after which its outcome is unknown.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
/// Number of distinct keys that the clients use.
const KEY_COUNT: u64 = 8;
/// Limit on the orderings that the checker tries for the operations on one key.
const MAX_CHECK_STEPS: u64 = 20_000_000;
/// A history with fewer completed operations is not meaningful.
const MIN_COMPLETED_OPERATIONS: usize = 50;

/// A set of running clients.
pub(crate) struct Workload {
    shared: Arc<WorkloadState>,
    tasks: JoinSet<()>,
}

struct WorkloadState {
    urls: Vec<String>,
    started: Instant,
    stop: AtomicBool,
    history: Mutex<History>,
    /// Start time of the latest acknowledged write, in nanoseconds since `started`.
    acknowledged: AtomicU64,
    next_value: AtomicU64,
}

impl Workload {
    /// Starts `count` clients, which rotate through the hosts at `urls`.
    pub(crate) fn start(urls: impl IntoIterator<Item = String>, count: u64) -> Self {
        let shared = Arc::new(WorkloadState {
            urls: urls.into_iter().collect(),
            started: Instant::now(),
            stop: AtomicBool::new(false),
            history: Mutex::default(),
            acknowledged: AtomicU64::new(0),
            next_value: AtomicU64::new(1),
        });
        let mut tasks = JoinSet::new();
        for client in 0..count {
            tasks.spawn(Arc::clone(&shared).run_client(client));
        }
        Self { shared, tasks }
    }

    /// Waits until `count` more operations have a response.
    pub(crate) async fn wait_for_responses(&self, count: usize) {
        let completed = || self.shared.history.lock().unwrap().completed_count();
        let before = completed();
        wait_until("responses", || completed() >= before + count).await;
    }

    /// Waits until a write that starts after this call is acknowledged. Returns how long that took.
    pub(crate) async fn time_to_next_write(&self) -> Duration {
        let from = Instant::now();
        let after = self.shared.nanos_since_start(from);
        let is_acknowledged = async || self.shared.acknowledged.load(Ordering::SeqCst) > after;
        Wait::new("an acknowledged write").every_ms(1).until(is_acknowledged).await;
        from.elapsed()
    }

    /// Returns the longest time without an acknowledged write during the next `window`.
    pub(crate) async fn longest_gap(&self, window: Duration) -> Duration {
        let deadline = Instant::now() + window;
        let mut longest = Duration::ZERO;
        while Instant::now() < deadline {
            longest = longest.max(self.time_to_next_write().await);
        }
        longest
    }

    /// Stops the clients and checks their history for linearizability. Returns the number of completed operations.
    pub(crate) async fn check(mut self) -> usize {
        self.shared.stop.store(true, Ordering::SeqCst);
        while let Some(result) = self.tasks.join_next().await {
            result.unwrap();
        }
        let history = self.shared.history.lock().unwrap().clone();
        let completed = history.completed_count();
        assert!(
            completed >= MIN_COMPLETED_OPERATIONS,
            "only {completed} operations completed, too few for a meaningful check"
        );
        match check(&history, MAX_CHECK_STEPS) {
            Verdict::Linearizable => completed,
            verdict => {
                let file = std::env::temp_dir().join("kailash-history.json");
                std::fs::write(&file, serde_json::to_vec(&history).unwrap()).unwrap();
                panic!("{verdict}\nthe history is in {}", file.display());
            }
        }
    }
}

impl WorkloadState {
    fn nanos_since_start(&self, instant: Instant) -> u64 {
        u64::try_from(instant.duration_since(self.started).as_nanos()).unwrap()
    }

    async fn run_client(self: Arc<Self>, client: u64) {
        let http = http_client::with_timeout(REQUEST_TIMEOUT);
        let mut host_index = usize::try_from(client).unwrap();
        while !self.stop.load(Ordering::SeqCst) {
            let url = &self.urls[host_index % self.urls.len()];
            if !self.run_operation(&http, url, client).await {
                host_index += 1;
            }
        }
    }

    /// Runs one random operation. Returns whether its outcome is known.
    async fn run_operation(&self, http: &Http, url: &str, client: u64) -> bool {
        let key = format!("k{}", rand::rng().random_range(0..KEY_COUNT));
        let key_url = format!("{url}/cluster/map/{key}");
        let operation = match rand::rng().random_range(0..10) {
            0..4 => MapRequest::Get,
            4 => MapRequest::Put { value: self.unique_value(), expect: Expect::Absent },
            5 => MapRequest::Put {
                value: self.unique_value(),
                expect: Expect::Version(rand::rng().random_range(1..20)),
            },
            6 => MapRequest::Delete { expect: Expect::Any },
            _ => MapRequest::Put { value: self.unique_value(), expect: Expect::Any },
        };
        let request = match &operation {
            MapRequest::Put { value, expect } => {
                let version = match expect {
                    Expect::Absent => Some(0),
                    Expect::Version(version) => Some(*version),
                    _ => None,
                };
                http.put(key_url).json(&json!({ "value": value, "if_version": version }))
            }
            MapRequest::Delete { .. } => http.delete(key_url),
            _ => http.get(key_url),
        };
        let index = {
            let mut history = self.history.lock().unwrap();
            let now = self.nanos_since_start(Instant::now());
            history.call(client, key, operation.clone(), now)
        };
        let called = Instant::now();
        let Ok(response) = request.send().await else {
            // A host that is down refuses the connection immediately.
            tokio::time::sleep(Duration::from_millis(5)).await;
            return false;
        };
        let status = response.status();
        let Ok(body) = response.json::<Json>().await else { return false };
        let Some(outcome) = parse_outcome(&operation, status, &body) else { return false };
        if matches!(outcome, MapResponse::Written { .. } | MapResponse::Deleted { .. }) {
            // Only a write that started after a fault shows that the cluster has recovered.
            self.acknowledged.fetch_max(self.nanos_since_start(called), Ordering::SeqCst);
        }
        let mut history = self.history.lock().unwrap();
        let now = self.nanos_since_start(Instant::now());
        history.complete(index, outcome, now);
        true
    }

    /// Returns a value that no other operation writes.
    fn unique_value(&self) -> Value {
        Value::from(i64::try_from(self.next_value.fetch_add(1, Ordering::SeqCst)).unwrap())
    }
}

/// Maps a response to the outcome of the operation. Returns `None` if the outcome is unknown.
fn parse_outcome(operation: &MapRequest, status: StatusCode, body: &Json) -> Option<MapResponse> {
    let version = || body["version"].as_u64().unwrap();
    match (operation, status.as_u16()) {
        (MapRequest::Get, 200) => {
            let value: Value = serde_json::from_value(body["value"].clone()).unwrap();
            Some(MapResponse::Found(Some(VersionedEntry { version: version(), value })))
        }
        (MapRequest::Get, 404) => Some(MapResponse::Found(None)),
        (MapRequest::Put { .. }, 200) => Some(MapResponse::Written { version: version(), length: None }),
        (MapRequest::Put { .. }, 409) => Some(MapResponse::Refused),
        (MapRequest::Delete { .. }, 200) => {
            Some(MapResponse::Deleted { existed: body["existed"].as_bool().unwrap() })
        }
        (_, 503 | 504 | 429) => None,
        (operation, status) => panic!("unexpected status {status} for {operation:?}: {body}"),
    }
}
