//! Tests of `WebSocket` as a stream source against local servers.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use async_trait::async_trait;
use futures_util::{SinkExt, StreamExt};
use kailash_core::{
    ErrorKind, Result, Retry, Services, Value,
    node::{Backpressure, Emit, Item, Progress, Source, Whole},
    testing::{NodeTest, StreamOutput},
    value,
};
use kailash_nodes_kit::testing::{FlowOutput, flow_context};
use tokio::{
    net::TcpStream,
    sync::{Notify, mpsc},
    time::Instant,
};
use tokio_tungstenite::tungstenite::{
    Message,
    protocol::{CloseFrame, frame::coding::CloseCode},
};

use super::{
    raw_server::{serve, wait_for_close},
    source_helpers::{context, source},
    websocket_server::{ServerSocket, start_ws_server},
};
use crate::http::WebSocket;

async fn stream(config: Value) -> Result<StreamOutput> {
    NodeTest::new::<WebSocket>(config, &Services::default())?.stream(value!({}), vec![]).await
}

fn output(collected: &StreamOutput, name: &str) -> i64 {
    collected.outputs.get(name).and_then(Value::as_i64).unwrap()
}

/// Sends `count` numbers.
async fn send_numbers(socket: &mut ServerSocket, count: usize) {
    for n in 0..count {
        socket.feed(Message::text(n.to_string())).await.unwrap();
    }
    socket.flush().await.unwrap();
}

async fn close(mut socket: ServerSocket, code: u16) {
    let frame = CloseFrame { code: CloseCode::from(code), reason: "".into() };
    socket.close(Some(frame)).await.ok();
    while let Some(Ok(_)) = socket.next().await {}
}

#[tokio::test]
async fn messages_flow_until_the_server_closes() {
    let (url, _) = start_ws_server(|mut socket: ServerSocket| async move {
        let first = socket.next().await.unwrap().unwrap();
        assert_eq!(first, Message::text("begin"));
        send_numbers(&mut socket, 5000).await;
        close(socket, 1000).await;
    })
    .await;
    let collected = stream(value!({"url": (url), "message": "begin"})).await.unwrap();
    assert!(collected.items[0].iter().enumerate().all(|(n, item)| item.as_str() == Some(&n.to_string())));
    assert_eq!((collected.items[0].len(), output(&collected, "count")), (5000, 5000));
    assert_eq!(
        (output(&collected, "close_code"), output(&collected, "lost"), output(&collected, "reconnects")),
        (1000, 0, 0)
    );
}

#[tokio::test]
async fn stream_ends_at_max_messages_or_duration() {
    let (url, _) = start_ws_server(|mut socket: ServerSocket| async move {
        send_numbers(&mut socket, 10).await;
        while let Some(Ok(_)) = socket.next().await {}
    })
    .await;
    let collected = stream(value!({"url": (url.as_str()), "max_messages": 7})).await.unwrap();
    assert_eq!(
        (collected.items[0].len(), output(&collected, "count"), output(&collected, "close_code")),
        (7, 7, 1000)
    );
    let started = Instant::now();
    let collected = stream(value!({"url": (url), "duration_s": 0.3})).await.unwrap();
    assert_eq!((collected.items[0].len(), output(&collected, "close_code")), (10, 1000));
    assert!(started.elapsed().as_secs_f64() >= 0.3 && started.elapsed().as_secs() < 10);
}

#[tokio::test]
async fn stream_reconnects_and_resends_its_messages() {
    let connections = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&connections);
    let (url, _) = start_ws_server(move |mut socket: ServerSocket| {
        let connection = counted.fetch_add(1, Ordering::SeqCst);
        async move {
            assert_eq!(socket.next().await.unwrap().unwrap(), Message::text("subscribe"));
            socket.send(Message::text(connection.to_string())).await.unwrap();
            match connection {
                // First a connection reset, then a restart, then a normal close.
                0 => socket.get_ref().set_zero_linger().unwrap(),
                1 => close(socket, 1012).await,
                _ => close(socket, 1000).await,
            }
        }
    })
    .await;
    let reconnect = value!({"delay_ms": 1, "max_attempts": 2});
    let collected =
        stream(value!({"url": (url), "message": "subscribe", "reconnect": (reconnect)})).await.unwrap();
    assert_eq!(collected.items[0], [value!("0"), value!("1"), value!("2")]);
    assert_eq!((output(&collected, "reconnects"), output(&collected, "close_code")), (2, 1000));
}

