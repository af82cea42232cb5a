//! Answers as services of others give them: character sets, byte order marks, names that stand twice, cookies.

use kailash_core::{Services, Value, testing::NodeTest, value};
use tokio::{io::AsyncWriteExt, net::TcpStream};
use wiremock::ResponseTemplate;

use super::{
    raw::{head, serve},
    served::serving,
};
use crate::http::HttpRequest;

/// The response of a request to a service that answers with `body`.
async fn response(config: Value, media: &str, body: &[u8]) -> Value {
    let server = serving(ResponseTemplate::new(200).set_body_raw(body, media)).await;
    let node = NodeTest::new::<HttpRequest>(config, &Services::default()).unwrap();
    let got = node.run(value!({"url": (server.uri())})).await.unwrap();
    got.get("response").cloned().unwrap()
}

async fn content(media: &str, body: &[u8]) -> Value {
    response(value!({}), media, body).await.get("content").cloned().unwrap()
}

#[tokio::test]
async fn json_with_a_mark_or_a_name_twice_is_a_map() {
    assert_eq!(content("application/json", b"\xef\xbb\xbf{\"a\": 1}").await, value!({"a": 1}));
    let twice = b"{\"id\": 1, \"tag\": \"a\", \"tag\": \"b\"}";
    assert_eq!(content("application/json", twice).await, value!({"id": 1, "tag": "b"}));
}

#[tokio::test]
async fn an_integer_beyond_64_bits_keeps_its_digits_as_text() {
    for (json, expected) in [
        (r#"{"id": 89014103211118510720}"#, value!({"id": "89014103211118510720"})),
        (
            "[-9223372036854775809,18446744073709551616]",
            value!(["-9223372036854775809", "18446744073709551616"]),
        ),
        ("[-9223372036854775808,18446744073709551615]", value!([(i64::MIN), (u64::MAX)])),
        ("89014103211118510720", value!("89014103211118510720")),
        (r#"["\" 89014103211118510720 \\", 1]"#, value!(["\" 89014103211118510720 \\", 1])),
        ("[0.5000000000000000000000001, 1e21, 100000000000000000000e-20]", value!([0.5, 1e21, 1.0])),
    ] {
        assert_eq!(content("application/json", json.as_bytes()).await, expected, "{json}");
    }
}

#[tokio::test]
async fn text_is_read_in_the_character_set_of_the_service() {
    let text = b"caf\xe9 \x96 5 \x80";
    assert_eq!(content("text/html; charset=windows-1252", text).await, value!("café – 5 €"));
    let page = [b"<html><meta charset=gbk>", &b"\xc4\xe3\xba\xc3"[..]].concat();
    assert_eq!(content("text/html", &page).await, value!("<html><meta charset=gbk>你好"));
    // Nothing says what it is.
    assert_eq!(content("text/plain", text).await, Value::bytes(text.to_vec()));
    let config = value!({"response_encoding": "windows-1252"});
    let named = response(config, "text/plain", text).await;
    assert_eq!(named.get("content"), Some(&value!("café – 5 €")));
    let error = NodeTest::new::<HttpRequest>(value!({"response_encoding": "utf-99"}), &Services::default());
    assert!(error.err().unwrap().message().contains("`utf-99`"));
}

#[tokio::test]
async fn several_cookies_are_a_list_and_one_is_text() {
    let cookies = ["a=1; Expires=Wed, 21 Oct 2026 07:28:00 GMT", "b=2"];
    for (count, expected) in [(1, value!(cookies[0])), (2, value!([(cookies[0]), (cookies[1])]))] {
        let answer = cookies[..count].iter().fold(ResponseTemplate::new(200), |answer, cookie| {
            answer.append_header("set-cookie", *cookie).append_header("vary", "x")
        });
        let server = serving(answer).await;
        let node = NodeTest::new::<HttpRequest>(value!({}), &Services::default()).unwrap();
        let got = node.run(value!({"url": (server.uri())})).await.unwrap();
        let headers = got.get("response").and_then(|response| response.get("headers")).unwrap();
        assert_eq!(headers.get("set-cookie"), Some(&expected));
        assert_eq!(headers.get("vary"), Some(&value!(["x", "x, x"][count - 1])));
        // What a service sent can be sent on.
        node.run(value!({"url": (server.uri()), "headers": {"x-cookies": expected}})).await.unwrap();
    }
}

#[tokio::test]
async fn json_that_ends_too_early_is_an_error_also_without_a_length() {
    let address = serve(|mut stream: TcpStream| async move {
        head(&mut stream).await;
        let start =
            b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close\r\n\r\n[{\"a\": 1}, {";
        stream.write_all(start).await.unwrap();
    })
    .await;
    let node = NodeTest::new::<HttpRequest>(value!({}), &Services::default()).unwrap();
    let error = node.run(value!({"url": (format!("http://{address}/"))})).await.unwrap_err();
    assert_eq!(error.code(), "http.json");
}
