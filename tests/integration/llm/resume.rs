//! A killed run resumes without asking again for an answer that it has received.

use std::{
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering},
};

use axum::response::IntoResponse;
use serde_json::{Value, json};

use crate::llm::scripted::{ANSWER, MODEL, ScriptedServer, ollama, stalling};

#[tokio::test(flavor = "multi_thread")]
async fn resumed_run_repeats_only_the_interrupted_request() {
    let is_loaded = AtomicBool::new(false);
    let has_stalled = AtomicBool::new(false);
    let server = ScriptedServer::start(move |request| {
        let is_second = request.body["messages"][0]["content"] == "second";
        match request.path.as_str() {
            "/notes" => "second".into_response(),
            _ if is_second && !has_stalled.swap(true, Ordering::SeqCst) => stalling("{"),
            _ => ollama(request, &is_loaded),
        }
    })
    .await;
    // `note` has side effects, so it starts only when the results before it are durable. That times the kill.
    let note = json!({"url": format!("{}/notes", server.url), "method": "POST", "idempotent": true});
    let document = json!({
        "format": "1.0",
        "nodes": {
            "first": {"type": "LLMAgent", "config": {"model": MODEL, "prompt": "first"}},
            "embed": {"type": "Embedding", "config": {"model": MODEL}},
            "note": {"type": "HTTPRequest", "config": note},
            "second": {"type": "LLMAgent", "config": {"model": MODEL}},
        },
        "connections": [
            {"from": "first.content", "to": "embed.input_text"},
            {"from": "embed.embedding", "to": "note.body"},
            {"from": "note.response.content", "to": "second.prompt"},
        ],
    });
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("flow.json"), document.to_string()).unwrap();
    let kailash = |arguments: [&str; 2]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
        command.args(arguments).args(["--journal", "journal", "--json"]).current_dir(folder.path());
        command.env("OLLAMA_HOST", &server.url).env("NO_PROXY", "127.0.0.1").stdin(Stdio::null());
        command
    };

    let mut process = kailash(["run", "flow.json"]).spawn().unwrap();
    let waiting = tokio::time::timeout(std::time::Duration::from_secs(60), server.wait_for_requests(4)).await;
    process.kill().unwrap();
    process.wait().unwrap();
    waiting.expect("the run reaches its last node");

    let output = tokio::task::block_in_place(|| kailash(["resume", "last"]).output().unwrap());
    assert!(output.status.success(), "{output:?}");
    let outcome: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(outcome["results"]["second"]["content"], ANSWER);
    let requests = server.requests();
    let asked =
        |prompt| requests.iter().filter(|request| request.body["messages"][0]["content"] == prompt).count();
    let embedded = requests.iter().filter(|request| request.path == "/api/embed").count();
    assert_eq!((asked("first"), embedded, asked("second")), (1, 1, 2));
}
