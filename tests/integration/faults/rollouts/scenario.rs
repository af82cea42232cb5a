//! Three hosts with a subject that is rolled out again and again, and a bystander of the same kind.

use std::time::Duration;

use kailash_test_support::wait::Wait;
use reqwest::{Client, RequestBuilder};
use serde_json::{Value as Json, json};
use tokio::time::sleep;

use super::subject::{SubjectKind, TestVersion};
use crate::{
    faults::harness::{LinkFault, TestCluster},
    http_client,
};

pub(super) const HOSTS: usize = 3;
pub(super) const SUBJECT: &str = "convert";
/// A workflow or function that no fault is about. It answers with 0.
const BYSTANDER: &str = "bystander";

pub(super) struct RolloutScenario {
    pub(super) cluster: TestCluster,
    client: Client,
    kind: SubjectKind,
    /// The version that all hosts served after the last rollout.
    pub(super) stable: u64,
    pub(super) latest: u64,
}

impl RolloutScenario {
    pub(super) async fn new() -> Self {
        let client = http_client::with_timeout(Duration::from_secs(10));
        let cluster = TestCluster::new(HOSTS).await;
        let scenario = Self { cluster, client, kind: SubjectKind::Workflow, stable: 0, latest: 0 };
        scenario.wait_until_online().await;
        scenario
    }

    /// Rolls out the first versions of a subject and a bystander of `kind`. Later calls refer to these.
    pub(super) async fn install(&mut self, kind: SubjectKind) {
        self.kind = kind;
        self.roll_out(0, BYSTANDER, Some(0), &json!({})).await;
        self.start(0, true, &json!({})).await;
        assert_eq!(self.finish().await["state"], "completed");
    }

    /// Returns the subject as `KIND/NAME`.
    pub(super) fn target(&self) -> String {
        format!("{}/{SUBJECT}", self.kind.as_str())
    }

    /// Starts the rollout of a version that answers with its number, or that fails every call.
    pub(super) async fn start(&mut self, through: usize, is_good: bool, options: &Json) {
        self.latest += 1;
        self.roll_out(through, SUBJECT, is_good.then_some(self.latest), options).await;
    }

    async fn roll_out(&self, through: usize, name: &str, answer: Option<u64>, options: &Json) {
        let hosts: Vec<_> = self.cluster.hosts.iter().map(|host| &host.name).collect();
        let mut options = options.clone();
        // A busy machine must not fail a good version.
        options["max_latency_ratio"] = json!(1e6);
        let version =
            TestVersion { name, number: self.latest, answer, selector: json!({ "hosts": hosts }), options };
        for request in self.kind.start_requests(&self.client, &self.cluster.hosts[through].url, &version) {
            self.send(through, &request).await;
        }
    }

    pub(super) async fn post(&self, host: usize, path: &str) {
        let request = self.client.post(format!("{}{path}", self.cluster.hosts[host].url));
        self.send(host, &request.json(&json!({}))).await;
    }

    /// Sends a request until `host` accepts it, which it cannot during an election.
    async fn send(&self, host: usize, request: &RequestBuilder) {
        let wait = self.cluster.hosts[host].wait("a successful response").every_ms(100);
        loop {
            let response = request.try_clone().unwrap().send().await.unwrap();
            if response.status().is_success() {
                return;
            }
            let problem = response.text().await.unwrap();
            wait.pause(&(request, problem)).await;
        }
    }

    pub(super) async fn call(&self, host: usize, name: &str) -> Option<u64> {
        self.kind.call(&self.client, &self.cluster.hosts[host].url, name).await
    }

    /// Runs `fault`, and asserts that the bystander answers each call on `hosts` until after its end.
    pub(super) async fn with_bystander<T>(
        &mut self,
        hosts: impl IntoIterator<Item = usize>,
        fault: impl AsyncFnOnce(&mut Self) -> T,
    ) -> T {
        let urls: Vec<_> = hosts.into_iter().map(|host| self.cluster.hosts[host].url.clone()).collect();
        let kind = self.kind;
        let client = self.client.clone();
        let check = async || {
            for url in &urls {
                assert_eq!(kind.call(&client, url, BYSTANDER).await, Some(0), "the bystander on {url}");
            }
        };
        let traffic = async {
            loop {
                check().await;
                sleep(Duration::from_millis(100)).await;
            }
        };
        let result = tokio::select! {
            result = Box::pin(fault(self)) => result,
            never = traffic => never,
        };
        check().await;
        result
    }

    async fn status(&self, host: usize) -> Option<Json> {
        let url = format!("{}/rollouts/{}", self.cluster.hosts[host].url, self.target());
        self.client.get(url).send().await.ok()?.json().await.ok()
    }

