//! [`DataScenario`]: three hosts, and the requests with which tests use and compare their collections.

use std::{collections::BTreeMap, fmt::Debug, time::Duration};

use kailash_test_support::wait::Wait;
use rand::{RngExt, SeedableRng, distr::Alphanumeric, rngs::StdRng};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value as Json, json};

use crate::{
    faults::harness::{LinkFault, TestCluster},
    http_client,
};

/// The indexes of the hosts. Their names are `edge-1`, `edge-2` and `edge-3`.
pub(super) const HOSTS: [usize; 3] = [0, 1, 2];

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct DataScenario {
    pub(super) cluster: TestCluster,
    http: reqwest::Client,
}

impl DataScenario {
    /// Waits until each host of `cluster` knows the others.
    pub(super) async fn new(cluster: TestCluster) -> Self {
        let http = http_client::with_timeout(WAIT_TIMEOUT);
        let scenario = Self { cluster, http };
        let names_all =
            |hosts: &Json| scenario.cluster.hosts.iter().all(|host| hosts.to_string().contains(&host.name));
        for host in HOSTS {
            scenario.wait_for(host, "/hosts", names_all).await;
        }
        scenario
    }

    pub(super) fn request(&self, host: usize, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}{path}", self.cluster.hosts[host].url))
    }

    pub(super) async fn get(&self, host: usize, path: &str) -> Json {
        succeeds(self.request(host, Method::GET, path)).await
    }

    /// Returns the request for the entry `COLLECTION/KEY`, which may end with a query.
    pub(super) fn entry(&self, host: usize, method: Method, entry: &str) -> RequestBuilder {
        self.request(host, method, &entry_path(entry))
    }

    pub(super) async fn read(&self, host: usize, entry: &str) -> Json {
        succeeds(self.entry(host, Method::GET, entry)).await
    }

    pub(super) async fn put(&self, host: usize, entry: &str, value: Json) -> Json {
        succeeds(self.entry(host, Method::PUT, entry).json(&value)).await
    }

    pub(super) async fn patch(&self, host: usize, entry: &str, change: Json) -> Json {
        succeeds(self.entry(host, Method::PATCH, entry).json(&change)).await
    }

    pub(super) async fn delete(&self, host: usize, entry: &str) {
        succeeds(self.entry(host, Method::DELETE, entry)).await;
    }

    /// Defines a collection on the first host, and waits until each host has a replica that is linked to the others.
    pub(super) async fn define(&self, name: &str, spec: Json) {
        let path = format!("/data/{name}");
        succeeds(self.request(0, Method::PUT, &path).json(&spec)).await;
        let is_ready = |status: &Json| status["spec"]["strong"] == true || linked_peers(status) == 2;
        for host in HOSTS {
            self.wait_for(host, &path, is_ready).await;
        }
    }

    /// Returns the values of a collection on one host, by key.
    pub(super) async fn values(&self, host: usize, name: &str, consistency: &str) -> Json {
        let entries = self.pages(host, name, "entries", &[("consistency", consistency)]).await;
        entries.into_iter().map(|(key, mut entry)| (key, entry["value"].take())).collect()
    }

    /// Returns the conflicts of a collection on one host, by key.
    pub(super) async fn conflicts(&self, host: usize, name: &str) -> BTreeMap<String, Json> {
        self.pages(host, name, "conflicts", &[]).await
    }

    async fn pages(
        &self,
        host: usize,
        name: &str,
        kind: &str,
        query: &[(&str, &str)],
    ) -> BTreeMap<String, Json> {
        let mut items = BTreeMap::new();
        let mut after = String::new();
        loop {
            let request = self.request(host, Method::GET, &format!("/data/{name}/{kind}"));
            let page =
                succeeds(request.query(query).query(&[("after", after.as_str()), ("limit", "1000")])).await;
            for item in page[kind].as_array().unwrap() {
                items.insert(item["key"].as_str().unwrap().to_owned(), item.clone());
            }
            let Some(next) = page["next"].as_str() else { return items };
            next.clone_into(&mut after);
        }
    }

    /// Waits until all hosts have the same digest of each collection. No client may be writing.
    pub(super) async fn converge(&self, names: &[&str]) {
        for name in names {
            let path = format!("/data/{name}?digest=true");
            let statuses = async || {
                let mut statuses = Vec::new();
                for host in HOSTS {
                    statuses.push(self.get(host, &path).await);
                }
                statuses
            };
            let are_equal = |all: &Vec<Json>| {
                all.iter().all(|status| status["digest"].is_string() && status["digest"] == all[0]["digest"])
            };
            self.wait_until(&format!("equal digests of `{name}`"), statuses, are_equal).await;
        }
    }

    /// Cuts all links from and to `host`.
    pub(super) fn isolate(&self, host: usize) {
        let others = HOSTS.into_iter().filter(|other| *other != host);
        self.cluster.links.set(LinkFault::CUT, others.flat_map(|other| [(host, other), (other, host)]));
    }

    /// Ends a partition, once it has blocked traffic.
    pub(super) async fn heal(&self) {
        self.wait_until("blocked traffic", async || self.cluster.links.affected_bytes(), |bytes| *bytes > 0)
            .await;
        self.cluster.links.heal();
    }

    /// Starts a host, and waits until it serves collections. That needs no other host.
    pub(super) async fn start(&mut self, host: usize) {
        self.cluster.start(host);
        self.wait_for(host, "/data", |body| body["collections"].is_array()).await;
    }

    /// Kills a host, and starts it again.
    pub(super) async fn restart(&mut self, host: usize) {
        self.cluster.hosts[host].kill().await;
        self.start(host).await;
    }

    /// Returns the first body of `path` that satisfies `condition`. A host that does not respond gives null.
    pub(super) async fn wait_for(&self, host: usize, path: &str, condition: impl Fn(&Json) -> bool) -> Json {
        let body = async || match self.request(host, Method::GET, path).send().await {
            Ok(response) => response.json::<Json>().await.unwrap_or_default(),
            Err(_) => Json::Null,
        };
        self.wait_until(&format!("{path} on {}", self.cluster.hosts[host].name), body, condition).await
    }

    /// Returns the first result of `probe` that satisfies `condition`.
    pub(super) async fn wait_until<T: Debug>(
        &self,
        description: &str,
        probe: impl AsyncFn() -> T,
        condition: impl Fn(&T) -> bool,
    ) -> T {
        Wait::new(description).logs(|| self.cluster.logs()).value(probe, condition).await
    }
}

