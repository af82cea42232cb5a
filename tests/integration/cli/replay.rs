//! `kailash flow record` and `kailash flow replay`.

use std::{fs, io::Write, os::unix::fs::PermissionsExt, process::Command, time::Instant};

use kailash_test_support::{folder::WorkFolder, process::ChildProcess, wait::Wait};
use serde_json::{Value, json};

use super::{
    site,
    support::{CommandOutput, Folder},
};

const ROOMS: &str = r#"
format: "2.0"
name: rooms
vars: { limit: 20, offset: 32 }
nodes:
  read: { type: JSONLinesReader, config: { file_path: rooms.jsonl } }
  warm: { type: Filter, from: read, config: { condition: celsius > vars.limit } }
  convert: { type: Expression, from: warm, config: { expression: "{'f': item.celsius * 2 + vars.offset}" } }
  log: { type: JSONLinesLog, from: convert, config: { folder: log } }
"#;

fn run(folder: &WorkFolder, code: i32, line: &str) -> CommandOutput {
    let output = folder.kailash(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(output.code, code, "{line}: {output:?}");
    output
}

/// Records `document` in `rec`, until it ends.
fn recorded(document: &str) -> Folder {
    let folder = Folder::with("flow.yaml", document);
    folder.write(
        "rooms.jsonl",
        [10, 19, 25, 30].map(|celsius| format!("{{\"celsius\": {celsius}}}\n")).concat(),
    );
    assert_eq!(run(&folder, 0, "flow record --flow flow.yaml --to rec --json").json()["end"], "flow_end");
    folder
}

fn replay(folder: &WorkFolder, code: i32, options: &str) -> Value {
    run(folder, code, format!("flow replay rec --json --flow {options}").trim_end()).json()
}

/// Returns how many items of a link are the same, changed, missing and new.
fn counts(report: &Value, link: &str) -> [u64; 4] {
    ["same", "changed", "missing", "new"].map(|count| link_of(report, link)[count].as_u64().unwrap())
}

fn link_of<'r>(report: &'r Value, link: &str) -> &'r Value {
    let mut links = report["links"].as_array().unwrap().iter();
    links.find(|found| found["link"] == link).unwrap_or_else(|| panic!("no link `{link}` in {report}"))
}

fn stored_bytes(folder: &Folder, recording: &str) -> u64 {
    fs::read_dir(folder.path(recording)).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum()
}

#[test]
fn replay_reports_changed_missing_and_new_items_without_side_effects() {
    let folder = recorded(ROOMS);
    fs::remove_file(folder.path("rooms.jsonl")).unwrap();
    assert_eq!(counts(&replay(&folder, 0, "flow.yaml"), "convert -> log"), [2, 0, 0, 0]);
    assert_eq!(counts(&replay(&folder, 1, "flow.yaml --var limit=27"), "convert -> log"), [1, 0, 1, 0]);
    let report = replay(&folder, 1, "flow.yaml --var limit=15 --var offset=0 --show 2");
    assert_eq!(counts(&report, "warm -> convert"), [2, 0, 0, 1]);
    assert_eq!(counts(&report, "convert -> log"), [0, 2, 0, 1]);
    assert_eq!(link_of(&report, "convert -> log")["examples"].as_array().unwrap().len(), 2);
    let report = replay(&folder, 1, "flow.yaml --var offset=0");
    let first = &link_of(&report, "convert -> log")["examples"][0];
    assert_eq!(
        json!([first["field"], first["recorded"], first["replayed"]]),
        json!(["item.f", {"f": 82}, {"f": 50}])
    );
    replay(&folder, 0, "flow.yaml --var offset=0 --ignore f");
    assert_eq!(folder.logged("log").len(), 2);
}

