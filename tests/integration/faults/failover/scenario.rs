//! A cluster that runs the placed flow, with the waits and checks that all tests share.

use std::{cell::RefCell, collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use kailash_test_support::wait::Wait;
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::tick_server::{KEYS, TickServer};
use crate::{
    faults::harness::{Launcher, TestCluster},
    http_client,
};

/// The name of the flow.
pub(super) const FLOW: &str = "ticks";
/// The settings of every host. Parts move only when a test or a fault moves them.
pub(super) const SETTINGS: [&str; 2] = ["placement.rebalance=false", "placement.report_cpu=false"];
/// The number of ticks in a second.
pub(super) const TICKS_PER_S: usize = if cfg!(debug_assertions) { 10 } else { 25 };
/// The capacity of each link. The timer skips ticks while its link is full, so a slow machine has no growing backlog.
const LINK_CAPACITY: usize = 8;

/// Limit on every wait. Only a hang exceeds it.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// How much of each log a failure prints.
const LOG_TAIL_BYTES: u64 = 24 << 10;

/// A part as the API reports it.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(super) struct PartJson {
    name: String,
    pub(super) host: Option<String>,
    status: String,
    pub(super) epoch: u64,
    pub(super) version: Option<u64>,
    pub(super) standbys: BTreeMap<String, String>,
    moving_to: Option<String>,
    pub(super) state_bytes: u64,
}

impl PartJson {
    /// Returns the index of the owner.
    pub(super) fn owner(&self) -> usize {
        host_index(self.host.as_deref().expect("the part has an owner"))
    }

    /// Returns the index of the first standby.
    pub(super) fn standby(&self) -> usize {
        host_index(self.standbys.keys().next().expect("the part has a standby"))
    }

    /// Returns the index of the first host that has no copy.
    pub(super) fn spare_host(&self) -> usize {
        (0..3)
            .find(|index| *index != self.owner() && !self.standbys.contains_key(&host_name(*index)))
            .unwrap()
    }

    /// Returns the owner and the epoch, which together identify one start of the part.
    pub(super) fn start(&self) -> (usize, u64) {
        (self.owner(), self.epoch)
    }
}

/// The parts of the flow, by name.
pub(super) type FlowParts = BTreeMap<String, PartJson>;

pub(super) fn host_name(index: usize) -> String {
    format!("edge-{}", index + 1)
}

fn host_index(name: &str) -> usize {
    name.trim_start_matches("edge-").parse::<usize>().unwrap() - 1
}

/// Returns the owner and the epoch of each part.
pub(super) fn starts(parts: &FlowParts) -> BTreeMap<&str, (usize, u64)> {
    parts.iter().map(|(name, part)| (name.as_str(), part.start())).collect()
}

/// Returns a `place` section that gives each of three hosts a part.
pub(super) fn spread_over_hosts() -> Json {
    let on = |index: usize| json!({ "prefer": [host_name(index)] });
    json!({ "clock": on(0), "key": on(0), "count": on(1), "effect": on(2) })
}

/// A cluster with the flow. If the test fails, it prints the last flow and migration that a host returned, and the logs.
pub(super) struct FlowScenario {
    pub(super) cluster: TestCluster,
    pub(super) server: TickServer,
    pub(super) http: reqwest::Client,
    /// A host whose process exists, but which is paused or cut off. It gets no requests.
    pub(super) isolated: Option<usize>,
    /// The number of standbys that each part should have.
    standbys: usize,
    /// The last response for each kind of resource, such as `flows`.
    responses: RefCell<BTreeMap<String, String>>,
}

impl FlowScenario {
    /// Creates the scenario without deploying the flow.
    pub(super) async fn new(cluster: TestCluster, standbys: usize) -> Self {
        let http = http_client::with_timeout(REQUEST_TIMEOUT);
        let server = TickServer::new().await;
        Self { cluster, server, http, isolated: None, standbys, responses: RefCell::default() }
    }

