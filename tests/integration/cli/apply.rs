//! `kailash apply` on a single host.

use kailash_test_support::{
    host::HostProcess,
    wait::{Wait, block_until},
};
use serde_json::json;

use crate::cli::{site, support::Folder};

const PRICE: &str = r#"
format: "2.0"
vars: { rate: 1 }
outputs: { euros: total.result }
nodes:
  # The price of ten pieces.
  total: { type: Expression, config: { expression: "10 * vars.rate" } }
"#;

const TICKS: &str = r#"
format: "2.0"
nodes:
  clock: { type: Timer, config: { every: 3600 } }
  share: { type: Expression, from: clock, config: { expression: "1 // item.tick" } }
"#;

const MANIFEST: &str = "vars: { rate: 2 }\nschedules:\n  yearly: { workflow: price, cron: 0 0 1 1 * }\n";

fn plant() -> HostProcess {
    let site = site::start(&Folder::new(), &[]);
    std::fs::create_dir(site.folder.path("plant")).unwrap();
    for (name, text) in [
        ("price.yaml", PRICE),
        ("ticks.yaml", TICKS),
        ("kailash.yaml", MANIFEST),
        ("price.test.yaml", "cases: []"),
    ] {
        site.folder.write(&format!("plant/{name}"), text);
    }
    site
}

fn euros(site: &HostProcess) -> String {
    site.ok("workflow run price --output euros").trim().to_owned()
}

fn cron(site: &HostProcess) -> serde_json::Value {
    site.json("schedule show yearly")["cron"].take()
}

#[test]
fn folder_is_applied_changed_and_undone_as_a_whole() {
    let site = plant();
    assert_eq!(site.ok("apply plant --dry-run"), "+ workflow price\n+ flow ticks\n+ schedule yearly\n");
    assert_eq!(site.ok("workflow list"), "");
    site.ok("apply plant");
    assert_eq!((euros(&site).as_str(), cron(&site)), ("20", json!("0 0 1 1 *")));
    let started = site.json("flow status ticks")["since"].take();
    assert!(site.expect(0, "apply plant").err.contains("run this already"));

    site.folder.write("plant/kailash.yaml", MANIFEST.replace("0 0 1 1", "0 0 2 1"));
    let changes = site.ok("apply plant --var rate=3");
    assert!(
        changes.contains("~ workflow price\n    vars.rate.value: 2 -> 3\n= flow ticks\n~ schedule yearly"),
        "{changes}"
    );
    assert_eq!((euros(&site).as_str(), cron(&site)), ("30", json!("0 0 2 1 *")));
    assert_eq!(site.json("flow status ticks")["since"], started, "an unchanged flow keeps running");

    let site = site::restarted(site, &[]);
    site.ok("rollout undo set/plant --wait");
    assert_eq!((euros(&site).as_str(), cron(&site)), ("20", json!("0 0 1 1 *")));
    site.ok("rollout remove set/plant");
    assert_eq!(site.ok("schedule list"), "");
    site.expect(2, "workflow run price");
}

#[test]
fn mistake_in_one_member_changes_none() {
    let site = plant();
    site.ok("apply plant");
    site.folder.write("plant/price.yaml", PRICE.replace("10 *", "11 *"));
    for (manifest, cause) in [
        (
            MANIFEST.replace("workflow: price", "workflow: ticks"),
            "schedules.yearly: workflow: `ticks` is a flow",
        ),
        (MANIFEST.replace("rate", "rat"), "did you mean `rate`?"),
        (MANIFEST.replace("schedules", "schedule"), "kailash.yaml"),
    ] {
        site.folder.write("plant/kailash.yaml", manifest);
        let refusal = site.expect(2, "apply plant").err;
        assert!(refusal.contains(cause), "{refusal}");
    }
    site.folder.write("plant/kailash.yaml", MANIFEST);
    site.folder.write("plant/new.yaml", "# To do\n");
    assert!(site.expect(2, "apply plant").err.contains("new.yaml` is empty"));
    assert_eq!(euros(&site), "20");
}

