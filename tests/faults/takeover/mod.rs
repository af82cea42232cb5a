//! Runs whose host is gone go on at another one, where the cluster keeps their journals.
//!
//! Every run that was acknowledged ends once, and what it did to the world was done once, or the run says that nobody knows.

mod restart;
mod workers;
mod world;

use std::time::Duration;

use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use self::{workers::Workers, world::World};
use super::{
    harness::{Cluster, Fault, Started},
    rounds,
};

/// How long until a host is taken for gone, and what its runs may take from then on, with three times the room.
const LEASE: Duration = Duration::from_secs(5);
const BOUND: Duration = Duration::from_secs((5 + 5) * 3);

/// How many runs act on the world, and as many wait for the time, and one for a signal.
const RUNS: u64 = 12;

/// Two steps that act on the world, one after the other.
fn acting(url: &str, n: u64) -> Json {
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

/// A run as a host was asked to begin it.
struct Begun {
    run: String,
    n: u64,
}

/// Hosts with runs on one of them.
struct Scene {
    cluster: Cluster,
    world: World,
    /// The host that drives the runs.
    driver: usize,
    acting: Vec<Begun>,
    sleeping: Vec<String>,
    waiting: String,
    http: reqwest::Client,
}

impl Scene {
    async fn set() -> Self {
        Self::with(1, &Started::default(), &[]).await
    }

    /// Hosts that are begun so, with runs on the one that comes so far behind the leader.
    async fn with(behind: usize, started: &Started, settings: &[&str]) -> Self {
        let settings = [&["journal.place=cluster"], settings].concat();
        let mut cluster = Cluster::with(3, |_| started.clone(), &settings).await;
        let (world, http) = (World::new().await, reqwest::Client::new());
        let driver = (cluster.leader().await + behind) % 3;
        let mut scene = Self {
            cluster,
            world,
            driver,
            acting: Vec::new(),
            sleeping: Vec::new(),
            waiting: String::new(),
            http,
        };
        let signal = json!({"name": "waiting", "nodes": {"n": {"type": "SignalWait", "config": {"signal_name": "go"}}}});
        scene.waiting = scene.begin(driver, &signal, None).await;
        let sleep = json!({"name": "sleeping", "nodes": {"n": {"type": "Delay", "config": {"seconds": 4}}}});
        for _ in 0..RUNS {
            let run = scene.begin(driver, &sleep, None).await;
            scene.sleeping.push(run);
        }
        for n in 0..RUNS {
            let run = scene.begin(driver, &acting(&scene.world.url, n), Some(&format!("key-{n}"))).await;
            scene.acting.push(Begun { run, n });
        }
        scene.world.busy(usize::try_from(RUNS / 2).unwrap()).await;
        scene
    }

    /// Begins a run at a host, which answers when the cluster has it.
    async fn begin(&self, at: usize, workflow: &Json, key: Option<&str>) -> String {
        let url = format!("{}/execute", self.cluster.hosts[at].url);
        let began = Instant::now();
        loop {
            let mut request = self.http.post(&url).json(&json!({"workflow": workflow, "mode": "async"}));
            if let Some(key) = key {
                request = request.header("idempotency-key", key);
            }
            let answer = request.send().await.unwrap();
            let (status, told): (_, Json) = (answer.status(), answer.json().await.unwrap());
            if status == 202 {
                return told["run_id"].as_str().unwrap().to_owned();
            }
            assert!(status == 503 && began.elapsed() < BOUND, "{status} {told}");
            sleep(Duration::from_millis(50)).await;
        }
    }

    async fn status(&self, at: usize, run: &str) -> Json {
        let url = format!("{}/runs/{run}", self.cluster.hosts[at].url);
        self.http.get(url).send().await.unwrap().json().await.unwrap()
    }

    /// Waits until a run has ended, as a host tells it.
    async fn end(&self, at: usize, run: &str, began: Instant) -> Json {
        loop {
            let told = self.status(at, run).await;
            if told["ended"].is_string() {
                return told;
            }
            let logs = || {
                self.cluster
                    .hosts
                    .iter()
                    .map(|host| format!("{}:\n{}", host.name, host.log()))
                    .collect::<String>()
            };
            assert!(began.elapsed() < BOUND, "run {run} does not end: {told}\n{}", logs());
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Every run ends at the host `at`, which was there all the time. Returns how many were in doubt.
    async fn ends(&self, at: usize, began: Instant) -> u32 {
        let sent = self.http.post(format!("{}/runs/{}/signal", self.cluster.hosts[at].url, self.waiting));
        let sent = sent.json(&json!({"name": "go", "value": 7})).send().await.unwrap();
        assert_eq!(
            sent.status(),
            204,
            "a run that lies aside is woken at any host: {}",
            sent.text().await.unwrap()
        );
        assert_eq!(self.end(at, &self.waiting, began).await["outputs"]["n"]["signal_data"], 7);
        let mut doubted = 0;
        for Begun { run, n } in &self.acting {
            let told = self.end(at, run, began).await;
            let done = ["first", "second"].map(|what| self.world.done(what, *n));
            match told["status"].as_str() {
                Some("completed") => assert_eq!(done, [1, 1], "each step was done once: {told}"),
                _ => {
                    assert_eq!(told["errors"][0]["code"], "node.in_doubt", "{told}");
                    assert!(done.iter().all(|count| *count <= 1), "nothing was done twice: {done:?}");
                    doubted += 1;
                }
            }
        }
        let acted = began.elapsed();
        for run in &self.sleeping {
            assert_eq!(self.end(at, run, began).await["status"], "completed");
        }
        println!(
            "{} runs ended {acted:?} after the fault, {doubted} of them in doubt, and {} that slept after {:?}",
            self.acting.len(),
            self.sleeping.len(),
            began.elapsed()
        );
        doubted
    }

    /// All hosts tell the same of every run, and the keys of requests hold at each.
    async fn agree(&mut self) {
        self.cluster.converge().await;
        let (began, runs) =
            (Instant::now(), self.acting.iter().map(|begun| &begun.run).chain(&self.sleeping));
        for run in runs {
            let told = self.end(0, run, began).await;
            for at in 1..3 {
                assert_eq!(self.end(at, run, began).await, told);
            }
        }
        for at in 0..3 {
            let Begun { run, n } = &self.acting[at];
            assert_eq!(self.begin(at, &acting(&self.world.url, *n), Some(&format!("key-{n}"))).await, *run);
        }
        for begun in &self.acting {
            let done = ["first", "second"].map(|what| self.world.done(what, begun.n));
            assert!(done.iter().all(|count| *count <= 1), "nothing was done late: {done:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_host_that_is_killed_end_at_another_one() {
    for _ in 0..rounds(1) {
        let mut scene = Scene::set().await;
        let (driver, other) = (scene.driver, (scene.driver + 1) % 3);
        scene.cluster.hosts[driver].kill().await;
        scene.ends(other, Instant::now()).await;
        scene.cluster.start(driver);
        scene.agree().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_stood_still_past_its_lease_finds_its_runs_elsewhere() {
    for _ in 0..rounds(1) {
        let mut scene = Scene::with(0, &Started::default(), &[]).await;
        let (driver, other) = (scene.driver, (scene.driver + 1) % 3);
        scene.cluster.hosts[driver].pause();
        let began = Instant::now();
        scene.ends(other, began).await;
        assert!(began.elapsed() > LEASE, "not before its lease had lapsed");
        scene.cluster.hosts[driver].go_on();
        scene.cluster.hosts[driver].logged("a run is left to the other hosts").await;
        scene.agree().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_is_cut_off_lets_its_runs_go() {
    for _ in 0..rounds(1) {
        let mut scene = Scene::set().await;
        let (driver, other) = (scene.driver, (scene.driver + 1) % 3);
        let others = [other, (other + 1) % 3];
        scene.cluster.links.set(Fault::CUT, others.into_iter().flat_map(|at| [(driver, at), (at, driver)]));
        scene.ends(other, Instant::now()).await;
        scene.cluster.hosts[driver]
            .logged("no majority of the cluster is heard: the run goes on elsewhere")
            .await;
        assert!(scene.cluster.links.mend() > 0, "it was cut off");
        scene.agree().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_go_on_when_all_hosts_were_killed_together() {
    for _ in 0..rounds(1) {
        let mut scene = Scene::set().await;
        scene.cluster.kill_all().await;
        let began = Instant::now();
        for at in 0..3 {
            scene.cluster.start(at);
        }
        scene.cluster.converge().await;
        scene.ends(scene.driver, began).await;
        scene.agree().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_is_stopped_hands_its_runs_on_and_none_is_in_doubt() {
    for _ in 0..rounds(1) {
        let mut scene = Scene::with(1, &Started::default(), &["host.drain_s=0"]).await;
        let (driver, other) = (scene.driver, (scene.driver + 1) % 3);
        scene.cluster.hosts[driver].terminate().await;
        assert_eq!(scene.ends(other, Instant::now()).await, 0);
        scene.cluster.start(driver);
        scene.agree().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_workers_had_of_a_host_that_is_killed_act_once() {
    for _ in 0..rounds(1) {
        let workers = Workers::of(2).await;
        let started =
            Started { with: vec![("KAILASH_REDIS".to_owned(), workers.url.clone())], ..Started::default() };
        let mut scene = Scene::with(1, &started, &["runs.runtime=distributed"]).await;
        let (driver, other) = (scene.driver, (scene.driver + 1) % 3);
        scene.cluster.hosts[driver].kill().await;
        scene.ends(other, Instant::now()).await;
        scene.cluster.start(driver);
        scene.agree().await;
    }
}
