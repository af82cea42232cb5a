//! The history and a panel through the command line: exports, backups, and a press that cannot be delivered.

use std::{fs, io::Write};

use kailash_core::folders::readable_paths;
use kailash_test_support::{free_address, host::HostProcess, wait::block_until};
use serde_json::json;

use super::support::Folder;

const STORE: &str = r#"
format: "2.0"
name: store
nodes:
  read: {type: JSONLinesReader, config: {file_path: in.jsonl}}
  history: {type: History, from: read}
"#;

/// The log gets a reading only after the commit in which `History` has taken the one before.
const PACED: &str = r#"
format: "2.0"
name: store
nodes:
  read: {type: JSONLinesReader, config: {file_path: in.jsonl, follow: true}}
  log: {type: JSONLinesLog, from: read, config: {folder: log}}
  history: {type: History, from: read, stream: {qos: durable, capacity: 1}}
"#;

const ALARM: &str = r#"
format: "2.0"
name: first
nodes:
  read: {type: JSONLinesReader, config: {file_path: in.jsonl, follow: true}}
  hot: {type: Alarm, from: read, config: {when: value > 240, text: old text}}
"#;

/// Nothing listens at the address of the machine.
const PRESS: &str = r#"
format: "2.0"
name: press
nodes:
  panel: {type: Panel, config: {expire: 100ms, show: [{button: start}]}}
  write:
    type: ModbusWrite
    from: panel
    config: {address: MACHINE, max_age: 1h, registers: [{name: start, address: 0, table: coil}]}
"#;

fn serve(folder: &Folder, data: &str) -> HostProcess {
    HostProcess::serve(folder, &folder.command(&["serve", "--listen", "127.0.0.1:0", "--data", data]))
}

/// Stores `readings` without a host.
fn stored(readings: impl IntoIterator<Item = serde_json::Value>) -> Folder {
    let folder = Folder::with("store.yaml", STORE);
    folder.write("in.jsonl", readings.into_iter().map(|reading| format!("{reading}\n")).collect::<String>());

    let output = folder.kailash(&["run", "store.yaml"]);
    assert_eq!(output.code, 0, "{output:?}");
    folder
}

/// Returns a folder with the flow [`PACED`] and its input.
fn paced() -> Folder {
    let folder = Folder::with("store.yaml", PACED);
    let readings =
        [4711, 4712].map(|value| json!({"name": value.to_string(), "value": value, "time": "2026-01-02"}));
    folder.write("in.jsonl", format!("{}\n{}\n", readings[0], readings[1]));
    folder
}

/// Waits until the state of the `History` node in [`PACED`] has the first reading.
fn wait_for_saved_sample(folder: &Folder) {
    let has_second = |file| fs::read_to_string(file).is_ok_and(|lines| lines.contains("4712"));
    block_until("the second reading is logged", || readable_paths(&folder.path("log")).any(has_second));
}

fn history(folder: &Folder, arguments: &[&str]) -> String {
    let range = ["history", "--folder", "kailash-history", "--from", "2026-01-01", "--to", "2026-01-09"];
    let output = folder.kailash(&[&range, arguments].concat());
    assert_eq!(output.code, 0, "{output:?}");
    output.out
}

#[test]
fn csv_has_all_series_in_the_order_of_time_and_no_formula() {
    let folder = stored([
        json!({"name": "b", "value": "=1+1, \"x\"", "time": "2026-01-01T00:00:01Z"}),
        json!({"name": "a", "value": -2, "time": "2026-01-02T00:00:00Z"}),
        json!({"name": "a", "value": 1.5, "time": "2026-01-01T00:00:00Z"}),
    ]);

    assert_eq!(
        history(&folder, &["*", "--csv"]).lines().collect::<Vec<_>>(),
        [
            "time,name,value,quality",
            "2026-01-01T00:00:00Z,a,1.5,good",
            "2026-01-01T00:00:01Z,b,\"'=1+1, \"\"x\"\"\",good",
            "2026-01-02T00:00:00Z,a,-2,good",
        ]
    );
}

#[test]
fn export_feeds_detect_and_forecast_and_a_plot_leaves_its_gap_open() {
    let reading = |n: u64| json!({"name": "power", "value": 50 + n % 12, "time": 1_767_225_600 + 300 * n});
    let folder = stored((0..900).chain(1000..1400).map(reading));

    let csv = history(&folder, &["power", "--csv"]);
    for command in ["detect", "forecast"] {
        let output = folder.kailash_with_stdin(&[command, "-"], csv.as_bytes());
        assert_eq!(output.code, 0, "{output:?}");
    }

    let plot = history(&folder, &["power", "--plot", "-"]);
    assert_eq!(plot.matches("<circle").count(), 2);
}

#[test]
fn backup_has_the_samples_that_are_not_sealed_yet() {
    let folder = Folder::with("store.yaml", STORE.replace("in.jsonl", "in.jsonl, follow: true"));
    folder.write("in.jsonl", "{\"name\": \"a\", \"value\": 4711}\n");
    let mut host = serve(&folder, "data");
    host.ok("flow deploy store.yaml");
    host.wait_for("history", "4711");

    let backup = folder.kailash(&["backup", "--data", "data", "copy"]);
    assert_eq!(backup.code, 0, "{backup:?}");
    host.kill_and_wait();
    fs::write(folder.path("in.jsonl"), "").unwrap();

    let restored = folder.kailash(&["restore", "copy", "--data", "restored"]);
    assert_eq!(restored.code, 0, "{restored:?}");
    serve(&folder, "restored").wait_for("history", "4711");
}

