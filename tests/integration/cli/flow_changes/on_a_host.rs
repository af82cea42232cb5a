//! Deployments that rename, refuse, reset and return.

use kailash_test_support::{
    host::{HostProcess, SERVE},
    process::ChildProcess,
    wait::Wait,
};
use serde_json::{Value, json};

use super::{send, written};
use crate::cli::support::Folder;

const COUNTING: &str = r#"
format: "2.0"
name: parts
nodes:
  read: {type: JSONLinesReader, config: {file_path: in.jsonl, follow: true}}
  count: {type: State, from: read, config: {key: press, initial: 0, update: state + 1}}
  log: {type: JSONLinesWriter, from: count, config: {file_path: log.jsonl, append: true}}
"#;

/// A host that runs [`COUNTING`], which has counted one part.
struct CountingHost {
    folder: Folder,
    host: HostProcess,
}

impl CountingHost {
    fn start() -> Self {
        let folder = Folder::with("flow.yaml", COUNTING);
        send(&folder, []);
        let host = HostProcess::serve(&folder, &folder.command(&SERVE));
        host.ok("flow deploy flow.yaml");

        let this = Self { folder, host };
        assert_eq!(this.count_a_part(), 1);
        this
    }

    /// Deploys `document`, expects the exit `code`, and returns the messages.
    fn deploy(&self, document: &str, code: i32) -> String {
        self.folder.write("flow.yaml", document);
        self.host.expect(code, "flow deploy flow.yaml").err
    }

    /// Sends a part, and returns the count that it gets.
    fn count_a_part(&self) -> Value {
        let before = written(&self.folder, "log.jsonl").len();
        send(&self.folder, [json!({"press": "north", "line": 1})]);
        let counted = || Some(written(&self.folder, "log.jsonl").get(before)?["state"].clone());
        self.host.wait("the part is counted").blocking(counted)
    }
}

#[test]
fn state_that_does_not_fit_is_refused_until_the_node_allows_its_reset() {
    let host = CountingHost::start();
    let by_line = COUNTING.replace("key: press", "key: line");

    let refusal = host.deploy(&by_line, 2);
    for part in ["`count`", "`key`", "state_version: 1"] {
        assert!(refusal.contains(part), "{part}: {refusal}");
    }
    assert_eq!(host.count_a_part(), 2);

    let plan = host.deploy(&by_line.replace("state + 1}", "state + 1}, flow: {state_version: 1}"), 0);
    assert!(plan.contains("count: reset"), "{plan}");
    assert_eq!(host.count_a_part(), 1);
}

#[test]
fn renamed_flow_keeps_its_state_through_a_kill() {
    let mut host = CountingHost::start();

    host.deploy(&COUNTING.replace("name: parts", "name: pieces\nformer_name: parts"), 0);
    host.host.kill_and_wait();
    host.host.restart();

    assert_eq!(host.count_a_part(), 2);
    let flows = host.host.json("flow list");
    assert_eq!(flows.as_array().unwrap().iter().map(|flow| &flow["name"]).collect::<Vec<_>>(), ["pieces"]);
}

#[test]
fn previous_document_undoes_a_renaming() {
    let host = CountingHost::start();
    host.deploy(&COUNTING.replace("name: parts", "name: pieces\nformer_name: parts"), 0);

    let plan = host.deploy(COUNTING, 0);

    assert!(plan.contains("takes over the flow `pieces`"), "{plan}");
    assert_eq!(host.count_a_part(), 2);
    assert_eq!(host.host.json("flow list").as_array().unwrap().len(), 1);
}

#[test]
fn apply_undoes_the_second_of_two_renamings() {
    let named = |name: &str, former: &str| {
        COUNTING.replace("name: parts", &format!("name: {name}\nformer_name: {former}"))
    };
    let folder = Folder::new();
    send(&folder, []);
    let host = CountingHost { host: HostProcess::serve(&folder, &folder.command(&SERVE)), folder };

    for (before, document) in
        [named("pieces", "parts"), named("units", "pieces"), named("pieces", "parts")].iter().enumerate()
    {
        host.folder.write("plant/flow.yaml", document);
        host.host.ok("apply plant --observe 0");

        assert_eq!(host.count_a_part(), before + 1);
    }
    assert_eq!(host.host.ok("apply plant --dry-run"), "= flow pieces\n");
}

#[test]
fn flow_run_follows_a_renaming_and_its_undoing() {
    let folder = Folder::new();
    let renamed = COUNTING.replace("name: parts", "name: pieces\nformer_name: parts");

    for (before, document) in [COUNTING, &renamed, COUNTING].into_iter().enumerate() {
        folder.write("flow.yaml", document);
        send(&folder, [json!({"press": "north"})]);
        let flow = ChildProcess::start(&mut folder.command(&["flow", "run", "flow.yaml"]));

        let counted = || Some(written(&folder, "log.jsonl").get(before)?["state"].clone());
        assert_eq!(Wait::new("the part is counted").logs(|| flow.log()).blocking(counted), before + 1);
    }
}

#[test]
fn removed_node_returns_with_its_state() {
    let host = CountingHost::start();
    let without_count: Vec<&str> = COUNTING.lines().filter(|line| !line.contains("count:")).collect();

    let plan = host.deploy(&without_count.join("\n").replace("from: count", "from: read"), 0);
    assert!(plan.contains("count: removed; its state is set aside"), "{plan}");
    host.deploy(COUNTING, 0);

    assert_eq!(host.count_a_part(), 2);
}

#[test]
fn version_that_cannot_start_fails_its_command_and_the_previous_one_runs_again() {
    let host = CountingHost::start();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let show = format!(
        "  show: {{type: Gateway, from: {{parts: count}}, config: {{listen: '{}', streams: [parts]}}}}\n",
        taken.local_addr().unwrap()
    );

    let error = host.deploy(&format!("{COUNTING}{show}"), 2);

    assert!(error.contains("`show`"), "{error}");
    assert_eq!(host.host.json("flow status parts")["version"], 1);
    assert_eq!(host.count_a_part(), 2);
}