#[test]
fn deploying_a_member_rolls_out_its_set_and_removing_one_is_refused() {
    let site = plant();
    site.ok("apply plant");
    site.folder.write("price.yaml", PRICE.replace("10 *", "11 *"));
    assert!(site.expect(0, "workflow deploy price.yaml").err.contains("set/plant: completed"));
    assert_eq!(euros(&site), "22", "it gets the vars of the set");
    site.ok("schedule add yearly --workflow price --cron 0~0~3~1~*");
    site.folder.write("ticks.yaml", TICKS.replace("1 //", "2 //"));
    assert!(site.expect(0, "flow deploy ticks.yaml").err.contains("ticks (version 2) is running"));
    assert_eq!((euros(&site).as_str(), cron(&site)), ("22", json!("0 0 3 1 *")));
    for line in [
        "workflow remove price",
        "flow remove ticks",
        "schedule remove yearly",
        "rollout start workflow price.yaml",
    ] {
        assert!(site.expect(2, line).err.contains("belongs to the set `plant`"), "{line}");
    }
    site.folder.write("plant/kailash.yaml", format!("name: other\n{MANIFEST}"));
    assert!(site.expect(2, "apply plant").err.contains("set.taken"));
}

#[test]
fn only_prune_deletes_and_never_a_flow_with_items() {
    let site = plant();
    site.folder.write("plant/ticks.yaml", TICKS.replace("item.tick", "(item.tick - 1)"));
    assert!(site.expect(1, "apply plant --min-calls 1").err.contains("the error rate is 100.0%"));
    assert!(!site.ok("workflow list").contains("price"), "the other members are undone with the flow");
    site.wait_for("alert list", "the rollout `set/plant` was rolled back");
    site.ok("apply plant --max-error-increase 1");
    site.wait_for("flow list", "dead letters: 1");
    std::fs::remove_file(site.folder.path("plant/ticks.yaml")).unwrap();
    site.folder.write("plant/kailash.yaml", "");
    let kept = site.ok("apply plant");
    assert!(
        kept.contains("? flow ticks is not in the folder") && kept.contains("? schedule yearly"),
        "{kept}"
    );

    let plan = site.ok("apply plant --prune --dry-run");
    assert!(plan.contains("it only stops, and keeps its dead letters"), "{plan}");

    let letters = site.json("dlq list --flow ticks");
    site.ok(&format!("dlq remove {} --flow ticks", letters[0]["id"].as_str().unwrap()));
    Wait::new("the letter is gone")
        .blocking(|| (!site.ok("flow list").contains("dead letters")).then_some(()));
    assert!(site.ok("apply plant --prune").ends_with("- flow ticks\n- schedule yearly\n"));
    Wait::new("the flow is gone").blocking(|| site.ok("flow list").is_empty().then_some(()));
    assert_eq!((site.ok("schedule list").as_str(), euros(&site).as_str()), ("", "10"));
}

#[test]
fn item_on_which_a_node_still_works_does_not_pass_the_gates() {
    const SLOW_FAILURE: &str = r#"
format: "2.0"
links: reliable
nodes:
  clock: { type: Timer, config: { every: 3600 } }
  check: { type: PythonCode, from: { item: clock }, config: { code: "import time\ntime.sleep(1)\nresult = 1 // 0" } }
"#;
    let site = plant();
    site.folder.write("plant/ticks.yaml", SLOW_FAILURE);

    let failed = site.expect(1, "apply plant --min-calls 1");

    assert!(failed.err.contains("the error rate is 100.0%"), "{failed:?}");
}

#[test]
fn pruned_flow_keeps_its_dead_letters() {
    let site = plant();
    site.folder.write("plant/ticks.yaml", TICKS.replace("item.tick", "(item.tick - 1)"));
    site.ok("apply plant --max-error-increase 1");
    site.wait_for("flow list", "dead letters: 1");
    std::fs::remove_file(site.folder.path("plant/ticks.yaml")).unwrap();

    site.ok("apply plant --prune");

    site.wait_for("flow list", "stopped");
    assert_eq!(site.json("dlq list --flow ticks").as_array().unwrap().len(), 1);
}

