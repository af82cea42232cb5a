//! What becomes of the items in a link that a change closes.

use std::process::Stdio;

use kailash_test_support::{process::ChildProcess, wait::Wait};
use serde_json::json;

use super::{send, written};
use crate::cli::{sink::EffectSink, site, support::Folder};

/// `store` has no server, and `seen` shows that the source has emitted the items.
const BLOCKED: &str = r#"
format: "2.0"
name: orders
nodes:
  read: {type: JSONLinesReader, config: {file_path: in.jsonl, follow: true}}
  seen: {type: JSONLinesWriter, from: read, config: {file_path: seen.jsonl, append: true}}
  store: {type: HTTPRequest, from: read, config: {url: "http://ADDRESS/{{ n }}"}}
"#;

fn start(folder: &Folder) -> ChildProcess {
    ChildProcess::start(folder.command(&["flow", "run", "flow.yaml"]).stdout(Stdio::null()))
}

fn wait_for_log(flow: &ChildProcess, text: &str) {
    Wait::new(text).logs(|| flow.log()).blocking(|| flow.log().contains(text).then_some(()));
}

/// Returns the folder of a killed flow in which three items wait for `store`.
fn folder_with_waiting_items() -> Folder {
    let folder = Folder::with("flow.yaml", BLOCKED.replace("ADDRESS", &kailash_test_support::free_address()));
    send(&folder, (0..3).map(|n| json!({"n": n})));

    let flow = start(&folder);
    let is_read = || (written(&folder, "seen.jsonl").len() == 3).then_some(());
    Wait::new("the items are read").logs(|| flow.log()).blocking(is_read);
    folder
}

#[test]
fn items_of_a_removed_node_that_cannot_take_them_become_dead_letters() {
    let folder = folder_with_waiting_items();
    let document = folder.read("flow.yaml");
    folder.write("flow.yaml", document.split_once("  store:").unwrap().0);

    let plan = folder.kailash(&["flow", "run", "flow.yaml", "--dry-run"]).out;
    assert!(plan.contains("store: removed; 3 items waiting"), "{plan}");
    wait_for_log(&start(&folder), "3 items that `store` could not take became dead letters");

    let letters = folder.kailash(&["dlq", "list", "--flow", "orders"]).out;
    assert_eq!(letters.lines().filter(|line| line.ends_with("store")).count(), 3, "{letters}");
}

#[test]
fn items_stay_with_a_node_that_cannot_take_them_and_come_before_those_of_its_new_link() {
    let folder = folder_with_waiting_items();
    let document = folder.read("flow.yaml");
    let unchanged = document.split_once("  store:").unwrap().0;
    let filtered = "  big: {type: Filter, from: read, config: {condition: n > 10}}
  store: {type: HTTPRequest, from: big, config: {url: 'http://ADDRESS/{{ n }}'}}";
    let (server, requests) = EffectSink::default().open();
    folder.write("flow.yaml", format!("{unchanged}{}", filtered.replace("http://ADDRESS", &server)));
    send(&folder, [json!({"n": 3}), json!({"n": 11})]);

    let flow = start(&folder);

    wait_for_log(&flow, "3 items of a former link stay with `store`");
    let paths =
        [(); 4].map(|()| Wait::new("a request").logs(|| flow.log()).blocking(|| requests.try_recv().ok()));
    assert_eq!(paths, ["/0", "/1", "/2", "/11"]);
}

#[test]
fn undo_gives_no_node_the_waiting_items_of_a_side_branch_that_it_has_got_already() {
    let plain = BLOCKED.split_once("  store:").unwrap().0;
    let filtered = BLOCKED.replace("JSONLinesWriter, from: read", "JSONLinesWriter, from: all")
        + "  all: {type: Filter, from: read, config: {condition: n >= 0}}\n";
    let folder = Folder::new();

    for (n, document) in [plain, &filtered, plain].into_iter().enumerate() {
        folder.write("flow.yaml", document.replace("ADDRESS", &kailash_test_support::free_address()));
        send(&folder, [json!({"n": n})]);
        let flow = start(&folder);

        let is_seen = || written(&folder, "seen.jsonl").contains(&json!({"n": n})).then_some(());
        Wait::new("the item is seen").logs(|| flow.log()).blocking(is_seen);
        if n == 2 {
            wait_for_log(&flow, "1 item that `store` could not take became dead letters");
        }
    }

    assert_eq!(written(&folder, "seen.jsonl"), [0, 1, 2].map(|n| json!({"n": n})));
}

/// Applies [`BLOCKED`] with `extra` lines to a host with `arguments`, and removes `store` while three items wait for it.
fn assert_apply_reports_dead_letters_once(arguments: &[&str], extra: &str) {
    let folder = Folder::with("in.jsonl", "");
    let site = site::start(&folder, arguments);
    let apply = |document: &str| {
        folder.write("plant/flow.yaml", format!("{document}{extra}"));
        site.expect(0, "apply plant --observe 0").err
    };
    let blocked = BLOCKED.replace("ADDRESS", &kailash_test_support::free_address());
    let plain = blocked.split_once("  store:").unwrap().0;

    apply(&blocked);
    send(&folder, (0..3).map(|n| json!({"n": n})));
    site.wait("the items are read").blocking(|| (written(&folder, "seen.jsonl").len() == 3).then_some(()));

    let removal = apply(plain);
    let settings = apply(&plain.replace("seen.jsonl", "other.jsonl"));
    let status = site.json("flow status orders");

    assert!(removal.contains("3 items that `store` could not take became dead letters"), "{removal}");
    assert!(!settings.contains("dead letters"), "{settings}");
    assert_eq!(status.get("outcome"), None);
}

#[test]
fn apply_reports_what_has_become_of_waiting_items_only_for_the_change_that_did_it() {
    assert_apply_reports_dead_letters_once(&[], "");
}

#[test]
fn apply_reports_what_has_become_of_the_waiting_items_of_a_placed_flow() {
    let cluster = ["--set", "cluster.listen=127.0.0.1:0", "--set", "cluster.bootstrap_wait_ms=0"];

    assert_apply_reports_dead_letters_once(&cluster, "place: {}\n");
}
