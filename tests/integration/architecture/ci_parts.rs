//! Checks which optional parts `.ci/parts` chooses for a change.

use std::{path::Path, process::Command};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const ALL: &str = "embeddings kafka mcp opcua otlp vision wasm deploy benches";

fn parts(arguments: &[&str], base: &str) -> String {
    let mut script = Command::new(Path::new(ROOT).join(".ci/parts"));
    let output = script.args(arguments).env("KAILASH_CI_BASE", base).output().expect("the script runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn parts_for(file: &str) -> String {
    parts(&["--files", file], "")
}

#[test]
fn change_of_a_flow_node_needs_no_part() {
    assert_eq!(parts_for("nodes/data/src/stream/lines_log.rs"), "");
}

#[test]
fn change_in_the_folder_of_a_part_needs_that_part() {
    assert_eq!(parts_for("nodes/opcua/src/session.rs"), "opcua");
    assert_eq!(parts_for("deploy/Containerfile"), "deploy");
    assert_eq!(parts_for("nodes/data/benches/tables.rs"), "benches");
}

#[test]
fn change_of_a_file_that_names_a_feature_needs_that_feature() {
    assert_eq!(parts_for("host/base/src/config/functions.rs"), "wasm");
}

#[test]
fn change_of_the_lock_file_needs_all_parts() {
    assert_eq!(parts_for("Cargo.lock"), ALL);
}

#[test]
fn unknown_base_needs_all_parts() {
    assert_eq!(parts(&[], "no-such-commit"), ALL);
}

/// After a move, a part would silently stop being tested.
#[test]
fn each_listed_path_exists() {
    for path in parts(&["--paths"], "").split_whitespace() {
        assert!(Path::new(ROOT).join(path).exists(), "`.ci/parts` lists {path}");
    }
}
