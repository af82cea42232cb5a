//! `kailash flow status`, `keys`, `reset` and `inject`.

use std::io::Write;

use kailash_test_support::host::{HostProcess, SERVE};
use serde_json::{Value, json};

use crate::cli::support::Folder;

const TOTALS: &str = r#"
format: "2.0"
name: totals
nodes:
  read: {type: JSONLinesReader, config: {file_path: in.jsonl, follow: true}}
  total:
    type: State
    from: read
    config: {key: press, initial: 0, update: state + 1}
    flow: {replicas: 2, partition_by: press}
"#;

/// Starts a host whose flow has counted one part for each of the presses `a1`, `a2` and `b1`.
fn host_with_three_keys() -> (Folder, HostProcess) {
    let folder = Folder::with("flow.yaml", TOTALS);
    folder
        .write("in.jsonl", ["a1", "a2", "b1"].map(|press| format!("{}\n", json!({"press": press}))).concat());
    let host = HostProcess::serve(&folder, &folder.command(&SERVE));

    host.ok("flow deploy flow.yaml");
    host.wait_for("flow keys totals total --json", r#""total":3"#);
    (folder, host)
}

fn keys(host: &HostProcess, options: &str) -> Vec<Value> {
    let page = host.json(format!("flow keys totals total {options}").trim_end());
    page["keys"]
        .as_array()
        .unwrap()
        .iter()
        .map(|key| serde_json::from_str(key["key"].as_str().unwrap()).unwrap())
        .collect()
}

#[test]
fn keys_of_all_replicas_are_paged_and_filtered() {
    let (_folder, host) = host_with_three_keys();

    assert_eq!(keys(&host, "--limit 2"), ["a1", "a2"]);
    assert_eq!(keys(&host, r#"--after "a2""#), ["b1"]);
    assert_eq!(keys(&host, "--contains 1"), ["a1", "b1"]);
}

#[test]
fn keys_that_are_secrets_are_listed_only_for_the_scope_manage() {
    let (folder, host) = host_with_three_keys();
    folder.write("secret.yaml", TOTALS.replace("name: totals", "name: secret").replace("press", "api_key"));
    host.ok("flow deploy secret.yaml");
    host.wait_for("flow keys secret total --json", "total");

    folder.write("key", host.ok("keys add reader --scopes read --data data"));
    kailash_test_support::wait::Wait::new("the key is known")
        .blocking(|| (host.kailash("flow list").code == 2).then_some(()));
    host.ok("flow keys totals total --key file:key");
    assert!(host.expect(2, "flow keys secret total --key file:key").err.contains("key.scope"));
}

#[test]
fn secret_in_the_state_is_masked_before_a_node_has_used_it() {
    const UNUSED_REQUEST: &str = r#"
  none: {type: Filter, from: read, config: {condition: "false"}}
  post:
    type: HTTPRequest
    from: none
    config: {url: "http://127.0.0.1:9", body: "{{ item.press }}", auth: {bearer: "file:token"}}
"#;
    let folder = Folder::with("flow.yaml", &(TOTALS.replace("state + 1", "item.note") + UNUSED_REQUEST));
    folder.write("token", "token-of-an-earlier-start");
    folder
        .write("in.jsonl", format!("{}\n", json!({"press": "a1", "note": "got token-of-an-earlier-start"})));
    let host = HostProcess::serve(&folder, &folder.command(&SERVE));

    host.ok("flow deploy flow.yaml");
    host.wait_for("flow keys totals total", "a1");

    let keys = host.ok("flow keys totals total");
    assert!(keys.contains("got ***"), "{keys}");
}

#[test]
fn items_for_another_replica_do_not_count_as_waiting() {
    let (folder, host) = host_with_three_keys();
    let mut file = std::fs::File::options().append(true).open(folder.path("in.jsonl")).unwrap();
    writeln!(file, "{}", json!({"press": "c1"})).unwrap();
    host.wait_for("flow keys totals total", "c1");

    let is_idle = || (host.json("flow status totals")["nodes"][1]["waiting"] == 0).then_some(());
    host.wait("no item waits").blocking(is_idle);
}

#[test]
fn reset_survives_a_kill_and_is_audited() {
    let (folder, mut host) = host_with_three_keys();

    host.ok("flow reset totals total a2");
    host.kill_and_wait();
    host.restart();

    host.wait_for("flow keys totals total", "b1");
    assert_eq!(keys(&host, ""), ["a1", "b1"]);
    let audit = folder.kailash(&["audit", "--data", "data", "--changes"]).out;
    assert!(audit.contains(r#"/flows/totals/nodes/total/keys/\"a2\""#), "{audit}");

    host.expect(2, "flow reset totals total a2");
    host.ok("flow reset totals total --all");
    assert_eq!(keys(&host, ""), [""; 0]);
}

#[test]
fn status_says_why_a_flow_without_its_commit_log_has_failed() {
    let (folder, mut host) = host_with_three_keys();
    host.kill_and_wait();
    std::fs::remove_dir_all(folder.path("data/flows/_commits")).unwrap();

    host.restart();

    host.wait_for("flow status totals", "totals: failed");
    host.wait_for("flow status totals", "commit log");
}

#[test]
fn test_item_reaches_the_replica_of_its_key() {
    let (_folder, host) = host_with_three_keys();

    for press in ["a1", "a2", "b1"] {
        host.ok(&format!("flow inject totals total {}", json!({"press": press})));
        host.wait_for("flow keys totals total", &format!("\"{press}\"  2"));
    }
}

#[test]
fn test_item_that_fails_becomes_a_dead_letter() {
    let folder = Folder::with("flow.yaml", TOTALS.replace("state + 1", "state + 1 // parts"));
    folder.write("in.jsonl", "");
    let host = HostProcess::serve(&folder, &folder.command(&SERVE));
    host.ok("flow deploy flow.yaml");

    host.ok(&format!("flow inject totals total {}", json!({"press": "a1", "parts": 0})));

    host.wait_for("flow status totals --json", r#""dead_letters":1"#);
}

#[test]
fn key_that_hides_outputs_sees_no_state() {
    let (folder, host) = host_with_three_keys();
    let key =
        folder.kailash(&["keys", "--data", "data", "add", "wall", "--scopes", "read", "--hide-outputs"]);
    folder.write("key", key.out.trim());

    let refusal = host.expect(2, "flow keys totals total --key file:key").err;

    assert!(refusal.contains("key.outputs"), "{refusal}");
}