#[tokio::test]
async fn reconnect_stops_after_max_attempts() {
    let connections = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&connections);
    let (url, _) = start_ws_server(move |socket: ServerSocket| {
        counted.fetch_add(1, Ordering::SeqCst);
        close(socket, 1013)
    })
    .await;
    let reconnect = value!({"delay_ms": 1, "max_attempts": 4});
    let error = stream(value!({"url": (url), "reconnect": (reconnect)})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "websocket.closed"));
    assert_eq!(connections.load(Ordering::SeqCst), 4);
}

#[tokio::test]
async fn permanent_failure_causes_no_reconnect() {
    let connections = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&connections);
    let (url, _) = start_ws_server(move |socket: ServerSocket| {
        counted.fetch_add(1, Ordering::SeqCst);
        close(socket, 1008)
    })
    .await;
    let reconnect = value!({"delay_ms": 1});
    let collected = stream(value!({"url": (url), "reconnect": (reconnect.clone())})).await.unwrap();
    assert_eq!((output(&collected, "close_code"), connections.load(Ordering::SeqCst)), (1008, 1));
    let server = super::mock_server::start_mock(wiremock::ResponseTemplate::new(403)).await;
    let url = server.uri().replacen("http", "ws", 1);
    let error = stream(value!({"url": (url), "reconnect": (reconnect)})).await.unwrap_err();
    assert_eq!((error.code(), server.received_requests().await.unwrap().len()), ("http.status", 1));
}

#[tokio::test]
async fn close_with_an_error_fails_unless_its_code_is_read() {
    for (code, is_final) in [(1000, None), (1008, Some(true)), (1012, Some(false))] {
        let (url, _) = start_ws_server(move |socket: ServerSocket| close(socket, code)).await;
        // No connection reads an output of the call for an item.
        let cx = context().for_item();
        let mut source = source::<WebSocket>(&value!({"url": (url)}), &cx).unwrap();

        let end = loop {
            match source.pull(&cx, &mut FlowOutput::default()).await {
                Ok(Progress::More) => {}
                end => break end,
            }
        };
        assert_eq!(end.err().map(|error| error.retry() == Retry::Never), is_final, "{code}");
    }
}

#[tokio::test]
async fn single_exchange_fails_at_a_close_with_an_error() {
    let (url, _) = start_ws_server(|socket: ServerSocket| close(socket, 1011)).await;
    let node = NodeTest::new::<WebSocket>(value!({"url": (url)}), &Services::default()).unwrap();
    let Some(Whole::Future(body)) = &node.body().whole else { panic!("expected an async body") };

    let result = body.run(node.inputs(value!({})).unwrap(), context().for_item()).await;

    assert_eq!(result.unwrap_err().code(), "websocket.closed");
}

#[tokio::test]
async fn buffered_messages_are_emitted_before_an_error() {
    let (url, _) = start_ws_server(|mut socket: ServerSocket| async move {
        send_numbers(&mut socket, 3).await;
        socket.send(Message::text("{")).await.unwrap();
        while let Some(Ok(_)) = socket.next().await {}
    })
    .await;
    let cx = context();
    let mut source = source::<WebSocket>(&value!({"url": (url), "message_format": "json"}), &cx).unwrap();
    let mut items = CollectingOutput(Vec::new());
    let error = loop {
        match source.pull(&cx, &mut items).await {
            Ok(progress) => assert_eq!(progress, Progress::More),
            Err(error) => break error,
        }
    };
    assert_eq!((error.code(), items.0), ("websocket.json", vec![value!(0), value!(1), value!(2)]));
}

#[tokio::test]
async fn flow_reports_an_invalid_message_and_keeps_the_connection() {
    let (url, _) = start_ws_server(|mut socket: ServerSocket| async move {
        for message in
            [Message::text("1"), Message::text("{"), Message::binary(vec![0xff]), Message::text("2")]
        {
            socket.send(message).await.unwrap();
        }
        while let Some(Ok(_)) = socket.next().await {}
    })
    .await;
    let config = value!({"url": (url), "message_format": "json", "max_messages": 2});
    let cx = context();
    let mut source = source::<WebSocket>(&config, &cx).unwrap();
    let (out, _) = FlowOutput::drain(&mut *source, &cx).await;
    assert_eq!(out.items, [value!(1), value!(2)]);
    assert_eq!(
        out.failed,
        [value!("{"), Value::bytes(vec![0xff_u8])].map(|raw| (raw, "websocket.json".to_owned()))
    );
}

