//! Tests of `HTTPRequest` against local servers.

use std::time::Duration;

use kailash_core::{
    ErrorKind, Map, Registry, Result, Retry, Services, Value,
    node::{Effect, Inputs},
    testing::NodeTest,
    value,
};
use wiremock::{
    Mock, MockServer, ResponseTemplate,
    matchers::{any, body_json, body_string, header, header_exists, method, path, query_param},
};

use crate::http::{HttpRequest, register};

async fn run(config: Value, inputs: Value) -> Result<Map> {
    NodeTest::new::<HttpRequest>(config, &Services::default())?.run(inputs).await
}

async fn content(config: Value, inputs: Value) -> Value {
    let outputs = run(config, inputs).await.unwrap();
    outputs.get("response").and_then(|response| response.get("content")).cloned().unwrap()
}

async fn server(mock: Mock) -> MockServer {
    let server = MockServer::start().await;
    mock.mount(&server).await;
    server
}

#[tokio::test]
async fn get_returns_the_response_with_parsed_json() {
    let mock =
        Mock::given(method("GET")).and(path("/v1")).and(query_param("q", "a b")).and(query_param("n", "1"));
    let server = server(mock.respond_with(ResponseTemplate::new(200).set_body_json([1, 2]))).await;
    let inputs =
        value!({"url": (format!("{}/v1", server.uri())), "params": {"q": "a b", "n": 1, "none": null}});
    let outputs = run(value!({}), inputs).await.unwrap();
    let response = outputs.get("response").unwrap();
    assert_eq!(response.get("content"), Some(&value!([1, 2])));
    assert_eq!(response.get("content_type"), Some(&value!("application/json")));
    assert!(response.get("response_time_ms").and_then(Value::as_f64).unwrap() > 0.0);
    assert_eq!(
        (outputs.get("status_code"), outputs.get("success")),
        (Some(&value!(200)), Some(&value!(true)))
    );
}

#[tokio::test]
async fn maps_are_sent_as_json_with_an_idempotency_key() {
    let mock = Mock::given(method("POST"))
        .and(body_json(serde_json::json!({"a": 1})))
        .and(header("content-type", "application/json"))
        .and(header_exists("idempotency-key"));
    let server = server(mock.respond_with(ResponseTemplate::new(201))).await;
    for input in ["body", "json_data"] {
        let inputs = value!({"url": (server.uri()), "method": "post", input: {"a": 1}});
        assert_eq!(run(value!({}), inputs).await.unwrap().get("status_code"), Some(&value!(201)), "{input}");
    }
}

#[tokio::test]
async fn text_is_sent_unchanged_and_explicit_headers_take_precedence() {
    let mock =
        Mock::given(body_string("a,b")).and(header("content-type", "text/csv")).and(header("x-n", "3"));
    let server = server(mock.respond_with(ResponseTemplate::new(200).set_body_string("ok"))).await;
    let inputs = value!({
        "url": (server.uri()), "method": "PUT", "body": "a,b", "headers": {"Content-Type": "text/csv", "X-N": 3},
    });
    assert_eq!(content(value!({}), inputs).await, value!("ok"));
}

#[tokio::test]
async fn error_status_fails_only_with_raise_for_status() {
    let server = server(Mock::given(any()).respond_with(ResponseTemplate::new(404))).await;
    let inputs = value!({"url": (format!("{}/x?token=hunter2", server.uri()))});
    let outputs = run(value!({}), inputs.clone()).await.unwrap();
    assert_eq!(outputs.get("success"), Some(&value!(false)));
    let error = run(value!({"raise_for_status": true}), inputs).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Missing, "http.status"));
    assert!(!format!("{error} {error:?}").contains("hunter2"));
}

