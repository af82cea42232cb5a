//! Journaled runs: resuming after a kill, and the `kailash runs` commands.

use std::{process::Stdio, time::Duration};

use kailash::{
    RunId,
    exec::RunLog as _,
    log::{self, LogSettings, SegmentRunLog},
};
use serde_json::{Value, json};

use crate::cli::{
    sink::EffectSink,
    support::{ADD, CommandOutput, Folder},
};

/// Approximate duration of one request and the expression after it.
const STEP_DURATION: Duration = Duration::from_millis(10);

const NODES: usize = 4;

/// Returns a workflow that sends a chain of requests to the sink, with an expression after each.
fn chain(sink: &str, idempotent: bool) -> String {
    let mut nodes = serde_json::Map::new();
    let mut connections = Vec::new();
    for n in 0..NODES {
        let config = json!({"url": format!("{sink}/n{n}"), "method": "POST", "body": "x", "idempotent": idempotent,
            "raise_for_status": true});
        nodes.insert(format!("n{n}"), json!({"type": "HTTPRequest", "config": config}));
        nodes.insert(format!("e{n}"), json!({"type": "Expression", "config": {"expression": "item + 1"}}));
        connections.push(json!({"from": format!("n{n}.status_code"), "to": format!("e{n}.item")}));
        if n > 0 {
            connections.push(json!({"from": format!("e{}.result", n - 1), "to": format!("n{n}.json_data")}));
        }
    }
    for n in 1..NODES {
        let config = nodes[&format!("n{n}")]["config"].as_object().unwrap().clone();
        let config: serde_json::Map<_, _> = config.into_iter().filter(|(name, _)| name != "body").collect();
        nodes[&format!("n{n}")]["config"] = config.into();
    }
    json!({"format": "1.0", "name": "chain", "nodes": nodes, "connections": connections}).to_string()
}

