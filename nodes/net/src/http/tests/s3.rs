//! Tests of requests that are signed for object storage.

use kailash_core::{Map, Result, Retry, Services, Value, testing::NodeTest, value};
use wiremock::{Request, ResponseTemplate};

use super::mock_server::start_mock;
use crate::http::HttpRequest;

const SESSION_TOKEN: &str = "t0ken/of+a-session";

/// Sends the request in `config`, with an `auth.s3` that refers to `secrets`.
async fn send_with(secrets: &[(&str, &str)], config: Value) -> Result<Map> {
    let folder = tempfile::tempdir().unwrap();
    let mut key = Map::new();
    for (name, secret) in secrets {
        let file = folder.path().join(name);
        std::fs::write(&file, secret).unwrap();
        key.insert(*name, format!("file:{}", file.display()));
    }

    let mut whole = value!({"auth": {"s3": key}, "raise_for_status": true}).into_map().unwrap();
    whole.extend(config.into_map().unwrap());
    NodeTest::new::<HttpRequest>(whole.into(), &Services::default())?.run(value!({})).await
}

async fn send(config: Value) -> Result<Map> {
    let secrets = [
        ("access_key_id", "key-id-4711"),
        ("secret_access_key", "s3cret-4711"),
        ("session_token", SESSION_TOKEN),
    ];
    send_with(&secrets, config).await
}

fn refusal(status: u16, code: &str) -> ResponseTemplate {
    let body =
        format!("<Error><Code>{code}</Code><Message>no</Message><Token>{SESSION_TOKEN}</Token></Error>");
    ResponseTemplate::new(status).set_body_string(body)
}

#[tokio::test]
async fn retries_and_redirects_are_signed_but_not_those_to_another_origin() {
    let other = start_mock(ResponseTemplate::new(200)).await;
    let elsewhere = format!("{}/c/day.csv", other.uri());
    let is_busy = std::sync::atomic::AtomicBool::new(true);
    let store = start_mock(move |request: &Request| match request.url.path() {
        _ if is_busy.swap(false, std::sync::atomic::Ordering::Relaxed) => refusal(503, "SlowDown"),
        "/a/day.csv" => ResponseTemplate::new(307).insert_header("location", "/b/day.csv"),
        _ => ResponseTemplate::new(307).insert_header("location", elsewhere.as_str()),
    })
    .await;

    send(value!({"url": (store.uri() + "/a/day.csv"), "retry_count": 1, "retry_backoff_s": 0}))
        .await
        .unwrap();

    let requests = store.received_requests().await.unwrap();
    assert_eq!(requests.len(), 3);
    assert_ne!(requests[1].headers["authorization"], requests[2].headers["authorization"]);
    for request in &requests {
        assert_eq!(request.headers["x-amz-security-token"], SESSION_TOKEN);
        assert!(request.headers["authorization"].to_str().unwrap().contains(";x-amz-security-token, "));
    }

    let unsigned = &other.received_requests().await.unwrap()[0].headers;
    assert!(!unsigned.contains_key("authorization"));
    assert!(!unsigned.contains_key("x-amz-security-token"));
}

#[tokio::test]
async fn wrong_clock_is_named_with_its_offset() {
    let later = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(2);
    let date = later.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string();
    let store = start_mock(ResponseTemplate::new(403).insert_header("date", date.as_str())).await;

    let error = send(value!({"url": (store.uri()), "method": "HEAD"})).await.unwrap_err();

    assert_eq!(error.message(), "the clock of this machine is 120 minutes behind that of the object store");
    assert_ne!(error.retry(), Retry::Never);
}

#[tokio::test]
async fn only_a_refusal_of_the_object_is_final() {
    for (status, code, is_final) in [
        (403, "RequestTimeTooSkewed", false),
        (400, "ExpiredToken", false),
        (301, "PermanentRedirect", false),
        (404, "NoSuchBucket", false),
        (404, "NoSuchKey", true),
        (400, "KeyTooLongError", true),
    ] {
        let store = start_mock(refusal(status, code)).await;

        let error = send(value!({"url": (store.uri())})).await.unwrap_err();

        assert!(error.message().contains(code), "{error}");
        assert_eq!(error.retry() == Retry::Never, is_final, "{error}");
    }
}

