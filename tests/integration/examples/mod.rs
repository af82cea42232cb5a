//! Runs every example and checks its results.
//!
//! A folder with `workflow.yaml` is run with the CLI. Its `expected.json` holds the expected results, `{node: {output:
//! value}}`, and the expected files, `{"files": {name: number of lines}}`. A Rust example is run as a program.

#![expect(clippy::expect_used, reason = "a test panics if its setup fails")]

// Runs the test that this example contains.
#[path = "../../../examples/peak_service.rs"]
#[expect(dead_code, reason = "its `main` runs in the compiled example")]
mod peak_service;
mod recipes;

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use kailash_core::testing::reserve_address;
use kailash_test_support::process::KillOnDrop;
use serde_json::Value;

use crate::repository;

#[cfg(feature = "vision")]
use serde_json::json;

fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("examples")
}

/// Returns a temporary folder with a link to the data of the examples, and an empty folder for the example `name`,
/// because examples write beside their documents.
fn folder_for(name: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    std::os::unix::fs::symlink(examples().join("data"), folder.path().join("data")).expect("a link");
    std::fs::create_dir(folder.path().join(name)).expect("a folder");
    folder
}

/// Runs a copy of the workflow of the example `name`.
fn run(name: &str, runtime: &str) -> (Value, tempfile::TempDir) {
    let folder = folder_for(name);
    let file = format!("{name}/workflow.yaml");
    std::fs::copy(examples().join(&file), folder.path().join(&file)).expect("a copy");
    let output = Command::new(env!("CARGO_BIN_EXE_kailash"))
        .args(["run", &file, "--json", "--runtime", runtime])
        .current_dir(folder.path())
        .output()
        .expect("the command line runs");
    assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
    (serde_json::from_slice(&output.stdout).expect("one JSON object"), folder)
}

fn assert_expected_results(name: &str) {
    let text = std::fs::read_to_string(examples().join(name).join("expected.json")).expect("expected.json");
    let expected: Value = serde_json::from_str(&text).expect("expected.json is JSON");
    for runtime in ["local", "parallel"] {
        let (actual, folder) = run(name, runtime);
        assert_eq!(actual["status"], "completed", "{name}");
        let expected_results = expected["results"].as_object().expect("expected results");
        assert!(!expected_results.is_empty(), "{name} has no expected results");
        for (node, outputs) in expected_results {
            for (output, value) in outputs.as_object().expect("expected outputs") {
                assert_eq!(&actual["results"][node][output], value, "{name} ({runtime}): {node}.{output}");
            }
        }
        for (file, lines) in expected["files"].as_object().into_iter().flatten() {
            let text =
                std::fs::read_to_string(folder.path().join(name).join(file)).expect("an expected file");
            assert_eq!(text.lines().count() as u64, lines.as_u64().expect("a number"), "{name}: {file}");
        }
    }
}

macro_rules! documents {
    ($($test:ident: $name:literal;)*) => {
        $(
            #[test]
            fn $test() {
                assert_expected_results($name);
            }
        )*

        #[test]
        fn every_example_is_run() {
            let known = [$($name),*];
            for entry in std::fs::read_dir(examples()).expect("the examples folder exists") {
                let entry = entry.expect("an entry");
                let name = entry.file_name().into_string().expect("a name");
                if entry.path().join("workflow.yaml").exists() {
                    assert!(known.contains(&name.as_str()), "{name} is not run");
                }
            }
        }
    };
}

documents! {
    latency_report_has_the_expected_results: "latency_report";
    traffic_bands_has_the_expected_results: "traffic_bands";
    threshold_search_has_the_expected_results: "threshold_search";
    door_state_has_the_expected_results: "door_state";
    many_sensors_has_the_expected_results: "many_sensors";
    streaming_filter_has_the_expected_results: "streaming_filter";
    python_scores_has_the_expected_results: "python_scores";
    saga_booking_has_the_expected_results: "saga_booking";
    distributed_has_the_expected_results: "distributed";
}

/// Returns the path of the compiled Rust example `name`.
pub(crate) fn program(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_BIN_EXE_kailash")).parent().expect("its folder").join("examples");
    folder.join(name)
}