#[test]
fn replay_sees_an_inserted_node_and_doubts_a_change_that_did_not_run() {
    let folder = recorded(ROOMS);
    let inserted = ROOMS.replace("from: convert", "from: hot")
        + "  hot: { type: Filter, from: convert, config: { condition: f > 90 } }\n";
    folder.write("inserted.yaml", inserted);
    assert_eq!(counts(&replay(&folder, 1, "inserted.yaml"), "hot -> log"), [1, 0, 1, 0]);
    folder.write("moved.yaml", ROOMS.replace("folder: log", "folder: other"));
    assert_eq!(replay(&folder, 3, "moved.yaml")["doubts"], json!(["`log` has changed, but did not run"]));
}

#[test]
fn rules_and_lookups_run_with_the_tables_of_the_new_version() {
    let document = r#"
format: "2.0"
name: rooms
nodes:
  read: { type: JSONLinesReader, config: { file_path: rooms.jsonl } }
  watch: { type: Rules, from: read, config: { table: rules.csv, settle: 0 } }
  staff:
    type: Lookup
    from: watch.raised
    config: { table: { type: CSVReader, config: { file_path: staff.csv } }, key: rule, settle: 0 }
  log: { type: JSONLinesLog, from: staff.found, config: { folder: log } }
"#;
    let folder = Folder::with("flow.yaml", document);
    folder.write("rooms.jsonl", "{\"celsius\": 85}\n");
    folder.write("rules.csv", "rule,field,limit\nhot,celsius,80\n");
    folder.write("staff.csv", "rule,call\nhot,Ada\n");
    run(&folder, 0, "flow record --flow flow.yaml --to rec");
    let logged = |code| counts(&replay(&folder, code, "flow.yaml --ignore since"), "staff -> log");

    assert_eq!(logged(0), [1, 0, 0, 0]);

    folder.write("staff.csv", "rule,call\nhot,Grace\n");
    assert_eq!(logged(1), [0, 1, 0, 0]);

    folder.write("rules.csv", "rule,field,limit\nhot,celsius,90\n");
    assert_eq!(logged(1), [0, 0, 1, 0]);
}

#[test]
fn changed_code_of_a_node_that_does_not_run_is_a_doubt() {
    let document = r#"
format: "2.0"
name: code
nodes:
  clock: { type: Timer, config: { every: 0.01 } }
  python: { type: Python, from: clock, config: { path: node.py, sandbox_mode: trusted } }
  shell: { type: Program, from: python, config: { command: [sh, node.sh] } }
"#;
    let site = site::start(&Folder::with("flow.yaml", document), &[]);
    let folder = &site.folder;
    folder.write("node.py", "def same(item):\n    return item\n");
    folder.write("node.sh", "while read -r line; do echo {}; done\n");
    site.ok("flow deploy flow.yaml");
    site.ok("flow record code --to hosted --for 100ms");
    run(folder, 0, "flow record --flow flow.yaml --to local --for 100ms");
    let changed = |recording| {
        let report = folder.kailash(&["flow", "replay", recording, "--flow", "flow.yaml", "--json"]).json();
        report["doubts"].to_string().matches("has changed").count()
    };
    assert_eq!(["hosted", "local"].map(changed), [0, 0]);
    ["node.py", "node.sh"].iter().for_each(|file| folder.write(file, folder.read(file) + "# changed\n"));
    assert_eq!(["hosted", "local"].map(changed), [2, 2]);
}

#[test]
fn recording_is_private_and_mistakes_are_refused() {
    let folder = recorded(ROOMS);
    let files = fs::read_dir(folder.path("rec")).unwrap().map(|file| file.unwrap().path());
    for path in files.chain([folder.path("rec")]) {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{path:?}");
    }
    for (line, reason) in [
        ("flow record --flow flow.yaml --to rec", "recording.exists"),
        ("flow record --flow flow.yaml --to other --from war", "choose from: read."),
        ("flow replay other --flow flow.yaml", "recording.invalid"),
        ("flow replay rec --flow flow.yaml --real covert", "did you mean `convert`"),
        ("flow replay rec --flow flow.yaml --real read", "cannot run in a replay"),
    ] {
        let refusal = run(&folder, 2, line).err;
        assert!(refusal.contains(reason), "{line}: {refusal}");
    }
}