#[tokio::test]
async fn error_in_a_response_with_the_status_200_fails_a_change() {
    let late = |code: &str| format!("<?xml version=\"1.0\"?>\n  \n<Error><Code>{code}</Code></Error>");
    let partial =
        "<DeleteResult><Deleted/><Error><Key>a</Key><Code>AccessDenied</Code></Error></DeleteResult>";
    for (method, body, code, is_final) in [
        ("PUT", late("InternalError"), "InternalError", false),
        ("PUT", late("SlowDown"), "SlowDown", false),
        ("POST", late("InvalidPart"), "InvalidPart", true),
        ("POST", partial.to_owned(), "AccessDenied", true),
    ] {
        let store = start_mock(ResponseTemplate::new(200).set_body_string(body)).await;

        let error = send(value!({"url": (store.uri()), "method": method})).await.unwrap_err();

        assert!(error.message().contains(code), "{error}");
        assert_eq!(error.retry() == Retry::Never, is_final, "{error}");
    }
}

#[tokio::test]
async fn result_of_a_copy_and_an_object_that_looks_like_an_error_are_successes() {
    let copied =
        ResponseTemplate::new(200).set_body_string("<CopyObjectResult><ETag>1</ETag></CopyObjectResult>");
    for (method, response) in [("PUT", copied), ("GET", refusal(200, "InternalError"))] {
        let store = start_mock(response).await;

        let outputs = send(value!({"url": (store.uri()), "method": method})).await.unwrap();

        assert_eq!(outputs.get("success"), Some(&value!(true)), "{method}");
    }
}

#[tokio::test]
async fn session_token_is_masked_in_a_response() {
    let store = start_mock(refusal(400, "InvalidToken")).await;

    let outputs = send(value!({"url": (store.uri()), "raise_for_status": false})).await.unwrap();

    assert!(!Value::from(outputs).to_json().unwrap().contains("a-session"));
}

mod needs_seaweedfs {
    use kailash_test_support::object_store::{ACCESS_KEY_ID, ObjectStore, SECRET_ACCESS_KEY};

    use super::*;
    use crate::http::parts::percent_encode;

    #[tokio::test]
    async fn objects_with_odd_keys_are_stored_and_a_wrong_secret_is_refused() {
        let store = ObjectStore::start();
        let bucket = &store.bucket_url;
        let key = [("access_key_id", ACCESS_KEY_ID), ("secret_access_key", SECRET_ACCESS_KEY)];
        let content = async |config| {
            let outputs = send_with(&key, config).await.unwrap();
            outputs.get("response").unwrap().get("content").unwrap().clone()
        };

        for (name, body) in [
            ("hall 2/März (1)+[a]=b&c,d;e:f@g$h!'*~.csv", vec![0xff_u8; 100_000]),
            ("100% ?#\\^|\"<{`.csv", Vec::new()),
            ("empty", Vec::new()),
        ] {
            let encoded = format!("{bucket}/{}", percent_encode(name));
            let headers = value!({"X-Amz-Meta-Note": ["two  spaces", "b"]});
            let body = Value::bytes(body);
            content(value!({"url": (encoded.clone()), "method": "PUT", "headers": headers, "body": (body.clone())})).await;

            let url = if name.contains('%') { encoded } else { format!("{bucket}/{name}") };
            assert_eq!(content(value!({"url": url, "response_format": "bytes"})).await, body, "{name}");
        }

        let params = value!({"prefix": "hall 2/März (1)+", "list-type": 2});
        let list = content(value!({"url": (bucket.as_str()), "params": params})).await;
        assert!(list.as_str().unwrap().contains("<KeyCount>1<"), "{list:?}");

        let wrong = [key[0], ("secret_access_key", "a-wrong-secret")];
        let error = send_with(&wrong, value!({"url": (format!("{bucket}/empty"))})).await.unwrap_err();
        assert_eq!(error.code(), "http.s3", "{error}");
        assert!(error.hint().unwrap().contains("secret_access_key"), "{error}");
    }
}
