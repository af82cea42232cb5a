//! Tests of OAuth client credentials against a local token endpoint.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use kailash_core::{ErrorKind, Map, Result, Services, Value, testing::NodeTest, value};
use wiremock::{
    Mock, MockServer, Request, Respond, ResponseTemplate,
    matchers::{any, body_string, header, method, path},
};

use crate::http::{HttpRequest, OAuthTokens, RestClient};

/// Issues the tokens `t1`, `t2`, and so on.
struct TokenEndpoint {
    issued: Arc<AtomicUsize>,
    lifetime: f64,
}

impl Respond for TokenEndpoint {
    fn respond(&self, _: &Request) -> ResponseTemplate {
        let token = format!("t{}", 1 + self.issued.fetch_add(1, Ordering::SeqCst));
        let response =
            serde_json::json!({"access_token": token, "token_type": "Bearer", "expires_in": self.lifetime});
        ResponseTemplate::new(200).set_body_json(response).set_delay(Duration::from_millis(20))
    }
}

struct OAuthFixture {
    server: MockServer,
    issued: Arc<AtomicUsize>,
    services: Services,
    secret: tempfile::NamedTempFile,
}

impl OAuthFixture {
    async fn new(lifetime: f64) -> Self {
        let server = MockServer::start().await;
        let issued = Arc::new(AtomicUsize::new(0));
        // `id` and `p&ss`, form-encoded and joined: id:p%26ss.
        let basic = header("authorization", "Basic aWQ6cCUyNnNz");
        let token_mock = Mock::given(method("POST")).and(path("/token")).and(basic);
        let token_mock = token_mock.and(body_string("grant_type=client_credentials&scope=read%20write"));
        token_mock.respond_with(TokenEndpoint { issued: Arc::clone(&issued), lifetime }).mount(&server).await;
        let services = Services::builder().with(OAuthTokens::default()).unwrap().build();
        let secret = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(secret.path(), "p&ss\n").unwrap();
        Self { server, issued, services, secret }
    }

    fn auth(&self) -> Value {
        value!({"oauth2": {
            "token_url": (format!("{}/token", self.server.uri())), "client_id": "id", "scope": "read write",
            "client_secret": (format!("file:{}", self.secret.path().display())),
        }})
    }

    async fn run(&self, method_name: &str) -> Result<Map> {
        let config = value!({"base_url": (self.server.uri()), "auth": (self.auth())});
        let node = NodeTest::new::<RestClient>(config, &self.services)?;
        node.run(value!({"resource": "api", "method": (method_name)})).await
    }

    async fn accept(&self, token: &str) {
        let bearer = header("authorization", format!("Bearer {token}").as_str());
        let mock = Mock::given(path("/api")).and(bearer);
        mock.respond_with(ResponseTemplate::new(200).set_body_string("in"))
            .with_priority(1)
            .mount(&self.server)
            .await;
    }

    fn fetched(&self) -> usize {
        self.issued.load(Ordering::SeqCst)
    }
}

#[tokio::test]
async fn token_is_fetched_once_for_all_nodes_and_runs() {
    let fixture = OAuthFixture::new(3600.0).await;
    fixture.accept("t1").await;
    for outputs in join_all((0..5).map(|_| fixture.run("GET"))).await {
        assert_eq!(outputs.unwrap().get("data"), Some(&value!("in")));
    }
    let config = value!({"auth": (fixture.auth()), "url": (fixture.server.uri())});
    let other = NodeTest::new::<HttpRequest>(config, &fixture.services).unwrap();
    let outputs = other.run(value!({"url": (format!("{}/api", fixture.server.uri()))})).await.unwrap();
    assert_eq!((outputs.get("success"), fixture.fetched()), (Some(&value!(true)), 1));
}

#[tokio::test]
async fn rejected_token_is_replaced_once_even_for_a_post() {
    let fixture = OAuthFixture::new(3600.0).await;
    fixture.accept("t2").await;
    Mock::given(path("/api")).respond_with(ResponseTemplate::new(401)).mount(&fixture.server).await;
    assert_eq!(fixture.run("POST").await.unwrap().get("status_code"), Some(&value!(200)));
    assert_eq!(fixture.fetched(), 2);
    assert_eq!(fixture.run("POST").await.unwrap().get("status_code"), Some(&value!(200)));
    assert_eq!(fixture.fetched(), 2);
}

#[tokio::test]
async fn post_is_not_resent_after_a_401_from_a_redirect_target() {
    for (method_name, sent) in [("POST", 1_u64), ("PUT", 2)] {
        let fixture = OAuthFixture::new(3600.0).await;
        let moved = ResponseTemplate::new(303).insert_header("location", "/result");
        Mock::given(path("/api")).respond_with(moved).expect(sent).mount(&fixture.server).await;
        Mock::given(path("/result")).respond_with(ResponseTemplate::new(401)).mount(&fixture.server).await;
        assert_eq!(
            fixture.run(method_name).await.unwrap().get("status_code"),
            Some(&value!(401)),
            "{method_name}"
        );
    }
}

#[tokio::test]
async fn second_401_is_returned_to_the_caller() {
    let fixture = OAuthFixture::new(3600.0).await;
    Mock::given(path("/api")).respond_with(ResponseTemplate::new(401)).mount(&fixture.server).await;
    assert_eq!(fixture.run("GET").await.unwrap().get("status_code"), Some(&value!(401)));
    assert_eq!(fixture.fetched(), 2);
}

#[tokio::test]
async fn expired_token_is_not_reused() {
    let fixture = OAuthFixture::new(0.0).await;
    Mock::given(path("/api")).respond_with(ResponseTemplate::new(200)).mount(&fixture.server).await;
    for _ in 0..2 {
        fixture.run("GET").await.unwrap();
    }
    assert_eq!(fixture.fetched(), 2);
}