#[test]
fn recording_masks_secrets_and_a_replay_says_that_they_may_matter() {
    let folder = Folder::with("flow.yaml", ROOMS.replace("item.celsius * 2", "item.password|length"));
    folder.write("rooms.jsonl", "{\"celsius\": 30, \"password\": \"of-the-room\"}\n");
    let has_secret = |recording: &str| {
        let mut files = fs::read_dir(folder.path(recording)).unwrap().map(|file| file.unwrap().path());
        files.any(|file| String::from_utf8_lossy(&fs::read(file).unwrap()).contains("of-the-room"))
    };

    run(&folder, 0, "flow record --flow flow.yaml --to rec");
    assert!(!has_secret("rec"));
    let doubts = replay(&folder, 3, "flow.yaml")["doubts"].to_string();
    assert!(doubts.contains("--unmasked"), "{doubts}");

    run(&folder, 0, "flow record --flow flow.yaml --to whole --unmasked");
    assert!(has_secret("whole"));
    run(&folder, 0, "flow replay whole --flow flow.yaml");
}

#[test]
fn chosen_links_replay_the_nodes_after_them() {
    let folder = recorded(ROOMS);
    fs::remove_dir_all(folder.path("rec")).unwrap();
    run(&folder, 0, "flow record --flow flow.yaml --to rec --from warm --from convert.result");
    let report = replay(&folder, 1, "flow.yaml --var offset=0");
    assert_eq!(report["switched_off"], json!(["read", "warm", "log"]));
    assert_eq!(counts(&report, "convert -> log"), [0, 2, 0, 0]);
}

#[test]
fn call_gets_its_recorded_answer_unless_its_node_is_real() {
    let folder = recorded(
        r#"
format: "2.0"
name: prices
vars: { limit: 15 }
nodes:
  read: { type: JSONLinesReader, config: { file_path: rooms.jsonl } }
  warm: { type: Filter, from: read, config: { condition: celsius > vars.limit } }
  ask:
    type: PythonCode
    from: { room: warm }
    config: { sandbox_mode: trusted, code: "import os\nresult = os.urandom(8).hex()" }
  log: { type: JSONLinesLog, from: ask.result, config: { folder: log } }
"#,
    );
    assert_eq!(counts(&replay(&folder, 0, "flow.yaml"), "ask -> log"), [3, 0, 0, 0]);
    assert_eq!(counts(&replay(&folder, 1, "flow.yaml --var limit=20"), "ask -> log"), [2, 0, 1, 0]);
    assert_eq!(counts(&replay(&folder, 1, "flow.yaml --real ask"), "ask -> log"), [0, 3, 0, 0]);
    let report = replay(&folder, 1, "flow.yaml --var limit=0");
    assert_eq!([counts(&report, "warm -> ask"), counts(&report, "ask -> log")], [[3, 0, 0, 1], [3, 0, 0, 0]]);
}

#[test]
fn slow_replicas_get_the_items_that_a_realtime_link_let_through() {
    let folder = recorded(
        r#"
format: "2.0"
name: slow
nodes:
  clock: { type: Timer, config: { every: 0.005, count: 100 } }
  detect:
    type: PythonCode
    from: { frame: clock }
    stream: realtime
    timeout_ms: 60000
    flow: { replicas: 2 }
    config: { code: "import time\ntime.sleep(0.03 + frame['tick'] % 3 / 50)\nresult = frame['tick']" }
  log: { type: JSONLinesLog, from: detect.result, config: { folder: log } }
"#,
    );
    let detected = folder.logged("log").len() as u64;
    let report = replay(&folder, 0, "flow.yaml");
    assert_eq!(
        [counts(&report, "clock -> detect"), counts(&report, "detect -> log")],
        [[100, 0, 0, 0], [detected, 0, 0, 0]]
    );
}