#[tokio::test]
async fn transient_status_is_retried_only_for_idempotent_requests() {
    for (method_name, idempotent, expected) in
        [("GET", false, 200), ("POST", false, 503), ("POST", true, 200)]
    {
        let server = MockServer::start().await;
        let busy = ResponseTemplate::new(503).insert_header("retry-after", "0");
        Mock::given(any()).respond_with(busy).up_to_n_times(2).mount(&server).await;
        Mock::given(any()).respond_with(ResponseTemplate::new(200)).mount(&server).await;
        let config = value!({"retry_count": 2, "idempotent": idempotent});
        let outputs = run(config, value!({"url": (server.uri()), "method": method_name})).await.unwrap();
        assert_eq!(outputs.get("status_code"), Some(&value!(expected)), "{method_name} {idempotent}");
    }
}

#[tokio::test]
async fn long_retry_after_is_not_awaited() {
    let busy = ResponseTemplate::new(429).insert_header("retry-after", "3600");
    let server = server(Mock::given(any()).respond_with(busy)).await;
    let inputs = value!({"url": (server.uri())});
    assert_eq!(
        run(value!({"retry_count": 3}), inputs.clone()).await.unwrap().get("status_code"),
        Some(&value!(429))
    );
    let error = run(value!({"raise_for_status": true}), inputs).await.unwrap_err();
    assert_eq!((error.kind(), error.retry()), (ErrorKind::Limit, Retry::After(Duration::from_secs(3600))));
}

#[tokio::test]
async fn oversized_response_is_rejected() {
    let server =
        server(Mock::given(any()).respond_with(ResponseTemplate::new(200).set_body_string("x".repeat(1000))))
            .await;
    let error = run(value!({"max_response_bytes": 999}), value!({"url": (server.uri())})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "http.too_large"));
    assert!(run(value!({"max_response_bytes": 1000}), value!({"url": (server.uri())})).await.is_ok());
}

#[tokio::test]
async fn slow_server_times_out() {
    let slow = ResponseTemplate::new(200).set_delay(Duration::from_secs(20));
    let server = server(Mock::given(any()).respond_with(slow)).await;
    let error = run(value!({"timeout_s": 0.1}), value!({"url": (server.uri())})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Timeout, "http.timeout"));
    let inputs = value!({"url": (server.uri()), "method": "POST"});
    let error = run(value!({"timeout_s": 0.1}), inputs).await.unwrap_err();
    assert_eq!(error.retry(), Retry::Never, "a POST in doubt is not repeated");
}

#[tokio::test]
async fn secrets_stay_within_one_origin() {
    let other_origin = MockServer::start().await;
    Mock::given(header_exists("x-api-key"))
        .respond_with(ResponseTemplate::new(500))
        .mount(&other_origin)
        .await;
    Mock::given(header_exists("cookie")).respond_with(ResponseTemplate::new(500)).mount(&other_origin).await;
    Mock::given(any())
        .respond_with(ResponseTemplate::new(200).set_body_string("far"))
        .mount(&other_origin)
        .await;
    let base_origin = MockServer::start().await;
    let redirect = ResponseTemplate::new(302).insert_header("location", other_origin.uri());
    Mock::given(path("/away"))
        .and(header("x-api-key", "s3cret"))
        .respond_with(redirect)
        .mount(&base_origin)
        .await;
    let local_redirect = ResponseTemplate::new(307).insert_header("location", "/here");
    Mock::given(path("/near")).respond_with(local_redirect).mount(&base_origin).await;
    let target = Mock::given(path("/here"))
        .and(header("x-api-key", "s3cret"))
        .and(method("POST"))
        .and(body_string("b"));
    target.respond_with(ResponseTemplate::new(200).set_body_string("near")).mount(&base_origin).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "s3cret\n").unwrap();
    let auth = value!({"api_key": {"value": (format!("file:{}", file.path().display()))}});
    let inputs = value!({"url": (format!("{}/away", base_origin.uri())), "headers": {"Cookie": "a=b"}});
    assert_eq!(
        content(value!({"auth": (auth.clone()), "url": (base_origin.uri())}), inputs).await,
        value!("far")
    );
    let inputs = value!({"url": (format!("{}/near", base_origin.uri())), "method": "POST", "body": "b"});
    assert_eq!(content(value!({"auth": auth, "url": (base_origin.uri())}), inputs).await, value!("near"));
}