#[tokio::test]
async fn token_endpoint_error_shows_its_code_but_no_secret() {
    let fixture = OAuthFixture::new(1.0).await;
    let cases = [
        (
            ResponseTemplate::new(401).set_body_json(serde_json::json!({"error": "invalid_client"})),
            ErrorKind::Denied,
            "invalid_client",
        ),
        (
            ResponseTemplate::new(400).set_body_json(serde_json::json!({"error": "p&ss is wrong"})),
            ErrorKind::Denied,
            "400",
        ),
        (ResponseTemplate::new(503), ErrorKind::Unavailable, "503"),
        (ResponseTemplate::new(200).set_body_string("p&ss"), ErrorKind::Invalid, "access_token"),
        (
            ResponseTemplate::new(200)
                .set_body_json(serde_json::json!({"access_token": "t", "token_type": "mac"})),
            ErrorKind::Invalid,
            "bearer",
        ),
        (
            ResponseTemplate::new(307).insert_header("location", "http://127.0.0.1:9/"),
            ErrorKind::Denied,
            "307",
        ),
        (ResponseTemplate::new(200).set_body_string("x".repeat(100_000)), ErrorKind::Limit, "longer"),
    ];
    for (response, kind, part) in cases {
        fixture.server.reset().await;
        Mock::given(any()).respond_with(response).mount(&fixture.server).await;
        let error = fixture.run("GET").await.unwrap_err();
        assert_eq!((error.kind(), error.message().contains(part)), (kind, true), "{error:?}");
        assert!(!format!("{error:?} {error}").contains("p&ss"));
    }
}

#[tokio::test]
async fn concurrent_requests_share_a_failed_token_fetch() {
    let fixture = OAuthFixture::new(1.0).await;
    fixture.server.reset().await;
    let slow = ResponseTemplate::new(503).set_delay(Duration::from_millis(500));
    Mock::given(any()).respond_with(slow).mount(&fixture.server).await;
    let config = value!({"base_url": (fixture.server.uri()), "auth": (fixture.auth())});
    let node = NodeTest::new::<RestClient>(config, &fixture.services).unwrap();
    let inputs = value!({"resource": "api"});
    assert!(node.run(inputs.clone()).await.is_err());
    for outcome in join_all((0..5).map(|_| node.run(inputs.clone()))).await {
        let error = outcome.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "http.token"));
    }
    assert_eq!(
        fixture.server.received_requests().await.unwrap().len(),
        2,
        "the later requests share one more fetch"
    );
}

#[tokio::test]
async fn wait_for_a_concurrent_token_fetch_respects_the_timeout() {
    let fixture = OAuthFixture::new(1.0).await;
    fixture.server.reset().await;
    let slow = ResponseTemplate::new(200).set_delay(Duration::from_secs(20));
    Mock::given(any()).respond_with(slow).mount(&fixture.server).await;
    let node = |seconds: f64| {
        let config =
            value!({"base_url": (fixture.server.uri()), "auth": (fixture.auth()), "timeout_s": (seconds)});
        NodeTest::new::<RestClient>(config, &fixture.services).unwrap()
    };
    let long_timeout = node(60.0);
    let short_timeout = node(0.3);
    let long_timeout = long_timeout.run(value!({"resource": "api"}));
    let short_timeout = async {
        // Wait until the other node has requested the token.
        while fixture.server.received_requests().await.unwrap().is_empty() {
            tokio::task::yield_now().await;
        }
        short_timeout.run(value!({"resource": "api"})).await.unwrap_err()
    };
    let error = tokio::select! {
        outcome = long_timeout => panic!("the token fetch should take 20 s: {outcome:?}"),
        error = short_timeout => error,
    };
    assert_eq!((error.kind(), error.code()), (ErrorKind::Timeout, "http.timeout"));
    assert!(error.place().unwrap().ends_with("/token"), "{error:?}");
}

#[tokio::test]
async fn credentials_can_be_sent_in_the_body() {
    let fixture = OAuthFixture::new(1.0).await;
    fixture.server.reset().await;
    let form = "grant_type=client_credentials&audience=api&client_id=id&client_secret=p%26ss";
    let response = serde_json::json!({"access_token": "t", "token_type": "bearer"});
    Mock::given(body_string(form))
        .respond_with(ResponseTemplate::new(200).set_body_json(response))
        .mount(&fixture.server)
        .await;
    fixture.accept("t").await;
    let auth = value!({"oauth2": {
        "token_url": (format!("{}/token", fixture.server.uri())), "client_id": "id", "audience": "api", "credentials_in": "body",
        "client_secret": (format!("file:{}", fixture.secret.path().display())),
    }});
    let config = value!({"base_url": (fixture.server.uri()), "auth": (auth)});
    let node = NodeTest::new::<RestClient>(config, &fixture.services).unwrap();
    assert_eq!(node.run(value!({"resource": "api"})).await.unwrap().get("data"), Some(&value!("in")));
}

#[test]
fn invalid_credentials_config_is_rejected_at_validation() {
    for auth in [
        value!({"oauth2": {"token_url": "nowhere", "client_id": "id", "client_secret": "env:X"}}),
        value!({"oauth2": {"token_url": "http://a", "client_id": "id", "client_secret": "hunter2"}}),
    ] {
        let error =
            NodeTest::new::<HttpRequest>(value!({"auth": (auth)}), &Services::default()).err().unwrap();
        assert!(!format!("{error:?}").contains("hunter2"));
    }
    assert!(!format!("{:?}", OAuthTokens::default()).contains("Bearer"));
}