#[test]
fn items_that_a_slow_node_still_held_at_the_end_are_no_difference() {
    let folder = recorded(
        r#"
format: "2.0"
name: behind
links: reliable
nodes:
  read: { type: JSONLinesReader, config: { file_path: rooms.jsonl } }
  slow:
    type: PythonCode
    from: { room: read }
    config: { code: "import time\ntime.sleep(0.6 * (room['celsius'] == 30))\nresult = room" }
  batch: { type: Batch, from: slow.result, config: { size: 2 } }
  log: { type: JSONLinesLog, from: batch.batches, config: { folder: log } }
"#,
    );
    // Without its last byte, the recording lacks the last batch.
    let segment =
        fs::OpenOptions::new().write(true).open(folder.path("rec/00000000000000000000.log")).unwrap();
    segment.set_len(segment.metadata().unwrap().len() - 1).unwrap();
    let report = folder.kailash(&["flow", "replay", "rec", "--flow", "flow.yaml", "--json"]).json();
    assert_eq!(counts(&report, "read -> slow"), [4, 0, 0, 0]);
    assert_ne!(report["verdict"], "differs", "{report}");
}

#[test]
fn windows_follow_the_recorded_times_at_either_speed() {
    let folder = Folder::new();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/checks/released/data/recording-0.2.tar.gz");
    let mut tar = Command::new("tar");
    assert!(
        tar.args(["--strip-components=1", "-xzf", archive])
            .current_dir(folder.path(""))
            .status()
            .unwrap()
            .success()
    );
    let expected: Value = serde_json::from_str(&folder.read("expected.json")).unwrap();
    let fast = replay(&folder, 0, "flow.yaml");
    assert_eq!(fast["links"], expected["links"]);
    assert!(counts(&fast, "window -> log")[0] >= 3, "{fast}");
    let started = Instant::now();
    assert_eq!(replay(&folder, 0, "flow.yaml --real-time")["links"], expected["links"]);
    assert!(started.elapsed().as_secs() >= 1);
    assert_eq!(counts(&replay(&folder, 1, "flow.yaml --var length=0.5"), "window -> log")[0], 0);
}

/// Returns a folder with a flow that reads eight files, whose sizes `bytes_of` gives by their number.
fn frames(bytes_of: impl Fn(usize) -> usize) -> Folder {
    let document = r#"
format: "2.0"
name: frames
links: reliable
nodes:
  clock: { type: Timer, config: { every: 0.001, count: 8 } }
  camera: { type: FileReader, from: clock, config: { file_path: "{{ tick }}.raw" } }
  size: { type: Expression, from: { frame: camera }, config: { expression: "1" } }
"#;
    let folder = Folder::with("flow.yaml", document);
    (1..=8).for_each(|number| folder.write(&format!("{number}.raw"), vec![200; bytes_of(number)]));
    folder
}

#[test]
fn frames_are_stored_without_base64_and_within_the_size_bound() {
    let folder = frames(|_| 300_000);
    run(&folder, 0, "flow record --flow flow.yaml --to rec");
    assert!((2_400_000..2_500_000).contains(&stored_bytes(&folder, "rec")));
    let bounded = run(&folder, 0, "flow record --flow flow.yaml --to small --max-mb 1 --json").json();
    assert_eq!((bounded["end"].as_str(), stored_bytes(&folder, "small") <= 1_000_000), (Some("size"), true));
}

#[test]
fn gap_is_reported_and_makes_no_difference_certain() {
    let folder = frames(|number| if number == 4 { 15_000_000 } else { 1 });
    let recorded = run(&folder, 0, "flow record --flow flow.yaml --to rec");
    assert!(
        recorded.out.contains("gap: 1 item(s) were skipped") && recorded.err.contains("has a gap"),
        "{recorded:?}"
    );
    let report = replay(&folder, 3, "flow.yaml");
    assert_eq!(report["recording"]["gaps"][0]["skipped"], 1);
    assert_eq!(counts(&report, "camera -> size"), [7, 0, 0, 0]);
    assert_eq!(link_of(&report, "camera -> size")["unverified"], 1);
}