#[tokio::test]
async fn flow_reports_an_oversized_message_and_may_open_the_source_again() {
    let (url, _) = start_ws_server(|mut socket: ServerSocket| async move {
        for message in ["short".to_owned(), "x".repeat(200)] {
            socket.send(Message::text(message)).await.unwrap();
        }
        while let Some(Ok(_)) = socket.next().await {}
    })
    .await;
    let cx = flow_context();
    let mut source = source::<WebSocket>(&value!({"url": (url), "max_message_bytes": 100}), &cx).unwrap();

    let mut out = FlowOutput::default();
    let error = loop {
        if let Err(error) = source.pull(&cx, &mut out).await {
            break error;
        }
    };

    assert_eq!(out.items, [value!("short")]);
    assert_eq!(out.failed[0].1, "websocket.too_large");
    assert_ne!(error.retry(), Retry::Never);
    assert_eq!(source.pressure(), Backpressure::Lossy);
}

/// Collects all emitted items.
struct CollectingOutput(Vec<Value>);

#[async_trait]
impl Emit for CollectingOutput {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        self.0.extend(Item::values(items));
        Ok(())
    }
}

/// Blocks until it is notified.
struct BlockingOutput {
    ready: Arc<Notify>,
    is_ready: bool,
    items: Vec<Value>,
}

#[async_trait]
impl Emit for BlockingOutput {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        if !self.is_ready {
            self.ready.notified().await;
            self.is_ready = true;
        }
        self.items.extend(Item::values(items));
        Ok(())
    }
}

async fn drain(source: &mut dyn Source, out: &mut dyn Emit) -> Result<i64> {
    let cx = context();
    while source.pull(&cx, out).await? == Progress::More {}
    let lost = source.finish(&cx).await?.get(3).and_then(Value::as_i64);
    Ok(lost.unwrap())
}

/// Starts a server that sends `messages` and a ping, and releases the consumer when the pong arrives.
async fn start_flooding_server(messages: Vec<String>, ready: Arc<Notify>) -> String {
    let (url, _) = start_ws_server(move |mut socket: ServerSocket| {
        let ready = Arc::clone(&ready);
        let messages = messages.clone();
        async move {
            for message in messages {
                socket.feed(Message::text(message)).await.unwrap();
            }
            socket.send(Message::Ping("there?".into())).await.unwrap();
            while let Some(Ok(message)) = socket.next().await {
                if message.is_pong() {
                    break;
                }
            }
            ready.notify_one();
            close(socket, 1000).await;
        }
    })
    .await;
    url
}

#[tokio::test]
async fn blocked_stream_replies_to_pings_and_drops_the_oldest_messages() {
    let ready = Arc::new(Notify::new());
    let numbers = (0..20_000).map(|n| n.to_string()).collect();
    let url = start_flooding_server(numbers, Arc::clone(&ready)).await;
    let config = value!({"url": (url), "on_full": "drop_oldest", "buffer_messages": 100});
    let mut source = source::<WebSocket>(&config, &context()).unwrap();
    assert_eq!(source.pressure(), Backpressure::Lossy);
    let mut out = BlockingOutput { ready, is_ready: false, items: Vec::new() };
    let lost = drain(&mut *source, &mut out).await.unwrap();
    assert_eq!(out.items.len() as i64 + lost, 20_000);
    assert!(lost > 19_000, "{lost}");
    assert_eq!(out.items.last().and_then(Value::as_str), Some("19999"));
}

#[tokio::test]
async fn large_message_evicts_enough_small_ones_to_fit() {
    let ready = Arc::new(Notify::new());
    let sizes = std::iter::repeat_n(1, 200).chain(std::iter::repeat_n(900, 5));
    let url = start_flooding_server(sizes.map(|size| "x".repeat(size)).collect(), Arc::clone(&ready)).await;
    let config = value!({"url": (url), "on_full": "drop_oldest", "max_total_bytes": 1000});
    let mut source = source::<WebSocket>(&config, &context()).unwrap();
    let mut out = BlockingOutput { ready, is_ready: false, items: Vec::new() };
    let lost = drain(&mut *source, &mut out).await.unwrap();
    assert_eq!(out.items.len() as i64 + lost, 205);
    let sizes: Vec<usize> = out.items.iter().map(|item| item.as_str().unwrap().len()).collect();
    assert_eq!(sizes.last(), Some(&900));
    let total: usize = sizes.iter().sum();
    assert!(total <= 2000, "{total} bytes: more than one batch in flight and a full buffer");
}

