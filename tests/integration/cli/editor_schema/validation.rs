//! Compares the verdicts of Python's `jsonschema` on the editor schema with those of Kailash.

use std::{fs, path::Path, process::Command};

use kailash_core::{
    format::{self, Syntax},
    workflow::Dialect,
};
use serde_json::{Value, json};

use super::{rows, type_names};
use crate::cli::support::{CommandOutput, Folder};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Returns the error that the schema finds in each document, if any.
fn schema_errors(documents: &[Value]) -> Vec<Option<String>> {
    let python = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("schemathesis/bin/python");
    assert!(python.is_file(), "{} is missing; install it with `tests/slow tools`", python.display());
    let folder = Folder::with("documents.json", json!(documents).to_string());
    folder.write("schema.json", folder.kailash(&["schema"]).out);
    let mut command = Command::new(python);
    command.arg(format!("{ROOT}/tests/integration/cli/editor_schema/validate.py"));
    command.args(["schema.json", "documents.json"]).current_dir(folder.path(""));
    let errors: Vec<_> =
        serde_json::from_value(CommandOutput::from_output(command.output().unwrap()).json()).unwrap();
    assert_eq!(errors.len(), documents.len());
    errors
}

/// Returns the errors that Kailash finds in `document`, except missing inputs, which a run can still provide.
fn kailash_errors(document: &Value) -> Vec<Value> {
    let folder = Folder::with("flow.json", document.to_string());
    let mut issues =
        folder.kailash(&["validate", "flow.json", "--json"]).json()["issues"].as_array().unwrap().clone();
    issues.retain(|issue| issue["severity"] == "error" && issue["code"] != "input.missing");
    issues
}

/// Returns the YAML texts below a folder of the repository, with their paths: files, and the blocks of guides.
fn yaml_texts(folder: &str) -> Vec<(String, String)> {
    let mut texts = Vec::new();
    for entry in walkdir::WalkDir::new(Path::new(ROOT).join(folder)) {
        let path = entry.unwrap().into_path();
        let name = path.display().to_string();
        let read = || fs::read_to_string(&path).unwrap();
        if name.ends_with(".yaml") {
            texts.push((name, read()));
        } else if name.ends_with(".md") {
            let page = read();
            let blocks = page.split("\n```yaml file=").skip(1).filter_map(|rest| rest.split_once('\n'));
            for (file, rest) in blocks {
                texts.push((format!("{name}: {file}"), rest.split("```").next().unwrap().to_owned()));
            }
        }
    }
    texts
}

/// Returns the JSON form of a native document, or `None` for any other text.
fn native_document(text: &str) -> Option<Value> {
    let document =
        format::read(text, Syntax::Yaml).ok().filter(|document| document.dialect == Dialect::Own)?;
    Some(serde_json::from_str(&format::to_text(&document, Dialect::Own, Syntax::Json).unwrap()).unwrap())
}

mod needs_schemathesis {
    use super::*;

    #[test]
    fn schema_accepts_the_valid_documents_of_the_repository() {
        let mut texts = Vec::new();
        let mut documents = Vec::new();
        for folder in ["nodes/src/examples", "examples", "cli/src/everyday/new", "guides"] {
            let before = documents.len();
            for (name, text) in yaml_texts(folder) {
                if let Some(document) = native_document(&text) {
                    texts.push(name);
                    documents.push(document);
                }
            }
            assert!(documents.len() > before, "{folder} has no document");
        }
        for ((name, document), error) in texts.iter().zip(&documents).zip(schema_errors(&documents)) {
            // Some documents show a mistake, or use a custom type or one that this build lacks.
            if let Some(error) = error {
                assert!(!kailash_errors(document).is_empty(), "the schema rejects {name}: {error}");
            }
        }
    }

    #[test]
    fn schema_and_kailash_agree_on_edge_cases_and_mistakes() {
        let names = type_names();
        let is_built = |node: &str| {
            ["HTTPRequest", "KafkaConsumer"]
                .iter()
                .all(|name| !node.contains(name) || names.iter().any(|built| built == name))
        };
        let cases: Vec<_> = rows(include_str!("nodes.tsv")).filter(|row| is_built(row[1])).collect();
        let document = |node: &str| json!({"format": "1.0", "nodes": {"n": serde_json::from_str::<Value>(node).unwrap()}});
        let documents: Vec<Value> = cases.iter().map(|row| document(row[1])).collect();
        for ((row, document), error) in cases.iter().zip(&documents).zip(schema_errors(&documents)) {
            let is_valid = row[0] == "valid";
            assert_eq!(error.is_none(), is_valid, "the schema on {}: {error:?}", row[1]);
            let errors = kailash_errors(document);
            assert_eq!(errors.is_empty(), is_valid, "Kailash on {}: {errors:?}", row[1]);
        }
    }
}
