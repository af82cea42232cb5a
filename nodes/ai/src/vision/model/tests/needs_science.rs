//! Compares the exports of scikit-learn with onnxruntime. `tests/slow tools` installs both.

use std::{env, process::Command};

use kailash_core::json::arrays_as_lists;

use super::*;

/// Returns whether two values are equal but for the rounding of floats.
fn is_close(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::List(found), Value::List(expected)) => {
            found.len() == expected.len() && found.iter().zip(expected.iter()).all(|(a, b)| is_close(a, b))
        }
        (Value::Map(found), Value::Map(expected)) => {
            let has = |(key, expected): (&kailash_core::Text, &Value)| {
                found.get(key).is_some_and(|found| is_close(found, expected))
            };
            found.len() == expected.len() && expected.iter().all(has)
        }
        (Value::Float(found), Value::Float(expected)) => {
            (found - expected).abs() <= 2e-4 * expected.abs().max(1.0)
        }
        _ => found == expected,
    }
}

#[tokio::test]
async fn estimators_give_what_onnxruntime_gives() {
    let folder = tempfile::tempdir().unwrap();
    // This program is in `TARGET/debug/deps`.
    let python = env::current_exe().unwrap().ancestors().nth(3).unwrap().join("science/bin/python");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/src/vision/model/tests/estimators.py");
    let made = Command::new(python).arg(script).arg(folder.path()).env("OMP_NUM_THREADS", "1").output();
    let made = made.expect("the environment is installed: run `tests/slow tools`");
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let cases = Value::from_json_slice(&made.stdout).unwrap().into_list().unwrap();
    assert!(cases.len() > 60);

    let mut differences = Vec::new();
    for case in &cases {
        let field = |name| case.get(name).unwrap().clone();
        let outcome = async {
            let node =
                NodeTest::new::<OnnxModel>(value!({"model_path": (field("path"))}), &Services::default())?;
            result(&node, field("input")).await.map(|result| arrays_as_lists(&result))
        };
        match outcome.await {
            Ok(found) if is_close(&found, &field("expected")) => {}
            Ok(found) => {
                differences.push(format!("{:?}: {found:?}\nand not {:?}", field("name"), field("expected")));
            }
            Err(error) => differences.push(format!("{:?}: {error}", field("name"))),
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
