//! End-to-end tests of `HTTPRequests` and `HTTPReply`.

use std::{net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Value,
    node::{Emit, Item, Stage},
    value,
};
use kailash_nodes_kit::{secret::SecretRef, testing::context};
use reqwest::{
    Client, RequestBuilder, Response,
    header::{CONTENT_TYPE, RETRY_AFTER},
};
use tokio::{
    io::AsyncWriteExt,
    net::TcpStream,
    task::{JoinHandle, spawn},
};

use super::{HttpRequests, listener::RequestListener, reply::ReplyStage};
use crate::http::HttpClient;

/// A flow that the test drives step by step.
struct TestFlow {
    listener: RequestListener,
    reply_stage: ReplyStage,
    dropped: DroppedItems,
}

/// Collects the errors of dropped items.
#[derive(Default)]
struct DroppedItems(Vec<Error>);

#[async_trait]
impl Emit for DroppedItems {
    async fn emit(&mut self, _: usize, _: Vec<Item>) -> Result<()> {
        panic!("HTTPReply emits no items")
    }

    async fn leave_out(&mut self, _: Item, error: Error) -> Result<()> {
        self.0.push(error);
        Ok(())
    }
}

impl TestFlow {
    async fn new(config: HttpRequests) -> Self {
        let config = HttpRequests { listen: ([127, 0, 0, 1], 0).into(), ..config };
        let listener = RequestListener::open(&Arc::new(config)).await.unwrap();
        let reply_stage = ReplyStage::new(HttpClient::default(), 201);
        Self { listener, reply_stage, dropped: DroppedItems::default() }
    }

    /// Receives the items of the next `count` requests.
    async fn receive(&mut self, count: usize) -> Vec<Item> {
        let mut items = Vec::new();
        while items.len() < count {
            items.extend(self.listener.next().await.unwrap().into_iter().map(|(_, item)| item));
        }
        items
    }

    async fn reply(&mut self, items: Vec<Item>) {
        self.reply_stage.process(0, items, &context(1), &mut self.dropped).await.unwrap();
    }

    /// Returns the number of delivered replies and the number of late replies.
    async fn counts(&mut self) -> Vec<Option<Value>> {
        let outputs = self.reply_stage.finish(&context(1), &mut self.dropped).await.unwrap();
        outputs.into_iter().collect()
    }
}

/// Builds a POST request with `body`.
fn post(address: SocketAddr, path: &str, body: &str) -> RequestBuilder {
    let client = Client::builder().no_proxy().build().unwrap();
    client.post(format!("http://{address}{path}")).body(body.to_owned())
}

/// Sends a request from a separate task.
fn spawn_request(request: RequestBuilder) -> JoinHandle<Response> {
    spawn(async move { request.send().await.unwrap() })
}

async fn status(request: RequestBuilder) -> u16 {
    request.send().await.unwrap().status().as_u16()
}

#[tokio::test]
async fn caller_receives_the_item_derived_from_its_request() {
    let mut flow = TestFlow::new(HttpRequests::default()).await;
    let request = post(flow.listener.address, "/sums?of=two", "[1, 2]");
    let caller = spawn_request(request.header(CONTENT_TYPE, "application/json"));
    let item = flow.receive(1).await.remove(0);
    let expected = value!({"method": "POST", "path": "/sums", "query": {"of": "two"}, "body": [1, 2]});
    assert_eq!(item.value, expected);
    flow.reply(vec![item.with_value(value!({"sum": 3}))]).await;
    let response = caller.await.unwrap();
    assert_eq!(response.status(), 201);
    assert_eq!(response.headers()[CONTENT_TYPE], "application/json");
    assert_eq!(response.text().await.unwrap(), "{\"sum\":3}");
    assert_eq!(flow.counts().await, [Some(value!(1)), Some(value!(0))]);
}

/// The example in GitHub's guide "Validating webhook deliveries".
const SIGNATURE: &str = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";

/// Starts a flow that demands signatures with the secret of [`SIGNATURE`].
async fn flow_with_signatures(timeout_s: u64) -> TestFlow {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, concat!("It's a Secret to ", "Everybody")).unwrap();

    let signature = value!({"style": "github", "secret": (format!("file:{}", secret.path().display()))});
    let config = value!({"signature": signature, "timeout_s": timeout_s});
    TestFlow::new(kailash_core::from_value(&config).unwrap()).await
}

#[tokio::test]
async fn signed_request_may_be_repeated_after_an_error_but_not_after_a_redirect() {
    let mut flow = flow_with_signatures(10).await;
    let address = flow.listener.address;
    let signed = || post(address, "/", "Hello, World!").header("X-Hub-Signature-256", SIGNATURE);

    for answer in [500, 303] {
        flow.reply_stage = ReplyStage::new(HttpClient::default(), answer);
        let caller = spawn_request(signed());
        let items = flow.receive(1).await;
        flow.reply(items).await;
        assert_eq!(caller.await.unwrap().status(), answer);
    }

    assert_eq!(status(signed()).await, 409);
}

