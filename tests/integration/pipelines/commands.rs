//! Tests of the commands that read pipelines, of their environment, and of resuming them.

use std::{fs, path::Path, process::Stdio};

use kailash_test_support::{process::KillOnDrop, wait::block_until};
use serde_json::json;

use crate::pipelines::{
    service::MockService,
    stages::{assert_fails_at, folder, get, output, pipeline, run_in, set, stage},
    support::{CommandOutput, Folder},
};

#[test]
fn sample_input_applies_only_without_inputs() {
    let mut main = pipeline(&[set("echo", &[], "{{input.echo}}")]);
    main["sample_input"] = json!({"echo": "sample"});
    let folder = Folder::with("main.pipeline.json", format!("\u{feff}{main}"));
    assert_eq!(output(&run_in(&folder, &[]))["value"], "sample");
    // An input may have the name of a stage.
    folder.write("inputs.json", r#"{"echo": {"a": 1}}"#);
    assert_eq!(output(&run_in(&folder, &["--params", "inputs.json"]))["value"], json!({"a": 1}));
    assert_eq!(output(&run_in(&folder, &["--params", "inputs.json", "--param", "echo=2"]))["value"], 2);
}

#[test]
fn converted_pipeline_runs_without_the_files_that_it_included() {
    let main = pipeline(&[
        stage(
            "call",
            "subpipeline",
            &["each"],
            json!({"pipeline_id": "child", "input_data": {"n": "{{context.item}}"}}),
        ),
        stage("each", "foreach", &[], json!({"items": "{{input.items}}", "loop_stages": ["call"]})),
    ]);
    let source = folder(&main, &[("child", pipeline(&[set("echo", &[], "{{input.n}}")]))]);
    let converted =
        Folder::with("flow.yaml", source.kailash(&["convert", "main.pipeline.json", "--yaml"]).out);
    let result = output(&converted.kailash(&["run", "flow.yaml", "--json", "--param", "items=[8]"]));
    assert_eq!(result["results"][0]["result"]["value"], 8);
    let graph = source.kailash(&["graph", "main.pipeline.json"]);
    assert!(graph.code == 0 && graph.out.contains("each:items"), "{graph:?}");
}

#[test]
fn validate_warns_about_unknown_settings() {
    let main =
        pipeline(&[stage("note", "logger", &[], json!({"message": "hello", "levle": "{{input.absent}}"}))]);
    let folder = folder(&main, &[]);
    let validated = folder.kailash(&["validate", "main.pipeline.json", "--json"]);
    assert_eq!(
        (validated.code, validated.codes()),
        (0, vec!["pipeline.ignored".to_owned()]),
        "{validated:?}"
    );
    assert_eq!(validated.json()["issues"][0]["hint"], "did you mean `level`?");
    assert_eq!(output(&run_in(&folder, &[]))["logged"], true);
}

#[test]
fn secret_variable_needs_allow_env() {
    let read = |name: &str, flags: &[&str]| {
        let folder = folder(&pipeline(&[set("read", &[], format!("{{{{env.{name}}}}}"))]), &[]);
        let mut command = folder.command(&["run", "main.pipeline.json", "--json"]);
        CommandOutput::from_output(command.args(flags).env(name, "hunter2").output().unwrap())
    };
    assert_eq!(output(&read("SHOP_REGION", &[]))["value"], "hunter2");
    let denied = read("SHOP_API_KEY", &[]);
    assert_fails_at(&denied, "read");
    assert!(!denied.out.contains("hunter2") && denied.err.contains("--allow-env SHOP_API_KEY"), "{denied:?}");
    assert_eq!(output(&read("SHOP_API_KEY", &["--allow-env", "SHOP_API_KEY"]))["value"], "***");
}

/// Returns whether a file at or below `path` contains `bytes`. The running process has locked the journal.
fn contains(path: &Path, bytes: &[u8]) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| contains(&entry.path(), bytes)),
        Err(_) => fs::read(path).is_ok_and(|file| file.windows(bytes.len()).any(|window| window == bytes)),
    }
}

#[test]
fn resumed_run_does_not_repeat_the_model_calls_of_a_loop() {
    let service = MockService::start();
    let main = pipeline(&[
        stage("each", "foreach", &[], json!({"items": ["a", "b"], "loop_stages": ["guard"]})),
        stage("guard", "trycatch", &["each"], json!({"try_stages": ["ask"], "max_retries": 1})),
        stage("ask", "synthesizer", &["guard"], json!({"inputs": ["{{context.item}}", "c"]})),
        get("wait", &["each"], &format!("{}/hold", service.url)),
        set("count", &["wait"], "{{upstream.each.processed_items}}"),
    ]);
    let folder = folder(&main, &[]);
    let command = |arguments: &[&str]| {
        let mut command = folder.command(arguments);
        command
            .env("OLLAMA_HOST", &service.url)
            .env("NO_PROXY", "127.0.0.1")
            .env("KAILASH_JOURNAL", "journal");
        command
    };
    let finish = |arguments: &[&str]| CommandOutput::from_output(command(arguments).output().unwrap());
    let running = KillOnDrop(command(&["run", "main.pipeline.json"]).stdout(Stdio::null()).spawn().unwrap());
    block_until("the loop is journaled and the next stage waits", || {
        service.paths().contains(&"/hold".to_owned())
            && contains(&folder.path("journal"), b"items_to_process")
    });
    drop(running);
    assert_eq!(output(&finish(&["resume", "last", "--json"]))["value"], 2);
    let is_model_call = |path: &&String| matches!(path.as_str(), "/api/generate" | "/api/chat");
    assert_eq!(service.paths().iter().filter(is_model_call).count(), 2);
}
