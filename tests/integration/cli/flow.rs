//! Recovery of flows whose nodes run in separate processes or on separate hosts, when those are killed.

use std::{
    fs,
    process::{Child, Command, Stdio},
};

use kailash_test_support::{
    free_address,
    host::HostProcess,
    process::{KillOnDrop, signal},
    wait::block_until,
};
use serde_json::Value;

use crate::cli::support::Folder;

/// A timer, a filter that forwards its ticks, and a log. The flow never ends, so a slow machine cannot miss the time to
/// kill it.
const TICKS: &str = r#"
format: "1.0"
name: ticks
nodes:
  clock: { type: Timer, config: { every: 0.005 } }
  pass: { type: Filter, config: { field: tick, operator: ">=", value: 0 } }
  log: { type: JSONLinesLog, config: { folder: ticks } }
connections:
  - { from: clock.ticks, to: pass.data, stream: durable }
  - { from: pass.filtered_data, to: log.data, stream: durable }
"#;

const RUN: [&str; 6] = ["flow", "run", "ticks.yaml", "--isolate", "process", "--json"];

fn start(folder: &Folder) -> KillOnDrop {
    KillOnDrop(folder.command(&RUN).stdout(Stdio::null()).spawn().unwrap())
}

/// Returns the id of the process that currently runs `node` of a flow.
fn process_of(flow: &Child, node: &str) -> Option<String> {
    let threads = fs::read_dir(format!("/proc/{}/task", flow.id())).ok()?;
    let children = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("children")).ok());
    let children: String = children.collect();
    let runs_node = |process: &&str| {
        let variables = fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
        variables
            .split(|byte| *byte == 0)
            .any(|variable| variable == format!("KAILASH_FLOW_NODE={node}").as_bytes())
    };
    children.split_whitespace().find(runs_node).map(str::to_owned)
}

/// The ticks that were logged.
fn logged_ticks(folder: &Folder) -> Vec<u64> {
    folder.logged("ticks").iter().map(|line| line["tick"].as_u64().unwrap()).collect()
}

/// Waits until more ticks were logged.
fn wait_for_more_ticks(folder: &Folder) {
    let before = folder.logged_count("ticks");
    block_until("more ticks are logged", || folder.logged_count("ticks") > before + 50);
}

/// Kills the process of `node` once ticks arrive.
fn kill_node(folder: &Folder, parent: &Child, node: &str) {
    wait_for_more_ticks(folder);
    let mut process = None;
    block_until("the node has a process", || {
        process = process_of(parent, node);
        process.is_some()
    });
    assert!(Command::new("kill").args(["-9", &process.unwrap()]).status().unwrap().success());
}

/// Sets a tick limit on the timer in the document, slightly above the logged count, and returns that limit.
fn limit_ticks(folder: &Folder) -> usize {
    let count = folder.logged_count("ticks") + 50;
    let document =
        folder.read("ticks.yaml").replace("every: 0.005", &format!("every: 0.005, count: {count}"));
    folder.write("ticks.yaml", document);
    count
}

/// Checks that each tick was logged once. The clock may have been past `count` before it got that limit.
fn assert_all_logged(folder: &Folder, count: usize) {
    let ticks = logged_ticks(folder);
    assert!(ticks.len() >= count && ticks.iter().copied().eq(1..=ticks.len() as u64), "{count}: {ticks:?}");
}

fn stop(mut flow: KillOnDrop) {
    signal(&flow.0, "-TERM");
    assert!(flow.0.wait().unwrap().success());
}

/// Runs a flow that was stopped to its end.
fn run_to_end(folder: &Folder) {
    let count = limit_ticks(folder);
    let output = folder.kailash(&RUN);
    assert_eq!(output.code, 0, "{output:?}");
    assert_all_logged(folder, count);
}

#[test]
fn killed_nodes_are_restarted_and_every_item_arrives_once() {
    let folder = Folder::with("ticks.yaml", TICKS);
    let flow = start(&folder);
    for node in ["log", "clock", "pass", "log", "clock", "pass"] {
        kill_node(&folder, &flow.0, node);
    }
    wait_for_more_ticks(&folder);
    stop(flow);
    run_to_end(&folder);
}