fn http_get(address: SocketAddr, target: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    let mut response = String::new();
    write!(stream, "GET {target} HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
    stream.read_to_string(&mut response)?;
    Ok(response)
}

#[test]
fn rust_examples_run() {
    for (name, expected) in [
        ("custom_node", "peak at"),
        ("embedded", "answered"),
        ("load_monitor", "is Overloaded"),
        ("isolated_nodes", "are 1125750 together"),
    ] {
        let output = Command::new(program(name)).current_dir(env!("CARGO_MANIFEST_DIR")).output();
        let output = output.unwrap_or_else(|error| panic!("{name}: {error}"));
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
        assert!(text.contains(expected), "{name}: {text}");
    }
}

#[test]
fn first_program_of_the_readme_elects_one_leader_among_three_processes() {
    let source = repository::read("examples/election.rs");
    let code = &source[source.find("use kailash").expect("its imports")..];
    assert!(repository::read("README.md").contains(code), "the README has another program");
    assert!(repository::read("src/front_page.md").contains(code), "the front page has another program");

    let folder = tempfile::tempdir().expect("a folder");
    let mut processes = ["c", "a", "b"].map(|id| {
        let mut command = Command::new(program("election"));
        KillOnDrop(
            command.arg(id).current_dir(folder.path()).stdout(Stdio::piped()).spawn().expect("it starts"),
        )
    });
    let lines = processes.each_mut().map(|process| {
        let mut lines = BufReader::new(process.0.stdout.as_mut().expect("its output")).lines();
        lines.next().expect("a line").expect("text")
    });

    assert!(["a leads", "b leads", "c leads"].contains(&lines[0].as_str()), "{lines:?}");
    assert_eq!(lines[1], lines[0]);
    assert_eq!(lines[2], lines[0]);
}

#[test]
fn peak_service_answers_requests_and_has_at_most_45_lines() {
    assert!(repository::read("examples/peak_service.rs").lines().count() <= 45);
    let address = reserve_address();
    let mut command = Command::new(program("peak_service"));
    let mut service =
        command.arg(address.to_string()).current_dir(env!("CARGO_MANIFEST_DIR")).spawn().expect("it starts");
    let get = |query: &str| http_get(address, &format!("/?{query}"));
    let started = Instant::now();
    while get("").is_err() && started.elapsed() < Duration::from_secs(60) {}
    let responses = ["limit=60", "limit=100", "read=other.csv"].map(get);
    service.kill().and_then(|()| service.wait()).expect("it stops");

    let [found, none, closed] = responses.map(|response| response.expect("a response"));
    assert!(found.contains(" 200 ") && found.ends_with(" ms at 2014-03-18 22:41:00"), "{found}");
    assert!(none.contains(" 422 ") && none.ends_with("no request was that slow"), "{none}");
    assert!(closed.contains(" 422 "), "{closed}");
}

/// Runs `kailash serve --check` with the price table at `path`. Returns whether it was accepted, and stderr.
fn check_price_table(path: &Path) -> (bool, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_kailash"))
        .args(["serve", "--check", "--set", &format!("resources.prices={}", path.display())])
        .output()
        .expect("the command line runs");
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn host_accepts_every_example_price_table() {
    let tables = std::fs::read_dir(examples().join("prices")).expect("the prices folder exists");
    let tables = tables.map(|entry| entry.expect("an entry").path());
    let tables: Vec<_> =
        tables.filter(|path| path.extension().is_some_and(|extension| extension == "toml")).collect();
    assert!(!tables.is_empty());
    for table in tables {
        let (accepted, stderr) = check_price_table(&table);
        assert!(accepted, "{}: {stderr}", table.display());
    }
    let (accepted, stderr) = check_price_table(&examples().join("warming/uses.csv"));
    assert!(!accepted && stderr.contains("resources.prices"), "{stderr}");
}

/// Returns the command for a script that finds the program under test on its `PATH`.
fn script(file: &Path) -> Command {
    let program = Path::new(env!("CARGO_BIN_EXE_kailash")).parent().expect("its folder");
    let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap_or_default());
    let mut command = Command::new(file);
    command.env("PATH", path);
    command
}

/// The script starts three hosts. A copy of the example gives them free ports.
#[test]
fn failover_script_moves_the_counter_kills_its_host_and_loses_no_tick() {
    let folder = tempfile::tempdir().expect("a folder");
    let fixed = ["18610", "18611", "18620", "18621", "18630", "18631"];
    let free = fixed.map(|_| reserve_address().port());
    for entry in std::fs::read_dir(examples().join("failover")).expect("the example exists") {
        let entry = entry.expect("an entry");
        let copy = folder.path().join(entry.file_name());
        std::fs::copy(entry.path(), &copy).expect("a copy");
        if copy.extension().is_some_and(|extension| extension == "toml") {
            let mut text = std::fs::read_to_string(&copy).expect("a config");
            for (fixed, free) in fixed.iter().zip(free) {
                text = text.replace(&format!(":{fixed}"), &format!(":{free}"));
            }
            std::fs::write(copy, text).expect("a config");
        }
    }
    let script = script(&folder.path().join("run")).output().expect("the script runs");
    let text = String::from_utf8_lossy(&script.stdout);
    assert!(script.status.success(), "{text}\n{}", String::from_utf8_lossy(&script.stderr));
    assert_eq!(text.matches("the counter paused for").count(), 4, "{text}");
    assert!(text.contains("after the kill") && text.contains("none lost, none doubled"), "{text}");
}

/// The script starts three hosts on free ports, and stops them again.
#[test]
fn stock_script_counts_offline_and_settles_the_conflict_with_one_command() {
    let output = script(&examples().join("stock/run")).output().expect("the script runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    let stock: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("bolts in stock: ")).collect();
    assert_eq!(
        stock,
        ["depot 100, shop 100, van 100", "depot 138, shop 138, van 65", "depot 103, shop 103, van 103"]
    );
    let (_, rest) = text.split_once("kailash data conflicts products").expect("the command is printed");
    let (conflict, rest) = rest.split_once("kailash data resolve").expect("the command is printed");
    let cells = |label: &str| -> Vec<&str> {
        let row = conflict.lines().find_map(|line| line.trim_start().strip_prefix(label));
        row.unwrap_or_default().split_whitespace().collect()
    };
    assert_eq!([cells("host"), cells(".cents")], [["shop", "van"], ["25", "18"]], "{conflict}");
    assert!(rest.ends_with("price in cents: depot 25, shop 25, van 25\n"), "{rest}");
}

/// The script starts two hosts on free ports, and stops them again.
#[test]
fn temperatures_script_reports_each_change_once_although_both_hosts_are_killed() {
    let output = script(&examples().join("temperatures/run")).output().expect("the script runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    assert!(
        text.matches("kill -9").count() == 2 && text.ends_with("\n38 changes, 0 out of sequence\n"),
        "{text}"
    );
}

/// The script starts a hub, a relay and a device on free ports, and stops them again.
#[test]
fn offline_script_keeps_working_without_a_network_and_delivers_each_result_once() {
    let output = script(&examples().join("offline/run")).output().expect("the script runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    let counts: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("results: ")).collect();
    assert_eq!(
        counts,
        [
            "1 at the hub, 0 in the outbox; the device is connected",
            "1 at the hub, 3 in the outbox; the device is disconnected",
            "4 at the hub, 0 in the outbox; the device is connected",
        ]
    );
    let (_, table) = text.rsplit_once("kailash hub results").expect("the command is printed");
    for time in ["06:00", "07:00", "08:00", "09:00"] {
        assert_eq!(table.matches(&format!("\"{time}\"")).count(), 1, "{table}");
    }
}

/// The script starts three hosts on free ports, and stops them again.
#[test]
fn rollout_script_takes_back_a_bad_version_that_only_one_host_served() {
    let output = script(&examples().join("rollout/run")).output().expect("the script runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    let numbers = |label: &str| -> Vec<Vec<u32>> {
        let lines = text.lines().filter_map(|line| line.strip_prefix(label));
        lines.map(|line| line.split([' ', ',']).filter_map(|word| word.parse().ok()).collect()).collect()
    };
    assert_eq!(numbers("five pieces cost: "), [[60; 3], [60; 3], [66; 3]], "{text}");
    let failed = numbers("failed orders: ");
    let affected: Vec<_> =
        failed.iter().map(|hosts| hosts.iter().filter(|count| **count > 0).count()).collect();
    assert_eq!(affected, [1, 0], "{text}");
    assert!(
        text.contains("rolled back, version 2 on 0 of 3 hosts") && text.contains("the error rate is"),
        "{text}"
    );
}

mod needs_redis {
    use super::*;

    /// The script starts Redis and the workers, and stops them all again.
    #[test]
    fn distributed_script_runs_a_workflow_on_three_workers() {
        let script = script(&examples().join("distributed/run")).arg("--json").output();
        let script = script.expect("the script runs");
        assert!(script.status.success(), "{}", String::from_utf8_lossy(&script.stderr));
        let actual: Value = serde_json::from_slice(&script.stdout).expect("one JSON object");
        let expected = std::fs::read(examples().join("distributed/expected.json")).expect("expected.json");
        let expected: Value = serde_json::from_slice(&expected).expect("expected.json is JSON");
        assert_eq!(actual["results"]["ranking"], expected["results"]["ranking"]);
    }
}

#[cfg(feature = "vision")]
mod needs_vision {
    use kailash_test_support::{process::KillOnDrop, wait::block_until};

    use super::*;

    /// The gateway serves the latest frame while the flow runs, and the detections are written to disk.
    #[test]
    fn faces_flow_serves_frames_and_logs_detections() {
        let folder = folder_for("faces");
        let port = reserve_address().port();
        let text = std::fs::read_to_string(examples().join("faces/flow.yaml")).expect("the example");
        let text = text.replace(":8090", &format!(":{port}")).replace("repeat: 0", "repeat: 1");
        std::fs::write(folder.path().join("faces/flow.yaml"), text).expect("a file");
        let flow = Command::new(env!("CARGO_BIN_EXE_kailash"))
            .args(["flow", "run", "faces/flow.yaml", "--json"])
            .current_dir(folder.path())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the command line runs");

        let fetch_frame = || -> std::io::Result<Vec<u8>> {
            let mut gateway = TcpStream::connect(("127.0.0.1", port))?;
            let mut response = Vec::new();
            write!(gateway, "GET /streams/faces HTTP/1.0\r\nhost: 127.0.0.1:{port}\r\n\r\n")?;
            gateway.read_to_end(&mut response)?;
            Ok(response)
        };
        let has_jpeg = |response: Vec<u8>| response.windows(4).any(|bytes| bytes == b"\xff\xd8\xff\xe0");
        let started = Instant::now();
        while !fetch_frame().is_ok_and(has_jpeg) {
            assert!(started.elapsed() < Duration::from_secs(60), "the gateway serves no frame");
        }

        let output = flow.wait_with_output().expect("the flow ends");
        let actual: Value = serde_json::from_slice(&output.stdout).expect("one JSON object");
        assert_eq!(
            (&actual["status"], &actual["results"]["video"]["frames_read"]),
            (&json!("ended"), &json!(63))
        );
        let log = std::fs::read_to_string(folder.path().join("faces/faces/00000001.jsonl")).expect("the log");
        assert_eq!(
            log.lines().count() as u64,
            actual["results"]["log"]["rows_written"].as_u64().expect("a number")
        );
        assert!(log.contains("\"score\":"), "the log has no detections: {log}");
    }

    #[test]
    fn camera_flow_draws_and_logs_detections() {
        let folder = folder_for("camera");
        std::os::unix::fs::symlink(examples().join("camera/files"), folder.path().join("camera/files"))
            .expect("a link");
        let port = reserve_address().port();
        let text = std::fs::read_to_string(examples().join("camera/flow.yaml")).expect("the example");
        // The low score makes the model report a box in every frame, whichever the detector gets.
        let text = (text.replace(":8090", &format!(":{port}")))
            .replace("repeat: 0", "fps: 100")
            .replace("min_score: 0.5", "min_score: 0, top: 1");
        std::fs::write(folder.path().join("camera/flow.yaml"), text).expect("a file");
        let output = Command::new(env!("CARGO_BIN_EXE_kailash"))
            .args(["flow", "run", "camera/flow.yaml", "--json"])
            .current_dir(folder.path())
            .output()
            .expect("the command line runs");
        // A node that fails on all its items fails the command.
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let log = folder.path().join("camera/detections/00000001.jsonl");
        let log = std::fs::read_to_string(log).expect("the log");
        assert!(!log.is_empty() && log.lines().all(|line| line.contains(r#""label":"face""#)), "{log}");
    }

    #[test]
    fn camera_program_shows_both_streams_and_logs_the_detections() {
        let folder = tempfile::tempdir().expect("a folder");
        let address = reserve_address();
        let started = Command::new(program("camera")).arg(address.to_string()).current_dir(&folder).spawn();
        let mut camera = KillOnDrop(started.expect("it starts"));
        let log = folder.path().join("detections/00000001.jsonl");
        let has_frames = || {
            let response = http_get(address, "/api/fps").ok()?;
            let rates: Value = serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()?;
            Some(["camera", "detections"].iter().all(|topic| rates[topic]["total"].as_f64() > Some(0.0)))
        };
        block_until("both streams have frames, and the log has a line", || {
            assert_eq!(camera.0.try_wait().expect("its status"), None);
            has_frames() == Some(true) && log.metadata().is_ok_and(|log| log.len() > 0)
        });
    }
}