#[test]
fn first_version_that_fails_gives_back_what_it_took_over() {
    let site = plant();
    site.ok("workflow deploy plant/price.yaml");
    site.ok("schedule add yearly --workflow price --cron 0~0~9~9~*");
    let failed = site.expect(1, "apply plant --min-calls 5 --deadline 3");
    assert!(
        failed.out.contains("~ workflow price (taken over)") && failed.err.contains("rolled back"),
        "{failed:?}"
    );
    assert_eq!((euros(&site).as_str(), cron(&site)), ("10", json!("0 0 9 9 *")));
    assert!(site.ok("flow list").contains("stopped"), "a flow with durable links keeps them");
}

#[test]
fn pruned_flow_whose_node_holds_items_only_stops() {
    let site = plant();
    let batches = "  batch: { type: Batch, from: clock, config: { size: 1000 } }\n  log: { type: JSONLinesLog, from: batch, config: { folder: out } }\n";
    site.folder.write("plant/ticks.yaml", format!("{TICKS}{batches}"));
    site.ok("apply plant");
    std::fs::remove_file(site.folder.path("plant/ticks.yaml")).unwrap();
    let only_stops = || site.kailash("apply plant --prune --dry-run").out.contains("`batch` may hold items");
    Wait::new("the item in the batch").blocking(|| only_stops().then_some(()));
    assert!(site.expect(0, "apply plant --prune").err.contains("kept for its items"));
    assert_eq!(site.json("flow status ticks")["status"], "stopped");
    site.ok("flow remove ticks");
}

#[test]
fn undo_gives_schedules_back_with_their_progress() {
    let site = plant();
    site.folder.write("price.yaml", PRICE);
    site.ok("workflow deploy price.yaml");
    site.ok("schedule add yearly --workflow price --cron 0~0~5~1~*");
    site.ok("apply plant");
    site.ok("rollout remove set/plant");
    assert_eq!(cron(&site), "0 0 5 1 *", "the set had only taken it over");

    site.ok("apply plant");
    site.ok("schedule pause yearly");
    site.folder.write("plant/kailash.yaml", "");
    site.ok("apply plant --prune");
    site.ok("rollout undo set/plant --wait");
    assert!(site.ok("schedule list").contains("paused"));

    site.ok("apply plant --prune");
    site.ok("schedule add yearly --workflow price --cron 0~0~7~1~*");
    assert!(site.expect(1, "rollout undo set/plant --wait").out.contains("another schedule"));
    assert_eq!(cron(&site), "0 0 7 1 *");
}

#[test]
fn flow_that_was_deployed_by_hand_stays_a_flow_and_keeps_its_parameters() {
    let site = plant();
    let copy = "format: '2.0'\nnodes:\n  read: { type: JSONLinesReader, config: { file_path: in.jsonl } }\n  \
                log: { type: JSONLinesLog, from: read, config: { folder: out } }";
    site.folder.write("in.jsonl", "{}\n");
    site.folder.write("plant/copy.yaml", copy);
    site.ok("flow deploy plant/copy.yaml --param log.folder=chosen");
    assert!(site.expect(2, "apply plant").err.contains("deployed with parameters"));
    site.ok("flow deploy plant/copy.yaml");
    assert!(site.ok("apply plant --dry-run").contains("~ flow copy (taken over)"));
}

#[test]
fn time_that_an_item_has_lain_dead_is_no_latency() {
    let site = plant();
    site.folder.write("plant/ticks.yaml", TICKS.replace("item.tick", "(item.tick - 1)"));
    site.ok("apply plant --max-error-increase 1");
    site.wait_for("flow list", "dead letters: 1");
    site.folder.write("plant/ticks.yaml", TICKS);
    site.ok("apply plant");
    let share = || site.json("flow status ticks")["nodes"][1].take();
    let age = share()["age_p99_ms"].take();
    site.ok("dlq retry all --flow ticks");
    let after = Wait::new("the item").blocking(|| Some(share()).filter(|node| node["given"] == 1));
    assert_eq!(after["age_p99_ms"], age, "{after}");
}

