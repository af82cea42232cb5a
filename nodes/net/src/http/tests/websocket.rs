//! Tests of single `WebSocket` exchanges against local servers.

use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use kailash_core::{
    ErrorKind, Map, Registry, Result, Retry, Services, Value, node::Effect, testing::NodeTest,
    validate::Nesting, value,
};
use tokio::{io::AsyncWriteExt, net::TcpStream, sync::mpsc};
use tokio_tungstenite::tungstenite::{
    Message,
    handshake::derive_accept_key,
    protocol::{CloseFrame, frame::coding::CloseCode},
};
use wiremock::ResponseTemplate;

use super::{
    mock_server::start_mock,
    raw_server::{read_head, serve, wait_for_close, write_forever},
    websocket_server::{ServerSocket, start_ws_server},
};
use crate::http::{WebSocket, register};

async fn run(config: Value, inputs: Value) -> Result<Map> {
    NodeTest::new::<WebSocket>(config, &Services::default())?.run(inputs).await
}

async fn echo(mut socket: ServerSocket) {
    while let Some(Ok(message)) = socket.next().await {
        if message.is_text() || message.is_binary() {
            socket.send(message).await.ok();
        }
    }
}

/// Sends a message of each kind and closes with `code`.
async fn send_samples_and_close(mut socket: ServerSocket, code: u16) {
    for message in [
        Message::text("a"),
        Message::binary(vec![1_u8, 2]),
        Message::Ping("p".into()),
        Message::text("{\"b\": 1}"),
    ] {
        socket.send(message).await.unwrap();
    }
    let frame = CloseFrame { code: CloseCode::from(code), reason: "that is all".into() };
    socket.close(Some(frame)).await.unwrap();
    while let Some(Ok(_)) = socket.next().await {}
}

/// Starts a server that completes the handshake and then writes `bytes`.
async fn start_raw_server(bytes: Vec<u8>, endless: bool) -> String {
    let address = serve(move |mut stream: TcpStream| {
        let bytes = bytes.clone();
        async move {
            let head = read_head(&mut stream).await;
            let key = head.lines().find_map(|line| line.strip_prefix("sec-websocket-key: ")).unwrap();
            let accept = derive_accept_key(key.as_bytes());
            let response = format!(
                "HTTP/1.1 101 x\r\nupgrade: websocket\r\nconnection: upgrade\r\nsec-websocket-accept: {accept}\r\n\r\n"
            );
            stream.write_all(response.as_bytes()).await.unwrap();
            stream.write_all(&bytes).await.ok();
            if endless {
                write_forever(&mut stream, &[b'x'; 4096]).await;
            }
        }
    });
    format!("ws://{}/", address.await)
}

#[tokio::test]
async fn message_loses_a_secret_of_the_handshake() {
    let (url, _) = start_ws_server(echo).await;
    let inputs = value!({"headers": {"X-Api-Key": "hunter2-4711"}, "message": "hello hunter2-4711"});
    let outputs = format!("{:?}", run(value!({"url": url}), inputs).await.unwrap());
    assert!(outputs.contains("hello ***") && !outputs.contains("hunter2"), "{outputs}");
}

#[tokio::test]
async fn message_is_sent_and_its_reply_received() {
    let (url, _) = start_ws_server(echo).await;
    for (message, echoed) in [
        (value!("hi é"), value!("hi é")),
        (Value::bytes(vec![0_u8, 255]), Value::bytes(vec![0_u8, 255])),
        (value!({"a": [1]}), value!("{\"a\":[1]}")),
        (value!(7), value!("7")),
    ] {
        let outputs = run(value!({}), value!({"url": (url.as_str()), "message": (message)})).await.unwrap();
        assert_eq!(outputs.get("messages"), Some(&Value::list(vec![echoed])));
        assert_eq!(
            (outputs.get("count"), outputs.get("close_code")),
            (Some(&value!(1)), Some(&value!(1000)))
        );
    }
    let config = value!({"max_messages": 3, "message_format": "json"});
    let inputs = value!({"url": (url), "messages": [{"n": 1}, {"n": 2}, "[3]"]});
    let outputs = run(config, inputs).await.unwrap();
    assert_eq!(outputs.get("messages"), Some(&value!([{"n": 1}, {"n": 2}, [3]])));
}