#[test]
fn stopped_flow_leaves_no_process_and_resumes_from_its_position() {
    let folder = Folder::with("ticks.yaml", TICKS);
    let flow = start(&folder);
    wait_for_more_ticks(&folder);
    let processes =
        ["clock", "pass", "log"].map(|node| process_of(&flow.0, node).expect("the node has a process"));
    stop(flow);
    for process in processes {
        assert!(!fs::exists(format!("/proc/{process}")).unwrap());
    }
    run_to_end(&folder);
}

/// Starts an engine that stores its data in `data` and uses the Redis at `redis`. It keeps its address in a restart.
fn start_engine(folder: &Folder, data: &str, redis: &str) -> HostProcess {
    let mut command = folder.command(&["engine", "--data", data, "--listen", &free_address()]);
    HostProcess::serve(folder, command.env("KAILASH_REDIS", redis))
}

#[test]
fn engine_restarts_node_processes_that_die() {
    let folder = Folder::with("ticks.yaml", TICKS);
    let engine = start_engine(&folder, "data", "");
    let url = engine.url.clone();
    let deploy = || folder.kailash(&["flow", "deploy", "ticks.yaml", "--url", &url, "--isolate", "process"]);
    let logs = || folder.kailash(&["flow", "logs", "ticks", "--url", &url]).out;
    assert_eq!(deploy().code, 0);
    for node in ["pass", "clock", "log"] {
        kill_node(&folder, engine.child(), node);
    }
    wait_for_more_ticks(&folder);
    assert!(!logs().contains("failed"), "no other node was restarted: {}", logs());
    let count = limit_ticks(&folder);
    assert_eq!(deploy().code, 0);
    block_until("the flow has ended", || logs().contains("ended"));
    assert_all_logged(&folder, count);
}

/// Halves numbers in a cycle until they are odd, caches the last result and logs all results.
const HALVES: &str = r#"
format: "1.0"
name: halves
nodes:
  clock: { type: Timer, config: { every: 0.001, count: 64 } }
  number: { type: Expression, config: { expression: "{'number': tick.tick}" } }
  halve: { type: Expression, config: { expression: "{'number': it.number / 2}" } }
  even: { type: Filter, config: { field: even, operator: "==", value: true } }
  look: { type: Expression, config: { expression: "{'number': it.number, 'even': it.number % 2 == 0}" } }
  odd: { type: Filter, config: { field: even, operator: "==", value: false } }
  remember: { type: Cache, config: { operation: set, key: last } }
  log: { type: JSONLinesLog, config: { folder: halves } }
connections:
  - { from: clock.ticks, to: number.tick, stream: true }
  - { from: number.result, to: look.it, stream: true }
  - { from: look.result, to: even.data, stream: true }
  - { from: look.result, to: odd.data, stream: true }
  - { from: even.filtered_data, to: halve.it, stream: true }
  - { from: halve.result, to: look.it, cycle: {} }
  - { from: odd.filtered_data, to: remember.value }
  - { from: odd.filtered_data, to: log.data, stream: durable }
"#;

#[test]
fn nodes_on_a_cycle_share_a_process_and_host_local_nodes_run_in_the_parent() {
    let folder = Folder::with("halves.yaml", HALVES);
    let run = folder.kailash(&["flow", "run", "halves.yaml", "--isolate", "process", "--json"]);
    assert_eq!(run.code, 0, "{run:?}");
    let results: Value = serde_json::from_str(&run.out).unwrap();
    assert_eq!(results["results"]["log"]["rows_written"], 64, "{run:?}");
}

#[test]
fn changed_document_reloads_only_the_changed_nodes() {
    let folder = Folder::with("ticks.yaml", TICKS);
    let engine = start_engine(&folder, "data", "");
    let url = engine.url.as_str();
    let watch = ["flow", "deploy", "ticks.yaml", "--url", url, "--watch"];
    let _watching = KillOnDrop(folder.command(&watch).stderr(Stdio::null()).spawn().unwrap());
    let logs = || folder.kailash(&["flow", "logs", "ticks", "--url", url]).out;
    wait_for_more_ticks(&folder);
    for (index, value) in ["-1", "nonsense: [", "-2"].into_iter().enumerate() {
        folder.write("ticks.yaml", TICKS.replace("value: 0", &format!("value: {value}")));
        wait_for_more_ticks(&folder);
        let version = format!("reloaded as version {}", 2 + index / 2);
        block_until(&version, || logs().contains(&version));
    }
    let count = limit_ticks(&folder);
    block_until("the flow has ended", || logs().contains("ended"));
    assert_all_logged(&folder, count);
}

