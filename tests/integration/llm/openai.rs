//! The adapter for OpenAI's API against scripted servers, for the replies that llama.cpp's server does not give.

use axum::response::{IntoResponse, Redirect};
use kailash::llm::{GenerationRequest, LanguageModel, OpenAiCompatible};
use serde_json::json;

use crate::llm::scripted::{ScriptedServer, chunked, reply};

const FIRST_EVENT: &str =
    ": waiting\r\n\r\ndata:{\"choices\": [{\"delta\": {\"content\": \"Grüß\"}}]}\r\n\r\n";

#[tokio::test]
async fn stream_is_complete_only_after_its_end_or_a_finish_reason() {
    for (rest, expected) in [
        ("data: [DONE]\n\n", Ok("stop")),
        ("data: {\"choices\": [{\"delta\": {}, \"finish_reason\": \"length\"}]}\n\n", Ok("length")),
        ("", Err("llm.truncated")),
        ("data: {\"choices\": [{\"finish_reason\": \"abort\"}]}\n\ndata: [DONE]\n\n", Err("llm.truncated")),
        ("data: {\"choi", Err("llm.truncated")),
        ("data: {\"error\": {\"message\": \"overloaded\"}}\n\ndata: [DONE]\n\n", Err("llm.server")),
        ("error: {\"code\": 400, \"message\": \"too long\"}\n\ndata: [DONE]\n\n", Err("llm.server")),
    ] {
        let server = ScriptedServer::replying(vec![chunked(&format!("{FIRST_EVENT}{rest}"))]).await;
        let api = OpenAiCompatible::new(server.address());
        let request = GenerationRequest::new("hi");
        let mut text = String::new();
        let outcome = api.stream("m", &request, &mut |piece| text.push_str(piece)).await;
        let actual =
            outcome.as_ref().map(|result| result.finish_reason.as_str()).map_err(|error| error.code());
        assert_eq!((actual, text.as_str()), (expected, "Grüß"), "{rest}");
    }
}

#[tokio::test]
async fn default_request_has_only_settings_that_openai_accepts() {
    let server = ScriptedServer::replying(vec![reply(200, json!({"choices": []}))]).await;
    let error = OpenAiCompatible::new(server.address()).generate("m", &GenerationRequest::new("hi")).await;
    assert_eq!(error.unwrap_err().code(), "llm.reply");
    let messages = json!([{"role": "user", "content": "hi"}]);
    let body =
        json!({"model": "m", "messages": messages, "max_tokens": 1024, "temperature": 0.7, "top_p": 0.9});
    assert_eq!(server.paths(), ["/v1/chat/completions"]);
    assert_eq!(server.requests()[0].body, body);
}

#[tokio::test]
async fn vectors_follow_their_indices_and_must_match_the_texts() {
    let vector = |index: u32, numbers: &[f64]| json!({"index": index, "embedding": numbers});
    let lists = [
        vec![vector(1, &[2.0]), vector(0, &[1.0])],
        vec![vector(0, &[1.0])],
        vec![vector(0, &[1.0]), vector(0, &[2.0])],
        vec![vector(0, &[1.0]), vector(1, &[2.0, 3.0])],
        vec![vector(0, &[1.0]), vector(1, &[1e300])],
    ];
    let server = ScriptedServer::replying(lists.map(|data| reply(200, json!({"data": data}))).into()).await;
    let api = OpenAiCompatible::new(server.address());
    let texts = ["a".to_owned(), "b".to_owned()];
    assert_eq!(api.embed("m", &texts).await.unwrap().vectors, [[1.0], [2.0]]);
    for _ in 0..4 {
        assert_eq!(api.embed("m", &texts).await.unwrap_err().code(), "llm.reply");
    }
}

#[tokio::test]
async fn redirect_is_not_followed() {
    let target = ScriptedServer::ollama().await;
    let server = ScriptedServer::replying(vec![Redirect::temporary(&target.url).into_response()]).await;
    let error = OpenAiCompatible::new(server.address()).generate("m", &GenerationRequest::new("hi")).await;
    assert_eq!(error.unwrap_err().code(), "llm.server");
    assert!(target.requests().is_empty());
}

#[tokio::test]
async fn aborted_or_absent_answer_is_an_error() {
    for (choice, code) in [
        (json!({"message": {"content": "Hel"}, "finish_reason": "abort"}), "llm.truncated"),
        (json!({"message": {"content": "Hel"}, "finish_reason": "error"}), "llm.truncated"),
        (json!({}), "llm.reply"),
    ] {
        let server = ScriptedServer::replying(vec![reply(200, json!({"choices": [choice]}))]).await;
        let api = OpenAiCompatible::new(server.address());
        let request = GenerationRequest::new("hi");
        assert_eq!(api.generate("m", &request).await.unwrap_err().code(), code);
    }
}
