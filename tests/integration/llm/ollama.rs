//! The adapter for Ollama, against scripted servers.

use std::{convert::Infallible, time::Duration};

use axum::{
    body::{Body, Bytes},
    http::StatusCode,
    response::IntoResponse,
};
use futures_util::{StreamExt, stream};
use kailash::llm::{GenerationRequest, LanguageModel, Ollama, conformance};
use serde_json::json;

use crate::llm::scripted::{MODEL, ScriptedServer, chunked, reply, stalling};

const FIRST_LINE: &str = "{\"response\": \"Hel\", \"done\": false}\n";

#[tokio::test]
async fn adapter_conforms() {
    let server = ScriptedServer::ollama().await;
    let ollama = Ollama::new(server.address());
    conformance::check_generation(&ollama, MODEL).await.unwrap();
    conformance::check_embedding(&ollama, MODEL).await.unwrap();
    conformance::check_management(&ollama, MODEL).await.unwrap();
    let listed = ollama.list().await.unwrap().remove(0);
    assert_eq!((listed.quantization.as_deref(), listed.loaded), (Some("Q8_0"), Some(false)));
    let error = ollama.generate("absent", &GenerationRequest::new("hi")).await.unwrap_err();
    assert_eq!(error.code(), "llm.model");
    assert!(error.message().contains("model 'absent' not found"), "{error}");
}

#[tokio::test]
async fn conformance_suite_rejects_a_server_that_ignores_the_settings() {
    let answer = json!({"response": "yes", "done": true, "prompt_eval_count": 1, "eval_count": 1});
    let server = ScriptedServer::start(move |_| reply(200, answer.clone())).await;
    let error = conformance::check_generation(&Ollama::new(server.address()), MODEL).await.unwrap_err();
    assert!(error.message().contains("`max_tokens`"), "{error}");
}

#[tokio::test]
async fn request_has_the_documented_form() {
    let server = ScriptedServer::ollama().await;
    let mut request = GenerationRequest::new("hi");
    request.system_prompt = Some("be brief".to_owned());
    request.config.top_k = Some(3);
    request.config.stop_sequences = vec!["cat".to_owned()];
    let result = Ollama::new(server.address()).generate(MODEL, &request).await.unwrap();
    assert_eq!((result.text.as_str(), result.tokens_generated), ("a grey ✓ ", 3));
    let options = json!({"num_predict": 1024, "temperature": 0.7, "top_p": 0.9, "top_k": 3, "stop": ["cat"]});
    let body = json!({
        "model": MODEL, "prompt": "hi", "system": "be brief", "stream": false, "options": options,
        "truncate": false, "shift": false,
    });
    assert_eq!(server.requests()[0].body, body);
}

#[tokio::test]
async fn stream_that_fails_after_its_first_piece_is_an_error() {
    for (rest, code) in [
        ("{\"error\": \"the runner stopped\"}\n", "llm.server"),
        ("{\"error\": \"the runner stopped\"}", "llm.server"),
        ("", "llm.truncated"),
        ("{\"response\": \"lo\", \"do", "llm.truncated"),
        ("<html>\n", "llm.reply"),
    ] {
        let server = ScriptedServer::replying(vec![chunked(&format!("{FIRST_LINE}{rest}"))]).await;
        let ollama = Ollama::new(server.address());
        let request = GenerationRequest::new("hi");
        let mut text = String::new();
        let error = ollama.stream(MODEL, &request, &mut |piece| text.push_str(piece)).await.unwrap_err();
        assert_eq!((error.code(), text.as_str()), (code, "Hel"), "{rest}");
    }
}

#[tokio::test]
async fn silent_server_times_out() {
    let server = ScriptedServer::start(|_| stalling(FIRST_LINE)).await;
    let ollama = Ollama::new(server.address().with_timeout(Duration::from_millis(200)));
    let request = GenerationRequest::new("hi");
    assert_eq!(ollama.generate(MODEL, &request).await.unwrap_err().code(), "http.timeout");
    assert_eq!(ollama.stream(MODEL, &request, &mut |_| {}).await.unwrap_err().code(), "http.timeout");
}

#[tokio::test]
async fn endless_reply_ends_at_the_size_limit() {
    let chunk = Ok::<_, Infallible>(Bytes::from(vec![b'x'; 1 << 20]));
    let endless = move || Body::from_stream(stream::repeat(chunk.clone())).into_response();
    let server = ScriptedServer::start(move |_| endless()).await;
    let ollama = Ollama::new(server.address());
    let request = GenerationRequest::new("hi");
    assert_eq!(ollama.generate(MODEL, &request).await.unwrap_err().code(), "llm.too_large");
    assert_eq!(ollama.pull(MODEL, &mut |_| {}).await.unwrap_err().code(), "llm.too_large");
}

#[tokio::test]
async fn malformed_or_unfinished_answer_is_an_error() {
    for (body, code) in [
        (json!({}), "llm.reply"),
        (json!({"response": 7}), "llm.reply"),
        (json!({"response": "Hel", "done": false}), "llm.truncated"),
    ] {
        let server = ScriptedServer::replying(vec![reply(200, body)]).await;
        let error =
            Ollama::new(server.address()).generate(MODEL, &GenerationRequest::new("hi")).await.unwrap_err();
        assert_eq!(error.code(), code);
    }
}

#[tokio::test]
async fn load_downloads_a_missing_model_and_reports_a_failed_download() {
    let missing = || reply(404, json!({"error": "model 'new' not found"}));
    let server = ScriptedServer::replying(vec![
        missing(),
        chunked("{\"status\": \"pulling manifest\"}\n{\"status\": \"success\"}\n"),
        reply(200, json!({"response": "", "done": true})),
        missing(),
        chunked("{\"status\": \"pulling manifest\"}\n{\"error\": \"no space left on device\"}\n"),
    ])
    .await;
    let ollama = Ollama::new(server.address());
    ollama.load("new").await.unwrap();
    assert_eq!(server.paths(), ["/api/generate", "/api/pull", "/api/generate"]);
    assert!(ollama.load("new").await.unwrap_err().message().contains("no space left on device"));
}

#[tokio::test]
async fn embedding_falls_back_to_the_endpoint_of_older_servers() {
    let server = ScriptedServer::replying(vec![
        (StatusCode::NOT_FOUND, "404 page not found").into_response(),
        reply(200, json!({"embedding": [1, 2]})),
        reply(200, json!({"embedding": [3, 4]})),
    ])
    .await;
    let result = Ollama::new(server.address()).embed(MODEL, &["a".into(), "b".into()]).await.unwrap();
    assert_eq!(result.vectors, [[1.0, 2.0], [3.0, 4.0]]);
    assert_eq!(server.paths(), ["/api/embed", "/api/embeddings", "/api/embeddings"]);
}

#[tokio::test]
async fn connection_that_breaks_inside_an_answer_is_a_truncated_reply() {
    // The pause makes the server send the head and the first bytes.
    let broken = stream::once(async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        Err::<&'static str, _>(std::io::Error::other("the server stopped"))
    });
    let body =
        Body::from_stream(stream::iter([Ok::<_, std::io::Error>("{\"response\": \"Hel")]).chain(broken));
    let server = ScriptedServer::replying(vec![body.into_response()]).await;
    let ollama = Ollama::new(server.address());
    let request = GenerationRequest::new("hi");
    assert_eq!(ollama.generate(MODEL, &request).await.unwrap_err().code(), "llm.truncated");
}