#[tokio::test]
async fn messages_are_received_until_the_server_closes() {
    let (url, _) = start_ws_server(|socket| send_samples_and_close(socket, 4001)).await;
    let outputs = run(value!({"max_messages": 9}), value!({"url": (url)})).await.unwrap();
    let expected = vec![value!("a"), Value::bytes(vec![1_u8, 2]), value!("{\"b\": 1}")];
    assert_eq!(outputs.get("messages"), Some(&Value::list(expected)));
    assert_eq!((outputs.get("count"), outputs.get("close_code")), (Some(&value!(3)), Some(&value!(4001))));
}

#[tokio::test]
async fn send_only_exchange_waits_for_no_reply() {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let (url, _) = start_ws_server(move |mut socket: ServerSocket| {
        let sender = sender.clone();
        async move {
            while let Some(Ok(message)) = socket.next().await {
                sender.send(message).unwrap();
            }
        }
    })
    .await;
    let outputs =
        run(value!({"max_messages": 0}), value!({"url": (url), "messages": ["a", "b"]})).await.unwrap();
    assert_eq!((outputs.get("count"), outputs.get("close_code")), (Some(&value!(0)), Some(&value!(1000))));
    assert_eq!(receiver.recv().await.unwrap(), Message::text("a"));
    assert_eq!(receiver.recv().await.unwrap(), Message::text("b"));
    assert!(receiver.recv().await.unwrap().is_close());
}

#[tokio::test]
async fn exchange_that_times_out_while_sending_is_not_retryable() {
    let (url, _) = start_ws_server(|socket: ServerSocket| async move {
        std::future::pending::<()>().await;
        drop(socket);
    })
    .await;
    let inputs = value!({"url": (url), "message": ("x".repeat(16 << 20))});
    let error = run(value!({"duration_s": 0.3}), inputs).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Timeout, "websocket.timeout"));
    assert_eq!(error.retry(), Retry::Never);
}

#[tokio::test]
async fn huge_durations_are_capped_at_one_year() {
    let (url, _) = start_ws_server(echo).await;
    let config = value!({"timeout_s": 1e19, "duration_s": 1e19, "heartbeat_s": 1e19});
    let outputs = run(config, value!({"url": (url), "message": "a"})).await.unwrap();
    assert_eq!(outputs.get("messages"), Some(&value!(["a"])));
}

#[tokio::test]
async fn large_messages_both_ways_do_not_block_each_other() {
    let (url, _) = start_ws_server(|mut socket: ServerSocket| async move {
        let large = "y".repeat(8 << 20);
        socket.send(Message::text(large)).await.unwrap();
        let received = socket.next().await.unwrap().unwrap();
        socket.send(Message::text(received.len().to_string())).await.unwrap();
        while let Some(Ok(_)) = socket.next().await {}
    })
    .await;
    let config = value!({"max_messages": 2, "max_message_bytes": (16 << 20)});
    let inputs = value!({"url": (url), "message": ("x".repeat(8 << 20))});
    let outputs = run(config, inputs).await.unwrap();
    assert_eq!(outputs.get("messages").and_then(Value::as_list).unwrap()[1], value!((8 << 20).to_string()));
}

#[tokio::test]
async fn handshake_carries_headers_secrets_and_subprotocols() {
    let (url, seen) = start_ws_server(echo).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "s3cret\n").unwrap();
    let config = value!({"auth": {"bearer": (format!("file:{}", file.path().display()))}, "subprotocols": ["v2", "v1"], "url": (url)});
    let inputs = value!({"message": "a", "headers": {"Origin": "https://a.test"}});
    run(config, inputs).await.unwrap();
    let seen = seen.lock().unwrap();
    let text = |name: &str| seen[0].get(name).unwrap().to_str().unwrap().to_owned();
    assert_eq!((text("authorization"), text("origin")), ("Bearer s3cret".into(), "https://a.test".into()));
    assert_eq!(
        (text("sec-websocket-protocol"), text("sec-websocket-version")),
        ("v2, v1".into(), "13".into())
    );
}

#[tokio::test]
async fn invalid_handshake_is_reported() {
    let accept =
        |more: &str| format!("HTTP/1.1 101 x\r\nupgrade: websocket\r\nconnection: upgrade\r\n{more}\r\n\r\n");
    for (response, message) in [
        (accept("sec-websocket-accept: AAAA"), "another request"),
        ("HTTP/1.1 101 x\r\nupgrade: h2c\r\nconnection: upgrade\r\n\r\n".to_owned(), "another protocol"),
        ("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n".to_owned(), "web server"),
    ] {
        let address = serve(move |mut stream: TcpStream| {
            let response = response.clone();
            async move {
                read_head(&mut stream).await;
                stream.write_all(response.as_bytes()).await.unwrap();
                wait_for_close(&mut stream).await;
            }
        });
        let error = run(value!({}), value!({"url": (format!("ws://{}/?k=hunter2", address.await))}))
            .await
            .unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "websocket.handshake"));
        assert!(error.message().contains(message) && !format!("{error:?}").contains("hunter2"), "{error:?}");
        assert!(error.place().unwrap().starts_with("ws://127.0.0.1"));
    }
}