#[tokio::test]
async fn secret_in_a_form_or_a_query_does_not_follow_a_redirect() {
    let other = server(Mock::given(any()).respond_with(ResponseTemplate::new(200))).await;
    let moved = ResponseTemplate::new(307).insert_header("location", format!("{}/?token=s", other.uri()));
    let shop = server(Mock::given(any()).respond_with(moved)).await;
    let request = value!({"url": (shop.uri()), "method": "PUT"});
    for inputs in [value!({"data": {"client_secret": "c"}}), value!({"params": {"token": "s"}})] {
        assert_eq!(run(request.clone(), inputs).await.unwrap_err().code(), "http.auth.origin");
    }
    run(request, value!({"data": {"note": "n"}, "params": {"token": "another"}})).await.unwrap();
    assert_eq!(other.received_requests().await.unwrap().len(), 1);
}

#[tokio::test]
async fn rejected_token_is_masked_in_the_response() {
    let shop =
        server(Mock::given(any()).respond_with(ResponseTemplate::new(401).set_body_string("no hunter2")))
            .await;
    let config = value!({"url": (shop.uri()), "auth_type": "bearer", "auth_token": "hunter2"});
    assert_eq!(content(config, value!({})).await, value!("no ***"));
}

#[tokio::test]
async fn rejected_field_of_the_body_is_masked_in_the_response() {
    let rejection = ResponseTemplate::new(422).set_body_string("invalid: lovelace, hunter 2!");
    let shop = server(Mock::given(any()).respond_with(rejection)).await;
    let login = value!({"user": "lovelace", "password": "hunter 2!"});
    for inputs in [value!({"json_data": (login.clone())}), value!({"data": login})] {
        let config = value!({"url": (shop.uri()), "method": "POST"});
        assert_eq!(content(config, inputs).await, value!("invalid: lovelace, ***"));
    }
}

#[tokio::test]
async fn successful_response_loses_a_repeated_secret_unless_it_is_short() {
    let echo = ResponseTemplate::new(200).set_body_string(r"pencils hunter2/4711 hunter2\/4711");
    let shop = server(Mock::given(any()).respond_with(echo.insert_header("x-seen", "hunter2/4711"))).await;
    let config = value!({"url": (shop.uri()), "auth_type": "bearer", "auth_token": "hunter2/4711"});
    let outputs = run(config, value!({})).await.unwrap();
    assert!(!format!("{outputs:?}").contains("hunter2"), "{outputs:?}");
    let inputs = value!({"headers": {"X-Api-Key": "hunter2/4711", "Authorization": "Bearer pencils"}});
    assert_eq!(content(value!({"url": (shop.uri())}), inputs).await, value!("pencils *** ***"));
}

/// Returns the header `content-location` of the response, as the node shows it.
async fn content_location(config: Value) -> Value {
    let outputs = Value::from(run(config, value!({})).await.unwrap());
    let headers = outputs.get("response").and_then(|response| response.get("headers")).unwrap();
    headers.get("content-location").cloned().unwrap()
}

#[tokio::test]
async fn header_of_a_response_loses_a_repeated_password_or_key() {
    let echo = ResponseTemplate::new(200).insert_header("content-location", "/users/open-sesame-4711");
    let shop = server(Mock::given(any()).respond_with(echo)).await;

    for config in [
        value!({
            "url": (shop.uri()), "auth_type": "basic", "auth_username": "ada", "auth_password": "open-sesame-4711",
        }),
        value!({"url": (shop.uri()), "headers": {"X-Api-Key": "open-sesame-4711"}}),
    ] {
        assert_eq!(content_location(config).await, value!("/users/***"));
    }
}

