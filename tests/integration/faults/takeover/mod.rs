//! Takeover of runs by another host when their host is lost, with the journals stored in the cluster.
//!
//! Every acknowledged run ends once. Each of its side effects happens once, or the run reports it as in doubt.

mod effect_server;
mod restart;
mod workers;

use std::time::Duration;

use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use self::{effect_server::EffectServer, workers::WorkerFleet};
use super::{
    harness::{Launcher, LinkFault, TestCluster},
    rounds,
};
use crate::http_client;

/// Time until a host is declared dead. The timeout adds the time that its runs may take after that, and triples the
/// sum.
const LEASE_TTL: Duration = Duration::from_secs(5);
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs((5 + 5) * 3);

/// Number of runs with side effects. The same number wait for a delay, and one waits for a signal.
const RUNS: u64 = 12;

/// Returns a workflow of two consecutive steps with side effects.
fn effect_workflow(url: &str, n: u64) -> Json {
    let step = |name: &str| {
        let url = format!("{url}/{name}");
        json!({"type": "HTTPRequest", "config": {"url": url, "method": "POST", "raise_for_status": true}})
    };
    let content = json!({"type": "Expression", "config": {"expression": format!("{{'n': {n}}}")}});
    json!({
        "name": "acting",
        "nodes": {
            "before": content, "first": step("first"), "between": content, "second": step("second"),
        },
        "connections": [
            {"from": "before.result", "to": "first.json_data"},
            {"from": "first.status_code", "to": "between.item"},
            {"from": "between.result", "to": "second.json_data"},
        ],
    })
}

/// A started run with side effects, and the number that its requests carry.
struct EffectRun {
    run: String,
    n: u64,
}

/// A cluster with runs in flight on one host.
struct TakeoverScenario {
    cluster: TestCluster,
    server: EffectServer,
    /// The host that drives the runs.
    driver: usize,
    effect_runs: Vec<EffectRun>,
    delayed_runs: Vec<String>,
    signal_run: String,
    http: reqwest::Client,
}

impl TakeoverScenario {
    async fn new() -> Self {
        Self::with(1, &Launcher::default(), &[]).await
    }

    /// Starts the hosts with `launcher`, and the runs on the host at `leader_offset` from the leader.
    async fn with(leader_offset: usize, launcher: &Launcher, settings: &[&str]) -> Self {
        let settings = [&["journal.place=cluster"], settings].concat();
        let mut cluster = TestCluster::with(3, |_| launcher.clone(), &settings).await;
        let server = EffectServer::new().await;
        let http = http_client::new();
        let driver = (cluster.leader().await + leader_offset) % 3;
        let mut scenario = Self {
            cluster,
            server,
            driver,
            effect_runs: Vec::new(),
            delayed_runs: Vec::new(),
            signal_run: String::new(),
            http,
        };
        let signal = json!({"name": "waiting", "nodes": {"n": {"type": "SignalWait", "config": {"signal_name": "go"}}}});
        scenario.signal_run = scenario.start_run(driver, &signal, None).await;
        let sleep = json!({"name": "sleeping", "nodes": {"n": {"type": "Delay", "config": {"seconds": 4}}}});
        for _ in 0..RUNS {
            let run = scenario.start_run(driver, &sleep, None).await;
            scenario.delayed_runs.push(run);
        }
        for n in 0..RUNS {
            let run = scenario
                .start_run(driver, &effect_workflow(&scenario.server.url, n), Some(&format!("key-{n}")))
                .await;
            scenario.effect_runs.push(EffectRun { run, n });
        }
        scenario.server.wait_for_effects(usize::try_from(RUNS / 2).unwrap()).await;
        scenario
    }

    /// Starts a run at a host, which responds once the cluster has stored it.
    async fn start_run(&self, index: usize, workflow: &Json, key: Option<&str>) -> String {
        let url = format!("{}/execute", self.cluster.hosts[index].url);
        let started = Instant::now();
        loop {
            let mut request = self.http.post(&url).json(&json!({"workflow": workflow, "mode": "async"}));
            if let Some(key) = key {
                request = request.header("idempotency-key", key);
            }
            let response = request.send().await.unwrap();
            let status = response.status();
            let body: Json = response.json().await.unwrap();
            if status == 202 {
                return body["run_id"].as_str().unwrap().to_owned();
            }
            assert!(status == 503 && started.elapsed() < TAKEOVER_TIMEOUT, "{status} {body}");
            sleep(Duration::from_millis(50)).await;
        }
    }

    async fn status(&self, index: usize, run: &str) -> Json {
        let url = format!("{}/runs/{run}", self.cluster.hosts[index].url);
        self.http.get(url).send().await.unwrap().json().await.unwrap()
    }

