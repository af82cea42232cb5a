//! Recovery of a host that was killed with a backlog of a thousand runs.

use std::{
    collections::HashSet,
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Condvar, Mutex},
    time::{Duration, Instant},
};

use kailash_test_support::{host::HostProcess, wait::Wait};
use reqwest::Client;
use serde_json::{Value, json};

use crate::{
    cli::serve::{folder, serve_flows},
    http_client,
};

/// The number of runs in the backlog, and how many may run concurrently.
const RUNS: usize = 1000;
const MAX_RUNNING: usize = 8;
/// Time after the start of the host until recovered runs get their full share of the slots.
const SLOW_START: Duration = Duration::from_secs(2);
/// Limit on the memory of the host with the whole backlog, without the mapped pages of the program.
const MAX_MEMORY_MB: u64 = 60;

/// An HTTP server that holds requests for `/old...` until it is released.
#[derive(Clone, Default)]
struct GatedServer(Arc<(Mutex<GateState>, Condvar)>);

#[derive(Default)]
struct GateState {
    is_open: bool,
    /// Number of requests that wait for a response.
    held: usize,
    /// The highest value of `held`.
    max_held: usize,
    /// Arrival time of each held request.
    arrivals: Vec<Instant>,
    paths: HashSet<String>,
}

impl GatedServer {
    fn listen(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let gate = self.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let gate = gate.clone();
                std::thread::spawn(move || gate.serve(&stream.unwrap()));
            }
        });
        address
    }

    /// Serves one request. Returns `None` if the client has disconnected.
    fn serve(&self, mut stream: &TcpStream) -> Option<()> {
        let mut head = Vec::new();
        let mut buffer = [0; 1024];
        // The body is one character.
        while !head.ends_with(b"\r\n\r\nx") {
            let count = stream.read(&mut buffer).ok().filter(|count| *count > 0)?;
            head.extend_from_slice(&buffer[..count]);
        }
        let path = String::from_utf8_lossy(&head).split(' ').nth(1)?.to_owned();
        let (state, opened) = &*self.0;
        let mut state = state.lock().unwrap();
        state.paths.insert(path.clone());
        if path.starts_with("/old") {
            state.held += 1;
            state.max_held = state.max_held.max(state.held);
            state.arrivals.push(Instant::now());
            state = opened.wait_while(state, |state| !state.is_open).unwrap();
            state.held -= 1;
        }
        drop(state);
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\n{}").ok()
    }

    fn with<T>(&self, access: impl FnOnce(&mut GateState) -> T) -> T {
        access(&mut self.0.0.lock().unwrap())
    }

    /// Releases all held requests, and holds no further ones.
    fn release(&self) {
        self.with(|state| state.is_open = true);
        self.0.1.notify_all();
    }
}

async fn execute(client: &Client, serving: &HostProcess, url: &str, mode: &str) -> Value {
    let body = json!({"inputs": {"ask": {"url": url}}, "mode": mode});
    let request = client.post(format!("{}/workflows/act/execute", serving.url)).json(&body);
    let response = request.send().await.unwrap();
    assert!(response.status().is_success(), "{response:?}");
    response.json().await.unwrap()
}

fn anonymous_mb(serving: &HostProcess) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", serving.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() / 1024
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_of_a_thousand_runs_resumes_gradually_and_does_not_block_new_runs() {
    let settings = [
        "--set".to_owned(),
        format!("runs.max_running={MAX_RUNNING}"),
        "--set".to_owned(),
        format!("runs.slow_start_s={}", SLOW_START.as_secs()),
    ];
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let folder = folder();
    let client = http_client::new();
    let first_gate = GatedServer::default();
    let mut serving = serve_flows(&folder, &settings);
    let gate = GatedServer::default();
    let first_address = first_gate.listen();
    let address = gate.listen();
    // The runs that are in flight at the kill call a separate server, which is not checked afterwards.
    for run in 0..MAX_RUNNING {
        execute(&client, &serving, &format!("{first_address}/old/{run}"), "async").await;
    }
    let urls: Vec<String> = (0..RUNS).map(|run| format!("{address}/old/{run}")).collect();
    for chunk in urls.chunks(50) {
        let requests = chunk.iter().map(|url| execute(&client, &serving, url, "async"));
        futures_util::future::join_all(requests).await;
    }
    Wait::new("all slots are in use")
        .every_ms(10)
        .until(async || first_gate.with(|state| state.held) == MAX_RUNNING)
        .await;
    assert!(gate.with(|state| state.arrivals.is_empty()), "the host does not exceed `runs.max_running`");
    serving.kill_and_wait();
    first_gate.release();

    let started = Instant::now();
    let serving = serve_flows(&folder, &settings);
    let startup_time = started.elapsed();
    let share = MAX_RUNNING / 2;
    Wait::new("recovered runs have their share of the slots")
        .every_ms(10)
        .until(async || gate.with(|state| state.held) == share)
        .await;
    let arrivals: Vec<Duration> = gate.with(|state| state.arrivals.iter().map(|at| *at - started).collect());
    let mut longest = Duration::ZERO;
    for run in 0..50 {
        let sent_at = Instant::now();
        let response = execute(&client, &serving, &format!("{address}/new/{run}"), "sync").await;
        assert_eq!(response["status"], "completed", "{response}");
        longest = longest.max(sent_at.elapsed());
    }
    let memory = anonymous_mb(&serving);
    println!(
        "started in {startup_time:?} with {RUNS} runs in {memory} MB; recovered runs resumed after {arrivals:?}; the slowest new run took {longest:?}"
    );
    assert_eq!(gate.with(|state| state.held), share, "half of the slots stay free for new runs");
    for (slot, arrival) in (0_u32..).zip(&arrivals) {
        let earliest = SLOW_START * slot / (u32::try_from(share).unwrap() - 1);
        assert!(
            *arrival >= earliest,
            "slot {slot} was used after {arrival:?}, expected at least {earliest:?}"
        );
    }
    assert!(longest < Duration::from_secs(3));
    assert!(memory < MAX_MEMORY_MB);

    gate.release();
    let count = async |status: &str| {
        let url = format!("{}/runs?status={status}&limit=1", serving.url);
        let response: Value = client.get(url).send().await.unwrap().json().await.unwrap();
        response["runs"].as_array().unwrap().len()
    };
    Wait::new("every run ends")
        .every_ms(10)
        .until(async || count("pending").await + count("running").await + count("suspended").await == 0)
        .await;
    println!("all runs ended {:?} after the start", started.elapsed());
    let (max_held, paths) = gate.with(|state| (state.max_held, state.paths.len()));
    assert!(max_held <= MAX_RUNNING, "{max_held} runs were in flight at once");
    assert_eq!((paths, count("failed").await), (RUNS + 50, 0), "every run sent its request");
    serving.stop_blocking();
}