#[tokio::test]
async fn header_of_a_response_loses_the_path_of_a_secret_url_also_after_a_redirect() {
    let echo = ResponseTemplate::new(200).insert_header("content-location", "/hooks/Echoed0123456789");
    let chat = server(Mock::given(path("/hooks/Echoed0123456789")).respond_with(echo)).await;
    let moved = ResponseTemplate::new(307).insert_header("location", "/hooks/Echoed0123456789");
    Mock::given(path("/old/Echoed0123456789")).respond_with(moved).mount(&chat).await;

    for (folder, shown) in [("hooks", "/***"), ("old", "/hooks/***")] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("{}/{folder}/Echoed0123456789", chat.uri())).unwrap();

        let config = value!({"url": (format!("file:{}", file.path().display()))});
        assert_eq!(content_location(config).await, Value::from(shown));
    }
}

#[tokio::test]
async fn redirect_loop_fails() {
    let redirect_loop = ResponseTemplate::new(302).insert_header("location", "/again");
    let server = server(Mock::given(any()).respond_with(redirect_loop)).await;
    let error = run(value!({}), value!({"url": (server.uri())})).await.unwrap_err();
    assert_eq!(error.code(), "http.redirects");
    let outputs = run(value!({"follow_redirects": false}), value!({"url": (server.uri())})).await.unwrap();
    assert_eq!(outputs.get("status_code"), Some(&value!(302)));
}

#[tokio::test]
async fn redirect_to_another_scheme_is_rejected() {
    let redirect = ResponseTemplate::new(302).insert_header("location", "file:///etc/passwd");
    let server = server(Mock::given(any()).respond_with(redirect)).await;
    assert_eq!(run(value!({}), value!({"url": (server.uri())})).await.unwrap_err().code(), "http.redirect");
}

#[tokio::test]
async fn redirected_post_is_not_resent_when_the_target_fails() {
    let free = kailash_core::testing::reserve_address();
    for (method_name, idempotent, code, sent) in [
        ("POST", false, "http.in_doubt", 1),
        ("POST", true, "http.connect", 3),
        ("PUT", false, "http.connect", 3),
    ] {
        let redirect = ResponseTemplate::new(307).insert_header("location", format!("http://{free}/done"));
        let server = server(Mock::given(any()).respond_with(redirect)).await;
        let config = value!({"retry_count": 2, "retry_backoff_s": 0, "idempotent": idempotent});
        let error = run(config, value!({"url": (server.uri()), "method": method_name})).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.code()),
            (ErrorKind::Unavailable, code),
            "{method_name} {idempotent}"
        );
        assert_eq!(error.retry() == Retry::Never, sent == 1, "{error:?}");
        assert_eq!(error.place(), Some(format!("http://{free}/done").as_str()));
        assert_eq!(server.received_requests().await.unwrap().len(), sent, "{method_name} {idempotent}");
    }
}

#[tokio::test]
async fn post_is_retryable_only_if_the_status_shows_it_was_not_executed() {
    let retry_after = |seconds| Retry::After(Duration::from_secs(seconds));
    for (status, has_retry_after, post) in [
        (500_u16, false, Retry::Never),
        (502, true, Retry::Never),
        (504, false, Retry::Never),
        (408, true, Retry::Never),
        (503, false, Retry::Never),
        (503, true, retry_after(7)),
        (429, false, retry_after(0)),
    ] {
        let response = ResponseTemplate::new(status);
        let response = if has_retry_after { response.insert_header("retry-after", "7") } else { response };
        let server = server(Mock::given(any()).respond_with(response)).await;
        let get = retry_after(if has_retry_after { 7 } else { 0 });
        for (method_name, idempotent, expected) in
            [("GET", false, get), ("POST", true, get), ("POST", false, post)]
        {
            let config = value!({"raise_for_status": true, "idempotent": idempotent});
            let error =
                run(config, value!({"url": (server.uri()), "method": method_name})).await.unwrap_err();
            assert_eq!(
                (error.code(), error.retry()),
                ("http.status", expected),
                "{status} {method_name} {idempotent}"
            );
            assert_eq!(error.hint().is_some(), expected == Retry::Never, "{error:?}");
        }
    }
}