#[tokio::test]
async fn rejected_handshake_is_neither_retried_nor_redirected() {
    for (status, kind) in [
        (401, ErrorKind::Denied),
        (404, ErrorKind::Missing),
        (302, ErrorKind::Invalid),
        (503, ErrorKind::Unavailable),
    ] {
        let server =
            start_mock(ResponseTemplate::new(status).insert_header("location", "http://127.0.0.1:9/")).await;
        let url = server.uri().replacen("http", "ws", 1);
        let error = run(value!({}), value!({"url": (url)})).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (kind, "http.status"));
        assert_eq!(server.received_requests().await.unwrap().len(), 1);
    }
}

#[tokio::test]
async fn connection_failures_have_distinct_codes() {
    let free = kailash_core::testing::reserve_address();
    let error = run(value!({}), value!({"url": (format!("ws://{free}/"))})).await.unwrap_err();
    assert_eq!((error.code(), error.retry() == Retry::Never), ("http.connect", false));
    let (url, _) = start_ws_server(echo).await;
    let error = run(value!({}), value!({"url": (url.replacen("ws", "wss", 1))})).await.unwrap_err();
    assert_eq!(error.code(), "http.tls");
    let silent = serve(|mut stream: TcpStream| async move { wait_for_close(&mut stream).await });
    let error = run(value!({"timeout_s": 0.2}), value!({"url": (format!("ws://{}/", silent.await))}))
        .await
        .unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Timeout, "http.timeout"));
}

#[tokio::test]
async fn silent_server_times_out() {
    let (url, _) =
        start_ws_server(
            |mut socket: ServerSocket| async move { while let Some(Ok(_)) = socket.next().await {} },
        )
        .await;
    let inputs = value!({"url": (url.as_str()), "message": "a"});
    // The handshake must fit in this time, also on a busy machine.
    let error = run(value!({"timeout_s": 2}), inputs.clone()).await.unwrap_err();
    assert_eq!(
        (error.kind(), error.code(), error.retry()),
        (ErrorKind::Timeout, "websocket.timeout", Retry::Never)
    );
    let error = run(value!({"timeout_s": 0.2}), value!({"url": (url)})).await.unwrap_err();
    assert_eq!(error.retry(), Retry::After(Duration::ZERO), "nothing was sent");
    let outputs = run(value!({"duration_s": 0.2}), inputs).await.unwrap();
    assert_eq!((outputs.get("count"), outputs.get("close_code")), (Some(&value!(0)), Some(&value!(1000))));
}

#[tokio::test]
async fn oversized_messages_and_frames_are_rejected() {
    let huge = [&[0x82, 127][..], &(1_u64 << 40).to_be_bytes()].concat();
    // Short fragments without a final one.
    let fragment = [&[0x01, 126][..], &4000_u16.to_be_bytes(), &[b'x'; 4000]].concat();
    let more = [&[0x00, 126][..], &4000_u16.to_be_bytes(), &[b'x'; 4000]].concat();
    for bytes in [huge, [fragment, more.repeat(100)].concat()] {
        let url = start_raw_server(bytes, true).await;
        let error = run(value!({"max_message_bytes": 100_000}), value!({"url": (url)})).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.code(), error.retry()),
            (ErrorKind::Limit, "websocket.too_large", Retry::Never)
        );
    }
    let (url, _) = start_ws_server(|mut socket: ServerSocket| async move {
        while socket.send(Message::text("x".repeat(1000))).await.is_ok() {}
    })
    .await;
    let config = value!({"max_messages": 1_000_000, "max_total_bytes": 100_000});
    assert_eq!(run(config, value!({"url": (url)})).await.unwrap_err().code(), "websocket.too_large");
}