#[test]
fn samples_outlive_a_flow_that_cannot_start_after_a_kill_and_is_removed() {
    let folder = paced();
    let mut host = serve(&folder, "data");
    host.ok("flow deploy store.yaml");
    wait_for_saved_sample(&folder);
    host.kill_and_wait();
    fs::remove_dir_all(folder.path("data/workflows/store")).unwrap();

    let mut host = serve(&folder, "data");
    host.ok("flow remove store");
    host.kill_and_wait();

    let listed = serve(&folder, "data").kailash("history");
    assert!(listed.out.contains("4711"), "{listed:?}");
    assert!(!listed.err.contains("missing"), "{listed:?}");
}

#[test]
fn samples_outlive_a_node_that_is_removed_after_a_kill() {
    let folder = paced();
    let run = ["flow", "run", "store.yaml", "--keep", "links", "--quiet"];
    let mut killed = folder.command(&run).spawn().unwrap();
    wait_for_saved_sample(&folder);
    killed.kill().unwrap();
    killed.wait().unwrap();

    let (without_history, _) = PACED.split_once("  history:").unwrap();
    folder.write("store.yaml", without_history.replace(", follow: true", ""));
    let output = folder.kailash(&run);
    assert_eq!(output.code, 0, "{output:?}");

    assert!(history(&folder, &["4711"]).contains("good"));
}

#[test]
fn killed_flow_does_not_undo_the_correction_of_a_later_one() {
    let folder = paced();
    let mut killed = folder.command(&["flow", "run", "store.yaml", "--quiet"]).spawn().unwrap();
    wait_for_saved_sample(&folder);
    killed.kill().unwrap();
    killed.wait().unwrap();

    folder.write("fix.yaml", STORE.replace("name: store", "name: fix").replace("in.jsonl", "fix.jsonl"));
    folder
        .write("fix.jsonl", json!({"name": "4711", "value": "corrected", "time": "2026-01-02"}).to_string());
    folder.write("store.yaml", PACED.replace(", follow: true", ""));
    folder.write("in.jsonl", "");
    for document in ["fix.yaml", "store.yaml"] {
        let output = folder.kailash(&["flow", "run", document]);
        assert_eq!(output.code, 0, "{output:?}");
    }

    assert!(history(&folder, &["4711"]).contains("corrected"));
}

#[test]
fn press_expires_before_the_limit_of_its_writer() {
    let folder = Folder::with("press.yaml", PRESS.replace("MACHINE", &free_address()));
    let host = serve(&folder, "data");
    host.ok("flow deploy press.yaml");

    host.send_blocking("POST /panels/press/presses", "", r#"{"id": "1", "name": "start"}"#);
    host.wait_for("dlq list --flow press", "`max_age` is 0.1 s");
}

#[test]
fn bad_reading_ends_each_field_of_its_map() {
    let folder = stored([
        json!({"name": "hall", "value": {"celsius": 20}, "time": "2026-01-01T00:00:00Z"}),
        json!({"name": "hall", "value": null, "quality": "bad", "time": "2026-01-01T00:00:01Z"}),
    ]);

    assert_eq!(
        history(&folder, &["*", "--csv"]).lines().last(),
        Some("2026-01-01T00:00:01Z,hall.celsius,,bad")
    );
}

#[test]
fn later_sample_of_either_flow_stays_after_a_kill() {
    let flow = |name: &str| {
        STORE
            .replace("name: store", &format!("name: {name}"))
            .replace("in.jsonl", &format!("{name}.jsonl, follow: true"))
    };
    let folder = Folder::with("a.yaml", flow("a"));
    folder.write("b.yaml", flow("b"));
    let mut host = serve(&folder, "data");
    let report = |host: &HostProcess, flow: &str, name: &str, value: &str| {
        let mut file = fs::File::options().append(true).open(folder.path(&format!("{flow}.jsonl"))).unwrap();
        let reading = json!({"name": name, "value": value, "time": "2026-01-01T00:00:00Z"});
        file.write_all(format!("{reading}\n").as_bytes()).unwrap();
        host.wait_for("history", value);
    };
    for name in ["a", "b"] {
        folder.write(&format!("{name}.jsonl"), "");
        host.ok(&format!("flow deploy {name}.yaml"));
    }

    // Each flow is the later one for one series, so no order of their starts is right for both.
    report(&host, "a", "x", "old-x");
    report(&host, "b", "y", "old-y");
    report(&host, "b", "x", "new-x");
    report(&host, "a", "y", "new-y");
    host.kill_and_wait();

    let host = serve(&folder, "data");
    report(&host, "a", "p", "a-runs");
    report(&host, "b", "q", "b-runs");
    let listed = host.kailash("history").out;
    assert!(!listed.contains("old-"), "{listed}");
}

#[test]
fn alarm_keeps_its_acknowledgement_if_a_kill_follows_a_renaming() {
    let folder = Folder::with("flow.yaml", ALARM);
    folder.write("in.jsonl", "{\"value\": 251}\n");
    let mut host = serve(&folder, "data");
    host.ok("flow deploy flow.yaml");
    host.wait_for("alarm list", "old text");
    host.ok("alarm ack 1");

    folder.write(
        "flow.yaml",
        ALARM.replace("name: first", "name: second\nformer_name: first").replace("old", "new"),
    );
    host.ok("flow deploy flow.yaml");
    host.kill_and_wait();

    let host = serve(&folder, "data");
    host.wait_for("alarm list", "new text");
    let listed = host.kailash("alarm list").out;
    assert_eq!(listed.lines().count(), 2, "{listed}");
    assert!(listed.contains("acknowledged"), "{listed}");
}