/// Returns the path of the entry `COLLECTION/KEY`.
pub(super) fn entry_path(entry: &str) -> String {
    format!("/data/{}", entry.replacen('/', "/entries/", 1))
}

/// Returns the number of peers with which the replica in `status` has had a round in each direction.
pub(super) fn linked_peers(status: &Json) -> usize {
    let peers = status["peers"].as_object().into_iter().flat_map(|peers| peers.values());
    peers.filter(|peer| peer["staleness_ms"].is_u64() && peer["pending"].is_u64()).count()
}

/// Returns the status and the body of the response. An empty body is null.
pub(crate) async fn send(request: RequestBuilder) -> (u16, Json) {
    let response = request.send().await.unwrap();
    (response.status().as_u16(), response.json().await.unwrap_or_default())
}

/// Returns the body of a request that must succeed.
pub(crate) async fn succeeds(request: RequestBuilder) -> Json {
    let (status, body) = send(request).await;
    assert!((200..300).contains(&status), "{status} {body}");
    body
}

/// Asserts that a request is refused with `status` and `code`, and returns the reason.
pub(super) async fn refusal(request: RequestBuilder, status: u16, code: &str) -> String {
    let (actual, body) = send(request).await;
    assert_eq!((actual, &body["code"]), (status, &json!(code)), "{body}");
    body["detail"].as_str().unwrap().to_owned()
}

/// Returns the host and the value of each version of a conflict, sorted by both.
pub(super) fn versions(conflict: &Json) -> Json {
    let versions = conflict["versions"].as_array().unwrap_or_else(|| panic!("no conflict: {conflict}"));
    let mut pairs: Vec<_> =
        versions.iter().map(|version| json!([version["host"], version["value"]])).collect();
    pairs.sort_by_key(Json::to_string);
    pairs.into()
}

/// Returns text that does not compress, and is the same for the same seed.
pub(crate) fn random_text(seed: u64, bytes: usize) -> String {
    StdRng::seed_from_u64(seed).sample_iter(Alphanumeric).take(bytes).map(char::from).collect()
}