    /// Starts three hosts that each run a part, and waits until the flow is settled.
    pub(super) async fn on_three_hosts() -> (Self, FlowParts) {
        let scenario = Self::new(TestCluster::with(3, |_| Launcher::default(), &SETTINGS).await, 1).await;
        scenario.deploy(&scenario.document(1, 50_000), &spread_over_hosts()).await;
        let parts = scenario.settle().await;
        (scenario, parts)
    }

    /// Returns the document of the flow. Each item has the field `version`, and padding that fills the ledgers.
    pub(super) fn document(&self, version: u64, bytes_per_s: usize) -> Json {
        let padding = bytes_per_s / TICKS_PER_S;
        let expression = format!(
            "{{'tick': item.tick, 'at': item.at, 'key': item.tick % {KEYS}, 'version': {version}, 'padding': '-' * {padding}}}"
        );
        let effect = json!({ "url": self.server.url, "method": "POST", "idempotent": true });
        let stream = json!({ "qos": "durable", "capacity": LINK_CAPACITY });
        let link = |from: &str, to: &str| json!({ "from": from, "to": to, "stream": stream });
        json!({
            "format": "1.0",
            "name": FLOW,
            "nodes": {
                "clock": { "type": "Timer", "config": { "every": 1.0 / TICKS_PER_S as f64 } },
                "key": { "type": "Expression", "config": { "expression": expression } },
                "count": { "type": "Counter", "config": { "key": "key" } },
                "effect": { "type": "HTTPRequest", "config": effect },
            },
            "connections": [
                link("clock.ticks", "key.item"), link("key.result", "count.data"), link("count.counts", "effect.json_data"),
            ],
        })
    }

    /// Deploys `document` through the first host, and returns the version of the flow.
    pub(super) async fn deploy(&self, document: &Json, place: &Json) -> u64 {
        let hosts = self.reachable_hosts().len();
        self.wait_until("all hosts are active voters", async || {
            let status = self.request(0, Method::GET, "/cluster", None).await.ok()?;
            let is_active = |member: &&Json| member["voter"] == true && member["lifecycle"] == "active";
            (status["members"].as_array()?.iter().filter(is_active).count() >= hosts).then_some(())
        })
        .await;
        self.request(0, Method::PUT, &format!("/workflows/{FLOW}"), Some(document)).await.unwrap();
        let body = json!({ "place": place });
        let flow = self.request(0, Method::PUT, &format!("/flows/{FLOW}"), Some(&body)).await.unwrap();
        assert_eq!(flow["placed"], true);
        flow["version"].as_u64().unwrap()
    }

    /// Sends a request to a host. The error is the problem of its response, or `{"detail": REASON}` without one.
    pub(super) async fn request(
        &self,
        host: usize,
        method: Method,
        path: &str,
        body: Option<&Json>,
    ) -> Result<Json, Json> {
        let mut request =
            self.http.request(method.clone(), format!("{}{path}", self.cluster.hosts[host].url));
        if let Some(body) = body {
            request = request.json(body);
        }
        let response = async {
            let response = request.send().await?;
            let is_success = response.status().is_success();
            response.json::<Json>().await.map(|body| if is_success { Ok(body) } else { Err(body) })
        };
        let result = response.await.unwrap_or_else(|error| Err(json!({ "detail": format!("{error:?}") })));
        let (kind, body) = match &result {
            Ok(body) => (path.split('/').nth(1).unwrap(), body),
            Err(problem) => ("errors", problem),
        };
        self.responses
            .borrow_mut()
            .insert(kind.to_owned(), format!("{method} {path} at {}: {body:#}", host_name(host)));
        result
    }

    /// Returns the indexes of the hosts that can answer requests.
    pub(super) fn reachable_hosts(&self) -> Vec<usize> {
        let hosts = &self.cluster.hosts;
        (0..hosts.len()).filter(|index| hosts[*index].has_child() && self.isolated != Some(*index)).collect()
    }