#[tokio::test]
async fn protocol_violation_or_lost_connection_is_an_error() {
    for (bytes, code) in [
        // Reserved bits, invalid UTF-8, an oversized ping, and no data.
        (vec![0xf1, 0], "websocket.protocol"),
        (vec![0x81, 1, 0xff], "websocket.protocol"),
        ([&[0x89, 126, 0, 200][..], &[0; 200]].concat(), "websocket.protocol"),
        (vec![], "websocket.io"),
    ] {
        let error =
            run(value!({}), value!({"url": (start_raw_server(bytes, false).await)})).await.unwrap_err();
        assert_eq!(error.code(), code, "{error:?}");
    }
    let config = value!({"message_format": "json"});
    let (url, _) = start_ws_server(|socket| send_samples_and_close(socket, 1000)).await;
    let error = run(config, value!({"url": (url)})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "websocket.json"));
}

#[tokio::test]
async fn close_before_all_messages_are_sent_is_an_error() {
    let (url, _) = start_ws_server(|mut socket: ServerSocket| async move {
        let frame = CloseFrame { code: CloseCode::Policy, reason: "no".into() };
        socket.close(Some(frame)).await.unwrap();
    })
    .await;
    // More than the buffers of both sockets hold.
    let large = "x".repeat(16 << 20);
    for max_messages in [0, 1] {
        let config = value!({"max_messages": (max_messages)});
        let error =
            run(config, value!({"url": (url.as_str()), "message": (large.as_str())})).await.unwrap_err();
        // Timing decides whether the client sees the close frame or the broken connection first.
        assert!(["websocket.closed", "websocket.io"].contains(&error.code()), "{error:?}");
        assert_eq!((error.kind(), error.retry()), (ErrorKind::Unavailable, Retry::Never));
    }
}

#[tokio::test]
async fn cancelled_run_closes_its_connection() {
    let (sender, mut events) = mpsc::unbounded_channel();
    let (url, _) = start_ws_server(move |mut socket: ServerSocket| {
        let sender = sender.clone();
        async move {
            sender.send("open").unwrap();
            while let Some(Ok(_)) = socket.next().await {}
            sender.send("closed").unwrap();
        }
    })
    .await;
    let run = tokio::spawn(async move { run(value!({}), value!({"url": (url)})).await });
    assert_eq!(events.recv().await, Some("open"));
    run.abort();
    assert_eq!(events.recv().await, Some("closed"));
}

#[tokio::test]
async fn malformed_inputs_are_invalid() {
    for (inputs, code) in [
        (value!({"url": "nowhere"}), "http.url"),
        (value!({"url": "http://127.0.0.1:9/"}), "http.url"),
        (value!({"url": "ws://127.0.0.1:9/", "message": 1, "messages": [2]}), "websocket.message"),
        (value!({"url": "ws://127.0.0.1:9/", "headers": {"Sec-WebSocket-Key": "x"}}), "http.header"),
        (value!({"url": "ws://127.0.0.1:9/", "headers": {"Upgrade": "x"}}), "http.header"),
    ] {
        let error = run(value!({}), inputs).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, code));
    }
}

#[test]
fn node_is_effectful_unless_listen_only() {
    let mut registry = Registry::new();
    register(&mut registry).unwrap();
    let configure = |config: Value| {
        registry.get("WebSocketNode").unwrap().configure(
            config.as_map().unwrap(),
            &registry,
            &Nesting::default(),
        )
    };
    assert_eq!(configure(value!({"url": "ws://a"})).unwrap().effect, Effect::Effectful);
    let listener = configure(value!({"url": "ws://a", "listen_only": true})).unwrap();
    assert_eq!((listener.effect, listener.ports.input("message")), (Effect::Idempotent, None));
    let issues = configure(value!({
        "url": "http://a", "timeout": 0, "heartbeat_s": (-1), "duration_s": 0, "subprotocols": ["a b"], "max_message_bytes": 0,
        "max_total_bytes": 0, "buffer_messages": 0, "reconnect": {"max_attempts": 0}, "listen_only": true, "message": "x",
        "auth": {"api_key": {"header": "a b", "value": "env:X"}},
    }))
    .unwrap_err();
    let places: Vec<&str> = issues.iter().map(|issue| issue.place.as_deref().unwrap()).collect();
    assert_eq!(
        places,
        [
            "config.timeout_s",
            "config.heartbeat_s",
            "config.duration_s",
            "config.auth",
            "config.subprotocols",
            "config.max_message_bytes",
            "config.max_total_bytes",
            "config.buffer_messages",
            "config.reconnect",
            "config.url",
            "config.message",
        ]
    );
}