#[test]
fn function_changes_and_leaves_with_its_set() {
    let site = site::start(&Folder::new(), &[]);
    let caller = "{ format: '2.0', outputs: { euros: call.output }, nodes: { call: { type: Function, config: { function: rate, input: [10] } } } }";
    site.folder.write("plant/price.yaml", caller);
    site.folder.write("plant/kailash.yaml", "functions: [rate.py]");
    for rate in [2, 3] {
        site.folder.write("plant/rate.py", format!("def handler(pieces): return pieces * {rate}"));
        site.ok("apply plant");
    }
    assert_eq!(euros(&site), "30");
    for line in ["fn deploy plant/rate.py", "fn remove rate"] {
        assert!(site.expect(2, line).err.contains("belongs to the set `plant`"));
    }

    let site = site::restarted(site, &[]);
    site.ok("rollout undo set/plant --wait");
    assert!(site.ok("fn list").contains("rate"));
    site.folder.write("plant/rate.py", "def handler(");
    site.expect(1, "apply plant");
    assert_eq!(euros(&site), "20");
    site.folder.write("plant/kailash.yaml", "");
    assert!(site.ok("apply plant --prune").contains("- function rate"));
    assert!(site.kailash("fn invoke rate [1]").err.contains("function.not_found"));
}

#[test]
fn edited_workflow_file_changes_its_workflow() {
    const OUTER: &str = r#"
format: "2.0"
outputs: { euros: inner.euros }
nodes:
  inner: { type: Workflow, config: { workflow_file: inner.yaml } }
"#;
    let site = plant();
    site.folder.write("plant/kailash.yaml", "{}");
    site.folder.write("inner.yaml", PRICE);
    site.folder.write(
        "plant/price.yaml",
        OUTER.replace("inner.yaml", &site.folder.path("inner.yaml").to_string_lossy()),
    );
    site.ok("apply plant");
    assert!(site.ok("apply plant --dry-run").contains("= workflow price"));

    site.folder.write("inner.yaml", PRICE.replace("10 *", "20 *"));

    assert!(site.ok("apply plant").contains("~ workflow price"));
    assert_eq!(euros(&site), "20");
}

/// Applies a flow with the section `place` twice, and edits its `workflow_file` in between.
fn assert_flow_follows_its_workflow_file(site: &HostProcess, place: Option<serde_json::Value>) {
    let write_inner = |text: &str| {
        let nodes = json!({"say": {"type": "Template", "config": {"template": text}}});
        let inputs = json!({"tick": {"to": "say.item"}});
        let inner =
            json!({"format": "2.0", "inputs": inputs, "outputs": {"text": "say.text"}, "nodes": nodes});
        site.folder.write("inner.json", inner.to_string());
    };
    let nodes = json!({
        "clock": {"type": "Timer", "config": {"every": 0.1}},
        "inner": {"type": "Workflow", "from": {"tick": "clock"}, "config": {"workflow_file": site.folder.path("inner.json")}},
        "log": {"type": "JSONLinesLog", "from": "inner.text", "config": {"folder": site.folder.path("log")}},
    });
    let mut flow = json!({"format": "2.0", "nodes": nodes});
    if let Some(place) = place {
        flow["place"] = place;
    }
    site.folder.write("plant/lines.json", flow.to_string());

    for text in ["before", "after"] {
        write_inner(text);
        site.ok("apply plant");

        let log = site.folder.path("log/00000001.jsonl");
        block_until(text, || std::fs::read_to_string(&log).is_ok_and(|lines| lines.contains(text)));
    }
}

#[test]
fn edited_workflow_file_changes_its_running_flow() {
    assert_flow_follows_its_workflow_file(&plant(), None);
}

#[test]
fn edited_workflow_file_changes_its_placed_flow() {
    let cluster = ["--set", "cluster.listen=127.0.0.1:0", "--set", "cluster.bootstrap_wait_ms=0"];
    let site = site::start(&Folder::new(), &cluster);
    std::fs::create_dir(site.folder.path("plant")).unwrap();

    assert_flow_follows_its_workflow_file(&site, Some(json!({})));
}
