//! The nodes `LLMAgent` and `Embedding`, against scripted servers.

use std::process::Command;

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash::{
    Map, Result, Value,
    llm::{Embedding, LlmAgent},
    node::NodeType,
    value,
};
use kailash_core::testing::NodeTest;
use serde_json::json;

use crate::llm::scripted::{ANSWER, MODEL, ScriptedServer, reply};

pub(crate) async fn run<T: NodeType>(config: Value, inputs: Value) -> Result<Map> {
    NodeTest::new::<T>(config, &kailash_nodes::default_services()?)?.run(inputs).await
}

/// Returns `config` with the URL and the model of `server`.
pub(crate) fn calling(server: &ScriptedServer, config: Value) -> Value {
    let mut config = config.into_map().unwrap();
    config.insert("base_url", server.url.as_str());
    config.insert("model", MODEL);
    config.into()
}

#[tokio::test]
async fn agent_sends_system_prompt_messages_and_prompt_in_this_order() {
    let server = ScriptedServer::ollama().await;
    let config = calling(&server, value!({"system_prompt": "be brief"}));
    let first = run::<LlmAgent>(config.clone(), value!({"prompt": "one"})).await.unwrap();
    assert_eq!(first.get("content"), Some(&value!(ANSWER)));
    assert_eq!(
        first.get("usage"),
        Some(&value!({"prompt_tokens": 5, "completion_tokens": 12, "total_tokens": 17}))
    );
    let messages = value!([{"role": "user", "content": "one"}, (first.get_cloned("response"))]);
    let inputs =
        value!({"messages": messages, "prompt": "two", "generation_config": {"stop": "cat", "seed": 7}});
    run::<LlmAgent>(config, inputs).await.unwrap();
    let body = server.requests().remove(1).body;
    let expected = [("system", "be brief"), ("user", "one"), ("assistant", ANSWER), ("user", "two")];
    assert_eq!(
        body["messages"],
        json!(expected.map(|(role, content)| json!({"role": role, "content": content})))
    );
    assert_eq!((&body["options"]["stop"], &body["options"]["seed"]), (&json!(["cat"]), &json!(7)));
}

#[tokio::test]
async fn agent_rejects_bad_input_without_a_request() {
    let server = ScriptedServer::ollama().await;
    let image = value!([{"role": "user", "content": [{"type": "image"}]}]);
    for (config, expected) in [
        (value!({"system_prompt": "only this"}), "no message to answer"),
        (value!({"prompt": "hi", "provider": "anthropic"}), "unknown provider `anthropic`"),
        (value!({"prompt": "hi", "generation_config": {"temperature": 3}}), "from 0 to 2, not 3"),
        (value!({"prompt": "hi", "generation_config": {"temprature": 1}}), "unknown field `temprature`"),
        (value!({"prompt": "hi", "max_retries": 101}), "at most 100"),
        (value!({"messages": [{"role": "tool", "content": "1"}]}), "message 0 is invalid"),
        (value!({"messages": image}), "message 0 is invalid"),
    ] {
        let error = run::<LlmAgent>(calling(&server, config), value!({})).await.unwrap_err();
        assert!(error.message().contains(expected), "{expected}: {error}");
    }
    let error = run::<LlmAgent>(value!({"provider": "openai"}), value!({"prompt": "hi"})).await.unwrap_err();
    assert_eq!(error.code(), "llm.provider");
    assert!(server.requests().is_empty());
}

#[tokio::test]
async fn agent_retries_only_while_the_server_generates_nothing() {
    let answer = || reply(200, json!({"message": {"content": "yes"}, "done": true}));
    let busy = |status: u16, seconds: &'static str| -> Response {
        (StatusCode::from_u16(status).unwrap(), [("retry-after", seconds)]).into_response()
    };
    let loading = || reply(503, json!({"error": {"code": 503, "message": "Loading model"}}));
    for (max_retries, replies, expected) in [
        (2, vec![busy(429, "0"), busy(503, "0"), answer()], None),
        (1, vec![busy(429, "0"), busy(429, "0")], Some("llm.busy")),
        (3, vec![busy(429, "3600")], Some("llm.busy")),
        (0, vec![loading(), loading(), answer()], None),
        (3, vec![reply(500, json!({"error": "the runner stopped"}))], Some("llm.server")),
    ] {
        let count = replies.len();
        let server = ScriptedServer::replying(replies).await;
        let config = calling(&server, value!({"prompt": "hi", "max_retries": max_retries}));
        let outcome = run::<LlmAgent>(config, value!({})).await;
        assert_eq!(
            (outcome.as_ref().err().map(kailash::Error::code), server.requests().len()),
            (expected, count)
        );
    }
}