#[tokio::test]
async fn signed_request_reaches_the_flow_once_even_without_a_response() {
    let mut flow = flow_with_signatures(1).await;
    let address = flow.listener.address;
    let signed = |body| post(address, "/", body).header("X-Hub-Signature-256", SIGNATURE);
    assert_eq!(status(post(address, "/", "Hello, World!")).await, 401);
    assert_eq!(status(signed("Hello, World?")).await, 401);
    let unanswered = spawn_request(signed("Hello, World!"));
    flow.receive(1).await;
    assert_eq!(unanswered.await.unwrap().status(), 504);
    assert_eq!(status(signed("Hello, World!")).await, 409);
}

#[tokio::test]
async fn concurrent_callers_receive_their_own_responses() {
    let mut flow = TestFlow::new(HttpRequests::default()).await;
    let callers = ["a", "b", "c"].map(|name| (name, spawn_request(post(flow.listener.address, "/", name))));
    let items = flow.receive(3).await;
    let responses = items.iter().rev().map(|item| item.with_value(item.value.get("body").cloned()));
    flow.reply(responses.collect()).await;
    for (name, caller) in callers {
        assert_eq!(caller.await.unwrap().text().await.unwrap(), name);
    }
}

#[tokio::test]
async fn request_times_out_and_late_reply_is_counted() {
    let mut flow = TestFlow::new(HttpRequests { timeout_s: 0.5, ..HttpRequests::default() }).await;
    let caller = spawn_request(post(flow.listener.address, "/", ""));
    let items = flow.receive(1).await;
    let response = caller.await.unwrap();
    assert_eq!(response.status(), 504);
    assert_eq!(response.headers()[CONTENT_TYPE], "application/problem+json");
    flow.reply(items).await;
    assert_eq!(flow.counts().await, [Some(value!(0)), Some(value!(1))]);
}

#[tokio::test]
async fn full_listener_rejects_requests_until_a_caller_disconnects() {
    let mut flow = TestFlow::new(HttpRequests { max_waiting: 1, ..HttpRequests::default() }).await;
    let address = flow.listener.address;
    let mut waiting = TcpStream::connect(address).await.unwrap();
    waiting.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    flow.receive(1).await;
    let rejected = post(address, "/", "").send().await.unwrap();
    assert_eq!(rejected.status(), 503);
    assert_eq!(rejected.headers()[RETRY_AFTER], "1");
    drop(waiting);
    flow.listener.pending.wait_until_empty().await;
    let caller = spawn_request(post(address, "/", ""));
    let items = flow.receive(1).await;
    flow.reply(items).await;
    assert_eq!(caller.await.unwrap().status(), 201);
}

#[tokio::test]
async fn oversized_body_is_rejected() {
    let flow = TestFlow::new(HttpRequests { max_bytes: 4, ..HttpRequests::default() }).await;
    assert_eq!(status(post(flow.listener.address, "/", "12345")).await, 413);
}

#[tokio::test]
async fn item_without_reply_url_is_dropped_and_others_are_delivered() {
    let mut flow = TestFlow::new(HttpRequests::default()).await;
    let caller = spawn_request(post(flow.listener.address, "/", ""));
    let mut items = flow.receive(1).await;
    items.insert(0, Item::from(7));
    flow.reply(items).await;
    assert_eq!(caller.await.unwrap().status(), 201);
    let [error] = &flow.dropped.0[..] else { panic!("{:?}", flow.dropped.0) };
    assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "reply.none"));
}

#[tokio::test]
async fn token_is_required_and_hidden_from_the_flow() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "s3cret").unwrap();
    let token = Some(SecretRef::File(file.path().to_owned()));
    let mut flow = TestFlow::new(HttpRequests { token, ..HttpRequests::default() }).await;
    let address = flow.listener.address;
    assert_eq!(status(post(address, "/", "")).await, 401);
    let caller = spawn_request(post(address, "/?token=s3cret&a=b", ""));
    let items = flow.receive(1).await;
    assert_eq!(items[0].value.get("query"), Some(&value!({"a": "b"})));
    flow.reply(items).await;
    assert_eq!(caller.await.unwrap().status(), 201);
}

#[tokio::test]
async fn stopping_flow_rejects_new_requests_and_completes_pending_ones() {
    let mut flow = TestFlow::new(HttpRequests::default()).await;
    let address = flow.listener.address;
    let caller = spawn_request(post(address, "/", ""));
    let items = flow.receive(1).await;
    let TestFlow { mut listener, mut reply_stage, mut dropped } = flow;
    let send_reply = async {
        assert_eq!(status(post(address, "/", "")).await, 503);
        reply_stage.process(0, items, &context(1), &mut dropped).await.unwrap();
    };
    tokio::join!(listener.close(), send_reply);
    assert_eq!(caller.await.unwrap().status(), 201);
}

#[tokio::test]
async fn dropped_flow_fails_pending_requests() {
    let mut flow = TestFlow::new(HttpRequests::default()).await;
    let caller = spawn_request(post(flow.listener.address, "/", ""));
    let items = flow.receive(1).await;
    let mut other = TestFlow::new(HttpRequests::default()).await;
    drop(flow);
    assert_eq!(caller.await.unwrap().status(), 503);
    other.reply(items).await;
    assert_eq!(other.counts().await, [Some(value!(0)), Some(value!(1))]);
}
