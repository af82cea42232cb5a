//! Documents of the Kailash SDK for Python produce the same results as in the SDK.

use std::{path::Path, process::Command};

#[test]
fn sdk_documents_produce_the_results_of_the_sdk() {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/sdk");
    let mut compare = Command::new("python3");
    compare.arg(data.join("compare.py")).arg(env!("CARGO_BIN_EXE_kailash")).arg(data.join("documents"));
    let output = compare.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let count = std::fs::read_dir(data.join("documents")).unwrap().count();
    let expected = format!("{count} equal, 0 refused, 0 different");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(printed.lines().last(), Some(expected.as_str()), "{printed}{errors}");
}
