//! Tests of decoding third-party responses: character sets, byte order marks, duplicate keys and cookies.

use kailash_core::{Services, Value, testing::NodeTest, value};
use tokio::{io::AsyncWriteExt, net::TcpStream};
use wiremock::ResponseTemplate;

use super::{
    mock_server::start_mock,
    raw_server::{read_head, serve},
};
use crate::http::HttpRequest;

/// Returns the `response` output for a server that returns `body`.
async fn response(config: Value, media_type: &str, body: &[u8]) -> Value {
    let server = start_mock(ResponseTemplate::new(200).set_body_raw(body, media_type)).await;
    let node = NodeTest::new::<HttpRequest>(config, &Services::default()).unwrap();
    let outputs = node.run(value!({"url": (server.uri())})).await.unwrap();
    outputs.get("response").cloned().unwrap()
}

async fn content(media_type: &str, body: &[u8]) -> Value {
    response(value!({}), media_type, body).await.get("content").cloned().unwrap()
}

#[tokio::test]
async fn json_with_bom_or_duplicate_key_is_parsed() {
    assert_eq!(content("application/json", b"\xef\xbb\xbf{\"a\": 1}").await, value!({"a": 1}));
    let duplicate_key = b"{\"id\": 1, \"tag\": \"a\", \"tag\": \"b\"}";
    assert_eq!(content("application/json", duplicate_key).await, value!({"id": 1, "tag": "b"}));
}

#[tokio::test]
async fn integer_beyond_64_bits_becomes_text() {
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
async fn text_is_decoded_in_the_declared_character_set() {
    let text = b"caf\xe9 \x96 5 \x80";
    assert_eq!(content("text/html; charset=windows-1252", text).await, value!("café – 5 €"));
    let page = [b"<html><meta charset=gbk>", &b"\xc4\xe3\xba\xc3"[..]].concat();
    assert_eq!(content("text/html", &page).await, value!("<html><meta charset=gbk>你好"));
    // No character set is declared.
    assert_eq!(content("text/plain", text).await, Value::bytes(text.to_vec()));
    let config = value!({"response_encoding": "windows-1252"});
    let decoded = response(config, "text/plain", text).await;
    assert_eq!(decoded.get("content"), Some(&value!("café – 5 €")));
    let error = NodeTest::new::<HttpRequest>(value!({"response_encoding": "utf-99"}), &Services::default());
    assert!(error.err().unwrap().message().contains("`utf-99`"));
}

#[tokio::test]
async fn several_cookies_are_a_list_and_one_is_text() {
    let cookies = ["a=1; Expires=Wed, 21 Oct 2026 07:28:00 GMT", "b=2"];
    for (count, expected) in [(1, value!(cookies[0])), (2, value!([(cookies[0]), (cookies[1])]))] {
        let template = cookies[..count].iter().fold(ResponseTemplate::new(200), |template, cookie| {
            template.append_header("set-cookie", *cookie).append_header("vary", "x")
        });
        let server = start_mock(template).await;
        let node = NodeTest::new::<HttpRequest>(value!({}), &Services::default()).unwrap();
        let outputs = node.run(value!({"url": (server.uri())})).await.unwrap();
        let headers = outputs.get("response").and_then(|response| response.get("headers")).unwrap();
        assert_eq!(headers.get("set-cookie"), Some(&expected));
        assert_eq!(headers.get("vary"), Some(&value!(["x", "x, x"][count - 1])));
        // The header value is valid as an input of another request.
        node.run(value!({"url": (server.uri()), "headers": {"x-cookies": expected}})).await.unwrap();
    }
}

#[tokio::test]
async fn truncated_json_is_an_error_without_content_length() {
    let address = serve(|mut stream: TcpStream| async move {
        read_head(&mut stream).await;
        let start =
            b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close\r\n\r\n[{\"a\": 1}, {";
        stream.write_all(start).await.unwrap();
    })
    .await;
    let node = NodeTest::new::<HttpRequest>(value!({}), &Services::default()).unwrap();
    let error = node.run(value!({"url": (format!("http://{address}/"))})).await.unwrap_err();
    assert_eq!(error.code(), "http.json");
}
