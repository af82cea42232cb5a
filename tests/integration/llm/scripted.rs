//! A model server whose replies a test decides, and an imitation of Ollama that follows its documented wire format.

use std::{
    convert::Infallible,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use axum::{
    Json, Router,
    body::{Body, Bytes},
    http::{HeaderMap, StatusCode, Uri},
    response::{IntoResponse, Response},
};
use futures_util::{StreamExt, stream};
use kailash::llm::ModelServer;
use serde_json::{Value, json};
use tokio::{sync::watch, task::JoinHandle};

/// The only model of the imitation.
pub(crate) const MODEL: &str = "tiny:latest";
/// Its answer to every prompt. A word is a token.
pub(crate) const ANSWER: &str = "a grey ✓ cat sat on the warm mat all day long";

#[derive(Clone, Debug)]
pub(crate) struct ReceivedRequest {
    pub(crate) path: String,
    pub(crate) authorization: Option<String>,
    /// The JSON body, or null.
    pub(crate) body: Value,
}

/// Listens on a free port until it is dropped.
pub(crate) struct ScriptedServer {
    pub(crate) url: String,
    requests: watch::Sender<Vec<ReceivedRequest>>,
    task: JoinHandle<()>,
}

impl ScriptedServer {
    pub(crate) async fn start(script: impl Fn(&ReceivedRequest) -> Response + Send + Sync + 'static) -> Self {
        let script = Arc::new(script);
        let requests = watch::Sender::new(Vec::new());
        let log = requests.clone();
        let app = Router::new().fallback(move |uri: Uri, headers: HeaderMap, body: Bytes| {
            let request = ReceivedRequest {
                path: uri.path().to_owned(),
                authorization: headers.get("authorization").map(|value| value.to_str().unwrap().to_owned()),
                body: serde_json::from_slice(&body).unwrap_or_default(),
            };
            let response = script(&request);
            log.send_modify(|requests| requests.push(request));
            std::future::ready(response)
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let task = tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
        Self { url, requests, task }
    }

    /// Gives the `replies` in their order.
    pub(crate) async fn replying(replies: Vec<Response>) -> Self {
        let replies = Mutex::new(replies.into_iter());
        Self::start(move |_| replies.lock().unwrap().next().expect("no more requests than replies")).await
    }

    pub(crate) async fn ollama() -> Self {
        let is_loaded = AtomicBool::new(false);
        Self::start(move |request| ollama(request, &is_loaded)).await
    }

    pub(crate) fn address(&self) -> ModelServer {
        ModelServer::new(&self.url).unwrap()
    }

    pub(crate) fn requests(&self) -> Vec<ReceivedRequest> {
        self.requests.borrow().clone()
    }

    pub(crate) fn paths(&self) -> Vec<String> {
        self.requests().into_iter().map(|request| request.path).collect()
    }

    pub(crate) async fn wait_for_requests(&self, count: usize) {
        self.requests.subscribe().wait_for(|requests| requests.len() >= count).await.unwrap();
    }
}

impl Drop for ScriptedServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(crate) fn reply(status: u16, body: Value) -> Response {
    (StatusCode::from_u16(status).unwrap(), Json(body)).into_response()
}

/// Sends `text` in chunks that split lines and characters.
pub(crate) fn chunked(text: &str) -> Response {
    let chunks: Vec<_> = text.as_bytes().chunks(2).map(|chunk| Ok::<_, Infallible>(chunk.to_vec())).collect();
    Body::from_stream(stream::iter(chunks)).into_response()
}

/// Sends `text`, and then neither more nor the end.
pub(crate) fn stalling(text: &'static str) -> Response {
    Body::from_stream(stream::iter([Ok::<_, Infallible>(text)]).chain(stream::pending())).into_response()
}

fn json_lines(lines: impl IntoIterator<Item = Value>) -> Response {
    chunked(&lines.into_iter().map(|line| line.to_string() + "\n").collect::<String>())
}

pub(crate) fn ollama(request: &ReceivedRequest, is_loaded: &AtomicBool) -> Response {
    let body = &request.body;
    let details = json!({"family": "llama", "parameter_size": "1.2B", "quantization_level": "Q8_0"});
    let listed = json!({"name": MODEL, "size": 1000, "details": details});
    match request.path.as_str() {
        "/api/tags" => reply(200, json!({"models": [listed]})),
        "/api/ps" => {
            reply(200, json!({"models": Vec::from_iter(is_loaded.load(Ordering::SeqCst).then_some(listed))}))
        }
        "/api/pull" => json_lines([
            json!({"status": "pulling manifest"}),
            json!({"status": "pulling 2ae6", "digest": "sha256:2ae6", "total": 1000, "completed": 400}),
            json!({"status": "success"}),
        ]),
        _ if body["model"] != MODEL => {
            reply(404, json!({"error": format!("model '{}' not found", body["model"].as_str().unwrap())}))
        }
        "/api/embed" => {
            let texts = body["input"].as_array().unwrap();
            let vector = |text: &Value| json!([text.as_str().unwrap().len(), 4, 12]);
            let vectors: Vec<_> = texts.iter().map(vector).collect();
            reply(200, json!({"model": MODEL, "embeddings": vectors, "prompt_eval_count": 2 * texts.len()}))
        }
        "/api/generate" if body["prompt"].is_null() => {
            is_loaded.store(body["keep_alive"] != 0, Ordering::SeqCst);
            reply(200, json!({"model": MODEL, "response": "", "done": true}))
        }
        "/api/generate" | "/api/chat" => generation(request),
        _ => (StatusCode::NOT_FOUND, "404 page not found").into_response(),
    }
}

fn generation(request: &ReceivedRequest) -> Response {
    let options = &request.body["options"];
    let limit = options["num_predict"].as_u64().map_or(usize::MAX, |limit| usize::try_from(limit).unwrap());
    let is_stop =
        |token: &&str| options["stop"].as_array().is_some_and(|stops| stops.contains(&json!(token.trim())));
    let tokens: Vec<_> =
        ANSWER.split_inclusive(' ').take(limit).take_while(|token| !is_stop(token)).collect();
    let piece = |text: &str| match request.path.as_str() {
        "/api/chat" => {
            json!({"model": MODEL, "message": {"role": "assistant", "content": text}, "done": false})
        }
        _ => json!({"model": MODEL, "response": text, "done": false}),
    };
    let last = |text: &str| {
        let mut last = piece(text);
        last["done"] = json!(true);
        last["done_reason"] = json!(if tokens.len() == limit { "length" } else { "stop" });
        (last["prompt_eval_count"], last["eval_count"]) = (json!(5), json!(tokens.len()));
        last
    };
    // Ollama streams unless the request declines.
    if request.body["stream"] == false {
        return reply(200, last(&tokens.concat()));
    }
    json_lines(tokens.iter().map(|token| piece(token)).chain([last("")]))
}