    /// Waits until `host` shows a status of the latest rollout that satisfies `condition`.
    pub(super) async fn wait_for(
        &self,
        host: usize,
        has_traffic: bool,
        condition: impl Fn(&Json) -> bool,
    ) -> Json {
        let wait = self.cluster.hosts[host].wait("a state of the rollout").every_ms(100);
        loop {
            for index in (0..HOSTS).filter(|_| has_traffic) {
                self.call(index, SUBJECT).await;
            }
            let status = self.status(host).await.unwrap_or_default();
            if status["version"] == self.latest.to_string().as_str() && condition(&status) {
                return status;
            }
            wait.pause(&status).await;
        }
    }

    /// Waits until `count` hosts serve the latest version, and returns all that do.
    pub(super) async fn wait_for_switch(&self, host: usize, count: usize) -> Vec<usize> {
        let switched = |status: &Json| -> Vec<usize> {
            let hosts = status["hosts"].as_array().into_iter().flatten();
            let serving = hosts.filter(|host| host["serving"] == status["version"]);
            serving
                .filter_map(|entry| self.cluster.hosts.iter().position(|h| entry["id"] == h.name))
                .collect()
        };
        switched(&self.wait_for(host, false, |status| switched(status).len() >= count).await)
    }

    /// Calls the subject of `kind` on `host` until a call succeeds, and returns its answer.
    pub(super) async fn first_answer(&self, host: usize, kind: SubjectKind) -> u64 {
        let host = &self.cluster.hosts[host];
        let call = async || kind.call(&self.client, &host.url, SUBJECT).await;
        host.wait(&format!("an answer of the {kind:?}")).every_ms(100).some(call).await
    }

    async fn wait_for_answers(&self, name: &str, expected: u64) {
        let description = format!("{name} is {expected}");
        for host in 0..HOSTS {
            let wait = self.cluster.hosts[host].wait(&description).every_ms(100);
            wait.value(async || self.call(host, name).await, |answer| *answer == Some(expected)).await;
        }
    }

    /// Calls the subject until its rollout ends, checks that all hosts serve one version, and returns the status.
    pub(super) async fn finish(&mut self) -> Json {
        let has_ended =
            |status: &Json| ["completed", "rolled_back"].iter().any(|end| status["state"] == *end);
        let status = self.wait_for(0, true, has_ended).await;
        if status["state"] == "completed" {
            self.stable = self.latest;
        }
        self.wait_for_answers(SUBJECT, self.stable).await;
        self.wait_for_answers(BYSTANDER, 0).await;
        self.cluster.converge().await;
        self.wait_until_online().await;
        status
    }

    /// Waits until every host sees all as online. A rollout leaves out a host that is not.
    async fn wait_until_online(&self) {
        let wait = Wait::new("all hosts online").every_ms(100);
        for host in &self.cluster.hosts {
            loop {
                let response = self.client.get(format!("{}/fleet", host.url)).send().await.unwrap();
                let fleet: Json = response.json().await.unwrap();
                let hosts = fleet["hosts"].as_array().into_iter().flatten();
                if hosts.filter(|host| host["status"] == "online").count() == HOSTS {
                    break;
                }
                wait.pause(&fleet).await;
            }
        }
    }

    fn set_links(&self, host: usize, fault: LinkFault) {
        let others = (0..HOSTS).filter(|other| *other != host);
        self.cluster.links.set(fault, others.flat_map(|other| [(host, other), (other, host)]));
    }

    pub(super) fn cut_off(&self, host: usize) {
        self.set_links(host, LinkFault::CUT);
    }

    /// Starts a rollout that waits for `slow` to stage. That host must be online at the start, so it is cut off
    /// right afterwards, and a delay keeps it from reporting before then.
    pub(super) async fn hold_in_staging(&mut self, through: usize, slow: usize) {
        for _ in 0..5 {
            self.set_links(slow, LinkFault { delay: Duration::from_millis(150), ..LinkFault::default() });
            self.latest += 1;
            let options = json!({ "strategy": "blue_green", "observe_s": 0 });
            let stored = format!("rollout={} version={} state=", self.target(), self.latest);
            tokio::join!(self.roll_out(through, SUBJECT, Some(self.latest), &options), async {
                self.cluster.hosts[through].wait_for_log(&stored).await;
                self.cut_off(slow);
            });
            let status = self.wait_for(through, false, |_| true).await;
            if status["state"] == "pending" && status["hosts"].as_array().unwrap().len() == HOSTS {
                return;
            }
            self.cluster.links.heal();
            self.finish().await;
        }
        panic!("no rollout stayed in its first phase");
    }
}
