//! Answers that are empty, filtered or cut off or that have reasoning, and input that is too long.

use kailash::{
    Value,
    llm::{Embedding, GenerationRequest, LanguageModel, LlmAgent, Ollama, OpenAiCompatible},
    node::NodeType,
    value,
};
use kailash_core::testing::NodeTest;
use serde_json::json;

use crate::llm::{
    nodes::calling,
    scripted::{MODEL, ScriptedServer, chunked, reply},
};

fn node<T: NodeType>(server: &ScriptedServer, config: Value) -> NodeTest {
    NodeTest::new::<T>(calling(server, config), &kailash_nodes::default_services().unwrap()).unwrap()
}

#[tokio::test]
async fn adapters_separate_reasoning_and_fail_without_an_answer() {
    let parts = json!([{"type": "thinking", "thinking": [{"type": "text", "text": "hm"}]}, {"type": "text", "text": "yes"}]);
    for (is_ollama, message, reason, code) in [
        (true, json!({"content": "yes", "thinking": "hm"}), "stop", None),
        (true, json!({"content": "<think>hm</think>\nyes"}), "stop", None),
        (true, json!({"content": "", "thinking": "hm"}), "length", Some("llm.empty")),
        (false, json!({"content": "\nyes", "reasoning": "hm", "reasoning_content": "hm"}), "stop", None),
        (false, json!({"content": parts}), "stop", None),
        (false, json!({"content": " \n"}), "stop", Some("llm.empty")),
        (false, json!({"content": "ye"}), "content_filter", Some("llm.filtered")),
        (false, json!({"content": null, "refusal": "no"}), "stop", Some("llm.filtered")),
    ] {
        let body = json!({"message": message, "done": true, "done_reason": reason, "choices": [{"delta": message, "finish_reason": reason}]});
        let stream = chunked(&format!("{}{body}\n", if is_ollama { "" } else { "data: " }));
        let server = ScriptedServer::replying(vec![reply(200, body), stream]).await;
        let ollama = Ollama::new(server.address());
        let openai = OpenAiCompatible::new(server.address());
        let backend: &dyn LanguageModel = if is_ollama { &ollama } else { &openai };
        let request = GenerationRequest::new("hi");
        let mut text = String::new();
        let whole = backend.generate(MODEL, &request).await;
        let streamed = backend.stream(MODEL, &request, &mut |piece| text.push_str(piece)).await;
        for outcome in [whole, streamed] {
            let actual = outcome
                .as_ref()
                .map(|result| [result.reasoning.as_str(), result.text.as_str(), text.as_str()]);
            assert_eq!(
                actual.map_err(kailash::Error::code),
                code.map_or(Ok(["hm", "yes", "yes"]), Err),
                "{message}"
            );
        }
    }
}

#[tokio::test]
async fn agent_warns_of_cut_text_and_fails_if_it_needs_json() {
    let server = ScriptedServer::ollama().await;
    for (words, settings, error, warning) in [
        (9, value!({}), None, ""),
        (300, value!({}), None, "llm.input_cut"),
        (1, value!({"max_tokens": 2}), None, "llm.cut_off"),
        (1, value!({"max_tokens": 2, "format": "json"}), Some("llm.cut_off"), ""),
        (1, value!({"format": "json"}), Some("llm.format"), ""),
    ] {
        let agent = node::<LlmAgent>(&server, value!({"generation_config": settings}));
        let outcome = agent.run(value!({"prompt": ("a ".repeat(words))})).await;
        assert_eq!(outcome.as_ref().err().map(kailash::Error::code), error);
        assert_eq!(agent.warnings().iter().map(|(_, example)| example.code()).collect::<String>(), warning);
    }
    assert_eq!(server.requests()[0].body["options"], json!({}));
}

#[tokio::test]
async fn embedding_cuts_a_text_only_on_request() {
    let server = ScriptedServer::start(|request| {
        let texts = request.body["input"].as_array().unwrap();
        if request.body["truncate"] == false && texts.contains(&json!("long")) {
            return reply(400, json!({"error": "the input length exceeds the context length"}));
        }
        reply(200, json!({"embeddings": vec![[1]; texts.len()]}))
    })
    .await;
    let texts = value!({"input_texts": ["a", "b", "c", "long", "long"]});

    let embedding = node::<Embedding>(&server, value!({"operation": "embed_batch", "batch_size": 2}));
    let error = embedding.run(texts.clone()).await.unwrap_err();
    assert_eq!(error.code(), "llm.input_cut");
    assert!(error.message().starts_with("text 3 "), "{error}");

    let embedding = node::<Embedding>(&server, value!({"operation": "embed_batch", "allow_cut": true}));
    embedding.run(texts).await.unwrap();
}

#[tokio::test]
async fn answer_that_the_server_cuts_off_fails_the_run_unless_that_is_expected() {
    let cut = json!({"message": {"content": "The oven is"}, "done": true, "done_reason": "length"});
    let server = ScriptedServer::start(move |_| reply(200, cut.clone())).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ask.json");

    for (config, read, succeeds) in [
        (value!({"prompt": "hi"}), "content", false),
        (value!({"prompt": "hi"}), "response.finish_reason", true),
        (value!({"prompt": "hi", "allow_cut": true}), "content", true),
        (value!({"prompt": "hi", "generation_config": {"num_predict": 3}}), "content", true),
    ] {
        let node = value!({"type": "LLMAgent", "config": (calling(&server, config))});
        let document =
            value!({"format": "2.0", "nodes": {"n": node}, "outputs": {"read": (format!("n.{read}"))}});
        std::fs::write(&file, document.to_json().unwrap()).unwrap();

        let mut run = tokio::process::Command::new(env!("CARGO_BIN_EXE_kailash"));
        let output = run.arg("run").arg(&file).current_dir(&folder).output().await.unwrap();
        assert_eq!(output.status.success(), succeeds, "{document:?}: {output:?}");
    }
}

#[tokio::test]
async fn sdk_document_accepts_a_cut_without_a_key_in_its_config() {
    let cut = json!({"message": {"content": "The oven is"}, "done": true, "done_reason": "length"});
    let server = ScriptedServer::start(move |_| reply(200, cut.clone())).await;
    let config = calling(&server, value!({"prompt": "hi"}));
    let document =
        value!({"nodes": [{"id": "ask", "type": "LLMAgentNode", "config": config}], "connections": []});

    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("sdk.json"), document.to_json().unwrap()).unwrap();
    let kailash = async |arguments: &[&str]| {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_kailash"));
        let output = command.args(arguments).current_dir(&folder).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };

    let converted = kailash(&["convert", "sdk.json"]).await;
    assert!(!converted.contains("allow_cut"), "{converted}");
    kailash(&["run", "sdk.json"]).await;
}
