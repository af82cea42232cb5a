//! Runs the examples of the node types as a user does, and compares their results with `results.tsv`.

use std::process::Command;

use serde_json::Value;

use super::{rows, type_names};
use crate::cli::support::{CommandOutput, Folder};

const RESULTS: &str = include_str!("results.tsv");

/// The types whose examples have tests of their own, here, in `clients`, `servers` or in `host/api/src/tests/serve`, instead of a
/// row in `results.tsv`.
const TESTED_SEPARATELY: &[&str] = &[
    "AlarmEvents",
    "CropImage",
    "DrawBoxes",
    "EdgeMigration",
    "FaceDetector",
    "Fuse",
    "Gateway",
    "HTTPReply",
    "HTTPRequests",
    "MJPEGCamera",
    "MotionFilter",
    "ONNXModel",
    "Panel",
    "ResizeImage",
    "SendEmail",
    "SerialReader",
    "SerialWriter",
    "SignalLink",
    "SocketReader",
    "SocketWriter",
    "StartRun",
    "VideoReader",
];

/// Saves the example of a type as `example.yaml` in a new folder, and runs the commands in its comment that create its
/// input files. `addresses` must replace every address in it, so that no test touches a port that it does not own.
pub(super) fn save(name: &str, addresses: &[(&str, &str)]) -> Folder {
    let folder = Folder::new();
    let output = folder.kailash(&["nodes", name, "--example"]);
    assert_eq!(output.code, 0, "{output:?}");
    let mut text = output.out;
    let replaced: usize = addresses.iter().map(|(address, _)| text.matches(address).count()).sum();
    assert_eq!(text.matches("127.0.0.1").count(), replaced, "{name} has another address");
    for (address, own) in addresses {
        text = text.replace(address, own);
    }
    for command in text.lines().filter_map(|line| line.strip_prefix("#   $ ")) {
        let status = Command::new("sh").args(["-c", command]).current_dir(folder.path("")).status().unwrap();
        assert!(status.success(), "{command}");
    }
    folder.write("example.yaml", text);
    folder
}

/// Runs a saved example to its end, as a flow if its comment says so.
pub(super) fn run(folder: &Folder) -> CommandOutput {
    let is_flow = folder.read("example.yaml").contains("`kailash flow run`");
    let command: &[&str] = if is_flow { &["flow", "run"] } else { &["run"] };
    folder.kailash(&[command, &["example.yaml", "--json"]].concat())
}

/// Runs the examples that need `server`, in the order of their rows, and checks their results.
pub(super) fn check_results(server: &str, addresses: &[(&str, &str)]) {
    let names = type_names();
    let mut checked = 0;
    for row in rows(RESULTS) {
        let [name, needs, location, expected] = row[..] else { panic!("{row:?}") };
        if needs != server || !names.iter().any(|built| built == name) {
            continue;
        }
        let folder = save(name, addresses);
        let output = run(&folder);
        assert_eq!(output.code, 0, "{name}: {output:?}");
        assert!(!output.err.contains("warning["), "{name}: {output:?}");
        let actual = if location.starts_with('/') {
            output.json()["results"].pointer(location).cloned()
        } else {
            Some(folder.read(location).into())
        };
        assert_eq!(actual, Some(serde_json::from_str::<Value>(expected).unwrap()), "{name}: {output:?}");
        checked += 1;
    }
    assert!(checked > 0, "no example needs the server `{server}`");
}

/// Copies sample files of the vision types into `folder`.
#[cfg(feature = "vision")]
pub(super) fn copy_samples(folder: &Folder, names: &[&str]) {
    for name in names {
        let source = format!("{}/examples/data/vision/{name}", env!("CARGO_MANIFEST_DIR"));
        std::fs::copy(source, folder.path(name)).unwrap();
    }
}

#[test]
fn every_type_has_an_example_that_a_test_runs() {
    let servers = ["none", "web", "mqtt", "kafka", "modbus", "opcua", "redis", "s7"];
    for name in type_names() {
        let has_row = rows(RESULTS).any(|row| row[0] == name && servers.contains(&row[1]));
        assert!(has_row || TESTED_SEPARATELY.contains(&name.as_str()), "add {name} to results.tsv");
    }
}

#[test]
fn examples_without_a_server_give_their_results() {
    check_results("none", &[]);
}

#[test]
fn fuse_example_logs_pairs() {
    let folder = save("Fuse", &[]);
    let output = run(&folder);
    assert_eq!(output.code, 0, "{output:?}");
    // How many ticks find a partner depends on the load of the machine.
    let pairs = folder.logged("pairs");
    let is_pair = |pair: &Value| pair["camera"]["tick"].is_u64() && pair["lidar"]["tick"].is_u64();
    assert!(!pairs.is_empty() && pairs.iter().all(is_pair), "{pairs:?}");
}

#[cfg(feature = "vision")]
mod needs_vision {
    use super::*;

    #[test]
    fn face_detector_example_finds_one_face() {
        let folder = save("FaceDetector", &[]);
        copy_samples(&folder, &["astronaut.png", "version-RFB-320.onnx"]);
        let results = run(&folder).json();
        assert_eq!(
            results["results"]["find"]["faces"].as_array().map(Vec::len),
            Some(1),
            "{}",
            results["errors"]
        );
    }

    #[test]
    fn picture_examples_give_their_results() {
        // `/9j/` is the start of a JPEG file in base64.
        for (name, location, start) in [
            ("ONNXModel", "/find/result/0/label", "face"),
            ("CropImage", "/faces/images/0/$bytes", "/9j/"),
            ("DrawBoxes", "/draw/image/$bytes", "/9j/"),
            ("ResizeImage", "/small/image/$bytes", "/9j/"),
        ] {
            let folder = save(name, &[]);
            copy_samples(&folder, &["astronaut.png", "version-RFB-320.onnx"]);
            let output = run(&folder).json();
            let actual = output["results"].pointer(location).and_then(Value::as_str);
            assert!(actual.is_some_and(|text| text.starts_with(start)), "{name}: {}", output["errors"]);
        }
    }

    #[test]
    fn motion_filter_example_passes_some_of_the_frames() {
        let folder = save("MotionFilter", &[]);
        copy_samples(&folder, &["bunny_320x180_mjpeg.avi", "version-RFB-320.onnx"]);
        let output = run(&folder);
        assert_eq!(output.code, 0, "{output:?}");
        let passed = folder.logged("faces").len();
        assert!((2..63).contains(&passed), "{passed} of 63 frames passed");
    }
}
