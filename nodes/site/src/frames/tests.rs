//! Tests the readers and writers over real sockets and pseudo-terminals.

use kailash_core::{Retry, Value, value};
use kailash_test_support::{free_address, free_udp_address};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
};

use crate::testing::{OpenSource, node, node_with, services};

/// Returns a reader that has begun to listen.
async fn started(type_name: &str, config: Value) -> OpenSource {
    let mut source = OpenSource::new(&node(type_name, config));
    source.pull().await.unwrap();
    source
}

#[tokio::test]
async fn listener_keeps_its_connections_apart_and_takes_only_listed_senders() {
    let address = free_address();
    let mut source = started(
        "SocketReader",
        value!({"listen": (address.as_str()), "senders": ["127.0.0.1"], "format": "json"}),
    )
    .await;
    let stranger = TcpSocket::new_v4().unwrap();
    stranger.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut stranger = stranger.connect(address.parse().unwrap()).await.unwrap();
    drop(stranger.write_all(b"0\n").await);
    assert!(!matches!(stranger.read(&mut [0]).await, Ok(1)));
    let mut slow = TcpStream::connect(&address).await.unwrap();
    slow.write_all(b"[1,").await.unwrap();
    TcpStream::connect(&address).await.unwrap().write_all(b"{bad\n2\r\n").await.unwrap();
    assert_eq!(source.take(1, &["payload", "sender"]).await, value!([2, "127.0.0.1"]));
    slow.write_all(b"3]\n").await.unwrap();
    assert_eq!(source.take(1, &["payload"]).await, value!([[1, 3]]));
    assert_eq!(source.out.failed.iter().map(|(_, code)| code).collect::<Vec<_>>(), ["frame.format"]);
}

#[test]
fn listener_beyond_loopback_needs_senders() {
    let error = node_with(&services(), "SocketReader", value!({"listen": "0.0.0.0:514", "protocol": "udp"}))
        .err()
        .unwrap();
    assert!(error.message().contains("no senders are listed"), "{error}");
}

#[tokio::test]
async fn closed_connection_fails_the_reader_after_its_last_frame() {
    let machine = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut source =
        started("SocketReader", value!({"connect": (machine.local_addr().unwrap().to_string())})).await;
    machine.accept().await.unwrap().0.write_all(b"12.5\n12.").await.unwrap();
    assert_eq!(source.take(1, &["payload"]).await, value!(["12.5"]));
    assert_eq!(source.failure().await, "machine.unreachable");
    assert_eq!((source.out.items.len(), source.out.failed[0].1.as_str()), (0, "frame.incomplete"));
}

#[tokio::test]
async fn writer_reaches_a_reader_over_tcp_and_udp_and_cannot_inject_a_second_message() {
    for (protocol, framing) in [("tcp", value!({"length_prefix": 2})), ("udp", Value::Null)] {
        let address = free_udp_address();
        let mut source = started(
            "SocketReader",
            value!({"listen": (address.as_str()), "protocol": protocol, "framing": (framing.clone())}),
        )
        .await;
        let writer =
            node("SocketWriter", value!({"address": address, "protocol": protocol, "framing": framing}));
        for (message, expected) in [(value!("a\nb"), "a\nb"), (value!({"n": 1}), "{\"n\":1}")] {
            writer.run(value!({"message": message})).await.unwrap();
            assert_eq!(source.take(1, &["payload"]).await, value!([expected]));
        }
    }
    let writer = node("SocketWriter", value!({"address": (free_address())}));
    assert_eq!(writer.run(value!({"message": "a\nstop"})).await.unwrap_err().code(), "frame.content");
    assert_ne!(writer.run(value!({"message": "a"})).await.unwrap_err().retry(), Retry::Never);
}

#[tokio::test]
async fn message_that_breaks_off_is_in_doubt() {
    let machine = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let writer = node("SocketWriter", value!({"address": (machine.local_addr().unwrap().to_string())}));
    let break_off = async { machine.accept().await.unwrap().0.read_u8().await };
    let (written, _) = tokio::join!(writer.run(value!({"message": ("x".repeat(16 << 20))})), break_off);
    let error = written.unwrap_err();
    assert_eq!((error.code(), error.retry()), ("write.in_doubt", Retry::Never));
}

mod needs_logger {
    use super::*;

    #[tokio::test]
    async fn syslog_arrives_in_each_of_its_forms() {
        for (protocol, options) in
            [("udp", "--rfc3164"), ("udp", "--rfc5424"), ("tcp", "--rfc3164"), ("tcp", "--octet-count")]
        {
            let address = free_udp_address();
            let mut source = started(
                "SocketReader",
                value!({"listen": (address.as_str()), "protocol": protocol, "format": "syslog"}),
            )
            .await;
            let (host, port) = address.split_once(':').unwrap();
            let mut logger = std::process::Command::new("logger");
            logger.args([
                &format!("--{protocol}"),
                options,
                "-n",
                host,
                "-P",
                port,
                "-t",
                "door",
                "-p",
                "local3.err",
                "Tür offen",
            ]);
            assert!(logger.status().unwrap().success());
            let fields = ["payload.facility", "payload.severity", "payload.app", "payload.message"];
            assert_eq!(
                source.take(1, &fields).await,
                value!(["local3", "err", "door", "Tür offen"]),
                "{options}"
            );
        }
    }
}

mod needs_socat {
    use kailash_test_support::site::SerialCable;

    use super::*;

    #[tokio::test]
    async fn reader_gets_what_a_writer_sends_and_returns_with_its_device() {
        let folder = tempfile::tempdir().unwrap();
        for framing in
            [value!("lines"), value!({"delimiter": "\u{3}"}), value!({"length": 4}), value!({"pause": 0.05})]
        {
            let cable = SerialCable::plug_in(folder.path());
            let config = |device: &str| value!({"device": device, "serial": "115200 8N1", "framing": (framing.clone())});
            let reader = node("SerialReader", config(&cable.near));
            let mut source = OpenSource::new(&reader);
            source.pull().await.unwrap();
            assert!(OpenSource::new(&reader).pull().await.unwrap_err().message().contains("another node"));
            for message in ["12.5", "13.0"] {
                node("SerialWriter", config(&cable.far)).run(value!({"message": message})).await.unwrap();
                assert_eq!(source.take(1, &["payload"]).await, value!([message]), "{framing:?}");
            }
            drop(cable);
            assert_eq!(source.failure().await, "machine.unreachable");
            let missing = OpenSource::new(&reader).pull().await.unwrap_err();
            assert_ne!(missing.retry(), Retry::Never);
        }
    }
}
