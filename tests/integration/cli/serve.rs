//! `kailash serve` as a process, stopped and killed while runs are in flight.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};

use kailash_test_support::{
    host::{HostProcess, SERVE},
    http_client::ApiClient,
    wait::Wait,
};
use reqwest::Client;
use serde_json::{Value, json};

use crate::{
    cli::{sink::EffectSink, support::Folder},
    http_client,
};

/// Number of concurrent clients.
const CLIENTS: u32 = 24;

/// Timeout for a shutdown, and for suspended runs to complete.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a host with the workflows in `flows`, and with additional arguments.
pub(crate) fn serve_flows(folder: &Folder, arguments: &[&str]) -> HostProcess {
    HostProcess::serve(folder, folder.command(&SERVE).args(["--workflows", "flows"]).args(arguments))
}

fn start(folder: &Folder) -> HostProcess {
    // These hosts are killed so often that innocent runs would be quarantined.
    serve_flows(folder, &["--set", "runs.max_crashes=0"])
}

/// Creates a folder with a workflow `act`, which sends a request and then evaluates an expression.
pub(crate) fn folder() -> Folder {
    let folder = Folder::new();
    std::fs::create_dir(folder.path("flows")).unwrap();
    let document = json!({"format": "1.0", "name": "act", "nodes": {
        "ask": {"type": "HTTPRequest", "config": {"method": "POST", "body": "x", "idempotent": true, "raise_for_status": true}},
        "after": {"type": "Expression", "config": {"expression": "item + 1"}}},
        "connections": [{"from": "ask.status_code", "to": "after.item"}]});
    folder.write("flows/act.json", document.to_string());
    folder
}

/// The requests of the clients by number, each with its run id if the host accepted or completed the run.
#[derive(Clone, Default)]
struct SubmittedRuns(Arc<Mutex<BTreeMap<u32, Option<String>>>>);

impl SubmittedRuns {
    /// Submits runs until the host stops accepting them, every second one asynchronously. `next` supplies their
    /// numbers.
    async fn generate_load(self, client: Client, host: String, sink: String, next: Arc<AtomicU32>) {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            self.0.lock().unwrap().insert(number, None);
            if !self.submit(&client, &host, &sink, number).await {
                return;
            }
        }
    }

    /// Submits run `number` with that number as idempotency key. Returns whether the host accepted it.
    async fn submit(&self, client: &Client, host: &str, sink: &str, number: u32) -> bool {
        let mode = if number.is_multiple_of(2) { "sync" } else { "async" };
        let body = json!({"inputs": {"ask": {"url": format!("{sink}/{number}")}}, "mode": mode});
        let request = client.post(format!("{host}/workflows/act/execute")).json(&body);
        let Ok(response) = request.header("idempotency-key", number.to_string()).send().await else {
            return false;
        };
        let status = response.status().as_u16();
        let Ok(reply) = response.json::<Value>().await else { return false };
        assert!([200, 202, 503].contains(&status), "{status} {reply}");
        let run = reply["run_id"].as_str().filter(|_| status < 300).map(str::to_owned);
        let accepted = run.is_some();
        self.0.lock().unwrap().insert(number, run);
        accepted
    }

    fn runs(&self) -> BTreeMap<u32, Option<String>> {
        self.0.lock().unwrap().clone()
    }

    /// Waits until every accepted run is completed. Fails if a run has another outcome or is unknown.
    async fn assert_all_complete(&self, server: &HostProcess) {
        let api = ApiClient::at(server.url.clone());
        let wait = Wait::new("the end of all runs").within(WAIT_TIMEOUT).every_ms(5);
        for (number, run) in self.runs() {
            let Some(run) = run else { continue };
            loop {
                let reply = api.get(&format!("/status/{run}")).await.1;
                if reply["status"] == "completed" {
                    assert_eq!(reply["outputs"]["after"]["result"], 201, "run {number}: {reply}");
                    break;
                }
                assert!(
                    ["pending", "running", "suspended"].contains(&reply["status"].as_str().unwrap()),
                    "{reply}"
                );
                wait.pause(&(number, reply)).await;
            }
        }
    }
}

/// Puts the host under load until `requests` more have reached the sink, calls `stop`, and waits for all clients.
async fn under_load(
    (server, client): (&mut HostProcess, &Client),
    (sink, address): (&EffectSink, &str),
    (submitted, next): (&SubmittedRuns, &Arc<AtomicU32>),
    requests: u32,
    stop: impl FnOnce(&mut HostProcess),
) {
    let count = || sink.requests().values().sum::<u32>();
    let before = count();
    let clients: Vec<_> = (0..CLIENTS)
        .map(|_| {
            let client = client.clone();
            let host = server.url.clone();
            let sink = address.to_owned();
            tokio::spawn(submitted.clone().generate_load(client, host, sink, Arc::clone(next)))
        })
        .collect();
    Wait::new("requests at the sink").every_ms(1).until(async || count() >= before + requests).await;
    stop(server);
    for client in clients {
        client.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_under_load_completes_or_suspends_every_run() {
    let folder = folder();
    let sink = EffectSink::default();
    let (address, _arrived) = sink.open();
    let submitted = SubmittedRuns::default();
    let next = Arc::default();
    let client = http_client::new();
    let mut server = start(&folder);
    let mut started = Instant::now();
    let stop = |host: &mut HostProcess| {
        host.signal("-TERM");
        started = Instant::now();
    };
    under_load((&mut server, &client), (&sink, &address), (&submitted, &next), 200, stop).await;
    let exit_status = tokio::task::spawn_blocking(move || server.block_until_exit()).await.unwrap();
    println!("stopped after {:?}", started.elapsed());
    assert!(exit_status.success(), "{exit_status}");
    assert!(started.elapsed() < WAIT_TIMEOUT);

    let server = start(&folder);
    submitted.assert_all_complete(&server).await;
    let accepted = submitted.runs().values().flatten().count();
    assert!(accepted >= 150, "only {accepted} runs were accepted");
    let effects = sink.effects_by_path();
    assert!(effects.values().all(|count| *count == 1), "{effects:?}");
    server.stop_blocking();
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_kills_under_load_lose_no_run_and_duplicate_no_effect() {
    const ROUNDS: u32 = 8;
    let folder = folder();
    let sink = EffectSink::default();
    let (address, _arrived) = sink.open();
    let submitted = SubmittedRuns::default();
    let next = Arc::default();
    let client = http_client::new();
    for round in 0..ROUNDS {
        let mut server = start(&folder);
        under_load(
            (&mut server, &client),
            (&sink, &address),
            (&submitted, &next),
            40 + 7 * round,
            HostProcess::kill_and_wait,
        )
        .await;
    }
    let server = start(&folder);
    submitted.assert_all_complete(&server).await;
    // Clients that received no response retry with the same keys.
    let unanswered: Vec<u32> =
        submitted.runs().into_iter().filter_map(|(number, run)| run.is_none().then_some(number)).collect();
    for number in &unanswered {
        assert!(submitted.submit(&client, &server.url, &address, *number).await, "run {number}");
    }
    submitted.assert_all_complete(&server).await;
    let effects = sink.effects_by_path();
    let submitted = submitted.runs();
    println!("{ROUNDS} kills, {} runs, {} of them submitted twice", submitted.len(), unanswered.len());
    assert!(unanswered.len() as u32 >= ROUNDS, "requests were in flight at the kills");
    assert_eq!(effects.len(), submitted.len(), "every run had its effect");
    assert!(effects.values().all(|count| *count == 1), "each effect happened once: {effects:?}");
    server.stop_blocking();
}