#[test]
fn engines_that_share_a_flow_may_be_killed_and_every_item_arrives_once() {
    run_on_two_engines("", &[], "direct");
}

/// Deploys one flow across two engines, and kills each of them once.
fn run_on_two_engines(redis: &str, extra_args: &[&str], carrier: &str) {
    let folder = Folder::with("ticks.yaml", TICKS);
    let [mut first, mut second] = ["first", "second"].map(|data| start_engine(&folder, data, redis));
    let engines = format!("{},{}", first.address(), second.address());
    let flow = |command: &str| folder.kailash(&["flow", command, "ticks", "--engines", &engines]);
    let placement = format!("clock={}", second.address());
    let deploy =
        [&["flow", "deploy", "ticks.yaml", "--engines", &engines, "--at", &placement], extra_args].concat();
    let deployed = folder.kailash(&deploy);
    assert_eq!(deployed.code, 0, "{deployed:?}");

    wait_for_more_ticks(&folder);
    first.restart();
    wait_for_more_ticks(&folder);
    second.restart();
    wait_for_more_ticks(&folder);
    let top = flow("top");
    assert!(["clock", "pass", "log"].iter().all(|node| top.out.contains(node)), "{top:?}");
    block_until(carrier, || carrier_of(&flow("top").out, "clock.ticks -> pass.data") == Some(carrier));
    let count = limit_ticks(&folder);
    let deployed = folder.kailash(&deploy);
    assert_eq!(deployed.code, 0, "{deployed:?}");
    // Both engines must report the end: the first one only runs `pass`.
    block_until("both parts have ended", || flow("top").out.matches("ended since").count() == 2);
    assert_all_logged(&folder, count);
    assert_eq!(flow("remove").code, 0);
    drop((first, second));
}

/// Returns the carrier that the output of `flow top` shows for `link`.
fn carrier_of<'t>(top: &'t str, link: &str) -> Option<&'t str> {
    top.lines().find_map(|line| Some(line.trim().strip_prefix(link)?.trim()))
}

mod needs_redis {
    use kailash_test_support::{http_client::ApiClient, redis::RedisServer};
    use reqwest::Method;
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn link_uses_redis_only_if_its_host_is_unreachable() {
        let redis = RedisServer::start();
        let folder = Folder::with("ticks.yaml", TICKS);
        let [first, second] = ["first", "second"].map(|data| start_engine(&folder, data, &redis.url()));
        let [first_url, second_url] = [&first, &second].map(|engine| engine.url.clone());
        // The second engine reaches the first, which starts later. The first has an address at which nothing listens.
        let closed = format!("http://{}", free_address());
        let shares = [
            (&second_url, json!({"pass": first_url})),
            (&first_url, json!({"clock": closed, "log": closed})),
        ];
        for (url, hosts) in shares {
            assert_eq!(folder.kailash(&["workflow", "deploy", "ticks.yaml", "--url", url]).code, 0);
            let request = json!({"hosts": hosts, "secret": "s".repeat(32)});
            let (status, flow) =
                ApiClient::at(url.clone()).send(Method::PUT, "/flows/ticks", Some(request)).await;
            assert_eq!(status, 200, "{flow}");
        }
        wait_for_more_ticks(&folder);
        let top =
            folder.kailash(&["flow", "top", "ticks", "--engines", &format!("{first_url},{second_url}")]).out;
        assert_eq!(carrier_of(&top, "clock.ticks -> pass.data"), Some("redis"), "{top}");
        assert_eq!(carrier_of(&top, "pass.filtered_data -> log.data"), Some("direct"), "{top}");
        assert_all_logged(&folder, 50);
    }

    #[test]
    fn engines_share_a_flow_over_redis() {
        let redis = RedisServer::start();
        run_on_two_engines(&redis.url(), &["--over-redis"], "redis");
    }
}