    /// Waits until a host reports that a run has ended.
    async fn wait_for_end(&self, index: usize, run: &str, started: Instant) -> Json {
        loop {
            let body = self.status(index, run).await;
            if body["ended"].is_string() {
                return body;
            }
            let cluster = &self.cluster;
            assert!(
                started.elapsed() < TAKEOVER_TIMEOUT,
                "run {run} does not end: {body}\n{}",
                cluster.logs()
            );
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Asserts that every run ends, as seen from the surviving host `index`. Returns how many runs were in doubt.
    async fn assert_all_runs_end(&self, index: usize, started: Instant) -> u32 {
        let sent =
            self.http.post(format!("{}/runs/{}/signal", self.cluster.hosts[index].url, self.signal_run));
        let sent = sent.json(&json!({"name": "go", "value": 7})).send().await.unwrap();
        assert_eq!(sent.status(), 204, "any host can resume a suspended run: {}", sent.text().await.unwrap());
        assert_eq!(
            self.wait_for_end(index, &self.signal_run, started).await["outputs"]["n"]["signal_data"],
            7
        );
        let mut in_doubt = 0;
        for EffectRun { run, n } in &self.effect_runs {
            let body = self.wait_for_end(index, run, started).await;
            let counts = ["first", "second"].map(|step| self.server.effect_count(step, *n));
            match body["status"].as_str() {
                Some("completed") => assert_eq!(counts, [1, 1], "each step ran once: {body}"),
                _ => {
                    let code = &body["errors"][0]["code"];
                    assert_eq!(code, "node.in_doubt", "{body}\n{}", self.cluster.logs());
                    assert!(counts.iter().all(|count| *count <= 1), "no step ran twice: {counts:?}");
                    in_doubt += 1;
                }
            }
        }
        let effects_elapsed = started.elapsed();
        for run in &self.delayed_runs {
            assert_eq!(self.wait_for_end(index, run, started).await["status"], "completed");
        }
        println!(
            "{} runs ended {effects_elapsed:?} after the fault, {in_doubt} of them in doubt, and {} delayed runs after {:?}",
            self.effect_runs.len(),
            self.delayed_runs.len(),
            started.elapsed()
        );
        in_doubt
    }

    /// Asserts that all hosts report the same result for every run, and that each honours the idempotency keys.
    async fn assert_hosts_agree(&mut self) {
        self.cluster.converge().await;
        let started = Instant::now();
        let runs = self.effect_runs.iter().map(|effect_run| &effect_run.run).chain(&self.delayed_runs);
        for run in runs {
            let body = self.wait_for_end(0, run, started).await;
            for index in 1..3 {
                assert_eq!(self.wait_for_end(index, run, started).await, body);
            }
        }
        for index in 0..3 {
            let EffectRun { run, n } = &self.effect_runs[index];
            assert_eq!(
                self.start_run(index, &effect_workflow(&self.server.url, *n), Some(&format!("key-{n}")))
                    .await,
                *run
            );
        }
        for effect_run in &self.effect_runs {
            let counts = ["first", "second"].map(|step| self.server.effect_count(step, effect_run.n));
            assert!(counts.iter().all(|count| *count <= 1), "no step was repeated later: {counts:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_host_that_is_killed_end_at_another_one() {
    for _ in 0..rounds(1) {
        let mut scenario = TakeoverScenario::new().await;
        let driver = scenario.driver;
        let other = (scenario.driver + 1) % 3;
        scenario.cluster.hosts[driver].kill().await;
        scenario.assert_all_runs_end(other, Instant::now()).await;
        scenario.cluster.start(driver);
        scenario.assert_hosts_agree().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn host_paused_past_its_lease_loses_its_runs_to_another_host() {
    for _ in 0..rounds(1) {
        let mut scenario = TakeoverScenario::with(0, &Launcher::default(), &[]).await;
        let driver = scenario.driver;
        let other = (scenario.driver + 1) % 3;
        scenario.cluster.hosts[driver].pause();
        let started = Instant::now();
        scenario.assert_all_runs_end(other, started).await;
        assert!(started.elapsed() > LEASE_TTL, "no takeover before the lease expires");
        scenario.cluster.hosts[driver].resume();
        scenario.cluster.hosts[driver].wait_for_log("a run is left to the other hosts").await;
        scenario.assert_hosts_agree().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_host_gives_up_its_runs() {
    for _ in 0..rounds(1) {
        let mut scenario = TakeoverScenario::new().await;
        let driver = scenario.driver;
        let other = (scenario.driver + 1) % 3;
        let others = [other, (other + 1) % 3];
        scenario
            .cluster
            .links
            .set(LinkFault::CUT, others.into_iter().flat_map(|index| [(driver, index), (index, driver)]));
        scenario.assert_all_runs_end(other, Instant::now()).await;
        scenario.cluster.hosts[driver].wait_for_log("quorum lost: the run resumes on another host").await;
        assert!(scenario.cluster.links.heal() > 0, "the host was isolated");
        scenario.assert_hosts_agree().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_resume_after_all_hosts_were_killed_together() {
    for _ in 0..rounds(1) {
        let mut scenario = TakeoverScenario::new().await;
        scenario.cluster.kill_all().await;
        let started = Instant::now();
        for index in 0..3 {
            scenario.cluster.start(index);
        }
        scenario.cluster.converge().await;
        scenario.assert_all_runs_end(scenario.driver, started).await;
        scenario.assert_hosts_agree().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_host_hands_over_its_runs_and_none_is_in_doubt() {
    for _ in 0..rounds(1) {
        let mut scenario = TakeoverScenario::with(1, &Launcher::default(), &["host.drain_s=0"]).await;
        let driver = scenario.driver;
        let other = (scenario.driver + 1) % 3;
        scenario.cluster.hosts[driver].terminate().await;
        assert_eq!(scenario.assert_all_runs_end(other, Instant::now()).await, 0);
        scenario.cluster.start(driver);
        scenario.assert_hosts_agree().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn remote_nodes_of_a_killed_host_have_their_effect_once() {
    for _ in 0..rounds(1) {
        let workers = WorkerFleet::start(2);
        let launcher =
            Launcher { env: vec![("KAILASH_REDIS".to_owned(), workers.url.clone())], ..Launcher::default() };
        let mut scenario = TakeoverScenario::with(1, &launcher, &["runs.runtime=distributed"]).await;
        let driver = scenario.driver;
        let other = (scenario.driver + 1) % 3;
        scenario.cluster.hosts[driver].kill().await;
        scenario.assert_all_runs_end(other, Instant::now()).await;
        scenario.cluster.start(driver);
        scenario.assert_hosts_agree().await;
    }
}
