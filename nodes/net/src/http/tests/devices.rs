//! Tests of `HTTPRequest` against servers that have moved, ask for a digest or write sloppy headers.

use kailash_core::{Map, Result, Services, Value, testing::NodeTest, value};
use tokio::io::AsyncWriteExt;
use wiremock::{
    Mock, MockServer, ResponseTemplate,
    matchers::{any, body_string, header_regex, method, path},
};

use super::raw_server::{read_head, serve};
use crate::http::HttpRequest;

async fn run(config: Value) -> Result<Map> {
    NodeTest::new::<HttpRequest>(config, &Services::default())?.run(value!({})).await
}

#[tokio::test]
async fn redirected_post_arrives_or_fails() {
    for (status, target, code) in [
        (301_u16, "/new", None),
        (302, "/v2/readings", None),
        (302, "/readings/", None),
        (303, "/v2/readings", Some("http.redirect")),
        (302, "/login", Some("http.redirect")),
        (301, "/login", Some("http.redirect")),
        (307, "/sso/start", Some("http.redirect")),
        (308, "/portal/readings", None),
        (302, "/readings?saved=1", Some("http.redirect")),
    ] {
        let server = MockServer::start().await;
        let redirect = ResponseTemplate::new(status).insert_header("location", target);
        Mock::given(path("/readings")).respond_with(redirect).expect(1).mount(&server).await;
        let store =
            Mock::given(method("POST")).and(body_string("21")).respond_with(ResponseTemplate::new(201));
        store.expect(u64::from(code.is_none())).mount(&server).await;
        let url = format!("{}/readings", server.uri());
        let error = run(value!({"url": url, "method": "POST", "body": "21"})).await.err();
        assert_eq!(error.as_ref().map(|error| error.code()), code, "{status} {target}");
    }
}

#[tokio::test]
async fn write_fails_after_a_redirect_to_a_sign_in_page_or_another_origin() {
    let other = MockServer::start().await;
    for (verb, status, target, code) in [
        ("PUT", 302_u16, "/index.html", Some("http.redirect")),
        ("POST", 303, "/users/sign_in", Some("http.redirect")),
        ("PUT", 303, "/portal/Login.aspx", Some("http.redirect")),
        ("PATCH", 303, other.uri().as_str(), Some("http.redirect")),
        ("POST", 303, "/portal/authors/7", None),
    ] {
        let server = MockServer::start().await;
        let redirect = ResponseTemplate::new(status).insert_header("location", target);
        Mock::given(method(verb)).respond_with(redirect).expect(1).mount(&server).await;
        Mock::given(method("GET")).respond_with(ResponseTemplate::new(200)).mount(&server).await;
        let url = format!("{}/portal/new", server.uri());
        let error = run(value!({"url": url, "method": verb, "retry_count": 1})).await.err();
        assert_eq!(error.as_ref().map(|error| error.code()), code, "{verb} {target}");
    }
    assert!(other.received_requests().await.unwrap().is_empty());
}

#[tokio::test]
async fn json_labelled_as_html_stays_text_with_a_warning() {
    let server = MockServer::start().await;
    let page = ResponseTemplate::new(200).set_body_raw("[1]", "text/html");
    Mock::given(any()).respond_with(page).mount(&server).await;
    let node = NodeTest::new::<HttpRequest>(value!({"url": (server.uri())}), &Services::default()).unwrap();
    let outputs = node.run(value!({})).await.unwrap();
    assert_eq!(outputs.get("response").unwrap().get("content"), Some(&value!("[1]")));
    assert!(node.warnings()[0].1.hint().unwrap().contains("`response_format`"));
}

#[tokio::test]
async fn content_that_contradicts_its_label_causes_a_warning() {
    let server = MockServer::start().await;
    let page = ResponseTemplate::new(200).set_body_raw("{broken", "application/json");
    Mock::given(any()).respond_with(page).mount(&server).await;
    let headers = value!({"Content-Type": "application/x-www-form-urlencoded"});
    let config = value!({"url": (server.uri()), "method": "POST", "body": {"a": 1}, "headers": headers});
    let node = NodeTest::new::<HttpRequest>(config, &Services::default()).unwrap();
    node.run(value!({})).await.unwrap();
    for code in ["http.body", "http.json"] {
        assert!(node.warnings().iter().any(|warning| warning.1.code() == code), "{code}");
    }
}

#[tokio::test]
async fn digest_challenge_is_answered() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "se:cret").unwrap();
    let login = value!({"username": "admin", "password": (format!("file:{}", file.path().display()))});
    for (auth, sends_password) in
        [(value!({"basic": (login.clone())}), true), (value!({"digest": login}), false)]
    {
        let server = MockServer::start().await;
        // Without `qop`, the digest has no random part.
        let correct = Mock::given(header_regex("authorization", "e0d03bb4b17cbbdce90dc5d3e361e48f"))
            .and(body_string("on"));
        correct.respond_with(ResponseTemplate::new(200)).mount(&server).await;
        let challenge = ResponseTemplate::new(401)
            .insert_header("www-authenticate", r#"Digest realm="plug", nonce="n", algorithm="md5""#);
        Mock::given(any()).respond_with(challenge).mount(&server).await;
        let url = format!("{}/rpc?id=0", server.uri());
        let outputs = run(value!({"url": url, "method": "POST", "body": "on", "auth": auth})).await.unwrap();
        assert_eq!(outputs.get("status_code"), Some(&value!(200)));
        let requests = server.received_requests().await.unwrap();
        assert_eq!(requests[0].headers.contains_key("authorization"), sends_password);
    }
}

#[tokio::test]
async fn sloppy_headers_are_tolerated() {
    let address = serve(|mut stream| async move {
        read_head(&mut stream).await;
        let response = b"HTTP/1.1 200 OK\r\nServer: a\r\n b\r\nno colon\r\nContent-Length : 2\r\n\r\nok";
        stream.write_all(response).await.unwrap();
    });
    let url = format!("http://{}", address.await);
    let outputs = run(value!({"url": url})).await.unwrap();
    assert_eq!(outputs.get("response").and_then(|response| response.get("content")), Some(&value!("ok")));
}

#[tokio::test]
async fn malformed_response_is_reported_as_such() {
    for response in [
        "HTTP/1.1  200 OK\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 2;\r\n\r\nok",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\nok\n0\n\n",
    ] {
        let address = serve(move |mut stream| async move {
            read_head(&mut stream).await;
            stream.write_all(response.as_bytes()).await.unwrap();
        });
        let url = format!("http://{}", address.await);
        let error = run(value!({"url": url})).await.unwrap_err();
        assert!(error.message().contains("not valid HTTP"), "{error}");
    }
}