const COUNTING: &str = r#"
format: "2.0"
name: counting
nodes:
  clock: { type: Timer, config: { every: 0.01 } }
  login: { type: Expression, from: clock, config: { expression: "{'tick': item.tick, 'password': 'hush'}" } }
  count: { type: State, from: login, config: { initial: 0, update: state + 1 } }
  log: { type: JSONLinesLog, from: count, config: { folder: log } }
"#;

#[test]
fn host_records_a_running_flow_whose_earlier_state_is_unknown() {
    let site = site::start(&Folder::with("flow.yaml", COUNTING), &[]);
    let folder = &site.folder;
    site.ok("flow deploy flow.yaml");
    site.ok("flow tap counting count --limit 1");
    assert_eq!(site.json("flow record counting --to rec --for 500ms --unmasked")["end"], "duration");
    site.ok("flow record counting --to masked --for 100ms");
    let masked = fs::read(folder.path("masked/00000000000000000000.log")).unwrap();
    assert!(!String::from_utf8_lossy(&masked).contains("hush"));

    let report = replay(folder, 3, "flow.yaml");
    assert!(counts(&report, "login -> count")[0] > 0, "{report}");
    assert_eq!(counts(&report, "count -> log"), [0; 4]);
    assert!(report["doubts"].to_string().contains("`count` may have had state"), "{report}");
    assert!(counts(&replay(folder, 1, "flow.yaml --warm-up 1ms"), "count -> log")[1] > 0);
    assert_eq!(
        replay(folder, 3, "flow.yaml --warm-up 1h")["doubts"],
        json!(["the warm-up covers the whole recording"])
    );

    folder.write("key", site.ok("keys add reader --scopes read,execute --data kailash-data"));
    Wait::new("the key is known").blocking(|| (site.kailash("flow list").code == 2).then_some(()));
    assert!(site.expect(2, "flow record counting --to denied --key file:key").err.contains("key.scope"));
}

#[test]
fn item_in_flight_at_the_end_is_skipped_within_the_warm_up() {
    // Only the replay opens the gate. Its last items then look like those that a live node still held at the end.
    let document = r#"
format: "2.0"
name: gated
vars: { open: false }
nodes:
  clock: { type: Timer, config: { every: 0.01 } }
  keep: { type: State, from: clock, config: { initial: 0, update: state } }
  gate: { type: Filter, from: keep, config: { condition: vars.open } }
  log: { type: JSONLinesLog, from: gate, config: { folder: log } }
"#;
    let site = site::start(&Folder::with("flow.yaml", document), &[]);
    site.ok("flow deploy flow.yaml");
    site.ok("flow record gated --to rec --for 500ms");

    let without = replay(&site.folder, 3, "flow.yaml --var open=true")["doubts"].to_string();
    let within = replay(&site.folder, 3, "flow.yaml --var open=true --warm-up 1h");

    assert!(without.contains("ends before any item of `gate -> log` is confirmed"), "{without}");
    assert_eq!(within["doubts"], json!(["the warm-up covers the whole recording"]));
}

#[test]
fn recording_that_a_kill_has_cut_replays() {
    let folder = Folder::with("flow.yaml", COUNTING);
    let record = ["flow", "record", "--flow", "flow.yaml", "--to", "rec", "--unmasked"];
    let mut recorder = ChildProcess::start(&mut folder.command(&record));
    recorder.expect_line("recording");
    let path = folder.path("rec/00000000000000000000.log");
    let batches = || String::from_utf8_lossy(&fs::read(&path).unwrap()).matches("skipped_until").count();
    Wait::new("a second batch follows the first").blocking(|| (batches() > 1).then_some(()));
    recorder.kill_and_wait();
    let mut segment = fs::OpenOptions::new().append(true).open(&path).unwrap();
    segment.write_all(b"half a record").unwrap();
    assert!(counts(&replay(&folder, 0, "flow.yaml"), "count -> log")[0] > 0);
}
