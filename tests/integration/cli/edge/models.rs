//! The models of a device: downloads from a server that serves one file under every path, and the unload at a stop.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
};

use kailash_test_support::host::HostProcess;
use serde_json::json;

use super::{EdgeFolder, assert_fails, output_of};
use crate::llm::scripted::{MODEL, ScriptedServer};

const CONTENT: &str = "abc";
/// The SHA-256 checksum of [`CONTENT`], the first example of FIPS 180.
const SHA256: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

fn start_file_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let body = if head[0].starts_with("HEAD") { "" } else { CONTENT };
            let has_token = head.iter().any(|line| line.ends_with("Bearer hf_test"));
            let status =
                if head[0].contains("/gated/") && !has_token { "401 Unauthorized" } else { "200 OK" };
            write!(stream, "HTTP/1.1 {status}\r\ncontent-length: 3\r\nconnection: close\r\n\r\n{body}")
                .unwrap();
        }
    });
    url
}

#[test]
fn model_is_verified_listed_and_cleared() {
    let site = EdgeFolder::new();
    site.json(&["config", "set", "model_cache.hub_url", &start_file_server()]);
    let download = ["download-model", "acme/tiny", "tinyllama.Q4_0.gguf", "-n", "tiny", "--sha256"];
    let wrong = site.edge(&[&download[..], &["0".repeat(64).as_str()]].concat());
    assert!(wrong.code != 0 && wrong.err.contains("model_file.checksum"), "{wrong:?}");
    assert_fails(&site.edge(&["download-model", "acme/tiny", "../escaped.gguf"]), 2, "model_file.name");
    assert_eq!(site.json(&["list", "-m"]), json!({ "models": [] }));

    let model = site.json(&[&download[..], &[SHA256]].concat());
    assert_eq!(std::fs::read_to_string(model["path"].as_str().unwrap()).unwrap(), CONTENT);
    let listed = &site.json(&["list", "-m"])["models"][0];
    let described = json!([listed["name"], listed["quantization"], listed["family"], listed["size_gb"]]);
    assert_eq!(described, json!(["tiny", "Q4_0", "llama", 3e-9]));
    assert_eq!(site.json(&["clear-cache"]), json!({ "pipelines": 0, "models": 1 }));
    assert_eq!(site.json(&["status"])["cached_models"], 0);
}

#[test]
fn download_warns_when_it_replaces_a_model_of_another_repository() {
    let site = EdgeFolder::new();
    site.json(&["config", "set", "model_cache.hub_url", &start_file_server()]);
    for (repository, warns) in [("acme/one", false), ("acme/one", false), ("acme/two", true)] {
        let output = site.edge(&["download-model", repository, "model.onnx"]);
        assert_eq!((output.code, output.err.contains("acme/one@main")), (0, warns), "{output:?}");
    }
}

#[test]
fn download_uses_the_token_of_a_login() {
    let site = EdgeFolder::new();
    site.json(&["config", "set", "model_cache.hub_url", &start_file_server()]);
    site.folder.write("token", "hf_test\n");
    for (variables, code) in [
        (&[("HF_HOME", ".")][..], 0),
        (&[("HF_TOKEN_PATH", "token")], 0),
        (&[("HF_HOME", "."), ("HF_TOKEN", "hf_other")], 2),
        (&[("HF_HOME", "."), ("HF_HUB_DISABLE_IMPLICIT_TOKEN", "1")], 2),
    ] {
        let mut command = site.command(&["download-model", "acme/gated", "tiny.gguf"]);
        let output = output_of(command.env_clear().envs(variables.iter().copied()));
        assert_eq!(output.code, code, "{variables:?}: {output:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn name_without_a_file_is_pulled_into_ollama() {
    let ollama = ScriptedServer::ollama().await;
    let site = EdgeFolder::new();
    let pulled = site.json(&["download-model", MODEL, "--set", &format!("llm_base_url={}", ollama.url)]);
    assert_eq!(pulled, json!({ "name": MODEL, "backend": "ollama" }));
    assert_eq!(ollama.requests().last().unwrap().body["model"], MODEL);
    assert_fails(&site.edge(&["download-model", "acme/tiny"]), 2, "add its path after the repository");
    assert_fails(&site.edge(&["download-model", MODEL, "--sha256", SHA256]), 2, "<FILE>");
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_device_unloads_its_model() {
    let ollama = ScriptedServer::ollama().await;
    let site = EdgeFolder::new();
    let stage =
        json!({ "id": "ask", "component_type": "generator", "inputs": {}, "config": { "prompt": "hi" } });
    site.folder.write("ask.json", json!({ "name": "ask", "stages": [stage] }).to_string());
    let mut start = site.command(&["start", "-p", "0"]);
    start.env("FLOWMASON_LLM_BASE_URL", &ollama.url).env("FLOWMASON_LLM_MODEL", MODEL);
    let device = HostProcess::serve(&site.folder, &start);
    site.json(&["cache", "ask.json"]);
    site.json(&["run", "ask"]);
    device.stop_blocking();
    assert_eq!(ollama.requests().last().unwrap().body["keep_alive"], 0);
}