#[tokio::test]
async fn embedding_batches_shortens_and_normalizes() {
    let server = ScriptedServer::ollama().await;
    let config = calling(&server, value!({"operation": "embed_batch", "batch_size": 2, "dimensions": 2}));
    let outputs = run::<Embedding>(config, value!({"input_texts": ["abc", "def", "ghi"]})).await.unwrap();
    assert_eq!(outputs.get("embeddings"), Some(&value!([[0.6, 0.8], [0.6, 0.8], [0.6, 0.8]])));
    assert_eq!(outputs.get("usage"), Some(&value!({"total_tokens": 6})));
    let batches: Vec<_> =
        server.requests().into_iter().map(|request| request.body["input"].clone()).collect();
    assert_eq!(batches, [json!(["abc", "def"]), json!(["ghi"])]);

    let config = calling(&server, value!({"normalize": false, "similarity_metric": "euclidean"}));
    let outputs = run::<Embedding>(config.clone(), value!({"input_text": "abc"})).await.unwrap();
    assert_eq!(outputs.get("embedding"), Some(&value!([3.0, 4.0, 12.0])));
    for (inputs, expected) in [
        (value!({"operation": "calculate_similarity", "input_texts": ["a", "abc"]}), 2.0),
        (value!({"operation": "calculate_similarity", "embedding_1": [0, 0], "embedding_2": [3, 4.0]}), 5.0),
    ] {
        assert_eq!(
            run::<Embedding>(config.clone(), inputs).await.unwrap().get("similarity"),
            Some(&value!(expected))
        );
    }
}

#[tokio::test]
async fn embedding_names_the_bad_input() {
    let server = ScriptedServer::ollama().await;
    for (config, expected) in [
        (value!({}), "needs `input_text`"),
        (value!({"input_text": ""}), "text 0 is empty"),
        (value!({"input_text": "a", "dimensions": 4}), "has 3 dimensions, not 4"),
        (value!({"input_text": "a", "batch_size": 0}), "from 1 to 2048"),
        (value!({"operation": "embed_batch", "input_texts": ["a", 1]}), "item 1 is"),
        (value!({"operation": "calculate_similarity", "input_texts": ["a"]}), "needs 2 texts"),
        (value!({"operation": "calculate_similarity", "embedding_1": [1]}), "needs `embedding_2`"),
        (value!({"operation": "embed_mcp_resource"}), "no MCP client"),
    ] {
        let error = run::<Embedding>(calling(&server, config), value!({})).await.unwrap_err();
        assert!(error.message().contains(expected), "{expected}: {error}");
    }
}

#[test]
fn sdk_document_is_accepted_unless_it_needs_a_missing_feature() {
    let folder = tempfile::tempdir().unwrap();
    let messages = json!([{"role": "user", "content": "hi"}]);
    for (type_name, config, reason) in [
        (
            "LLMAgentNode",
            json!({"provider": "ollama", "messages": messages, "tools": [], "timeout": 5}),
            None,
        ),
        (
            "LLMAgentNode",
            json!({"messages": messages, "tools": [{"name": "search"}]}),
            Some("calls no tools"),
        ),
        ("LLMAgentNode", json!({"messages": messages, "budget_limit": 2.5}), Some("has no prices")),
        ("EmbeddingGeneratorNode", json!({"provider": "ollama", "input_text": "hi"}), None),
        ("EmbeddingGeneratorNode", json!({"input_text": "hi", "chunk_size": 100}), Some("splits no texts")),
    ] {
        let document =
            json!({"nodes": [{"id": "ask", "type": type_name, "config": config}], "connections": []});
        let file = folder.path().join("sdk.json");
        std::fs::write(&file, document.to_string()).unwrap();
        let output = Command::new(env!("CARGO_BIN_EXE_kailash"))
            .args(["validate", "--json"])
            .arg(file)
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.success(), reason.is_none(), "{document}: {text}");
        assert!(reason.is_none_or(|reason| text.contains(reason)), "{document}: {text}");
    }
}