    /// Returns the parts as `host` reports them, or `None` if the request fails.
    pub(super) async fn parts_at(&self, host: usize) -> Option<FlowParts> {
        let flow = self.request(host, Method::GET, &format!("/flows/{FLOW}"), None).await.ok()?;
        let parts = Vec::<PartJson>::deserialize(&flow["parts"]).unwrap();
        Some(parts.into_iter().map(|part| (part.name.clone(), part)).collect())
    }

    /// Polls `probe` until it returns a value. Fails as soon as the server has seen a violation.
    pub(super) async fn wait_until<T>(
        &self,
        description: &str,
        mut probe: impl AsyncFnMut() -> Option<T>,
    ) -> T {
        let checked_probe = async || {
            let value = probe().await;
            assert_eq!(self.server.history().violation, None);
            value
        };
        Wait::new(description).every_ms(80).some(checked_probe).await
    }

    /// Waits until the parts satisfy `condition` at the first reachable host.
    pub(super) async fn wait_for_parts(
        &self,
        description: &str,
        condition: impl Fn(&FlowParts) -> bool,
    ) -> FlowParts {
        let host = self.reachable_hosts()[0];
        self.wait_until(description, async || self.parts_at(host).await.filter(&condition)).await
    }

    /// Waits for the effect of a tick that the timer emits from now on. All earlier ticks have then arrived.
    pub(super) async fn wait_for_new_tick(&self) {
        let now = Some(Timestamp::now());
        self.wait_until("a new tick arrives", async || (self.server.history().newest > now).then_some(()))
            .await;
    }

    /// Waits until the reachable hosts run all parts, and items flow.
    pub(super) async fn wait_for_failover(&self) -> FlowParts {
        let hosts = self.reachable_hosts();
        let runs = |part: &PartJson| part.status == "running" && hosts.contains(&part.owner());
        let parts =
            self.wait_for_parts("the other hosts run all parts", |parts| parts.values().all(runs)).await;
        self.wait_for_new_tick().await;
        parts
    }

    /// Waits until items flow, and all hosts report the same owners and epochs, with every standby in sync.
    pub(super) async fn settle(&self) -> FlowParts {
        let is_settled = |part: &PartJson| {
            let is_in_sync = part.standbys.values().all(|state| state == "in_sync");
            part.status == "running"
                && part.moving_to.is_none()
                && part.standbys.len() == self.standbys
                && is_in_sync
        };
        self.wait_for_new_tick().await;
        let parts = self
            .wait_until("all hosts report the same running parts with their standbys in sync", async || {
                let mut agreed: Option<FlowParts> = None;
                for host in self.reachable_hosts() {
                    let parts = self.parts_at(host).await.filter(|parts| parts.values().all(is_settled))?;
                    if agreed.is_some_and(|agreed| starts(&agreed) != starts(&parts)) {
                        return None;
                    }
                    agreed = Some(parts);
                }
                agreed
            })
            .await;
        for (name, part) in &parts {
            assert!(
                !part.standbys.contains_key(&host_name(part.owner())),
                "the owner of `{name}` is its own standby"
            );
        }
        self.wait_for_new_tick().await;
        parts
    }

    /// Returns how many effects were repeated so far.
    pub(super) fn repeats(&self) -> u64 {
        self.server.history().repeats
    }
}

impl Drop for FlowScenario {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for host in &self.cluster.hosts {
            let tail = host.log_since(host.log_size().saturating_sub(LOG_TAIL_BYTES));
            println!("--- end of the log of {}\n{tail}", host.name);
        }
        for (kind, response) in self.responses.borrow().iter() {
            println!("--- last of {kind}: {response}");
        }
        let history = self.server.history();
        println!(
            "--- {} ticks, the newest from {:?}; {} repeats; violation: {:?}",
            history.tick_count(),
            history.newest,
            history.repeats,
            history.violation
        );
    }
}