#[tokio::test]
async fn post_is_not_retryable_after_a_429_from_a_redirect_target() {
    let server = MockServer::start().await;
    let moved = ResponseTemplate::new(303).insert_header("location", "/result");
    Mock::given(method("POST")).respond_with(moved).mount(&server).await;
    Mock::given(path("/result")).respond_with(ResponseTemplate::new(429)).mount(&server).await;
    let inputs = value!({"url": (server.uri()), "method": "POST"});
    let error = run(value!({"raise_for_status": true}), inputs).await.unwrap_err();
    assert_eq!((error.kind(), error.retry()), (ErrorKind::Limit, Retry::Never));
}

#[tokio::test]
async fn unreachable_server_is_unavailable() {
    let free = kailash_core::testing::reserve_address();
    let error = run(value!({}), value!({"url": (format!("http://{free}/a?k=hunter2"))})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "http.connect"));
    assert_eq!(error.place(), Some(format!("http://{free}/a").as_str()));
    assert!(!format!("{error:?}").contains("hunter2"));
    let error = run(value!({}), value!({"url": "http://no-such-host.invalid/"})).await.unwrap_err();
    assert_eq!(error.code(), "http.connect");
}

#[tokio::test]
async fn server_without_tls_yields_a_tls_error() {
    let server = server(Mock::given(any()).respond_with(ResponseTemplate::new(200))).await;
    let error =
        run(value!({}), value!({"url": (server.uri().replace("http:", "https:"))})).await.unwrap_err();
    assert_eq!((error.code(), error.retry()), ("http.tls", Retry::Never), "{error}");
}

#[tokio::test]
async fn malformed_requests_are_invalid() {
    for (inputs, code) in [
        (value!({"url": "nowhere"}), "http.url"),
        (value!({"url": "ftp://host/"}), "http.url"),
        (value!({"url": "http://127.0.0.1:9/", "method": "BREW"}), "http.method"),
        (value!({"url": "http://127.0.0.1:9/", "headers": {"a b": 1}}), "http.header"),
        (value!({"url": "http://127.0.0.1:9/", "headers": {"a": [{}]}}), "http.header"),
        (value!({"url": "http://127.0.0.1:9/", "params": {"a": {}}}), "http.params"),
        (value!({"url": "http://127.0.0.1:9/", "body": 1, "json_data": 2}), "http.body"),
    ] {
        let error = run(value!({}), inputs).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, code));
    }
}

#[tokio::test]
async fn missing_secret_is_reported() {
    let server = MockServer::start().await;
    let config = value!({"auth": {"bearer": "env:KAILASH_TEST_NO_SUCH_VARIABLE"}, "url": (server.uri())});
    let error = run(config, value!({})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Missing, "http.secret"));
}

#[test]
fn request_is_effectful_and_repeatable_only_if_idempotent() {
    let mut registry = Registry::new();
    register(&mut registry).unwrap();
    let configure = |config: Value| {
        registry.get("HTTPRequestNode").unwrap().configure(
            config.as_map().unwrap(),
            &registry,
            &kailash_core::validate::Nesting::default(),
        )
    };
    for (config, honours_key) in [(value!({"url": "http://a"}), false), (value!({"idempotent": true}), true)]
    {
        let node = configure(config).unwrap();
        assert_eq!((node.effect, node.honours_key), (Effect::Effectful, honours_key));
    }
    let read = configure(value!({"read_only": true})).unwrap();
    assert!(read.honours_key);
    assert!(read.only_reads(&Inputs::new()));
    let get = configure(value!({"method": "GET", "idempotent": true})).unwrap();
    assert!(!get.only_reads(&get.inputs.iter().cloned().collect()), "a GET can switch a relay");
    let issues =
        configure(value!({"verify_ssl": false, "timeout": 0, "method": "BREW", "auth_type": "digest"}))
            .unwrap_err();
    let codes: Vec<&str> = issues.iter().map(|issue| issue.code.as_str()).collect();
    assert_eq!(codes, ["config.seconds", "http.tls", "http.auth", "http.method"]);
    let issues = configure(value!({"url": "file:///etc/passwd"})).unwrap_err();
    assert_eq!((issues[0].code.as_str(), issues[0].place.as_deref()), ("http.url", Some("config.url")));
}