/// Returns the nodes that the journal records as completed.
fn completed_nodes(folder: &Folder) -> Vec<String> {
    let output = folder.kailash(&["runs", "--journal", "j", "events", "last"]);
    let events = output.out.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let completed = events.filter(|event| event["type"] == "done");
    completed.map(|event| event["unit"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn run_killed_at_any_point_resumes_and_every_effect_happens_once() {
    // Sixteen rounds have each list of kill points once during nodes, and once between them. `tests/soak` repeats them.
    let rounds = 16 * crate::faults::rounds(1) as usize;
    let mut kills_during_node = 0;
    let mut kills = 0;
    for round in 0..rounds {
        let sink = EffectSink::default();
        let (address, arrived) = sink.open();
        let folder = Folder::with("chain.json", chain(&address, true));
        let mut arguments = vec!["run", "chain.json", "--journal", "j", "--json"];
        // The run is killed when each of these requests arrives; in some rounds slightly later, between nodes.
        let kill_points: &[usize] =
            [&[0][..], &[1], &[2], &[3], &[0, 1], &[1, 0], &[2, 0], &[0, 0, 0]][round % 8];
        for kill_point in kill_points {
            let between = round % 16 >= 8;
            if !between {
                sink.hold_after(*kill_point);
            }
            let mut child =
                folder.command(&arguments).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
            let seen: Vec<String> =
                (0..=*kill_point).map_while(|_| arrived.recv_timeout(Duration::from_secs(20)).ok()).collect();
            assert_eq!(seen.len(), kill_point + 1, "round {round}: the sink received the requests");
            if between {
                // Wait for the next request at most, so that the kill happens between two nodes.
                drop(arrived.recv_timeout(STEP_DURATION + Duration::from_millis(round as u64 % 3)));
            } else {
                kills_during_node += 1;
            }
            kills += 1;
            child.kill().unwrap();
            child.wait().unwrap();
            while arrived.try_recv().is_ok() {}
            arguments = vec!["resume", "last", "--journal", "j", "--json"];
            let runs = folder.kailash(&["runs", "--journal", "j", "--json"]).json();
            if runs[0]["status"] != "open" {
                break;
            }
        }
        let journaled = completed_nodes(&folder);
        let before = sink.requests();
        let output = folder.kailash(&["resume", "last", "--journal", "j", "--json"]);
        if output.code == 2 {
            assert_eq!(output.codes(), ["run.ended"], "round {round}: {output:?}");
        } else {
            assert_eq!(output.code, 0, "round {round}: {output:?}");
            assert_eq!(output.json()["results"][format!("e{}", NODES - 1)]["result"], 201);
        }
        let after = sink.requests();
        for node in journaled.iter().filter(|node| node.starts_with('n')) {
            let path = format!("/{node}");
            assert_eq!(before.get(&path), after.get(&path), "round {round}: `{node}` was journaled");
        }
        assert_eq!(sink.effects(), NODES, "round {round}: {after:?}");
        let shown = folder.kailash(&["runs", "--journal", "j", "show", "last", "--json"]).json();
        assert_eq!(shown["status"], "completed");
    }
    println!("{kills} kills, {kills_during_node} of them while a node ran");
    assert!(kills_during_node >= rounds * 4 / 5, "only {kills_during_node} kills happened while a node ran");
}

#[test]
fn request_in_doubt_is_reported_and_not_repeated() {
    let sink = EffectSink::default();
    let (address, arrived) = sink.open();
    let folder = Folder::with("chain.json", chain(&address, false));
    sink.hold_after(0);
    let mut command = folder.command(&["run", "chain.json", "--journal", "j"]);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    arrived.recv_timeout(Duration::from_secs(20)).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    let output = folder.kailash(&["resume", "last", "--journal", "j", "--json"]);
    assert_eq!((output.code, output.codes()), (1, vec!["node.in_doubt".to_owned()]), "{output:?}");
    assert_eq!(output.json()["errors"][0]["node"], "n0");
    assert_eq!(sink.requests().values().sum::<u32>(), 1);
    let second_resume = folder.kailash(&["resume", "last", "--journal", "j", "--json"]);
    assert_eq!((second_resume.code, second_resume.codes()), (2, vec!["run.ended".to_owned()]));
}

#[test]
fn journaled_runs_are_listed_shown_and_pruned() {
    let folder = Folder::with("add.json", ADD);
    folder.write("fails.json", ADD.replace("a + b", "a / 0"));
    assert_eq!(folder.kailash(&["run", "add.json", "--journal", "j", "--json"]).code, 0);
    assert_eq!(folder.kailash(&["run", "fails.json", "--journal", "j", "--json"]).code, 1);
    let listed = folder.kailash(&["runs", "--journal", "j", "--json"]).json();
    let statuses: Vec<&Value> = listed.as_array().unwrap().iter().map(|run| &run["status"]).collect();
    assert_eq!(statuses, ["completed", "failed"]);
    assert_eq!(listed[1]["error"]["code"], "expression.eval");
    let id = listed[0]["run_id"].as_str().unwrap();
    let shown = folder.kailash(&["runs", "--journal", "j", "show", id]);
    assert!(
        shown.out.contains("status    completed") && shown.out.contains("done      sum"),
        "{}",
        shown.out
    );
    let table = folder.kailash(&["runs", "--journal", "j"]);
    assert!(table.out.lines().count() == 2 && table.out.contains("failed"), "{}", table.out);
    assert_eq!(folder.kailash(&["runs", "--journal", "j", "prune", "last"]).code, 0);
    assert_eq!(folder.kailash(&["runs", "--journal", "j", "prune", "--ended-days", "0"]).code, 0);
    assert_eq!(folder.kailash(&["runs", "--journal", "j", "--json"]).json(), json!([]));
}

#[test]
fn journal_errors_include_a_hint() {
    let folder = Folder::with("add.json", ADD);
    let codes = |output: &CommandOutput| (output.code, output.err.clone());
    let (code, err) = codes(&folder.kailash(&["resume", "last"]));
    assert!(code == 2 && err.contains("KAILASH_JOURNAL"), "{err}");
    for arguments in [&["runs"][..], &["resume", "last"]] {
        let (code, err) = codes(&folder.kailash(&[arguments, &["--journal", "nowhere"]].concat()));
        assert!(code == 2 && err.contains("journal.missing"), "{err}");
        assert!(!folder.path("nowhere").exists(), "{arguments:?} creates no journal");
    }
    for _ in 0..3 {
        assert_eq!(folder.kailash(&["run", "add.json", "--journal", "j"]).code, 0);
    }
    let (code, err) = codes(&folder.kailash(&["runs", "--journal", "j", "show", "zzz"]));
    assert!(code == 2 && err.contains("run.unknown"), "{err}");
    let segment = std::fs::read_dir(folder.path("j/log")).unwrap().map(|entry| entry.unwrap().path());
    let segment = segment
        .into_iter()
        .find(|path| path.extension().is_some_and(|extension| extension == "log"))
        .unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[60] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    let (code, err) = codes(&folder.kailash(&["run", "add.json", "--journal", "j"]));
    assert!(code == 2 && err.contains("log.damaged") && err.contains("restore the folder"), "{err}");
}

#[test]
fn unreadable_run_hides_no_other() {
    let document =
        json!({"format": "1.0", "nodes": {"one": {"type": "Expression", "config": {"expression": "1"}}}});
    let folder = Folder::with("one.json", document.to_string());
    assert_eq!(folder.kailash(&["run", "one.json", "--journal", "runs"]).code, 0);
    let disk = log::Folder::open(folder.path("runs/log")).unwrap();
    let records = SegmentRunLog::open(disk, LogSettings::default()).unwrap();
    pollster::block_on(records.append(RunId::from_u128(1), 0, vec!["garbage".into()])).unwrap();
    drop(records);
    let listed = folder.kailash(&["runs", "--journal", "runs", "--json"]);
    assert!(listed.err.contains("cannot read the run"), "{listed:?}");
    assert_eq!(listed.json()[0]["status"], "completed");
}