#[tokio::test]
async fn stream_fails_if_the_duration_elapses_while_sending() {
    let (url, _) = start_ws_server(|socket: ServerSocket| async move {
        std::future::pending::<()>().await;
        drop(socket);
    })
    .await;
    let message = "x".repeat(16 << 20);
    let error = stream(value!({"url": (url), "message": (message), "duration_s": 0.3})).await.unwrap_err();
    assert_eq!((error.code(), error.retry()), ("websocket.timeout", Retry::Never), "{error:?}");
}

#[tokio::test]
async fn wait_policy_loses_no_messages() {
    let (sender, mut sent) = mpsc::unbounded_channel();
    let (url, _) = start_ws_server(move |mut socket: ServerSocket| {
        let sender = sender.clone();
        async move {
            send_numbers(&mut socket, 20_000).await;
            sender.send(()).unwrap();
            close(socket, 1000).await;
        }
    })
    .await;
    let config = value!({"url": (url), "buffer_messages": 10});
    let mut source = source::<WebSocket>(&config, &context()).unwrap();
    assert_eq!(source.pressure(), Backpressure::Pausable);
    let ready = Arc::new(Notify::new());
    let mut out = BlockingOutput { ready: Arc::clone(&ready), is_ready: false, items: Vec::new() };
    let release = async {
        // Small messages fit into the socket buffers, so the server can finish sending.
        sent.recv().await;
        ready.notify_one();
    };
    let (lost, ()) = tokio::join!(drain(&mut *source, &mut out), release);
    assert_eq!((lost.unwrap(), out.items.len()), (0, 20_000));
    assert!(out.items.iter().enumerate().all(|(n, item)| item.as_str() == Some(&n.to_string())));
}

#[tokio::test]
async fn missing_pong_fails_the_connection() {
    let (url, _) = start_ws_server(|socket: ServerSocket| async move {
        let mut stream: TcpStream = socket.into_inner();
        wait_for_close(&mut stream).await;
    })
    .await;
    let error = stream(value!({"url": (url), "heartbeat_s": 0.1})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "websocket.silent"));
    let (url, _) =
        start_ws_server(
            |mut socket: ServerSocket| async move { while let Some(Ok(_)) = socket.next().await {} },
        )
        .await;
    let collected = stream(value!({"url": (url), "heartbeat_s": 0.2, "duration_s": 0.5})).await.unwrap();
    assert_eq!(output(&collected, "close_code"), 1000);
}

#[tokio::test]
async fn frozen_server_is_noticed_within_the_heartbeat() {
    let (url, _) = start_ws_server(|mut socket: ServerSocket| async move {
        socket.send(Message::text("last words")).await.unwrap();
        wait_for_close(&mut socket.into_inner()).await;
    })
    .await;
    let mut source = source::<WebSocket>(&value!({"url": (url), "heartbeat_s": 30}), &context()).unwrap();
    let mut out = FlowOutput::default();
    while out.items.is_empty() {
        source.pull(&context(), &mut out).await.unwrap();
    }

    tokio::time::pause();
    let frozen_at = Instant::now();
    while source.pull(&context(), &mut out).await.is_ok() {}

    let seconds = frozen_at.elapsed().as_secs();
    assert!((20..=30).contains(&seconds), "noticed after {seconds} s");
}

#[tokio::test]
async fn cancelled_stream_closes_its_connection() {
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
    let run = tokio::spawn(async move { stream(value!({"url": (url), "reconnect": {}})).await.map(drop) });
    assert_eq!(events.recv().await, Some("open"));
    run.abort();
    assert_eq!(events.recv().await, Some("closed"));
}

#[tokio::test]
async fn failed_connection_is_retried_according_to_the_policy() {
    let attempts = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&attempts);
    let address = serve(move |stream: TcpStream| {
        counted.fetch_add(1, Ordering::SeqCst);
        async move { drop(stream) }
    })
    .await;
    let reconnect = value!({"delay_ms": 1, "max_attempts": 3});
    let error =
        stream(value!({"url": (format!("ws://{address}/")), "reconnect": (reconnect)})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "http.io"));
    assert!(attempts.load(Ordering::SeqCst) >= 3);
}