#[test]
fn unbound_or_cleartext_secret_causes_a_warning() {
    let mut registry = Registry::new();
    register(&mut registry).unwrap();
    let auth = value!({"bearer": "env:TOKEN"});
    for (name, url) in [("HTTPRequest", "http://a"), ("RateLimitedAPI", "http://a"), ("WebSocket", "ws://a")]
    {
        let warnings = |config: Value| -> Vec<String> {
            let nesting = kailash_core::validate::Nesting::default();
            let node = registry.get(name).unwrap().configure(config.as_map().unwrap(), &registry, &nesting);
            node.unwrap().warnings.iter().map(|issue| issue.code.to_string()).collect()
        };
        assert_eq!(warnings(value!({"auth": (auth.clone())})), ["http.auth.unbound"], "{name}");
        assert_eq!(warnings(value!({"auth": (auth.clone()), "url": url})), ["http.auth.cleartext"], "{name}");
        for safe in [url.replace(':', "s:"), url.replace("//a", "//localhost")] {
            assert!(warnings(value!({"auth": (auth.clone()), "url": safe})).is_empty(), "{name}");
        }
        assert!(warnings(value!({})).is_empty(), "{name}");
    }
}

#[tokio::test]
async fn huge_durations_are_capped_at_one_year() {
    let server = server(Mock::given(any()).respond_with(ResponseTemplate::new(200))).await;
    let config = value!({"timeout_s": 1e19, "retry_backoff_s": 1e19});
    let outputs = run(config, value!({"url": (server.uri())})).await.unwrap();
    assert_eq!(outputs.get("status_code"), Some(&value!(200)));
}

#[tokio::test]
async fn automatic_headers_cannot_be_overridden() {
    for name in ["Content-Length", "transfer-encoding", "HOST"] {
        let inputs = Value::from(Map::from_iter([
            ("url".into(), value!("http://127.0.0.1:9")),
            ("headers".into(), Map::from_iter([(name.into(), value!("5"))]).into()),
        ]));
        assert_eq!(run(value!({}), inputs).await.unwrap_err().code(), "http.header", "{name}");
    }
}

#[tokio::test]
async fn secret_url_is_read_only_from_the_config_and_never_shown() {
    let server = server(Mock::given(any()).respond_with(ResponseTemplate::new(500))).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("{}/hooks/0123456789abcdef?code=fedcba9876543210\n", server.uri()))
        .unwrap();
    let reference = format!("file:{}", file.path().display());

    let outputs = run(value!({"url": (reference.clone())}), value!({})).await.unwrap();
    let shown = outputs.get("response").and_then(|response| response.get("url")).unwrap();
    assert_eq!(*shown, Value::from(format!("{}/***", server.uri())));

    let error =
        run(value!({"url": (reference.clone()), "raise_for_status": true}), value!({})).await.unwrap_err();
    assert!(!format!("{error:?}").contains("0123456789"), "{error:?}");

    assert!(run(value!({}), value!({"url": reference})).await.is_err());
    assert_eq!(server.received_requests().await.unwrap().len(), 2);
}

#[test]
fn auth_is_bound_to_a_computed_url_only_if_its_origin_is_constant() {
    let mut registry = Registry::new();
    register(&mut registry).unwrap();
    let is_bound = |url: &str| {
        let node = value!({"type": "HTTPRequest", "config": {"url": url, "auth": {"bearer": "env:TOKEN"}}});
        let document =
            kailash_core::format::document_of(&value!({"format": "2.0", "nodes": {"get": node}})).unwrap();
        let workflow = kailash_core::WorkflowBuilder::from(document).build(&registry).unwrap();
        workflow.warnings().iter().all(|warning| warning.code != "http.auth.unbound")
    };

    assert!(is_bound("https://erp.example/orders/{{ id }}"));
    assert!(is_bound("https://erp.example?id={{ id }}"));
    assert!(!is_bound("https://erp.example{{ id }}/orders"));
    assert!(!is_bound("https://{{ host }}/orders"));
}
