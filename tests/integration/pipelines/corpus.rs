//! Compares the program with the results that FlowMason gave for the pipelines in `tests/data/flowmason`.

use std::process::Command;

#[test]
fn corpus_gives_the_results_of_flowmason() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/flowmason/compare.py");
    let compared = Command::new("python3").args([script, env!("CARGO_BIN_EXE_kailash")]).output().unwrap();
    let report = String::from_utf8_lossy(&compared.stdout) + String::from_utf8_lossy(&compared.stderr);
    assert!(compared.status.success() && report.contains("24 pipelines: 24 equal"), "{report}");
}
